package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// If a member finds an unexpected node at another member's address, it sends that node a notice,
// which says that the cluster expects a member there. The recipient may be that member with a wiped
// disk. It has no other way to learn about the cluster, because Raft connections and probes do not
// reach a node whose ID has changed.

// kindNotice is the connection kind for notices. It is accepted from nodes of any cluster.
const kindNotice = "call"

// notice is a member's description of its cluster.
type notice struct {
	cluster string
	master  bool   // the sender is the confirmed master
	member  string // the member expected at the recipient's address; AnyNode in an invitation
	members []Peer // the other members, including the sender
}

// encode serializes the notice. It omits members that do not fit in a frame, because the recipient
// needs only one reachable member.
func (c *notice) encode() []byte {
	b := []byte{0}
	if c.master {
		b[0] = 1
	}
	b = peerconn.AppendString(peerconn.AppendString(b, c.cluster), c.member)
	for _, p := range c.members {
		if entry := peerconn.AppendString(peerconn.AppendString(nil, p.ID), p.Addr); len(b)+len(entry) <= peerconn.MaxFrame {
			b = append(b, entry...)
		}
	}
	return b
}

func parseNotice(b []byte) (notice, error) {
	f := peerconn.NewDecoder(b)
	c := notice{master: f.Byte() == 1, cluster: f.Str(), member: f.Str()}
	for f.More() && len(c.members) < maxNodes {
		p := Peer{ID: f.Str(), Addr: f.Str()}
		if !peerconn.ValidID(p.ID) || !validAddr(p.Addr) {
			return notice{}, peerconn.ErrMalformed
		}
		c.members = append(c.members, p)
	}
	if !f.Done() || c.cluster == "" || len(c.cluster) > peerconn.MaxClusterID || !peerconn.ValidID(c.member) {
		return notice{}, peerconn.ErrMalformed
	}
	return c, nil
}

func (c *notice) isInvitation() bool { return c.member == peerconn.AnyNode }

func (c *notice) addrs() (list []string) {
	for _, p := range c.members {
		list = append(list, p.Addr)
	}
	return list
}

// ErrSecondCluster is returned when a node stops because it bootstrapped a new cluster while it
// still belonged to another one.
var ErrSecondCluster = errors.New("another active cluster lists this node's address as a member, so this node must have lost its disk and bootstrapped a new cluster. " +
	"To rejoin the original cluster, empty the data directory. To keep the new data, run RAFT REMOVE for the old member on the original cluster's master")

// notifier sends and receives notices. It is safe for concurrent use.
type notifier struct {
	host      *host
	net       *network
	roster    *roster
	bootstrap *bootstrapper
	master    func() bool // reports whether this node is the confirmed master
}

// dialFailed sends a notice to a peer's address if the dial failed because the node there has a
// different ID or does not recognize this node. It sends at most one notice per election timeout.
// Nodes in the same cluster are not notified, because they reject a dial only after a removal or
// when their configuration is stale.
func (s *notifier) dialFailed(ctx context.Context, p *peer, err error) {
	own := datadir.BaseID(s.net.store.ClusterID())
	var r *peerconn.RejectedError
	if !errors.As(err, &r) || !slices.Contains([]peerconn.Verdict{peerconn.WrongNode, peerconn.UnknownNode, peerconn.NoCluster}, r.Verdict) || datadir.BaseID(r.Cluster) == own {
		return
	}
	now := clock.Mono()
	if now-time.Duration(p.lastNotice.Load()) < s.host.cfg.ElectionTimeout {
		return
	}
	state, err := s.notify(ctx, p, peerconn.AnyNode)
	if err != nil {
		s.host.log.Debug("failed to notify the node at a member's address", "node", p.id, "err", err)
		return
	}
	p.lastNotice.Store(int64(now))
	if state.cluster != "" && datadir.BaseID(state.cluster) != own {
		s.net.dialFailed(p, p.address(), &peerconn.RejectedError{Verdict: peerconn.WrongCluster, Authenticated: true, Cluster: state.cluster})
	}
}

// notify tells the node at p's address that this cluster expects p there, and returns that node's
// bootstrap state. The node must have the given ID, unless id is AnyNode.
func (s *notifier) notify(ctx context.Context, p *peer, id string) (bootstrapState, error) {
	if err := s.host.hooks.partitioned(p.id); err != nil {
		return bootstrapState{}, err
	}
	return s.send(ctx, p.address(), id, p.id)
}

// Invite asks the empty node at the Raft address addr to join this node's cluster instead of
// bootstrapping or joining a new cluster. A node that already belongs to a cluster ignores the
// invitation. A nil error means that the invitation was delivered.
func (n *Node) Invite(ctx context.Context, addr string) error {
	_, err := n.notifier.send(ctx, addr, peerconn.AnyNode, peerconn.AnyNode)
	return err
}

// Advertise sends this node's address to the member at addr. The member dials back, and this node
// learns the member's address from that connection. A nil error means that this node's address was
// delivered.
func (n *Node) Advertise(ctx context.Context, addr string) error {
	return n.Invite(ctx, addr) // a member ignores the invitation; the handshake carries the address
}

func (s *notifier) send(ctx context.Context, addr, id, member string) (bootstrapState, error) {
	conn, err := s.net.connect(ctx, addr, id, kindNotice)
	if err != nil {
		return bootstrapState{}, err
	}
	c := notice{cluster: s.net.store.ClusterID(), master: s.master(), member: member}
	for _, m := range s.roster.members() {
		addr := m.Addr
		if m.ID == s.host.cfg.NodeID {
			addr = s.host.advertisedAddr()
		}
		if m.ID != member && validAddr(addr) {
			c.members = append(c.members, Peer{ID: m.ID, Addr: addr})
		}
	}
	return requestState(ctx, conn, c.encode())
}

func (s *notifier) handle(hello *peerconn.Hello, request []byte) []byte {
	if c, err := parseNotice(request); err == nil {
		s.bootstrap.handleNotice(hello.From, &c)
	}
	return s.bootstrap.respond(hello, request)
}

// handleNotice records a notice. A node with a static peer list ignores notices, because it queries
// its peers itself.
func (f *bootstrapper) handleNotice(by string, c *notice) {
	id := f.store.Identity()
	switch {
	case f.host.cfg.listed() || datadir.BaseID(id.ClusterID) == datadir.BaseID(c.cluster) || *f.foreign.Load() == c.cluster:
	case id.Stage == datadir.StageEmpty:
		old := f.lastNotice.Swap(c)
		// A notice that names this node's own ID only means that the node was just added.
		if (old == nil || old.cluster != c.cluster) && c.member != f.host.cfg.NodeID && !c.isInvitation() {
			f.host.log.Warn("data directory is empty, but an existing cluster lists this node's address as a member", "cluster", c.cluster, "member", c.member, "caller", by)
		}
	case id.Stage != datadir.StageFormed || id.JoinIndex > 0 || c.isInvitation():
	case c.master || c.cluster == id.Rival:
		f.rival.Store(c)
	default:
		f.host.limited.Log("call "+c.cluster, slog.LevelWarn, "another cluster that currently has no master lists this node's address as a member; "+
			"if this node lost its disk, that cluster may have data that is missing here", "cluster", c.cluster, "member", c.member, "caller", by)
	}
}

// checkRival returns an error if a rival cluster has sent a notice, in which case the node must
// stop. The rival is persisted so that the next start waits for notices before serving. Otherwise
// the node would briefly accept writes after every restart.
func (f *bootstrapper) checkRival() error {
	c := f.rival.Load()
	if c == nil {
		return nil
	}
	own := f.store.ClusterID()
	if err := f.store.Update(func(id *datadir.Identity) { id.Rival = c.cluster }); err != nil {
		return err
	}
	return fmt.Errorf("%w (local cluster %s, other cluster %s)", ErrSecondCluster, own, c.cluster)
}

// waitOutRival delays the start of a node that was previously stopped by a rival cluster, until it
// is clear that the rival has stopped sending notices.
func (f *bootstrapper) waitOutRival(ctx context.Context) error {
	for f.store.Identity().Rival != "" {
		if err := f.checkRival(); err != nil {
			return err
		}
		if clock.Mono()-f.since >= f.host.noticeWait() {
			return f.store.Update(func(id *datadir.Identity) { id.Rival = "" })
		}
		f.setWaiting("checking whether another cluster still lists this node's address as a member")
		if !clock.Sleep(ctx, f.host.cfg.ElectionTimeout/2) {
			return ctx.Err()
		}
	}
	return nil
}
