package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// A member that finds another node at a member's address calls that node: it says which cluster
// counts on a member there. The other node may be that member without its disk, and then has nothing
// else from which to learn of the cluster. If it has another id, raft's connections and probes do
// not reach it at all.

// kindCall is the kind of connections for calls. They may go to any node, whatever its cluster.
const kindCall = "call"

// call is what a member says of its cluster.
type call struct {
	cluster string
	master  bool   // the caller is the confirmed master
	seat    string // the member at whose address the called node was found; peerconn.AnyNode in an invitation
	members []Peer // the others, the caller included
}

// encode leaves out members that do not fit into a frame. One that answers is enough.
func (c *call) encode() []byte {
	b := []byte{0}
	if c.master {
		b[0] = 1
	}
	b = peerconn.AppendString(peerconn.AppendString(b, c.cluster), c.seat)
	for _, p := range c.members {
		if entry := peerconn.AppendString(peerconn.AppendString(nil, p.ID), p.Addr); len(b)+len(entry) <= peerconn.MaxFrame {
			b = append(b, entry...)
		}
	}
	return b
}

func parseCall(b []byte) (call, error) {
	f := peerconn.NewDecoder(b)
	c := call{master: f.Byte() == 1, cluster: f.Str(), seat: f.Str()}
	for f.More() && len(c.members) < maxNodes {
		p := Peer{ID: f.Str(), Addr: f.Str()}
		if !peerconn.ValidID(p.ID) || !validAddr(p.Addr) {
			return call{}, peerconn.ErrMalformed
		}
		c.members = append(c.members, p)
	}
	if !f.Done() || c.cluster == "" || len(c.cluster) > peerconn.MaxClusterID || !peerconn.ValidID(c.seat) {
		return call{}, peerconn.ErrMalformed
	}
	return c, nil
}

// invites reports whether the call comes from Node.Invite.
func (c *call) invites() bool { return c.seat == peerconn.AnyNode }

func (c *call) addrs() (list []string) {
	for _, p := range c.members {
		list = append(list, p.Addr)
	}
	return list
}

// ErrSecondCluster is why a node stops that has formed a cluster although it belonged to one.
var ErrSecondCluster = errors.New("another cluster with a master has a member at this node's address: this node has lost its disk and begun anew; " +
	"to bring it back into that cluster empty its data directory; to keep what it has now, remove that member with RAFT REMOVE on the other master")

// calls makes calls and answers them. It is safe for concurrent use.
type calls struct {
	host   *host
	net    *network
	roster *roster
	form   *formation
	master func() bool // this node is the confirmed master
}

// stranger calls the node at a peer's address, if dialing the peer has failed because that node is
// another one or does not know this one. It calls no more than once in an election timeout, and no
// node of this cluster: one of the two is only behind, or was removed.
func (s *calls) stranger(ctx context.Context, p *peer, err error) {
	own := datadir.BaseID(s.net.store.ClusterID())
	var r *peerconn.RejectedError
	if !errors.As(err, &r) || !slices.Contains([]peerconn.Verdict{peerconn.WrongNode, peerconn.UnknownNode, peerconn.NoCluster}, r.Verdict) || datadir.BaseID(r.Cluster) == own {
		return
	}
	now := clock.Mono()
	if now-time.Duration(p.called.Load()) < s.host.cfg.ElectionTimeout {
		return
	}
	state, err := s.call(ctx, p, peerconn.AnyNode)
	if err != nil {
		s.host.log.Debug("cannot call the node at a member's address", "node", p.id, "err", err)
		return
	}
	p.called.Store(int64(now))
	if state.cluster != "" && datadir.BaseID(state.cluster) != own {
		s.net.notAdmitted(p, p.address(), &peerconn.RejectedError{Verdict: peerconn.WrongCluster, Authenticated: true, Cluster: state.cluster})
	}
}

// call tells the node with the given id, or any node, at a peer's address that this cluster counts
// on the peer there. It returns how far that node has come.
func (s *calls) call(ctx context.Context, p *peer, id string) (state, error) {
	if err := s.host.hooks.cut(p.id); err != nil {
		return state{}, err
	}
	return s.callAt(ctx, p.address(), id, p.id)
}

// Invite asks the empty node with the given raft address to join this node's cluster instead of
// bootstrapping or joining a new one. A node that already belongs to a cluster ignores the
// invitation. A nil error means that it was delivered.
func (n *Node) Invite(ctx context.Context, addr string) error {
	_, err := n.calls.callAt(ctx, addr, peerconn.AnyNode, peerconn.AnyNode)
	return err
}

// Announce tells the member with the given raft address where this node is. The member then dials
// this node, which learns the member's address in turn. A nil error means that it was delivered.
func (n *Node) Announce(ctx context.Context, addr string) error {
	return n.Invite(ctx, addr) // a member ignores the invitation; the handshake has the address
}

// callAt sends a call about a seat to the node with the given id, or peerconn.AnyNode, at addr.
func (s *calls) callAt(ctx context.Context, addr, id, seat string) (state, error) {
	conn, err := s.net.connect(ctx, addr, id, kindCall)
	if err != nil {
		return state{}, err
	}
	c := call{cluster: s.net.store.ClusterID(), master: s.master(), seat: seat}
	for _, m := range s.roster.members() {
		addr := m.Addr
		if m.ID == s.host.cfg.NodeID {
			addr = s.host.announced()
		}
		if m.ID != seat && validAddr(addr) {
			c.members = append(c.members, Peer{ID: m.ID, Addr: addr})
		}
	}
	return stateAfter(ctx, conn, c.encode())
}

// answer takes a call of a node that has proved the secret. It returns this node's state.
func (s *calls) answer(said *peerconn.Hello, question []byte) []byte {
	if c, err := parseCall(question); err == nil {
		s.form.called(said.From, &c)
	}
	return s.form.answer(said, question)
}

// called is what a call means for this node. One with a list of others asks those itself.
func (f *formation) called(by string, c *call) {
	id := f.store.Identity()
	switch {
	case f.host.cfg.listed() || datadir.BaseID(id.ClusterID) == datadir.BaseID(c.cluster) || f.foreign.is(c.cluster):
	case id.Stage == datadir.StageEmpty:
		old := f.caller.Swap(c)
		// A member with this node's own id is this node, which was just added.
		if (old == nil || old.cluster != c.cluster) && c.seat != f.host.cfg.NodeID && !c.invites() {
			f.host.log.Warn("this node's data directory is empty, and a cluster has a member at its address", "cluster", c.cluster, "member", c.seat, "caller", by)
		}
	case id.Stage != datadir.StageFormed || id.Joined > 0 || c.invites():
	case c.master || c.cluster == id.Rival:
		f.rival.Store(c)
	default:
		f.host.limited.Log("call "+c.cluster, slog.LevelWarn, "another cluster, which has no master now, has a member at this node's address: "+
			"if this node has lost its disk, the caller may have data that is missing here", "cluster", c.cluster, "member", c.seat, "caller", by)
	}
}

// yields returns why this node must stop if a rival cluster has called it. The node remembers that. At
// its next start it serves nobody before it has listened for the others: otherwise it would accept
// writes for a moment after each start.
func (f *formation) yields() error {
	c := f.rival.Load()
	if c == nil {
		return nil
	}
	own := f.store.ClusterID()
	if err := f.store.Update(func(id *datadir.Identity) { id.Rival = c.cluster }); err != nil {
		return err
	}
	return fmt.Errorf("%w (ours is %s, the other one %s)", ErrSecondCluster, own, c.cluster)
}

// listen waits until a node that has yielded may go on, because no member of the rival cluster calls
// it any more.
func (f *formation) listen(ctx context.Context) error {
	for f.store.Identity().Rival != "" {
		if err := f.yields(); err != nil {
			return err
		}
		if clock.Mono()-f.since >= f.host.listenFor() {
			return f.store.Update(func(id *datadir.Identity) { id.Rival = "" })
		}
		f.setWaiting("listening for the cluster that has a member at this node's address")
		if !clock.Pause(ctx, f.host.cfg.ElectionTimeout/2) {
			return ctx.Err()
		}
	}
	return nil
}

// foreign is a cluster whose master has said that this node is no member of it: a call from there
// comes from a node that is behind.
type foreign struct{ cluster atomic.Pointer[string] }

func (f *foreign) is(cluster string) bool {
	known := f.cluster.Load()
	return known != nil && *known == cluster
}
