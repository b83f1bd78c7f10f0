// Package reconfig changes the Raft configuration on the leader. It refuses a change that would
// endanger the quorum.
package reconfig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/host"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/peernet"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// maxMembers is the maximum cluster size. It leaves spare bits in the quorum masks for nodes that
// are being added or removed.
const maxMembers = 16

const changeTimeout = 10 * time.Second

var errChanging = errors.New("another membership change is in progress")

var errLagging = errors.New("has not caught up yet")

// ErrChangeUnknown is returned when the outcome of a membership change is unknown. The change may
// still be committed.
var ErrChangeUnknown = errors.New("the outcome of the membership change is unknown")

// Config holds what a Changer needs from the rest of the node.
type Config struct {
	Host   *host.Host
	Roster *roster.Roster
	Net    *peernet.Network
	// Confirm runs a probe round and returns the term that this node leads.
	Confirm func(ctx context.Context) (term uint64, err error)
	// Acked returns the last index that p acknowledged to this node in the given term.
	Acked func(p *roster.Peer, term uint64) uint64
	// Formed reports whether p has durably recorded that it is a member of this cluster.
	Formed func(ctx context.Context, p *roster.Peer) bool
}

// Changer changes the cluster's members. Changes run one at a time, on a leader confirmed by a
// fresh probe round, and only if a quorum of the new configuration is reachable. It is safe for
// concurrent use.
type Changer struct {
	cfg           Config
	busy          chan struct{} // held during a change
	commitHistory commitHistory // owned by the caller of WatchProgress
}

// New returns a Changer.
func New(cfg Config) *Changer { return &Changer{cfg: cfg, busy: make(chan struct{}, 1)} }

// Voters returns the number of voters in the latest configuration.
func (m *Changer) Voters() int { return len(m.cfg.Roster.Latest().Voters) }

// Add adds the node with the given ID and Raft address as a nonvoter. The node is promoted once it
// has caught up. It must be started with an empty data directory.
func (m *Changer) Add(ctx context.Context, id, addr string) error {
	if !peerconn.ValidID(id) || id == peerconn.AnyNode {
		return fmt.Errorf("invalid node ID %q", id)
	}
	return m.change(ctx, func(c *change) error {
		if old, member := roster.Find(c.Members, id); member {
			return fmt.Errorf("%s is already a member (address %s)", id, old.Addr)
		}
		return c.addNonvoter(ctx, id, addr)
	})
}

// Remove removes a node, which may be this one.
func (m *Changer) Remove(ctx context.Context, id string) error {
	return m.change(ctx, func(c *change) error { return c.remove(ctx, id) })
}

// Replace waits until the new node has caught up, promotes it, and then removes the old node.
func (m *Changer) Replace(ctx context.Context, old, with string) error {
	return m.replace(ctx, old, with, func(c *change) error { return c.remove(ctx, old) })
}

// PrepareReplace is like Replace, but does not remove the old node.
func (m *Changer) PrepareReplace(ctx context.Context, old, with string) error {
	return m.replace(ctx, old, with, func(*change) error { return nil })
}

func (m *Changer) replace(ctx context.Context, old, with string, finish func(c *change) error) error {
	for {
		err := m.change(ctx, func(c *change) error {
			if _, member := roster.Find(c.Members, old); !member || old == with {
				return fmt.Errorf("%s is not a member, or is the same node as its replacement", old)
			}
			if next, _ := roster.Find(c.Members, with); !next.Voter {
				if err := c.promote(ctx, with); err != nil {
					return err
				}
			}
			return finish(c)
		})
		if !errors.Is(err, errLagging) || !clock.Sleep(ctx, m.cfg.Host.ElectionTimeout) {
			return err
		}
	}
}

// Promote makes a member a voter, provided that it has kept up with the log for a while.
func (m *Changer) Promote(ctx context.Context, id string) error {
	return m.change(ctx, func(c *change) error { return c.promote(ctx, id) })
}

// Demote makes a voter a nonvoter. The node keeps replicating, and only Promote restores its vote.
func (m *Changer) Demote(ctx context.Context, id string) error {
	return m.change(ctx, func(c *change) error {
		old, member := roster.Find(c.Members, id)
		switch {
		case !member:
			return fmt.Errorf("%s is not a member", id)
		case !old.Voter:
			return fmt.Errorf("%s is not a voter", id)
		}
		if err := c.checkQuorum(without(c.Members, id)); err != nil {
			return err
		}
		return c.commit(ctx, "demote", id, func(r *raft.Raft) raft.IndexFuture {
			return r.DemoteVoter(raft.ServerID(id), c.Index, changeTimeout)
		})
	})
}

// Hold blocks membership changes until the returned function is called. It waits for any change in
// progress and fails if ctx is done first.
func (m *Changer) Hold(ctx context.Context) (release func(), err error) {
	select {
	case m.busy <- struct{}{}:
		return func() { <-m.busy }, nil
	case <-ctx.Done():
		return nil, errChanging
	}
}

// Readmit adds a node that is known to be empty. If the node was a member before it lost its disk,
// the old membership entry is removed first. Readmit returns the current term and the configuration
// that added the node.
func (m *Changer) Readmit(ctx context.Context, id, addr, former string) (term uint64, added roster.Configuration, err error) {
	err = m.change(ctx, func(c *change) error {
		if _, member := roster.Find(c.Members, former); member {
			if p := m.cfg.Roster.Peer(former); p != nil && p.AnsweredWithin(max(peernet.MinGracePeriod, m.cfg.Host.ContactWindow())) {
				return fmt.Errorf("%s was reachable a moment ago: waiting to confirm that it is down before replacing it", former)
			}
			m.cfg.Host.Log.Warn("member returned with an empty disk; removing and re-adding it", "member", former, "node", id, "addr", addr)
			if err := c.remove(ctx, former); err != nil {
				return err
			}
		}
		if err := c.addNonvoter(ctx, id, addr); err != nil {
			return err
		}
		term, added = c.term, c.Configuration
		return nil
	})
	return term, added, err
}

// change runs f while no other membership change can run. It requires confirmed leadership and a
// committed configuration.
func (m *Changer) change(ctx context.Context, f func(c *change) error) error {
	if m.cfg.Net.Closed() {
		return errors.New("other nodes cannot join: this node has no cluster secret, so its Raft port is closed")
	}
	release, err := m.Hold(ctx)
	if err != nil {
		return err
	}
	defer release()
	term, err := m.ConfirmedTerm(ctx)
	if err != nil {
		return err
	}
	c := &change{Changer: m, raft: m.cfg.Host.Raft(), term: term}
	if err := c.load(); err != nil {
		return err
	}
	return f(c)
}

// ConfirmedTerm returns the term that this node leads, confirmed by a fresh probe round. A node
// that is waiting for its second voter is the only voter and needs no round.
func (m *Changer) ConfirmedTerm(ctx context.Context) (term uint64, err error) {
	if term, elected := m.cfg.Host.ElectedTerm(); elected && m.cfg.Roster.AwaitsSecond() {
		return term, nil
	}
	return m.cfg.Confirm(ctx)
}

// WatchAddresses makes the leader commit changed member addresses to the configuration. The
// transport does not depend on this, because it dials the addresses that nodes advertise.
func (m *Changer) WatchAddresses(r *raft.Raft) {
	if _, ok := m.cfg.Host.EstablishedTerm(); !ok || m.cfg.Net.Closed() {
		return
	}
	select {
	case m.busy <- struct{}{}:
	default:
		return
	}
	c := change{Changer: m, raft: r}
	if c.load() != nil {
		<-m.busy
		return
	}
	for _, old := range c.Members {
		addr := cmp.Or(m.cfg.Net.AdvertisedAddr(), old.Addr)
		if old.ID != m.cfg.Host.ID {
			p := m.cfg.Roster.Peer(old.ID)
			if p == nil || !p.InContact() {
				continue
			}
			addr = p.AdvertisedAddr()
		}
		if addr != old.Addr {
			// A node that started alone uses its ID as a placeholder address.
			if old.Addr != old.ID {
				m.cfg.Host.Log.Info("member address changed", "node", old.ID, "old", old.Addr, "new", addr)
			}
			old.Addr = addr
			c.updateAddress(old)
			return
		}
	}
	<-m.busy
}
