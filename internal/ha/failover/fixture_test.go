package failover

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/ha/forward"
	"github.com/holdfast/holdfast/internal/ha/registry"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
)

// fixture holds a Controller for node n1 of a three-node cluster, and fakes the Controller's
// dependencies. Tests supply the cluster views and advance the clock.
type fixture struct {
	clock      *clock.Fake
	members    *registry.Registry
	roles      *Roles
	controller *Controller
	sync       *MemberSync

	openTerm uint64 // the term for which the gate is open
	proposed int    // number of establishing entries proposed
	route    forward.Route
	calls    []string
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	cfg, log := config.Default(), slog.New(slog.NewTextHandler(t.Output(), nil))
	cfg.NodeID, cfg.Dir = "n1", t.TempDir()
	settings := config.NewSettings(cfg)
	local := registry.NewAdvertiser(log, settings)
	if err := local.Open("test", func() string { return "" }); err != nil {
		t.Fatal(err)
	}
	n := &fixture{clock: &clock.Fake{}}
	n.clock.Advance(time.Hour)
	n.members = registry.New(local, settings, n.clock)
	members := map[string]store.Member{}
	for _, id := range []string{"n1", "n2", "n3"} {
		host := "10.0.0." + id[1:]
		members[id] = store.Member{
			ID: id, RunID: strings.Repeat(id, 20), DataHost: host, DataPort: 6379, SentinelHost: host, SentinelPort: 26379,
		}
	}
	n.members.SetSystem(&store.System{Members: members})
	state := store.New(1)
	state.Update(0, 0, func(tx *store.Tx) { // seed the users, as the first master does
		tx.Begin(0)
		if err := tx.PutShared(store.UserRecord(acl.Default())); err != nil {
			t.Error(err)
		}
	})
	n.roles = NewRoles(RolesConfig{Settings: settings, Clock: n.clock, Store: state, Members: n.members})
	n.controller = NewController(ControllerConfig{
		Roles: n.roles, Raft: n, Gate: n, Clients: n, Timeouts: new(clock.Pausable), Log: log,
		SetRoute: func(r forward.Route) {
			n.route = r
			n.record("route")
		},
		Drain:       func() { n.record("drain") },
		GateClosed:  func() {},
		ClusterTime: n.clock.WallMilli,
		AwaitTime:   func(context.Context, time.Duration) bool { return true },
	})
	n.sync = NewMemberSync(MemberSyncConfig{Roles: n.roles})
	return n
}

// record logs a call together with the role that clients see at that time.
func (n *fixture) record(call string) {
	role := " as replica"
	if n.roles.IsMaster() {
		role = " as master"
	}
	n.calls = append(n.calls, call+role)
}

func (n *fixture) follow(v raftnode.View) { n.controller.Refresh(v) }

// commitHealth simulates applying an entry with the given health records.
func (n *fixture) commitHealth(health map[string]store.Health) {
	sys := *n.members.System()
	sys.Health = health
	n.members.SetSystem(&sys)
}

func (*fixture) View() raftnode.View      { return raftnode.View{} }
func (*fixture) Changed() <-chan struct{} { return nil }
func (*fixture) Notify()                  {}
func (*fixture) CloseWaiting()            {}
func (*fixture) Abandon()                 {}
func (n *fixture) CloseMasterOnly()       { n.record("close clients") }
func (n *fixture) StepDown()              { n.record("close gate") }
func (n *fixture) Established() uint64    { return n.openTerm }

func (n *fixture) Establish(context.Context, uint64) error {
	n.proposed++
	return nil
}
