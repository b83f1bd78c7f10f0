package slotmap

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// A scope bounds a search.
type scope struct {
	name          string
	shards, slots int8
	budget
}

// budget holds how often each action may still occur.
type budget struct{ offers, streams, writes, delays, leaves, copies, repairs int8 }

var scopes = []scope{
	{"there and back", 2, 1, budget{offers: 2, streams: 3, writes: 1}},
	{"delayed requests", 2, 1, budget{offers: 2, streams: 2, writes: 1, delays: 1}},
	{"two slots", 2, 2, budget{offers: 2, streams: 2}},
	{"three shards", 3, 1, budget{offers: 2, streams: 3, leaves: 1}},
	{"restore", 2, 1, budget{offers: 1, streams: 1, writes: 1, copies: 1, repairs: 1}},
	{"concurrent repairs", 2, 1, budget{offers: 1, streams: 1, repairs: 3}},
}

// P1, P2: within each scope, no order of actions violates an invariant; see model.check.
func TestModelExhaustively(t *testing.T) {
	for _, sc := range scopes {
		t.Run(sc.name, func(t *testing.T) {
			if testkit.Full() {
				sc.writes, sc.delays = sc.writes+1-sc.copies, sc.delays+sc.copies
			}
			m, start := newModel(sc)
			worlds, parents, seen := []world{start}, []int{0}, map[world]bool{start: true}
			for i := 0; i < len(worlds); i++ {
				if problem := m.check(&worlds[i]); problem != "" {
					var path []world
					for ; i > 0; i = parents[i] {
						path = slices.Insert(path, 0, worlds[i])
					}
					t.Fatal(m.explain(problem, start, path))
				}
				for _, next := range m.successors(worlds[i]) {
					if !seen[next.world] {
						seen[next.world], worlds, parents = true, append(worlds, next.world), append(parents, i)
					}
				}
			}
			t.Logf("%d states", len(worlds))
		})
	}
}

// P1, P2: the same holds for random orders in scopes that are too large to exhaust.
func TestModelRandomly(t *testing.T) {
	r, walks := testkit.Rand(t), 150
	if testkit.Full() {
		walks = 3000
	}
	for _, sc := range []scope{
		{"migrations", 3, 2, budget{offers: 8, streams: 16, writes: 12, delays: 4, leaves: 1}},
		{"one restore", 2, 1, budget{offers: 5, streams: 8, writes: 12, delays: 2, copies: 1, repairs: 3}},
		{"many restores", 3, 1, budget{offers: 5, streams: 8, writes: 12, delays: 2, copies: 3, repairs: 4}},
	} {
		t.Run(sc.name, func(t *testing.T) {
			m, start := newModel(sc)
			for range walks {
				var path []world
				for next := m.successors(start); len(next) > 0 && len(path) < 100; {
					choice := next[r.IntN(len(next))]
					if len(path) > 0 && choice.disrupts(&path[len(path)-1]) && r.IntN(8) > 0 {
						continue
					}
					path = append(path, choice.world)
					if problem := m.check(&choice.world); problem != "" {
						t.Fatal(m.explain(problem, start, path))
					}
					next = m.successors(choice.world)
				}
			}
		})
	}
}

// disrupts reports whether a random walk should rarely take the action, so that migrations and
// repairs have time to complete.
func (s *successor) disrupts(prev *world) bool {
	left := s.left
	left.offers = prev.left.offers
	return left != prev.left || s.action == "aborts" || s.action == "is restored"
}

// check returns the invariant that a world violates, or "".
func (m *model) check(w *world) string {
	for slot := range m.slots {
		servers := 0
		for _, sh := range w.shards[:m.shards] {
			serves := m.states.all[sh.state].Serves(int(slot))
			if serves {
				servers++
			}
			switch {
			case servers > 1:
				return "two shards serve a slot"
			case serves && !w.isCurrent(slot, sh.keys[slot]):
				return "a write is lost, or a deleted key has reappeared"
			case sh.unapplied&(1<<slot) != 0 && !w.isCurrent(slot, sh.keys[slot]):
				return "a master can serve a stale read"
			}
		}
	}
	for _, sh := range w.shards[:m.shards] {
		switch s := m.states.all[sh.state]; {
		case s.Out.ID != 0 && s.In.Stream != 0:
			return "a shard takes part in two migrations"
		case s.Removed && !s.Held().IsZero():
			return "a removed shard has slots"
		case !w.restored && s.Suspended:
			return "a shard is suspended without cause"
		}
	}
	switch {
	case w.disturbed:
		return "a request of another migration has interrupted the current one"
	case w.reported != 0 && !w.restored:
		return "a repair reports a loss, although no data was lost"
	}
	return m.checkRecovery(w)
}

// isCurrent reports whether a key may be served. A restore loses the writes that the restored shard
// has acknowledged since the copy was made, but any other loss must have been reported.
func (w *world) isCurrent(slot, value int8) bool {
	if !w.restored {
		return value == w.latest[slot]
	}
	return w.reported&(1<<slot) != 0 || value >= max(1, w.shards[0].wrote[slot], w.shards[1].wrote[slot], w.shards[2].wrote[slot])
}

// checkRecovery checks that the shards reach a clean state if all streams break and nothing else
// fails. A repair runs only if "holdfast shard" would ask for one.
func (m *model) checkRecovery(from *world) string {
	w := world{shards: from.shards, latest: from.latest, restored: from.restored, reported: from.reported, ops: 100}
	if slices.ContainsFunc(w.shards[:m.shards], func(sh shard) bool {
		s := m.states.all[sh.state]
		return s.Suspended || s.Repairing || s.Generation != m.state(&w, 0).Generation
	}) {
		w.tools[0] = newTool(&w, -1)
	}
	if m.recoverable[w] {
		return ""
	}
	m.recoverable[w] = true
	for prev := (world{}); prev != w; {
		prev = w
		m.continueRepair(&w, &w.tools[0])
		for i := range m.shards {
			m.recoverShard(&w, i)
		}
	}
	served := int8(0)
	for i, sh := range w.shards[:m.shards] {
		s := m.states.all[sh.state]
		for slot, value := range sh.keys[:m.slots] {
			switch serves := s.Serves(slot); {
			case s.Migrating(), s.Suspended, s.Repairing:
				return "a shard is stuck: " + s.Encode()
			case serves && !w.isCurrent(int8(slot), value), !serves && value != 0:
				return fmt.Sprintf("after the recovery, shard %s has wrong or leftover keys", names[i])
			case serves:
				served++
			}
		}
	}
	if served != m.slots {
		return "after the recovery, a slot does not have exactly one server"
	}
	return ""
}

func (m *model) recoverShard(w *world, i int8) {
	for m.sweep(w, i) {
	}
	if w.tools[0].generation != 0 {
		return
	}
	for j := range m.shards {
		m.commit(w, i, m.report(w, j))
	}
	m.commit(w, i, m.event(Abort{ID: m.state(w, i).Out.ID}))
	for x := m.newStream(w, i); x.sender != 0 && w.ops < 120; {
		if m.send(w, &x, m.nextEvent(&x, CaughtUp)) != nil {
			return
		}
	}
}

// explain describes the actions that lead along a path.
func (m *model) explain(problem string, w world, path []world) string {
	lines := []string{"violation: " + problem}
	for _, next := range path {
		list := m.successors(w)
		s := list[slices.IndexFunc(list, func(s successor) bool { return s.world == next })]
		line := fmt.Sprintf("%s %s", names[s.shard], s.action)
		if e := m.events.all[s.event]; e != nil {
			line += fmt.Sprintf(" %T%v", e, e)
		}
		lines, w = append(lines, line), next
	}
	for _, sh := range w.shards[:m.shards] {
		lines = append(lines, fmt.Sprintf("keys %v in %+v", sh.keys, *m.states.all[sh.state]))
	}
	return strings.Join(lines, "\n")
}
