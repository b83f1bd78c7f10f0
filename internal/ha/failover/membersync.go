package failover

import (
	"context"
	"log/slog"
	"maps"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/ha/registry"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/store"
)

// MemberLog commits changes to the replicated membership data.
type MemberLog interface {
	PutMember(ctx context.Context, m store.Member) error
	PutHealth(ctx context.Context, health map[string]store.Health) error
	RaiseLevel(ctx context.Context, level int) error
}

// MemberSyncConfig holds the dependencies of a MemberSync.
type MemberSyncConfig struct {
	Roles     *Roles
	Handovers *Handovers
	Proposer  MemberLog
	Timeouts  *clock.Pausable
	Log       *slog.Logger

	View  func() raftnode.View
	Level func() int // the cluster's apply level
	// LastMaster returns the node that proposed the last applied establishing entry, or "" if it is
	// unknown.
	LastMaster func() string
}

// MemberSync is the master's background task. It commits the members' addresses, health and common
// apply level to the log, and starts a handover if this node is unfit to be master. A failed commit
// is retried on the next pass, or by the next master.
type MemberSync struct {
	cfg     MemberSyncConfig
	members *registry.Registry
	pending chan struct{}
	term    uint64 // the last term in which Run committed the health of all nodes
}

// NewMemberSync returns a MemberSync that is subscribed to cfg.Roles.
func NewMemberSync(cfg MemberSyncConfig) *MemberSync {
	s := &MemberSync{cfg: cfg, members: cfg.Roles.cfg.Members, pending: make(chan struct{}, 1)}
	cfg.Roles.Subscribe(func(prev, cur *State) {
		if cur.Master() && (!prev.Master() || s.healthChanged(&cur.View)) {
			wake.Notify(s.pending)
		}
	})
	cfg.Roles.OnTick(func() {
		if cfg.Roles.IsMaster() {
			wake.Notify(s.pending)
		}
	})
	return s
}

// Run commits changes until ctx is canceled.
func (s *MemberSync) Run(ctx context.Context) error {
	for wake.Wait(ctx, s.pending) {
		if v := s.cfg.View(); s.cfg.Roles.IsMaster() {
			s.commitMembers(ctx, &v)
			s.commitHealth(ctx, &v)
			s.raiseLevel(ctx, &v)
			s.cfg.Handovers.yield(&v) //nolint:contextcheck // a handover has its own timeouts
		}
	}
	return nil
}

func (s *MemberSync) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return s.cfg.Timeouts.WithTimeout(ctx, s.cfg.Roles.cfg.Settings.Config().CommitTimeout())
}

// commitMembers commits the member record of each voter whose record in the log is out of date.
func (s *MemberSync) commitMembers(ctx context.Context, v *raftnode.View) {
	ctx, cancel := s.withTimeout(ctx)
	defer cancel()
	for _, id := range v.Voters {
		m, ok := s.members.Lookup(v, id)
		if !ok || s.members.Committed()[id] == m.Member {
			continue
		}
		if s.cfg.Proposer.PutMember(ctx, m.Member) != nil {
			return
		}
		s.cfg.Log.Info("recorded member address", "node", id, "host", m.DataHost, "port", m.DataPort)
	}
}

// raiseLevel raises the cluster's apply level to the highest level that all nodes support.
func (s *MemberSync) raiseLevel(ctx context.Context, v *raftnode.View) {
	to := min(s.members.CommonLevel(v), command.SupportedLevel())
	if to <= s.cfg.Level() {
		return
	}
	ctx, cancel := s.withTimeout(ctx)
	defer cancel()
	if s.cfg.Proposer.RaiseLevel(ctx, to) == nil {
		s.cfg.Log.Info("apply level raised; nodes running releases that do not support this level can no longer join", "level", to)
	}
}

// currentHealth returns this node's assessment of every voter whose address is in the log. deposed
// is the ID of the master that has just failed, or "".
func (s *MemberSync) currentHealth(v *raftnode.View, deposed string) map[string]store.Health {
	recorded, members := s.members.Health(), s.members.Committed()
	health := make(map[string]store.Health, len(v.Voters))
	for _, id := range v.Voters {
		if _, ok := members[id]; !ok {
			continue
		}
		h := s.healthOf(v, id, recorded[id])
		if id == deposed {
			h.Down, h.Deposed = true, true
		}
		health[id] = h
	}
	return health
}

// healthOf assesses one node, given its last recorded health. A node is down after two election
// timeouts without contact. It is up again once it answers a ping sent after it was marked down.
func (s *MemberSync) healthOf(v *raftnode.View, id string, last store.Health) store.Health {
	if id == v.Self {
		return store.Health{Process: v.Process}
	}
	h := store.Health{Down: true, Process: last.Process}
	if p := v.Peer(id); p != nil {
		h.Down = !p.Contact && p.Age >= s.cfg.Roles.masterTimeout()
		if p.Contact && p.Process != 0 {
			h.Process = p.Process
		}
		if last.Down && p.Age >= s.members.HealthAge(id) {
			h.Down = true
		}
	}
	h.Deposed = last.Deposed && h.Down
	return h
}

// HealthAtElection returns the health records for this node's establishing entry. The previous
// master is marked down unless it handed over. If it is in fact still reachable, the next health
// record marks it up again.
func (s *MemberSync) HealthAtElection() map[string]store.Health {
	v, deposed := s.cfg.View(), s.cfg.LastMaster()
	if deposed == v.Self || v.Local.Transferred {
		deposed = ""
	}
	return s.currentHealth(&v, deposed)
}

// commitHealth commits the nodes' health if it has changed. It also commits at least once per term,
// because replicating a new entry lets the followers learn promptly that the establishing entry was
// committed.
func (s *MemberSync) commitHealth(ctx context.Context, v *raftnode.View) {
	health, recorded := s.currentHealth(v, ""), s.members.Health()
	if s.term == v.Term && maps.Equal(health, recorded) {
		return
	}
	ctx, cancel := s.withTimeout(ctx)
	defer cancel()
	if s.cfg.Proposer.PutHealth(ctx, health) != nil {
		return
	}
	s.term = v.Term
	for _, id := range v.Voters {
		switch was, known := recorded[id]; {
		case !known || was.Down == health[id].Down:
		case was.Down:
			s.cfg.Log.Info(id + " is reachable again")
		default:
			s.cfg.Log.Warn(id + " is unreachable")
		}
	}
}

func (s *MemberSync) healthChanged(v *raftnode.View) bool {
	recorded := s.members.Health()
	for _, id := range v.Voters {
		if last, ok := recorded[id]; !ok || s.healthOf(v, id, last) != last {
			return true
		}
	}
	return len(recorded) != len(v.Voters)
}
