//go:build !race

package primacy_test

import (
	"fmt"
	"os"
	"reflect"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/store/primacy"
)

// This file is a small explicit-state model checker. The specifications are in
// model_standby_test.go and model_import_test.go. The checker uses one goroutine, so it is not
// built with the race detector.

var fullRun = os.Getenv("HOLDFAST_FULL") == "1"

// A model describes a system whose state is a W.
type model[W world] interface {
	// moves reports every transition from w.
	moves(w W, to func(move, W))
	// withinBounds reports whether the search continues from w.
	withinBounds(w W) bool
	// calm returns w after all faults have ended, and without the history that only the safety
	// invariants need.
	calm(w W) W
	// exits lists the goals that must remain reachable.
	exits() []exit[W]
}

// A world is one state of a model.
type world interface {
	comparable
	fmt.Stringer
	// violation returns the safety invariant that does not hold, if any.
	violation() violation
}

// A move labels a transition.
type move struct {
	kind      kind
	who, what string
}

// A kind classifies moves by who causes them.
type kind uint8

const (
	automatic kind = iota // a step of a coordinator on a healthy network
	local                 // a documented command that does not need the peer
	remote                // a documented command that needs the peer
	fault                 // anything else, including a client's write
)

// An exit is a goal that can be reached from every state once the faults have ended.
type exit[W world] struct {
	name    string
	from    func(W) bool // the states to which the exit applies; nil means all
	using   func(move) bool
	reached func(W) bool
}

func documented(m move) bool { return m.kind != fault }
func unattended(m move) bool { return m.kind == automatic }
func alone(who string) func(move) bool {
	return func(m move) bool { return m.kind == local && m.who == who }
}

// A violation identifies an invariant. The zero value means that all of them hold.
type violation uint8

const (
	twoWriters violation = iota + 1
	writeMissing
	writeErased
	needlessDiscard
	fenceLifted
	staleRedirect
	yieldedUnasked
	resumedUnasked
	noExit
)

func (v violation) String() string {
	return [...]string{
		twoWriters:      "two sides accept writes",
		writeMissing:    "a side that accepts writes lacks an acknowledged write",
		writeErased:     "an acknowledged write was erased without the operator's consent",
		needlessDiscard: "--discard is required although nothing was given up",
		fenceLifted:     "an operator's fence was lifted without a command",
		staleRedirect:   "the Sentinels were pointed at a stale side",
		yieldedUnasked:  "a cluster gave up its writes although no operator had asked for that",
		resumedUnasked:  "a deposed primary serves after a restart, before its wait has timed out",
		noExit:          "a state has no exit",
	}[v]
}

// violated starts the message of every counterexample.
const violated = "invariant violated: "

// check visits every state within the model's bounds in breadth-first order, so it fails the test
// with a shortest counterexample.
func check[W world](t *testing.T, m model[W], start W) {
	t.Helper()
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	s := newSearch(start)
	calmed := map[W]bool{}
	var origins []int // for each calm state, the first state that leads to it
	for i := 0; i < len(s.worlds); i++ {
		if calm := m.calm(s.worlds[i]); !calmed[calm] {
			calmed[calm], origins = true, append(origins, i)
		}
		m.moves(s.worlds[i], func(_ move, next W) {
			if next != s.worlds[i] && m.withinBounds(next) && s.add(next, i) && next.violation() != 0 {
				t.Fatalf("%s%v\n%s", violated, next.violation(), s.trace(m, len(s.worlds)-1))
			}
		})
	}
	for _, e := range m.exits() {
		leadsOut := map[W]bool{}
		for _, i := range origins {
			if w := m.calm(s.worlds[i]); (e.from == nil || e.from(w)) && !e.find(m, w, leadsOut) {
				t.Fatalf("%s%v to %q\n%s", violated, noExit, e.name, s.trace(m, i))
			}
		}
	}
	t.Logf("%d states, %d after the faults have ended", len(s.worlds), len(origins))
}

// maxExitSearch ends the search for an exit, which may use epochs beyond the model's bounds.
const maxExitSearch = 50_000

// find reports whether the goal can be reached from w, and adds the path to leadsOut.
func (e exit[W]) find(m model[W], w W, leadsOut map[W]bool) bool {
	s := newSearch(w)
	for i := 0; i < min(len(s.worlds), maxExitSearch); i++ {
		if leadsOut[s.worlds[i]] || e.reached(s.worlds[i]) {
			for _, j := range s.path(i) {
				leadsOut[s.worlds[j]] = true
			}
			return true
		}
		m.moves(s.worlds[i], func(mv move, next W) {
			if e.using(mv) && next != s.worlds[i] {
				s.add(next, i)
			}
		})
	}
	return false
}

// A search holds the states found so far, in the order of their discovery.
type search[W world] struct {
	worlds  []W
	parents []int
	seen    map[W]struct{}
}

func newSearch[W world](start W) *search[W] {
	return &search[W]{[]W{start}, []int{-1}, map[W]struct{}{start: {}}}
}

// add reports whether w is new.
func (s *search[W]) add(w W, parent int) bool {
	if _, ok := s.seen[w]; ok {
		return false
	}
	s.seen[w] = struct{}{}
	s.worlds, s.parents = append(s.worlds, w), append(s.parents, parent)
	return true
}

func (s *search[W]) path(i int) (path []int) {
	for ; i >= 0; i = s.parents[i] {
		path = append(path, i)
	}
	slices.Reverse(path)
	return path
}

// trace describes the moves that lead to state i, and the state after each of them.
func (s *search[W]) trace(m model[W], i int) string {
	var b strings.Builder
	for n, j := range s.path(i)[1:] {
		var label move
		m.moves(s.worlds[s.parents[j]], func(mv move, next W) {
			if next == s.worlds[j] && label.who == "" {
				label = mv
			}
		})
		fmt.Fprintf(&b, "%2d. %s: %s\n      %v\n", n+1, label.who, label.what, s.worlds[j])
	}
	return b.String()
}

// A pool maps equal values to the same pointer, which keeps worlds small and comparable.
type pool[T comparable] map[T]*T

func (p pool[T]) intern(v T) *T {
	if known, ok := p[v]; ok {
		return known
	}
	p[v] = new(v)
	return p[v]
}

var (
	states      = pool[primacy.State]{}
	claims      = pool[primacy.Claim]{}
	neverPaired = states.intern(primacy.State{})
)

type (
	event interface {
		comparable
		primacy.Event
	}
	input[E event] struct {
		state *primacy.State
		event E
	}
	output struct {
		state   *primacy.State
		actions []primacy.Action
		err     error
	}
)

// stepCache holds a map[input[E]]*output for each type of event E.
var stepCache = map[reflect.Type]any{}

// step replaces *s with the result of primacy.Step, which it caches. It drops the Reason of a
// cluster without a peer, which is only shown to operators and would multiply the number of states.
func step[E event](s **primacy.State, e E) ([]primacy.Action, error) {
	cache, ok := stepCache[reflect.TypeFor[E]()].(map[input[E]]*output)
	if !ok {
		cache = map[input[E]]*output{}
		stepCache[reflect.TypeFor[E]()] = cache
	}
	out := cache[input[E]{*s, e}]
	if out == nil {
		next, actions, err := primacy.Step(**s, e)
		if !hasPeer(&next) {
			next.Reason = ""
		}
		out = &output{states.intern(next), actions, err}
		cache[input[E]{*s, e}] = out
	}
	*s = out.state
	return out.actions, out.err
}

// accepts is like step, but reports only whether the event was accepted.
func accepts[E event](s **primacy.State, e E) bool {
	_, err := step(s, e)
	return err == nil
}

// backups returns the states that a cluster can have after a restore: that of a backup from each
// epoch so far, and that of a backup from before it was first paired.
func backups(s *primacy.State) []*primacy.State {
	restored := []*primacy.State{neverPaired}
	for backup := *s; backup.Epoch > 0; backup.Epoch-- {
		next := states.intern(backup)
		step(&next, primacy.Restored{})
		restored = append(restored, next)
	}
	return restored
}

func hasPeer(s *primacy.State) bool { return s.Peer.Kind != primacy.None }

// The models follow one write, which any side may acknowledge at any time. What holds for this
// write therefore holds for all writes.
type writeStatus uint8

const (
	unwritten writeStatus = iota
	owed                  // acknowledged, so every rightful primary must have it
	forfeited             // acknowledged, but an operator has accepted that the primary may lack it
	discarded             // forfeited, and an operator has agreed to erase it
)

func (s writeStatus) String() string {
	return [...]string{"unwritten", "owed", "forfeited", "discarded"}[s]
}

func describe(s *primacy.State) string {
	return fmt.Sprintf("%v@%d", s.Phase, s.Epoch) + flag(hasPeer(s), "peer="+s.Peer.ID) + flag(s.HoldsEpoch, "holds-epoch") +
		flag(s.Confirmed, "confirmed") + flag(s.Forced, "forced") + flag(s.Unreplicated, "unreplicated") +
		flag(s.Resuming, "resuming")
}

func flag(set bool, name string) string {
	if set {
		return " " + name
	}
	return ""
}
