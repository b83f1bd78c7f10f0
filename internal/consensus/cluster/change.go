package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
)

// change is a change of the membership that is under way on a leader.
type change struct {
	*Membership
	raft    *raft.Raft
	term    uint64   // in which this node was confirmed
	index   uint64   // of the configuration
	members []Member // in it
}

// read reads the configuration. If it is not committed yet, another change is under way.
func (c *change) read() error {
	s := c.roster.quorum.Load().latest()
	if s.index > c.raft.CommitIndex() || !s.usedBy(c.raft) {
		return errChanging
	}
	c.index, c.members = s.index, s.members
	return nil
}

func without(members []Member, id string) []Member {
	return slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return m.ID == id })
}

// enough says why the nodes in contact are no majority of the given members, nil if they are.
func (c *change) enough(after []Member) error {
	voters, live := 0, 0
	for _, m := range after {
		if !m.Voter {
			continue
		}
		voters++
		if c.live(m.ID) {
			live++
		}
	}
	switch {
	case voters == 0:
		return errors.New("no node with a vote would be left")
	case live <= voters/2:
		return fmt.Errorf("%d of %d votes would be in contact, and a majority is needed", live, voters)
	}
	return nil
}

func (c *change) live(id string) bool {
	p := c.roster.peer(id)
	return id == c.host.cfg.NodeID || p != nil && p.contact(c.host.cfg.Clock.Boot(), c.host.window())
}

// addNonvoter commits a new member without a vote.
func (c *change) addNonvoter(ctx context.Context, id, addr string) error {
	switch {
	case !validAddr(addr):
		return fmt.Errorf("address %q is not host:port", addr)
	case len(c.members) >= maxMembers:
		return fmt.Errorf("a cluster has at most %d nodes", maxMembers)
	}
	for _, m := range c.members {
		if m.Addr == addr {
			return fmt.Errorf("%s is the address of %s", addr, m.ID)
		}
	}
	return c.commit(ctx, "add", id, func(r *raft.Raft) raft.IndexFuture {
		return r.AddNonvoter(raft.ServerID(id), raft.ServerAddress(addr), c.index, changeBound)
	})
}

// promote commits a vote for a member that has caught up and would not start without its files. One
// that could come back without them must not count.
func (c *change) promote(ctx context.Context, id string) error {
	m, member := find(c.members, id)
	p := c.roster.peer(id)
	switch {
	case !member || p == nil:
		return fmt.Errorf("%s is no member", id)
	case m.Voter:
		return fmt.Errorf("%s has a vote already", id)
	}
	if !p.follows() {
		return fmt.Errorf("%s %w", id, errNotYet)
	}
	s, err := c.form.ask(ctx, p)
	if err != nil || s.stage != datadir.StageFormed || s.cluster != c.net.store.ClusterID() {
		return fmt.Errorf("%s %w", id, errNotYet)
	}
	if err := c.enough(append(without(c.members, id), Member{ID: id, Addr: m.Addr, Voter: true})); err != nil {
		return err
	}
	return c.commit(ctx, "promote", id, func(r *raft.Raft) raft.IndexFuture {
		return r.AddVoter(raft.ServerID(id), raft.ServerAddress(m.Addr), c.index, changeBound)
	})
}

func (c *change) remove(ctx context.Context, id string) error {
	if _, member := find(c.members, id); !member {
		return fmt.Errorf("%s is no member", id)
	}
	if err := c.enough(without(c.members, id)); err != nil {
		return err
	}
	return c.commit(ctx, "remove", id, func(r *raft.Raft) raft.IndexFuture {
		return r.RemoveServer(raft.ServerID(id), c.index, changeBound)
	})
}

// move commits a member's new address in the background, and then releases busy.
func (c *change) move(m Member) {
	bound := 4 * c.host.window()
	add := c.raft.AddVoter
	if !m.Voter {
		add = c.raft.AddNonvoter
	}
	c.host.background(bound, func() error {
		return add(raft.ServerID(m.ID), raft.ServerAddress(m.Addr), c.index, bound).Error()
	}, func(err error) {
		if err != nil {
			c.host.log.Info("the new address is not committed yet", "node", m.ID, "err", err)
		}
		<-c.busy
	})
}

// commit waits for the entry of one change and reads the new configuration. A future of raft may
// never resolve; then the outcome is unknown.
func (c *change) commit(ctx context.Context, what, id string, f func(r *raft.Raft) raft.IndexFuture) error {
	done := make(chan error, 1)
	c.host.background(changeBound, func() error { return f(c.raft).Error() }, func(err error) { done <- err })
	var err error
	select {
	case err = <-done:
	case <-ctx.Done():
		err = ctx.Err()
	}
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrEnqueueTimeout), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return fmt.Errorf("%s %s: nothing was changed: %w", what, id, err)
	case errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrRaftShutdown), errors.Is(err, context.DeadlineExceeded),
		errors.Is(err, context.Canceled), errors.Is(err, errClosed):
		return fmt.Errorf("%s %s: %w: %w", what, id, ErrChangeUnknown, err)
	case err != nil:
		return fmt.Errorf("%s %s: %w", what, id, err)
	}
	c.host.log.Info("the membership has changed", "change", what, "node", id)
	return c.read()
}
