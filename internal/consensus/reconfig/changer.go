// Package reconfig changes the Raft configuration on the leader, on request and by autopilot. It
// refuses a change that would endanger the quorum.
package reconfig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/host"
	"github.com/holdfast/holdfast/internal/consensus/peernet"
	"github.com/holdfast/holdfast/internal/consensus/roster"
)

// maxMembers is the maximum cluster size. It leaves spare bits in the quorum masks for nodes that
// are being added or removed.
const maxMembers = 16

const changeTimeout = 10 * time.Second

var errChanging = errors.New("another membership change is in progress")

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
	// ExpectedVoters returns the applied value of the replicated setting, or 0 if it is not set.
	ExpectedVoters func() int
	// Conflicts returns the members that have committed entries that this node lacks.
	Conflicts func() []string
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

// Remove removes a node, which may be this one.
func (m *Changer) Remove(ctx context.Context, id string) error {
	return m.change(ctx, func(c *change) error { return c.remove(ctx, id) })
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

// Admit adds an empty node as a nonvoter. former is the node's ID before it lost its disk, or "";
// that member is removed first. Admit returns the current term and the configuration that added the
// node. authorize can reject the node, and is called while no secret rotation can start.
func (m *Changer) Admit(ctx context.Context, id, addr, former string, authorize func() error) (term uint64, added roster.Configuration, err error) {
	err = m.change(ctx, func(c *change) error {
		if err := authorize(); err != nil {
			return err
		}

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
