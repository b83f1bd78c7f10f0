package mastership_test

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/ha/mastership"
	"github.com/holdfast/holdfast/internal/testkit"
)

var rewrite = flag.Bool("rewrite", false, "update the transcripts with the actual output")

var (
	phases  = []string{"follower", "elected", "establishing", "promoted", "serving"}
	steps   = []string{"", "preparing", "pausing", "electing", "settling", "moving", "announcing"}
	results = []string{"ok", "failed", "stuck"}
	actions = []string{
		"close-master-only", "close-gate", "publish-role", "establish", "inform-cluster",
		"cancel-handover", "drain-clients", "release-clients", "stop-node",
	}
)

// Each transcript in testdata describes a change of master. Unindented lines are events (see
// harness.event), each followed by the new state and, after an arrow, the actions. The -rewrite
// flag regenerates the expected output; review the diff before committing it.
func TestTranscripts(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no transcripts: %v", err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			got := play(t, string(text))
			if *rewrite {
				if err := os.WriteFile(file, got, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			if !*rewrite && !bytes.Equal(got, text) {
				t.Errorf("got\n%s\nwant\n%s", got, text)
			}
		})
	}
}

// play runs the events in a transcript and returns the transcript with the actual output filled in.
func play(t *testing.T, text string) []byte {
	t.Helper()
	var out bytes.Buffer
	s := harness{t: t}
	for line := range strings.Lines(text) {
		line = strings.TrimRight(line, "\n")
		if strings.HasPrefix(line, "  ") {
			continue
		}
		fmt.Fprintln(&out, line)
		if line != "" && line[0] != '#' {
			fmt.Fprintf(&out, "  %s\n", s.event(strings.Fields(line)))
		}
	}
	return out.Bytes()
}

// harness drives one state machine in isolation.
type harness struct {
	t        *testing.T
	state    mastership.State
	observed mastership.Observed // the current observation
}

// event executes one line of a transcript:
//
//	start NODE                the node starts
//	observe [NAME=VALUE…]     the node observes its cluster, with these changes
//	attempted                 the attempt to commit the establishing entry finishes
//	begin NODE [leaving]      a handover to NODE starts
//	done ok|failed|stuck      the current handover step finishes
//	abort                     FAILOVER ABORT
//	hold TERM                 the master of TERM is handing over
func (s *harness) event(args []string) string {
	last := func(arg string) bool { return args[len(args)-1] == arg }
	switch args[0] {
	case "start":
		s.state = mastership.State{Self: args[1]}
		s.observed = mastership.Observed{Now: time.Hour, Window: 500 * time.Millisecond}
		return s.format(nil)
	case "observe":
		for _, change := range args[1:] {
			s.change(change)
		}
		return s.next(s.observed)
	case "attempted":
		return s.next(mastership.Attempted{Term: s.state.Term})
	case "begin":
		return s.next(mastership.Begin{To: args[1], Leaving: last("leaving")})
	case "done":
		result := mastership.Result(slices.Index(results, args[1]))
		return s.next(mastership.Done{Result: result, Term: s.state.Term + 1})
	case "abort":
		return s.next(mastership.Abort{})
	case "hold":
		return s.next(mastership.HoldAnswers{Term: s.number(args[1]), Until: s.observed.Now + s.observed.Window})
	}
	s.t.Fatalf("unknown event %q", args)
	return ""
}

func (s *harness) number(text string) uint64 {
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		s.t.Fatal(err)
	}
	return n
}

// change applies a NAME=VALUE pair to the observation. The name "after" advances the clock.
func (s *harness) change(text string) {
	name, value, _ := strings.Cut(text, "=")
	flags := map[string]*bool{
		"elected": &s.observed.Elected, "transferred": &s.observed.Transferred, "quorum": &s.observed.Quorum,
		"agreed": &s.observed.Agreed,
	}
	switch name {
	case "after", "silence":
		d, err := time.ParseDuration(value)
		if err != nil {
			s.t.Fatal(err)
		}
		if name == "after" {
			s.observed.Now += d
		} else {
			s.observed.Silence = d
		}
	case "term":
		s.observed.Term = s.number(value)
	case "gate":
		s.observed.Open = s.number(value)
	case "master":
		s.observed.Master = value
	default:
		if flags[name] == nil {
			s.t.Fatalf("unknown observation field %q", name)
		}
		*flags[name] = value == "yes"
	}
}

func (s *harness) next(e mastership.Event) string {
	prev := s.state
	next, todo, err := mastership.Next(s.state, e)
	if err != nil {
		return "rejected: " + err.Error()
	}
	checkStep(s.t, &prev, &next, s.observed.Open, todo)
	s.state = next
	if slices.Contains(todo, mastership.CloseGate) {
		s.observed.Open = 0
	}
	text := s.format(todo)
	if next.Why != prev.Why || next.Master() != prev.Master() {
		text += "\n  why: " + next.Why
	}
	return text
}

// format renders the state and the actions on one line.
func (s *harness) format(todo []mastership.Action) string {
	text := phases[s.state.Phase]
	if s.state.Term != 0 {
		text += fmt.Sprintf(" of term %d", s.state.Term)
	}
	if h := &s.state.Handover; h.Step != mastership.NoHandover {
		text += fmt.Sprintf(", handover to %s: %s", h.To, steps[h.Step])
	}
	if s.state.Isolated {
		text += ", isolated"
	}
	for i, a := range todo {
		if i == 0 {
			text += " →"
		}
		text += " " + actions[a]
	}
	return text
}

// checkStep checks the invariants of a transition. open is the term for which the gate was open.
func checkStep(t testing.TB, prev, next *mastership.State, open uint64, todo []mastership.Action) {
	t.Helper()
	before := func(a mastership.Action) bool {
		at, published := slices.Index(todo, a), slices.Index(todo, mastership.PublishRole)
		return at >= 0 && (published < 0 || at < published)
	}
	// The drain selects connections by the published role.
	drains := slices.Contains(todo, mastership.DrainClients) && !before(mastership.DrainClients)

	if next.Isolated && next.Master() {
		t.Error("an isolated node is the master")
	}
	if next.Master() && !prev.Master() && open != next.Term {
		t.Errorf("master of term %d while the gate is open for %d", next.Term, open)
	}
	if prev.Master() && next.ServingTerm() != prev.Term {
		if !before(mastership.CloseGate) {
			t.Errorf("role changed before the gate was closed: %v", todo)
		}
		if !next.HandingOver() && (!drains || !slices.Contains(todo, mastership.CloseMasterOnly)) {
			t.Errorf("step-down left connections open: %v", todo)
		}
	}
	if prev.HandingOver() && !next.HandingOver() && !next.Master() && !drains {
		t.Errorf("handover left connections open: %v", todo)
	}
}

// For any event sequence, the gate closes before the role changes, clients are drained afterward,
// and a node never becomes the master without the term's establishing entry.
func TestAnyOrderOfEventsIsSafe(t *testing.T) {
	random := testkit.Rand(t)
	yes := func() bool { return random.IntN(4) > 0 }
	state := mastership.State{Self: "n1"}
	var observed mastership.Observed
	masters := 0
	for range 100_000 {
		observed.Now += time.Duration(random.IntN(100)) * time.Millisecond
		observed.Window = 500 * time.Millisecond
		observed.Elected, observed.Quorum, observed.Agreed = yes(), yes(), yes()
		if !yes() {
			observed.Term++
		}
		if yes() && state.Phase == mastership.Establishing {
			observed.Open = state.Term
		}
		events := []mastership.Event{
			observed, observed, observed,
			mastership.Attempted{Term: state.Term},
			mastership.Abort{},
			mastership.Begin{To: "n2", Leaving: !yes()},
			mastership.Done{},
			mastership.Done{},
			mastership.Done{Result: mastership.Result(random.IntN(len(results)))},
		}
		next, todo, err := mastership.Next(state, events[random.IntN(len(events))])
		if err != nil && next != state {
			t.Fatalf("rejected event changed %+v to %+v", state, next)
		}
		checkStep(t, &state, &next, observed.Open, todo)
		if t.Failed() {
			t.Fatalf("from %+v to %+v", state, next)
		}
		if slices.Contains(todo, mastership.CloseGate) {
			observed.Open = 0
		}
		if state = next; state.HandingOver() && !state.Master() {
			masters++
		}
	}
	if masters == 0 {
		t.Error("no handover was completed")
	}
}
