package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
)

// change is a membership change in progress on the leader.
type change struct {
	*Membership
	raft    *raft.Raft
	term    uint64 // term in which leadership was confirmed
	index   uint64 // log index of the current configuration
	members []Member
}

func (c *change) load() error {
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

func (c *change) checkQuorum(after []Member) error {
	voters, live := 0, 0
	for _, m := range after {
		if !m.Voter {
			continue
		}
		voters++
		if c.reachable(m.ID) {
			live++
		}
	}
	switch {
	case voters == 0:
		return errors.New("the change would leave the cluster with no voters")
	case live <= voters/2:
		return fmt.Errorf("only %d of %d voters would be reachable after the change, which is not a quorum", live, voters)
	}
	return nil
}

func (c *change) reachable(id string) bool {
	p := c.roster.peer(id)
	return id == c.host.cfg.NodeID || p != nil && p.inContact(c.host.cfg.Clock.Boot(), c.host.contactWindow())
}

func (c *change) addNonvoter(ctx context.Context, id, addr string) error {
	switch {
	case !validAddr(addr):
		return fmt.Errorf("address %q is not in host:port format", addr)
	case len(c.members) >= maxMembers:
		return fmt.Errorf("a cluster can have at most %d nodes", maxMembers)
	}
	for _, m := range c.members {
		if m.Addr == addr {
			return fmt.Errorf("%s is already the address of %s", addr, m.ID)
		}
	}
	return c.commit(ctx, "add", id, func(r *raft.Raft) raft.IndexFuture {
		return r.AddNonvoter(raft.ServerID(id), raft.ServerAddress(addr), c.index, changeTimeout)
	})
}

// promote makes a member a voter once it has caught up and reached StageFormed. Before that stage,
// a member can start even if its Raft files are lost, so it must not count toward a quorum.
func (c *change) promote(ctx context.Context, id string) error {
	m, member := find(c.members, id)
	p := c.roster.peer(id)
	switch {
	case member && m.Voter: // includes this node, which has no peer entry
		return fmt.Errorf("%s is already a voter", id)
	case !member || p == nil:
		return fmt.Errorf("%s is not a member", id)
	}
	if !p.caughtUp() {
		return fmt.Errorf("%s %w", id, errLagging)
	}
	s, err := c.bootstrap.query(ctx, p)
	if err != nil || s.stage != datadir.StageFormed || s.cluster != c.net.store.ClusterID() {
		return fmt.Errorf("%s %w", id, errLagging)
	}
	if err := c.checkQuorum(append(without(c.members, id), Member{ID: id, Addr: m.Addr, Voter: true})); err != nil {
		return err
	}
	return c.commit(ctx, "promote", id, func(r *raft.Raft) raft.IndexFuture {
		return r.AddVoter(raft.ServerID(id), raft.ServerAddress(m.Addr), c.index, changeTimeout)
	})
}

func (c *change) remove(ctx context.Context, id string) error {
	if _, member := find(c.members, id); !member {
		return fmt.Errorf("%s is not a member", id)
	}
	if err := c.checkQuorum(without(c.members, id)); err != nil {
		return err
	}
	return c.commit(ctx, "remove", id, func(r *raft.Raft) raft.IndexFuture {
		return r.RemoveServer(raft.ServerID(id), c.index, changeTimeout)
	})
}

// updateAddress commits a member's new address in the background and then releases c.busy.
func (c *change) updateAddress(m Member) {
	timeout := 4 * c.host.contactWindow()
	add := c.raft.AddVoter
	if !m.Voter {
		add = c.raft.AddNonvoter
	}
	c.host.background(timeout, func() error {
		return add(raft.ServerID(m.ID), raft.ServerAddress(m.Addr), c.index, timeout).Error()
	}, func(err error) {
		if err != nil {
			c.host.log.Info("new member address is not committed yet", "node", m.ID, "err", err)
		}
		<-c.busy
	})
}

// commit waits for a configuration change to commit and reloads the configuration. A Raft future
// may never resolve, in which case the outcome is unknown.
func (c *change) commit(ctx context.Context, what, id string, f func(r *raft.Raft) raft.IndexFuture) error {
	done := make(chan error, 1)
	c.host.background(changeTimeout, func() error { return f(c.raft).Error() }, func(err error) { done <- err })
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
	c.host.log.Info("membership changed", "change", what, "node", id)
	return c.load()
}
