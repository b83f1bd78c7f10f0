package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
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

// Membership changes the cluster's members. Changes run one at a time, on a leader confirmed by a
// fresh probe round, and only if a quorum of the new configuration is reachable. It is safe for
// concurrent use.
type Membership struct {
	host      *host
	leader    *leadership
	roster    *roster
	net       *network
	bootstrap *bootstrapper
	confirm   *confirmer
	notify    func(ctx context.Context, p *peer, id string) (bootstrapState, error) // notifier.notify

	busy          chan struct{} // held during a change
	commitHistory commitHistory // owned by the watch goroutine
}

func newMembership(f *bootstrapper, c *confirmer) *Membership {
	return &Membership{
		host: f.host, leader: f.net.leader, roster: f.roster, net: f.net, bootstrap: f, confirm: c,
		busy: make(chan struct{}, 1),
	}
}

// Add adds the node with the given ID and Raft address as a nonvoter. The node is promoted once it
// has caught up. It must be started with an empty data directory.
func (m *Membership) Add(ctx context.Context, id, addr string) error {
	if !peerconn.ValidID(id) || id == peerconn.AnyNode {
		return fmt.Errorf("invalid node ID %q", id)
	}
	return m.change(ctx, func(c *change) error {
		if old, member := find(c.members, id); member {
			return fmt.Errorf("%s is already a member (address %s)", id, old.Addr)
		}
		return c.addNonvoter(ctx, id, addr)
	})
}

// Remove removes a node, which may be this one.
func (m *Membership) Remove(ctx context.Context, id string) error {
	return m.change(ctx, func(c *change) error { return c.remove(ctx, id) })
}

// Replace waits until the new node has caught up, promotes it, and then removes the old node.
func (m *Membership) Replace(ctx context.Context, old, with string) error {
	for {
		err := m.change(ctx, func(c *change) error {
			if _, member := find(c.members, old); !member || old == with {
				return fmt.Errorf("%s is not a member, or is the same node as its replacement", old)
			}
			if next, _ := find(c.members, with); !next.Voter {
				if err := c.promote(ctx, with); err != nil {
					return err
				}
			}
			return c.remove(ctx, old)
		})
		if !errors.Is(err, errLagging) || !clock.Sleep(ctx, m.host.cfg.ElectionTimeout) {
			return err
		}
	}
}

// Promote makes a member a voter, provided that it has kept up with the log for a while.
func (m *Membership) Promote(ctx context.Context, id string) error {
	return m.change(ctx, func(c *change) error { return c.promote(ctx, id) })
}

// Demote makes a voter a nonvoter. The node keeps replicating, and only Promote restores its vote.
func (m *Membership) Demote(ctx context.Context, id string) error {
	return m.change(ctx, func(c *change) error {
		old, member := find(c.members, id)
		switch {
		case !member:
			return fmt.Errorf("%s is not a member", id)
		case !old.Voter:
			return fmt.Errorf("%s is not a voter", id)
		}
		if err := c.checkQuorum(without(c.members, id)); err != nil {
			return err
		}
		return c.commit(ctx, "demote", id, func(r *raft.Raft) raft.IndexFuture {
			return r.DemoteVoter(raft.ServerID(id), c.index, changeTimeout)
		})
	})
}

// Hold blocks membership changes until the returned function is called. It waits for any change in
// progress and fails if ctx is done first.
func (m *Membership) Hold(ctx context.Context) (release func(), err error) {
	select {
	case m.busy <- struct{}{}:
		return func() { <-m.busy }, nil
	case <-ctx.Done():
		return nil, errChanging
	}
}

// formerMember returns the member ID that the empty node had before, or "" if it was not a member.
// It matches by ID or by address, and verifies an address match by sending a notice to that
// address. noticed is the member named in the notice that the node received.
func (m *Membership) formerMember(ctx context.Context, hello *peerconn.Hello, noticed string) string {
	members := m.roster.members()
	if _, member := find(members, hello.From); member {
		return hello.From
	}
	for _, old := range members {
		p := m.roster.peer(old.ID)
		if p == nil || old.ID != noticed && old.Addr != hello.Addr && p.address() != hello.Addr {
			continue
		}
		if s, err := m.notify(ctx, p, hello.From); err == nil && s.stage == datadir.StageEmpty {
			return old.ID
		}
	}
	return m.predecessor(members, hello)
}

// generatedID matches a node ID that was generated from a host name and a run ID.
var generatedID = regexp.MustCompile(`^(.+)-[0-9a-f]{8}$`)

// idHost returns the host name in a generated node ID, or "" for any other ID.
func idHost(id string) string {
	if match := generatedID.FindStringSubmatch(id); match != nil {
		return match[1]
	}
	return ""
}

// predecessor returns the unreachable voter that has the same host name and Raft port as the empty
// node, or "". A recreated pod keeps only its host name and port, and every dead voter left behind
// would make a quorum harder to reach. If several members share the host name, none of them
// matches.
func (m *Membership) predecessor(members []Member, hello *peerconn.Hello) string {
	host := idHost(hello.From)
	same := slices.DeleteFunc(slices.Clone(members), func(old Member) bool {
		return idHost(old.ID) != host
	})
	if host == "" || len(same) != 1 || !same[0].Voter {
		return ""
	}
	_, oldPort, _ := net.SplitHostPort(same[0].Addr)
	_, newPort, _ := net.SplitHostPort(hello.Addr)
	p := m.roster.peer(same[0].ID)
	if p == nil || oldPort != newPort || p.inContact(m.host.cfg.Clock.Boot(), m.host.contactWindow()) {
		return ""
	}
	return p.id
}

// readmit adds a node that is known to be empty. If the node was a member before it lost its disk,
// the old membership entry is removed first.
func (m *Membership) readmit(ctx context.Context, hello *peerconn.Hello, former string) (joinResponse, error) {
	var e joinResponse
	err := m.change(ctx, func(c *change) error {
		if _, member := find(c.members, former); member {
			if p := m.roster.peer(former); p != nil && p.inContact(m.host.cfg.Clock.Boot(), max(gracePeriod, m.host.contactWindow())) {
				return fmt.Errorf("%s was reachable a moment ago: waiting to confirm that it is down before replacing it", former)
			}
			m.host.log.Warn("member returned with an empty disk; removing and re-adding it", "member", former, "node", hello.From, "addr", hello.Addr)
			if err := c.remove(ctx, former); err != nil {
				return err
			}
		}
		if err := c.addNonvoter(ctx, hello.From, hello.Addr); err != nil {
			return err
		}
		e = joinResponse{cluster: m.net.store.ClusterID(), term: c.term, index: c.index}
		for _, member := range c.members {
			if member.ID == m.host.cfg.NodeID {
				// The initial configuration may have no address.
				member.Addr = cmp.Or(m.host.advertisedAddr(), member.Addr)
			}
			e.members = append(e.members, member)
		}
		return nil
	})
	return e, err
}

// change runs f while no other membership change can run. It requires confirmed leadership and a
// committed configuration.
func (m *Membership) change(ctx context.Context, f func(c *change) error) error {
	if m.net.closed() {
		return errors.New("other nodes cannot join: this node has no cluster secret, so its Raft port is closed")
	}
	release, err := m.Hold(ctx)
	if err != nil {
		return err
	}
	defer release()
	term, err := m.confirmedTerm(ctx)
	if err != nil {
		return err
	}
	c := &change{Membership: m, raft: m.leader.raftNode(), term: term}
	if err := c.load(); err != nil {
		return err
	}
	return f(c)
}

// confirmedTerm returns the term that this node leads, confirmed by a fresh probe round. A node
// that is waiting for its second voter is the only voter and needs no round.
func (m *Membership) confirmedTerm(ctx context.Context) (term uint64, err error) {
	if term, elected := m.leader.electedTerm(); elected && m.roster.awaitsSecond() {
		return term, nil
	}
	return m.confirm.confirmedTerm(ctx)
}

// watchAddresses makes the leader commit changed member addresses to the configuration. The
// transport does not depend on this, because it dials the addresses that nodes advertise.
func (m *Membership) watchAddresses(r *raft.Raft) {
	if _, ok := m.leader.establishedTerm(); !ok || m.net.closed() {
		return
	}
	select {
	case m.busy <- struct{}{}:
	default:
		return
	}
	c := change{Membership: m, raft: r}
	if c.load() != nil {
		<-m.busy
		return
	}
	for _, old := range c.members {
		addr := cmp.Or(m.host.advertisedAddr(), old.Addr)
		if old.ID != m.host.cfg.NodeID {
			p := m.roster.peer(old.ID)
			if p == nil || !p.inContact(m.host.cfg.Clock.Boot(), m.host.contactWindow()) {
				continue
			}
			addr = p.advertisedAddr()
		}
		if addr != old.Addr {
			// A node that started alone uses its ID as a placeholder address.
			if old.Addr != old.ID {
				m.host.log.Info("member address changed", "node", old.ID, "old", old.Addr, "new", addr)
			}
			old.Addr = addr
			c.updateAddress(old)
			return
		}
	}
	<-m.busy
}
