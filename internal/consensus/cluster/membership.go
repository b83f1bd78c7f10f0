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

// maxMembers is the maximum cluster size. The remaining bits of quorum masks are for nodes that are
// being added or removed.
const maxMembers = 16

// changeTimeout is how long a membership change waits for an entry to commit.
const changeBound = 10 * time.Second

var errChanging = errors.New("another membership change is in progress")

var errNotYet = errors.New("has not caught up yet")

// ErrChangeUnknown indicates that a membership change may still be committed.
var ErrChangeUnknown = errors.New("the outcome of the membership change is unknown")

// Membership changes the cluster's members. Changes run one at a time, on a leader confirmed by a
// fresh probe round, and only if a quorum of the new configuration is reachable. It is safe for
// concurrent use.
type Membership struct {
	host    *host
	leader  *leadership
	roster  *roster
	net     *network
	form    *formation
	confirm *confirmer
	call    func(ctx context.Context, p *peer, id string) (state, error) // notifier.notify

	busy  chan struct{} // held during a change
	goals goals         // owned by the watch goroutine
}

func newMembership(f *formation, c *confirmer) *Membership {
	return &Membership{
		host: f.host, leader: f.net.leader, roster: f.roster, net: f.net, form: f, confirm: c,
		busy: make(chan struct{}, 1),
	}
}

// Add adds the node with the given ID and Raft address as a nonvoter, to be promoted once it has
// caught up. The node must be started with an empty data directory.
func (m *Membership) Add(ctx context.Context, id, addr string) error {
	if !peerconn.ValidID(id) || id == peerconn.AnyNode {
		return fmt.Errorf("invalid node ID %q", id)
	}
	return m.change(ctx, func(c *change) error {
		if old, member := find(c.members, id); member {
			return fmt.Errorf("%s is already a member, at %s", id, old.Addr)
		}
		return c.addNonvoter(ctx, id, addr)
	})
}

// Remove removes a node, which may be this one.
func (m *Membership) Remove(ctx context.Context, id string) error {
	return m.change(ctx, func(c *change) error { return c.remove(ctx, id) })
}

// Replace waits until with has caught up, promotes it and removes old.
func (m *Membership) Replace(ctx context.Context, old, with string) error {
	for {
		err := m.change(ctx, func(c *change) error {
			if _, member := find(c.members, old); !member || old == with {
				return fmt.Errorf("%s is not a member, or is the replacement itself", old)
			}
			if next, _ := find(c.members, with); !next.Voter {
				if err := c.promote(ctx, with); err != nil {
					return err
				}
			}
			return c.remove(ctx, old)
		})
		if !errors.Is(err, errNotYet) || !clock.Pause(ctx, m.host.cfg.ElectionTimeout) {
			return err
		}
	}
}

// Promote makes a member a voter, provided that it has kept up with the log for a while.
func (m *Membership) Promote(ctx context.Context, id string) error {
	return m.change(ctx, func(c *change) error { return c.promote(ctx, id) })
}

// Demote makes a voter a nonvoter. It continues to replicate, and only Promote restores its vote.
func (m *Membership) Demote(ctx context.Context, id string) error {
	return m.change(ctx, func(c *change) error {
		old, member := find(c.members, id)
		switch {
		case !member:
			return fmt.Errorf("%s is not a member", id)
		case !old.Voter:
			return fmt.Errorf("%s is not a voter", id)
		}
		if err := c.enough(without(c.members, id)); err != nil {
			return err
		}
		return c.commit(ctx, "demote", id, func(r *raft.Raft) raft.IndexFuture {
			return r.DemoteVoter(raft.ServerID(id), c.index, changeBound)
		})
	})
}

// Hold blocks membership changes until release is called. It waits for any change in progress, and
// fails if ctx is done first.
func (m *Membership) Hold(ctx context.Context) (release func(), err error) {
	select {
	case m.busy <- struct{}{}:
		return func() { <-m.busy }, nil
	case <-ctx.Done():
		return nil, errChanging
	}
}

// formerMember returns the member that an empty node used to be, matched by ID or address, or "".
// hint is the member named in the notice that the node received. An address match is verified by
// sending a notice there.
func (m *Membership) seat(ctx context.Context, said *peerconn.Hello, hint string) string {
	members := m.roster.members()
	if _, member := find(members, said.From); member {
		return said.From
	}
	for _, old := range members {
		p := m.roster.peer(old.ID)
		if p == nil || old.ID != hint && old.Addr != said.Addr && p.address() != said.Addr {
			continue
		}
		if s, err := m.call(ctx, p, said.From); err == nil && s.stage == datadir.StageEmpty {
			return old.ID
		}
	}
	return m.predecessor(members, said)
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

// predecessor returns the unreachable voter that has the host name and Raft port of an empty node,
// or "". A recreated pod keeps only these, and each dead voter left behind would count against the
// quorum. A host name that several members share identifies none of them.
func (m *Membership) predecessor(members []Member, said *peerconn.Hello) string {
	host := idHost(said.From)
	same := slices.DeleteFunc(slices.Clone(members), func(old Member) bool {
		return idHost(old.ID) != host
	})
	if host == "" || len(same) != 1 || !same[0].Voter {
		return ""
	}
	_, oldPort, _ := net.SplitHostPort(same[0].Addr)
	_, newPort, _ := net.SplitHostPort(said.Addr)
	p := m.roster.peer(same[0].ID)
	if p == nil || oldPort != newPort || p.contact(m.host.cfg.Clock.Boot(), m.host.window()) {
		return ""
	}
	return p.id
}

// readmit adds a node that is known to be empty. If it used to be a member, that member's disk is
// gone, so the member is removed first.
func (m *Membership) readmit(ctx context.Context, said *peerconn.Hello, seat string) (entry, error) {
	var e entry
	err := m.change(ctx, func(c *change) error {
		if _, member := find(c.members, seat); member {
			if p := m.roster.peer(seat); p != nil && p.contact(m.host.cfg.Clock.Boot(), max(patience, m.host.window())) {
				return fmt.Errorf("%s was reachable a moment ago: waiting to confirm that it is gone", seat)
			}
			m.host.log.Warn("member returned with an empty disk; removing and re-adding it", "member", seat, "node", said.From, "addr", said.Addr)
			if err := c.remove(ctx, seat); err != nil {
				return err
			}
		}
		if err := c.addNonvoter(ctx, said.From, said.Addr); err != nil {
			return err
		}
		e = entry{cluster: m.net.store.ClusterID(), term: c.term, index: c.index}
		for _, member := range c.members {
			if member.ID == m.host.cfg.NodeID {
				// The initial configuration may have no address.
				member.Addr = cmp.Or(m.host.announced(), member.Addr)
			}
			e.members = append(e.members, member)
		}
		return nil
	})
	return e, err
}

// change runs f exclusively, on a confirmed leader whose configuration is committed.
func (m *Membership) change(ctx context.Context, f func(c *change) error) error {
	if m.net.closed() {
		return errors.New("other nodes cannot join: this node has no cluster secret, so its Raft port is closed")
	}
	release, err := m.Hold(ctx)
	if err != nil {
		return err
	}
	defer release()
	term, err := m.confirmed(ctx)
	if err != nil {
		return err
	}
	c := &change{Membership: m, raft: m.leader.raftNode(), term: term}
	if err := c.read(); err != nil {
		return err
	}
	return f(c)
}

// confirmedTerm returns the term that this node leads, confirmed by a fresh probe round. A node
// that is waiting for its second voter is the only voter and needs no round.
func (m *Membership) confirmed(ctx context.Context) (term uint64, err error) {
	if term, elected := m.leader.electedIn(); elected && m.roster.founding() {
		return term, nil
	}
	return m.confirm.leading(ctx)
}

// watchAddresses makes the leader commit members' new addresses. The transport itself dials the
// addresses that nodes advertise.
func (m *Membership) watchAddresses(r *raft.Raft) {
	if _, ok := m.leader.leading(); !ok || m.net.closed() {
		return
	}
	select {
	case m.busy <- struct{}{}:
	default:
		return
	}
	c := change{Membership: m, raft: r}
	if c.read() != nil {
		<-m.busy
		return
	}
	for _, old := range c.members {
		addr := cmp.Or(m.host.announced(), old.Addr)
		if old.ID != m.host.cfg.NodeID {
			p := m.roster.peer(old.ID)
			if p == nil || !p.contact(m.host.cfg.Clock.Boot(), m.host.window()) {
				continue
			}
			addr = p.announced()
		}
		if addr != old.Addr {
			if old.Addr != old.ID { // a formerly single node had no address
				m.host.log.Info("member address changed", "node", old.ID, "old", old.Addr, "new", addr)
			}
			old.Addr = addr
			c.move(old)
			return
		}
	}
	<-m.busy
}
