package bootstrap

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
	"github.com/holdfast/holdfast/internal/consensus/peernet"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// If a member finds an unexpected node at another member's address, it sends that node a notice,
// which says that the cluster expects a member there. The recipient may be that member with a wiped
// disk. It has no other way to learn about the cluster, because Raft connections and probes do not
// reach a node whose ID has changed.

// notice is a member's description of its cluster.
type notice struct {
	cluster string
	master  bool           // the sender is the confirmed master
	member  string         // the member expected at the recipient's address; AnyNode in an invitation
	members []datadir.Peer // the other members, including the sender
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
		p := datadir.Peer{ID: f.Str(), Addr: f.Str()}
		if !peerconn.ValidID(p.ID) || !peerconn.ValidAddr(p.Addr) {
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

// noticeSent describes the last notice that was sent to a peer's address.
type noticeSent struct {
	at    atomic.Int64 // clock.Mono
	empty atomic.Bool  // the recipient had an empty data directory
}

// FoundEmpty reports whether a node with an empty data directory is running at p's address.
func (s *Server) FoundEmpty(p *roster.Peer) bool {
	last := roster.State[noticeSent](p)
	recent := clock.Mono()-time.Duration(last.at.Load()) < s.host.ContactWindow()
	return recent && last.empty.Load() && !p.InContact()
}

// DialFailed sends a notice to a peer's address if the dial failed because the node there has a
// different ID or does not recognize this node. It sends at most one notice per election timeout.
// Nodes in the same cluster are not notified, because they reject a dial only after a removal or
// when their configuration is stale.
func (s *Server) DialFailed(ctx context.Context, p *roster.Peer, err error) {
	own := datadir.BaseID(s.store.ClusterID())
	var r *peerconn.RejectedError
	if !errors.As(err, &r) || !slices.Contains([]peerconn.Verdict{peerconn.WrongNode, peerconn.UnknownNode, peerconn.NoCluster}, r.Verdict) || datadir.BaseID(r.Cluster) == own {
		return
	}
	now, last := clock.Mono(), roster.State[noticeSent](p)
	if now-time.Duration(last.at.Load()) < s.host.ElectionTimeout {
		return
	}
	found, err := s.notify(ctx, p, peerconn.AnyNode)
	if err != nil {
		s.host.Log.Debug("failed to notify the node at a member's address", "node", p.ID, "err", err)
		return
	}
	last.empty.Store(found.stage == datadir.StageEmpty)
	last.at.Store(int64(now))
	if found.cluster != "" && datadir.BaseID(found.cluster) != own {
		s.net.DialFailed(p, p.Address(), &peerconn.RejectedError{Verdict: peerconn.WrongCluster, Authenticated: true, Cluster: found.cluster})
	}
}

// notify tells the node at p's address that this cluster expects p there, and returns that node's
// bootstrap state. The node must have the given ID, unless id is AnyNode.
func (s *Server) notify(ctx context.Context, p *roster.Peer, id string) (state, error) {
	if err := s.host.Hooks.Partitioned(p.ID); err != nil {
		return state{}, err
	}
	return s.send(ctx, p.Address(), id, p.ID)
}

// Invite asks the empty node at the Raft address addr to join this node's cluster instead of
// bootstrapping or joining a new cluster. A node that already belongs to a cluster ignores the
// invitation. A nil error means that the invitation was delivered.
func (s *Server) Invite(ctx context.Context, addr string) error {
	_, err := s.send(ctx, addr, peerconn.AnyNode, peerconn.AnyNode)
	return err
}

func (s *Server) send(ctx context.Context, addr, id, member string) (state, error) {
	conn, err := s.net.Connect(ctx, addr, id, peernet.KindNotice)
	if err != nil {
		return state{}, err
	}
	c := notice{cluster: s.store.ClusterID(), master: s.master() == s.host.ID, member: member}
	for _, m := range s.roster.Members() {
		addr := m.Addr
		if m.ID == s.host.ID {
			addr = s.net.AdvertisedAddr()
		}
		if m.ID != member && peerconn.ValidAddr(addr) {
			c.members = append(c.members, datadir.Peer{ID: m.ID, Addr: addr})
		}
	}
	return requestState(ctx, conn, c.encode())
}

// HandleNotice records a notice and answers with this node's bootstrap state.
func (f *Bootstrapper) HandleNotice(hello *peerconn.Hello, request []byte) []byte {
	if c, err := parseNotice(request); err == nil {
		f.recordNotice(hello.From, &c)
	}
	return f.HandleQuery(hello, request)
}

// recordNotice records a notice. A node with a static peer list ignores notices, because it queries
// its peers itself.
func (f *Bootstrapper) recordNotice(by string, c *notice) {
	id := f.store.Identity()
	switch {
	case f.cfg.listed() || datadir.BaseID(id.ClusterID) == datadir.BaseID(c.cluster) || *f.foreign.Load() == c.cluster:
	case id.Stage == datadir.StageEmpty:
		old := f.lastNotice.Swap(c)
		// A notice that names this node's own ID only means that the node was just added.
		if (old == nil || old.cluster != c.cluster) && c.member != f.host.ID && !c.isInvitation() {
			f.host.Log.Warn("data directory is empty, but an existing cluster lists this node's address as a member", "cluster", c.cluster, "member", c.member, "caller", by)
		}
	case id.Stage != datadir.StageFormed || id.JoinIndex > 0 || c.isInvitation():
	case c.master || c.cluster == id.Rival:
		f.rival.Store(c)
	default:
		f.host.Limited.Log("call "+c.cluster, slog.LevelWarn, "another cluster that currently has no master lists this node's address as a member; "+
			"if this node lost its disk, that cluster may have data that is missing here", "cluster", c.cluster, "member", c.member, "caller", by)
	}
}

// checkRival returns an error if a rival cluster has sent a notice, in which case the node must
// stop. The rival is persisted so that the next start waits for notices before serving. Otherwise
// the node would briefly accept writes after every restart.
func (f *Bootstrapper) checkRival() error {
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
func (f *Bootstrapper) waitOutRival(ctx context.Context) error {
	for f.store.Identity().Rival != "" {
		if err := f.checkRival(); err != nil {
			return err
		}
		if clock.Mono()-f.since >= f.noticeWait() {
			return f.store.Update(func(id *datadir.Identity) { id.Rival = "" })
		}
		f.setWaiting("checking whether another cluster still lists this node's address as a member")
		if !clock.Sleep(ctx, f.host.ElectionTimeout/2) {
			return ctx.Err()
		}
	}
	return nil
}
