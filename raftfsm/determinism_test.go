package raftfsm_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/dice"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// phase is a group of requests that execute at the same time, after the clock advances.
type phase struct {
	after time.Duration
	reqs  []command.Request
}

// randomPhases generates phases over a small key space, so that requests interact.
func randomPhases(rnd *rand.Rand, phases int) []phase {
	key := func() string { return fmt.Sprint("k", rnd.IntN(12)) }
	now := int64(wall + 3_600_000)
	var out []phase
	for range phases {
		c := phase{after: time.Duration(rnd.IntN(400)) * time.Millisecond}
		now += c.after.Milliseconds()
		for range 1 + rnd.IntN(12) {
			one := func() command.Request {
				var r command.Request
				switch rnd.IntN(10) {
				case 0, 1:
					r = setUntil(key(), now+rnd.Int64N(1500)+1)
				case 2:
					r = set(key(), fmt.Sprint(rnd.IntN(1000)))
				case 3:
					r = incr(key())
				case 4:
					r = req(raftfsm.SpecDel, key())
				case 5:
					r = req(raftfsm.SpecExpire, key(), fmt.Sprint(now+rnd.Int64N(1500)))
				case 6:
					r = req(raftfsm.SpecBoom, key())
				case 7:
					r = req(raftfsm.SpecFields, key(), fmt.Sprint(now+rnd.Int64N(1500)+1), fmt.Sprint(rnd.IntN(9)), fmt.Sprint(rnd.IntN(9)))
				default:
					r = get(key())
				}
				r.DB = rnd.IntN(3)
				return r
			}
			if rnd.IntN(6) == 0 {
				x := transaction([]command.Watched{{DB: 0, Key: []byte(key()), Version: uint64(rnd.IntN(40))}}, one(), one(), one())
				if rnd.IntN(2) == 0 {
					x.Exec.Watch = nil
				}
				c.reqs = append(c.reqs, x)
				continue
			}
			c.reqs = append(c.reqs, one())
		}
		// End each phase with a write, so that all runs end at the same timestamp.
		c.reqs = append(c.reqs, incr("chapter"))
		out = append(out, c)
	}
	return out
}

// scenario is a client workload.
type scenario struct {
	lookup func(name string) *command.Spec
	phases []phase
}

// randomScenario generates real commands on all data types, some of which set short TTLs.
func randomScenario(tb testing.TB, seed uint64, phases int) scenario {
	tb.Helper()
	table, d := fullTable(tb), dice.New(seed).All()
	s := scenario{lookup: table.ByName}
	for range phases {
		c := phase{after: time.Duration(d.IntN(400)) * time.Millisecond}
		for range 1 + d.IntN(40) {
			argv := d.Command()
			if d.IntN(10) == 0 {
				argv = strings.Fields([]string{
					fmt.Sprintf("PEXPIRE %c1 %d", "sbplhxz"[d.IntN(7)], d.IntN(900)),
					fmt.Sprintf("HPEXPIRE h1 %d FIELDS 3 a b c", d.IntN(900)),
				}[d.IntN(2)])
			}
			if r, ok := parseRequest(table, argv); ok && !usesRandomness(argv) {
				r.DB = d.IntN(2)
				c.reqs = append(c.reqs, r)
			}
		}
		c.reqs = append(c.reqs, req(table.ByName("incr"), "chapter"))
		s.phases = append(s.phases, c)
	}
	return s
}

// parseRequest returns the request for args, or false if the command is malformed or node-local.
func parseRequest(table *command.Table, argv []string) (command.Request, bool) {
	args := make([][]byte, len(argv))
	for i, arg := range argv {
		args[i] = []byte(arg)
	}
	spec, err := table.Lookup(args)
	if err != nil || spec.Do.Route == command.RouteLocal || spec.Do.Check(args) != nil {
		return command.Request{}, false
	}
	return command.Request{Call: command.Call{Spec: spec, Args: args}}, true
}

// usesRandomness reports whether the reply to argv depends on the entry's random seed, including
// when the random command is called from a script.
func usesRandomness(argv []string) bool {
	return slices.ContainsFunc(argv, func(arg string) bool {
		arg = strings.ToUpper(arg)
		return strings.Contains(arg, "RAND") || arg == "SPOP" || arg == "FREQ"
	})
}

// play runs the scenario on a master. The split function divides each phase's requests into
// batches, and the pause function is called between batches. The result holds each phase's replies
// and sorted events.
func (s *scenario) play(t *testing.T, split func(reqs []command.Request) [][]command.Request, pause func(r *rig)) (r *rig, seen []string) {
	t.Helper()
	r = newFSMWith(t, s.lookup)
	r.run()
	r.establish(1)
	r.loop.Record()
	before := 0
	for _, c := range s.phases {
		r.clock.Advance(c.after)
		for _, reqs := range split(c.reqs) {
			seen = append(seen, outcomes(r.submit(slices.Clone(reqs)...))...)
			pause(r)
		}
		expired := r.store.Expired(nil, r.fsm.Now(), 100)
		if err := r.prop.Expire(t.Context(), expired); err != nil {
			t.Fatal(err)
		}
		events := r.events()
		seen = append(seen, slices.Sorted(slices.Values(events[before:]))...)
		before = len(events)
	}
	return r, seen
}

// events returns the events of all applied entries, in order.
func (r *rig) events() (all []string) {
	r.exclusively(func() {
		for _, u := range r.sink.updates {
			for _, e := range u.Events {
				all = append(all, fmt.Sprint(e))
			}
		}
	})
	return all
}

// The same requests produce the same replies, events and digest regardless of how they are batched,
// even if a snapshot is restored between any two entries (P6).
func TestResultsAreIndependentOfBatchingAndSnapshots(t *testing.T) {
	testkit.SkipIfRace(t)
	seed := testkit.Seed(t)
	for round := range uint64(20) {
		rnd := rand.New(rand.NewPCG(seed, round))
		s := scenario{lookup: raftfsm.Lookup}
		if round%4 == 3 {
			s = randomScenario(t, rnd.Uint64(), 30)
		} else {
			s.phases = randomPhases(rnd, 30)
		}
		full := func(reqs []command.Request) [][]command.Request { return [][]command.Request{reqs} }
		chunks := func(reqs []command.Request) (batches [][]command.Request) {
			for len(reqs) > 0 {
				n := 1 + rnd.IntN(len(reqs))
				batches = append(batches, reqs[:n])
				reqs = reqs[n:]
			}
			return batches
		}
		straight, want := s.play(t, full, func(*rig) {})
		for name, pause := range map[string]func(r *rig){
			"split": func(*rig) {},
			"restored": func(r *rig) {
				if rnd.IntN(4) == 0 {
					if err := r.restore(r.snapshot()); err != nil {
						t.Fatal(err)
					}
				}
			},
		} {
			other, got := s.play(t, chunks, pause)
			for i := range min(len(got), len(want)) {
				if got[i] != want[i] {
					t.Fatalf("%s, round %d: reply or event %d is %q, want %q", name, round, i, got[i], want[i])
				}
			}
			if len(got) != len(want) || other.fsm.Digest() != straight.fsm.Digest() {
				t.Fatalf("%s, round %d: digest differs, or got %d replies and events, want %d", name, round, len(got), len(want))
			}
		}
		s.replay(t, straight, rnd)
	}
}

// replay applies the master's log to a fresh node, starting from a snapshot that another node took
// at a random index.
func (s *scenario) replay(t *testing.T, master *rig, rnd *rand.Rand) {
	t.Helper()
	log := append([]*raft.Log{{Index: 1, Term: 1, Data: raftfsm.EstablishEntry(wall, "c1", settings)}}, master.loop.Log()...)
	at := rnd.IntN(len(log))
	first, second, all := newFSMWith(t, s.lookup), newFSMWith(t, s.lookup), newFSMWith(t, s.lookup)
	for i, l := range log {
		if i == at {
			if err := second.restore(first.snapshot()); err != nil {
				t.Fatal(err)
			}
		}
		if i < at {
			first.fsm.Apply(l)
		} else {
			second.fsm.Apply(l)
		}
		all.fsm.Apply(l)
	}
	if second.fsm.Digest() != all.fsm.Digest() || !bytes.Equal(second.snapshot(), all.snapshot()) {
		t.Fatalf("restored at entry %d of %d: state differs", at, len(log))
	}
	if events := all.events(); !slices.Equal(events, master.events()) || !slices.Equal(events, append(first.events(), second.events()...)) {
		t.Fatalf("restored at entry %d of %d: events differ", at, len(log))
	}
	var a, b map[string]store.Member
	master.fsm.View(0, func(r *store.Reader) { a = r.System().Members })
	all.fsm.View(0, func(r *store.Reader) { b = r.System().Members })
	if len(a) != len(b) {
		t.Fatal("members differ")
	}
}
