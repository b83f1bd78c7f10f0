package node

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/ha/failover"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// membership shows and changes the members of the cluster, for the command RAFT.
type membership struct{ n *Node }

var _ adminapi.Members = membership{}

// How long a change may take. A replacement waits until the new node has caught up.
const (
	changeBound  = 30 * time.Second
	replaceBound = 2 * time.Minute
)

// Status is what RAFT STATUS shows of this node.
func (m membership) Status() []adminapi.Pair {
	v, s := m.n.raft.View(), m.n.raft.Stats()
	number := func(v uint64) string { return strconv.FormatUint(v, 10) }
	vote := false
	for _, id := range v.Voters {
		vote = vote || id == v.Self
	}
	return []adminapi.Pair{
		{Name: "advice", Value: m.n.status.cluster(context.Background()).Verdict.Advice},
		{Name: "node", Value: v.Self},
		{Name: "cluster", Value: v.Cluster},
		{Name: "state", Value: v.State},
		{Name: "waiting", Value: v.Waiting},
		{Name: "term", Value: number(v.Term)},
		{Name: "leader", Value: v.Leader},
		{Name: "established", Value: yesNo(v.IsLeader)},
		{Name: "vote", Value: yesNo(vote)},
		{Name: "voters", Value: strconv.Itoa(len(v.Voters))},
		{Name: "members", Value: strconv.Itoa(len(v.Members))},
		{Name: "quorum", Value: yesNo(v.Quorum)},
		{Name: "ready", Value: yesNo(v.Ready)},
		{Name: "last-index", Value: number(s.LastIndex)},
		{Name: "commit-index", Value: number(s.CommitIndex)},
		{Name: "applied-index", Value: number(m.n.fsm.Applied())},
		{Name: "snapshot-index", Value: number(s.SnapshotIndex)},
		{Name: "apply-level", Value: strconv.Itoa(m.n.fsm.Level())},
		{Name: "apply-level-spoken", Value: strconv.Itoa(m.n.members.Self().Level)},
		{Name: "lease", Value: leaseText(&s.Lease)},
		{Name: "secret", Value: secretText(m.n.raft)},
		{Name: "users-differing", Value: strings.Join(m.n.users.Mismatched(), " ")},
		{Name: "version", Value: m.n.version},
	}
}

// leaseText says whether the lease holds, and why not.
func leaseText(s *cluster.LeaseStats) string {
	if s.Off == "" {
		return "on"
	}
	return "off: " + s.Why
}

// Members are the nodes of the latest configuration.
func (m membership) Members() []adminapi.MemberState {
	v := m.n.raft.View()
	list := make([]adminapi.MemberState, 0, len(v.Members))
	for _, c := range v.Members {
		s := adminapi.MemberState{ID: c.ID, Addr: c.Addr, Role: "learner"}
		if c.Voter {
			s.Role = "voter"
		}
		if c.ID == v.Leader {
			s.Role = "leader"
		}
		if c.ID == v.Self {
			s.Self, s.Contact, s.Applied = true, true, m.n.fsm.Applied()
		}
		if p := v.Peer(c.ID); p != nil {
			s.Contact, s.Age, s.Applied, s.Acked = p.Contact, p.Age.Milliseconds(), p.Applied, p.Acked
		}
		list = append(list, s)
	}
	return list
}

// Change changes the membership. Only the master can.
func (m membership) Change(ctx context.Context, c adminapi.MemberChange) error {
	bound := changeBound
	if c.Kind == adminapi.ReplaceMember {
		bound = replaceBound
	}
	ctx, cancel := context.WithTimeout(ctx, bound)
	defer cancel()
	err := m.change(ctx, &c)
	switch {
	case errors.Is(err, cluster.ErrChangeUnknown):
		m.n.log.Warn("outcome of a membership change unknown", "err", err)
		return resp.ErrInDoubt
	case errors.Is(err, cluster.ErrNotMaster), errors.Is(err, errNotMaster):
		return m.elsewhere("change the membership")
	}
	return err
}

// change hands over the leadership first if the change takes the vote of this node, the master.
func (m membership) change(ctx context.Context, c *adminapi.MemberChange) error {
	takes := c.Kind == adminapi.RemoveMember || c.Kind == adminapi.ReplaceMember || c.Kind == adminapi.DemoteMember
	if takes && c.ID == m.n.members.Self().ID && m.n.roles.Role().Master {
		return m.changeSelf(ctx, c)
	}
	return m.make(ctx, c)
}

func (m membership) make(ctx context.Context, c *adminapi.MemberChange) error {
	raft := m.n.raft.Membership()
	switch c.Kind {
	case adminapi.AddMember:
		return raft.Add(ctx, c.ID, c.Addr)
	case adminapi.RemoveMember:
		return raft.Remove(ctx, c.ID)
	case adminapi.ReplaceMember:
		return raft.Replace(ctx, c.ID, c.With)
	case adminapi.DemoteMember:
		return raft.Demote(ctx, c.ID)
	case adminapi.PromoteMember:
		return raft.Promote(ctx, c.ID)
	}
	return fmt.Errorf("no change of the membership has the number %d", c.Kind)
}

// elsewhere is the error for what only the master can do. It says where the master is.
func (m membership) elsewhere(what string) error {
	v := m.n.raft.View()
	if at, ok := m.n.members.Lookup(&v, v.Leader); ok && v.Leader != "" && v.Leader != v.Self {
		return fmt.Errorf("only the master can %s: it is %s at %s port %d", what, at.ID, at.DataHost, at.DataPort)
	}
	return fmt.Errorf("only the master can %s, and none is known here", what)
}

// Transfer is RAFT TRANSFER: it returns nil once the node with the given id, or the best one
// if it is empty, is master.
func (m membership) Transfer(ctx context.Context, id string) error {
	moved, err := m.n.handovers.Start(id, m.n.bound()) //nolint:contextcheck // clients may disconnect
	switch {
	case errors.Is(err, errNotMaster):
		return m.elsewhere("hand over the leadership")
	case err != nil:
		return err
	}
	select {
	case err := <-moved:
		return err
	case <-ctx.Done():
		return fmt.Errorf("the handover goes on: %w", ctx.Err())
	}
}

// changeSelf changes the membership of this node, the master. It hands over first, and the
// new master makes the change. Without a successor the change is made here.
func (m membership) changeSelf(ctx context.Context, c *adminapi.MemberChange) error {
	n := m.n
	if _, err := n.handovers.Successor(""); errors.Is(err, failover.ErrNoSuccessor) {
		return m.make(ctx, c)
	}
	if err := m.Transfer(ctx, ""); err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	if n.handovers.AwaitIdle(ctx); ctx.Err() != nil {
		return fmt.Errorf("nothing was changed: %w", ctx.Err())
	}
	order := []string{orderReplace, c.ID, c.With}
	switch c.Kind {
	case adminapi.RemoveMember:
		order = []string{orderRemove, c.ID}
	case adminapi.DemoteMember:
		order = []string{orderDemote, c.ID}
	default:
	}
	_, err := n.orderMaster(ctx, order...) // this node may get no more of the log
	return err
}
