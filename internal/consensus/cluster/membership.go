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

// maxMembers is how many nodes a cluster may have. The other places in masks are for nodes that
// come and go.
const maxMembers = 16

// changeBound is how long a change waits until one of its entries is committed.
const changeBound = 10 * time.Second

// errChanging is why a change is refused while another one is made.
var errChanging = errors.New("another change of the membership is under way")

// errNotYet is why a member gets no vote now, but may get one soon.
var errNotYet = errors.New("has not caught up yet")

// ErrChangeUnknown is why a change ends whose entry may still be committed.
var ErrChangeUnknown = errors.New("it is not known whether the change of the membership was made")

// Membership changes who the members are. Changes are made one at a time, on a leader that a round
// has confirmed after the call began, and only if the nodes in contact are a majority of the new
// configuration. It is safe for concurrent use.
type Membership struct {
	host    *host
	leader  *leadership
	roster  *roster
	net     *network
	form    *formation
	confirm *confirmer
	call    func(ctx context.Context, p *peer, id string) (state, error) // see calls

	busy  chan struct{} // full while a change is under way
	goals goals         // for the goroutine of the watch
}

func newMembership(f *formation, c *confirmer) *Membership {
	return &Membership{
		host: f.host, leader: f.net.leader, roster: f.roster, net: f.net, form: f, confirm: c,
		busy: make(chan struct{}, 1),
	}
}

// Add adds the node with the given id and address of its raft port, without a vote until it has
// caught up. The node must be started with an empty directory.
func (m *Membership) Add(ctx context.Context, id, addr string) error {
	if !peerconn.ValidID(id) || id == peerconn.AnyNode {
		return fmt.Errorf("node id %q is not valid", id)
	}
	return m.change(ctx, func(c *change) error {
		if old, member := find(c.members, id); member {
			return fmt.Errorf("%s is a member already, at %s", id, old.Addr)
		}
		return c.addNonvoter(ctx, id, addr)
	})
}

// Remove removes a node, which may be this one.
func (m *Membership) Remove(ctx context.Context, id string) error {
	return m.change(ctx, func(c *change) error { return c.remove(ctx, id) })
}

// Replace removes old as soon as with has a vote. It waits until with has caught up.
func (m *Membership) Replace(ctx context.Context, old, with string) error {
	for {
		err := m.change(ctx, func(c *change) error {
			if _, member := find(c.members, old); !member || old == with {
				return fmt.Errorf("%s is not another member", old)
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

// Promote gives a member a vote, if it has kept up with the log for a while.
func (m *Membership) Promote(ctx context.Context, id string) error {
	return m.change(ctx, func(c *change) error { return c.promote(ctx, id) })
}

// Demote takes a member's vote away. The member still follows, and only Promote gives the vote
// back.
func (m *Membership) Demote(ctx context.Context, id string) error {
	return m.change(ctx, func(c *change) error {
		old, member := find(c.members, id)
		switch {
		case !member:
			return fmt.Errorf("%s is no member", id)
		case !old.Voter:
			return fmt.Errorf("%s has no vote", id)
		}
		if err := c.enough(without(c.members, id)); err != nil {
			return err
		}
		return c.commit(ctx, "demote", id, func(r *raft.Raft) raft.IndexFuture {
			return r.DemoteVoter(raft.ServerID(id), c.index, changeBound)
		})
	})
}

// Hold prevents changes until release is called. It waits for a change that is under way; err says
// that ctx ended before.
func (m *Membership) Hold(ctx context.Context) (release func(), err error) {
	select {
	case m.busy <- struct{}{}:
		return func() { <-m.busy }, nil
	case <-ctx.Done():
		return nil, errChanging
	}
}

// seat is the place in the cluster that an empty node had: that of the member with its id, or of the
// one at whose address it is, "" if it had none. hint is the member that a caller has found missing
// there. Whether the node is at that address shows when it is called.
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

// generatedID matches a node id that was generated from a host name and a run id.
var generatedID = regexp.MustCompile(`^(.+)-[0-9a-f]{8}$`)

// idHost returns the host name in a generated node id, or "" for any other id.
func idHost(id string) string {
	if match := generatedID.FindStringSubmatch(id); match != nil {
		return match[1]
	}
	return ""
}

// predecessor returns the unreachable voter that has the host name and raft port of an empty node,
// or "". A recreated pod keeps only these, and each dead voter left behind would count against the
// majority. A host name that several members share identifies none of them.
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

// readmit adds a node that has proved to be empty. If it had a seat, that member's disk is gone, and
// the member is removed before.
func (m *Membership) readmit(ctx context.Context, said *peerconn.Hello, seat string) (entry, error) {
	var e entry
	err := m.change(ctx, func(c *change) error {
		if _, member := find(c.members, seat); member {
			if p := m.roster.peer(seat); p != nil && p.contact(m.host.cfg.Clock.Boot(), max(patience, m.host.window())) {
				return fmt.Errorf("%s was in contact a moment ago: waiting whether it is really gone", seat)
			}
			m.host.log.Warn("a member has come back with an empty disk: removing it and adding it again", "member", seat, "node", said.From, "addr", said.Addr)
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
				member.Addr = cmp.Or(m.host.announced(), member.Addr) // its first configuration may have none
			}
			e.members = append(e.members, member)
		}
		return nil
	})
	return e, err
}

// change runs f while no other change is made, on a confirmed leader whose configuration is
// committed.
func (m *Membership) change(ctx context.Context, f func(c *change) error) error {
	if m.net.closed() {
		return errors.New("this node has no raft port, because it has no cluster secret: other nodes cannot enter its cluster")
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

// confirmed is the term in which this node is the leader, confirmed by a round that has begun after
// the call. A node that waits for its second voter needs no round: nobody else has a vote.
func (m *Membership) confirmed(ctx context.Context) (term uint64, err error) {
	if term, elected := m.leader.electedIn(); elected && m.roster.founding() {
		return term, nil
	}
	return m.confirm.leading(ctx)
}

// watchAddresses has the leader commit the new addresses of members. raft itself finds nodes by the
// addresses that they announce.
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
			if old.Addr != old.ID { // a node that was alone had none
				m.host.log.Info("a node has another address", "node", old.ID, "old", old.Addr, "new", addr)
			}
			old.Addr = addr
			c.move(old)
			return
		}
	}
	<-m.busy
}
