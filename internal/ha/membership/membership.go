// Package membership implements the RAFT subcommands that show and change the cluster's members,
// leadership and secret. The changes themselves are made by packages reconfig and failover.
package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/leadership"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/consensus/reconfig"
	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/ha/failover"
	"github.com/holdfast/holdfast/internal/ha/mastership"
	"github.com/holdfast/holdfast/internal/ha/registry"
	"github.com/holdfast/holdfast/internal/redis/decimal"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/raftfsm"
)

// Config holds the dependencies of a Manager.
type Config struct {
	Settings  *config.Settings
	Raft      *raftnode.Node
	FSM       *raftfsm.FSM
	Members   *registry.Registry
	Roles     *failover.Roles
	Handovers *failover.Handovers
	Log       *slog.Logger

	// RemoveOnMaster calls Remove on the master.
	RemoveOnMaster func(ctx context.Context, id string) error

	// These functions return the values of the corresponding RAFT STATUS fields.
	Advice          func() string
	Ready           func() bool
	ConfigDiffering func() string
}

// Manager shows and changes the cluster's membership. It is safe for concurrent use.
type Manager struct{ cfg Config }

// New returns a Manager.
func New(cfg Config) *Manager { return &Manager{cfg} }

var _ adminapi.Members = (*Manager)(nil)

const removeTimeout = 30 * time.Second

// Status returns the fields of RAFT STATUS.
func (m *Manager) Status() []adminapi.Pair {
	v, s := m.cfg.Raft.View(), m.cfg.Raft.Stats()
	number := func(v uint64) string { return strconv.FormatUint(v, 10) }
	return []adminapi.Pair{
		{Name: "advice", Value: m.cfg.Advice()},
		{Name: "node", Value: v.Self},
		{Name: "cluster", Value: v.Cluster},
		{Name: "state", Value: v.Local.State},
		{Name: "waiting", Value: v.Local.Waiting},
		{Name: "term", Value: number(v.Term)},
		{Name: "leader", Value: v.Leader},
		{Name: "established", Value: decimal.FormatBool(v.IsLeader)},
		{Name: "vote", Value: decimal.FormatBool(slices.Contains(v.Voters, v.Self))},
		{Name: "voters", Value: strconv.Itoa(len(v.Voters))},
		{Name: "members", Value: strconv.Itoa(len(v.Members))},
		{Name: "quorum", Value: decimal.FormatBool(v.Quorum)},
		{Name: "ready", Value: decimal.FormatBool(m.cfg.Ready())},
		{Name: "last-index", Value: number(s.LastIndex)},
		{Name: "commit-index", Value: number(s.CommitIndex)},
		{Name: "applied-index", Value: number(m.cfg.FSM.Applied())},
		{Name: "snapshot-index", Value: number(s.SnapshotIndex)},
		{Name: "apply-level", Value: strconv.Itoa(m.cfg.FSM.Level())},
		{Name: "apply-level-supported", Value: strconv.Itoa(m.cfg.Members.Self().Level)},
		{Name: "lease", Value: leaseText(&s.Lease)},
		{Name: "secret", Value: secretText(m.cfg.Raft)},
		{Name: "config-differing", Value: m.cfg.ConfigDiffering()},
		{Name: "version", Value: m.cfg.Members.Self().Version},
	}
}

func leaseText(s *leadership.LeaseStats) string {
	if s.Reason == "" {
		return "on"
	}
	return "off: " + s.Detail
}

// Members returns the nodes in the latest Raft configuration.
func (m *Manager) Members() []adminapi.MemberState {
	v := m.cfg.Raft.View()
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
			s.Self, s.Contact, s.Applied = true, true, m.cfg.FSM.Applied()
		}
		if p := v.Peer(c.ID); p != nil {
			s.Contact, s.Age, s.Applied, s.Acked = p.Contact, p.Age.Milliseconds(), p.Applied, p.Acked
		}
		list = append(list, s)
	}
	return list
}

// Remove removes a member. It fails on a replica.
func (m *Manager) Remove(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	err := m.remove(ctx, id)
	switch {
	case errors.Is(err, reconfig.ErrChangeUnknown):
		m.cfg.Log.Warn("outcome of membership change is unknown", "err", err)
		return resp.ErrInDoubt
	case errors.Is(err, leadership.ErrNotMaster), errors.Is(err, mastership.ErrNotMaster):
		return m.NotMaster("change the membership")
	}
	return err
}

func (m *Manager) remove(ctx context.Context, id string) error {
	v, expected := m.cfg.Raft.View(), m.cfg.Members.ExpectedVoters()
	p := v.Peer(id)
	dispensable := len(v.Voters) > expected || len(v.Voters) == expected && m.cfg.Raft.Membership().HasCandidate()

	switch {
	case !m.cfg.Roles.Role().Master:
	case id != v.Self && p == nil && m.cfg.Raft.Lineage().Dismiss(ctx, id):
		return nil
	case !dispensable && (id == v.Self || p != nil && p.Voter && p.Contact):
		return fmt.Errorf("%s is running and would rejoin, because expected-voters is %d; first lower that setting or add another node", id, expected)
	case id == v.Self:
		return m.removeSelf(ctx, id)
	}
	return m.cfg.Raft.Membership().Remove(ctx, id)
}

// NotMaster returns the error for an operation that requires the master. It includes the master's
// address, if known.
func (m *Manager) NotMaster(op string) error {
	v := m.cfg.Raft.View()
	if at, ok := m.cfg.Members.Lookup(&v, v.Leader); ok && v.Leader != "" && v.Leader != v.Self {
		return fmt.Errorf("only the master can %s; the master is %s at %s port %d", op, at.ID, at.DataHost, at.DataPort)
	}
	return fmt.Errorf("only the master can %s, and no master is known", op)
}

// Transfer implements RAFT TRANSFER. It returns nil once the node with the given ID is master. An
// empty ID selects the best candidate.
func (m *Manager) Transfer(ctx context.Context, id string) error {
	moved, err := m.cfg.Handovers.Start(id, m.cfg.Settings.Config().CommitTimeout()) //nolint:contextcheck // the handover must continue if the client disconnects
	switch {
	case errors.Is(err, mastership.ErrNotMaster):
		return m.NotMaster("transfer leadership")
	case err != nil:
		return err
	}
	select {
	case err := <-moved:
		return err
	case <-ctx.Done():
		return fmt.Errorf("the handover is still in progress: %w", ctx.Err())
	}
}

// removeSelf removes the master. It hands over to another node and asks that node to make the
// change. If there is no successor, this node makes the change itself.
func (m *Manager) removeSelf(ctx context.Context, id string) error {
	if _, err := m.cfg.Handovers.Successor(""); errors.Is(err, failover.ErrNoSuccessor) {
		// If the entry reached only this node's log, this node could not campaign, and would deny
		// the other voter the vote that it needs (Raft thesis, section 4.2.2).
		if m.cfg.Raft.Membership().Voters() == 2 {
			return fmt.Errorf("%w; the other voter must be reachable, and its replica-priority must not be 0", failover.ErrNoSuccessor)
		}
		return m.cfg.Raft.Membership().Remove(ctx, id)
	}
	if err := m.Transfer(ctx, ""); err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	if m.cfg.Handovers.AwaitIdle(ctx); ctx.Err() != nil {
		return fmt.Errorf("nothing was changed: %w", ctx.Err())
	}
	// Do not wait for the entry, because this node may never receive it.
	return m.cfg.RemoveOnMaster(ctx, id)
}
