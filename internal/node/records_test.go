package node

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// A cluster whose nodes all support the newest level soon has it, on every node.
func TestLevelIsRaisedWhenAllSupportIt(t *testing.T) {
	t.Parallel()
	all := trio(t, nil)
	testkit.Eventually(t, soon, "the newest level", func() error {
		for _, m := range all {
			if got := m.info()["raft_apply_level"]; got != fmt.Sprint(raftfsm.Level) {
				return fmt.Errorf("%s has level %s", m.cfg.NodeID, got)
			}
		}
		return nil
	})
}

// The level that all nodes support is known only while all voters answer and the log has their
// records. A node that supports less holds it down, be it a voter or not.
func TestCommonLevel(t *testing.T) {
	member := func(id string, level int) store.Member {
		return store.Member{ID: id, RunID: fmt.Sprintf("%040d", 1), Level: level}
	}
	const self, a, b, c = "self", "a", "b", "c"
	for name, x := range map[string]struct {
		sent, logged map[string]int
		away         string
		voters       []string
		want         int
	}{
		"alone":                {nil, map[string]int{self: 3}, "", []string{self}, 3},
		"alone, not recorded":  {nil, nil, "", []string{self}, 0},
		"all support it":       {map[string]int{a: 3, b: 3}, map[string]int{self: 3, a: 3, b: 3}, "", []string{self, a, b}, 3},
		"one supports less":    {map[string]int{a: 3, b: 2}, map[string]int{self: 3, a: 3, b: 2}, "", []string{self, a, b}, 2},
		"one is away":          {map[string]int{a: 3, b: 3}, map[string]int{self: 3, a: 3, b: 3}, a, []string{self, a, b}, 0},
		"one sends nothing":    {map[string]int{a: 3}, map[string]int{self: 3, a: 3, b: 3}, "", []string{self, a, b}, 0},
		"not in the log yet":   {map[string]int{a: 3, b: 3}, map[string]int{self: 3, a: 3, b: 2}, "", []string{self, a, b}, 0},
		"a downgrade":          {map[string]int{a: 3, b: 2}, map[string]int{self: 3, a: 3, b: 3}, "", []string{self, a, b}, 0},
		"a non-voter has less": {map[string]int{a: 3, b: 3, c: 1}, map[string]int{self: 3, a: 3, b: 3}, "", []string{self, a, b}, 1},
		"no voter, away":       {map[string]int{a: 3, b: 3, c: 1}, map[string]int{self: 3, a: 3, b: 3}, c, []string{self, a, b}, 3},
	} {
		t.Run(name, func(t *testing.T) {
			var system atomic.Pointer[store.System]
			r := &records{own: &announcer{self: member(self, 3)}, settings: config.NewSettings(config.Default()), system: &system}
			sys := store.System{Members: map[string]store.Member{}}
			for id, level := range x.logged {
				sys.Members[id] = member(id, level)
			}
			system.Store(&sys)
			v := cluster.View{Self: self, Voters: slices.Clone(x.voters)}
			for _, id := range []string{a, b, c} {
				level, known := x.sent[id]
				p := cluster.PeerView{ID: id, Contact: id != x.away}
				if known {
					p.Info = (&records{own: &announcer{self: member(id, level)}, settings: r.settings}).encode(nil)
				}
				v.Peers = append(v.Peers, p)
			}
			if got := r.commonLevel(&v); got != x.want {
				t.Errorf("%d, want %d", got, x.want)
			}
		})
	}
}
