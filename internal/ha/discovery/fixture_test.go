package discovery

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/ha/failover"
	"github.com/holdfast/holdfast/internal/ha/mastership"
	"github.com/holdfast/holdfast/internal/ha/registry"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/primacy"
)

// fixture holds the discovery components of node n1 in a three-node cluster. Tests supply the
// cluster views and advance the clock.
type fixture struct {
	clock   *clock.Fake
	members *registry.Registry
	hub     *pubsub.Hub
	events  *Events
	source  *Source
	state   failover.State
}

func newFixture(t *testing.T, masterNames ...string) *fixture {
	t.Helper()
	cfg, log := config.Default(), slog.New(slog.NewTextHandler(t.Output(), nil))
	cfg.NodeID, cfg.Dir = "n1", t.TempDir()
	if len(masterNames) > 0 {
		cfg.MasterNames = masterNames
	}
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
	n.hub = pubsub.NewHub(pubsub.Limits{Bytes: 1 << 20, Messages: 1 << 16, Total: 32 << 20})
	n.events = NewEvents(settings, n.members, n.hub, n.clock)
	n.source = NewSource(Config{
		Ready:    func() bool { return true },
		Settings: settings, Clock: n.clock, Members: n.members, Options: NewOptions(settings, n.hub), Raft: n,
		State: func() *failover.State { return &n.state }, Applied: func() uint64 { return 0 },
		Primacy: func() *primacy.State { return nil },
	})
	return n
}

// follow updates the role as the failover controller would on a replica.
func (n *fixture) follow(v raftnode.View) {
	n.state.View = v
	n.state.State, _, _ = mastership.Next(n.state.State, mastership.Observed{
		Now: n.clock.Boot(), Term: v.Term, Quorum: v.Quorum, Master: v.Leader,
	})
}

func (*fixture) View() raftnode.View           { return raftnode.View{} }
func (*fixture) Confirm(context.Context) error { return mastership.ErrNotMaster }
