package mastership_test

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/ha/mastership"
)

var rewrite = flag.Bool("rewrite", false, "write the transcripts instead of comparing with them")

var (
	phases  = []string{"follower", "elected", "establishing", "promoted", "serving"}
	steps   = []string{"", "preparing", "pausing", "electing", "settling", "moving"}
	results = []string{"ok", "failed", "stuck"}
	actions = []string{
		"close-clients", "shut-gate", "show-role", "establish", "inform-cluster",
		"cancel-handover", "hold-clients", "accept-clients", "stop-node",
	}
)

// Each transcript in testdata shows a way from one master to the next. Lines without an
// indent are events, see stage.event; what follows each of them is the new state and, behind
// an arrow, the actions. "go test ./mastership -rewrite" writes the answers anew: only commit
// a change if you know why it is right.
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

// play runs the events of a transcript and returns it with the answers.
func play(t *testing.T, text string) []byte {
	t.Helper()
	var out bytes.Buffer
	s := stage{t: t}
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

// stage is a node without anything around it.
type stage struct {
	t     *testing.T
	state mastership.State
	seen  mastership.Observed // what the node sees now
}

// event is one line of a transcript:
//
//	start NODE [again]        the node starts; again: it was a member before
//	see [NAME=VALUE…]         the node looks at its cluster, in which this has changed
//	attempted                 the attempt to commit the establishing entry has ended
//	begin NODE [leaving]      a handover to a node begins
//	done ok|failed|stuck      the job of the handover's present step has ended
//	abort                     FAILOVER ABORT
//	hold TERM                 the master of a term hands over
func (s *stage) event(words []string) string {
	last := func(word string) bool { return words[len(words)-1] == word }
	switch words[0] {
	case "start":
		s.state = mastership.Start(words[1], last("again"))
		s.seen = mastership.Observed{Now: time.Hour, Window: 500 * time.Millisecond}
		return s.show(nil)
	case "see":
		for _, change := range words[1:] {
			s.change(change)
		}
		return s.next(s.seen)
	case "attempted":
		return s.next(mastership.Attempted{Term: s.state.Term})
	case "begin":
		return s.next(mastership.Begin{To: words[1], Leaving: last("leaving")})
	case "done":
		result := mastership.Result(slices.Index(results, words[1]))
		return s.next(mastership.Done{Result: result, Term: s.state.Term + 1})
	case "abort":
		return s.next(mastership.Abort{})
	case "hold":
		return s.next(mastership.HoldAnswers{Term: s.number(words[1]), Until: s.seen.Now + s.seen.Window})
	}
	s.t.Fatalf("unknown event %q", words)
	return ""
}

func (s *stage) number(text string) uint64 {
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		s.t.Fatal(err)
	}
	return n
}

// change changes what the node sees. "after" lets time pass.
func (s *stage) change(text string) {
	name, value, _ := strings.Cut(text, "=")
	flags := map[string]*bool{
		"elected": &s.seen.Elected, "transferred": &s.seen.Transferred, "quorum": &s.seen.Quorum,
		"agreed": &s.seen.Agreed, "ready": &s.seen.Ready,
	}
	switch name {
	case "after", "silence":
		d, err := time.ParseDuration(value)
		if err != nil {
			s.t.Fatal(err)
		}
		if name == "after" {
			s.seen.Now += d
		} else {
			s.seen.Silence = d
		}
	case "term":
		s.seen.Term = s.number(value)
	case "gate":
		s.seen.Open = s.number(value)
	case "master":
		s.seen.Master = value
	default:
		if flags[name] == nil {
			s.t.Fatalf("nobody sees %q", name)
		}
		*flags[name] = value == "yes"
	}
}

func (s *stage) next(e mastership.Event) string {
	was := s.state
	next, todo, err := mastership.Next(s.state, e)
	if err != nil {
		return "refused: " + err.Error()
	}
	checkStep(s.t, &was, &next, s.seen.Open, todo)
	s.state = next
	if slices.Contains(todo, mastership.ShutGate) {
		s.seen.Open = 0
	}
	text := s.show(todo)
	if next.Why != was.Why || next.Master() != was.Master() {
		text += "\n  why: " + next.Why
	}
	return text
}

// show is the state and the actions in a line.
func (s *stage) show(todo []mastership.Action) string {
	text := phases[s.state.Phase]
	if s.state.Term != 0 {
		text += fmt.Sprintf(" of term %d", s.state.Term)
	}
	if h := &s.state.Handover; h.Step != mastership.NoHandover {
		text += fmt.Sprintf(", handover to %s: %s", h.To, steps[h.Step])
	}
	if s.state.Sought(s.seen.Now) {
		text += ", sought"
	}
	for i, a := range todo {
		if i == 0 {
			text += " →"
		}
		text += " " + actions[a]
	}
	return text
}

// checkStep checks what must hold between any two states. open is the term for which the
// gate was open.
func checkStep(t testing.TB, was, next *mastership.State, open uint64, todo []mastership.Action) {
	t.Helper()
	before := func(a mastership.Action) bool {
		at, shown := slices.Index(todo, a), slices.Index(todo, mastership.ShowRole)
		return at >= 0 && (shown < 0 || at < shown)
	}
	if next.Master() && !was.Master() && open != next.Term {
		t.Errorf("master of term %d while the gate is open for %d", next.Term, open)
	}
	if was.Master() && next.ServingTerm() != was.Term {
		if !before(mastership.ShutGate) {
			t.Errorf("the role changes before the gate is shut: %v", todo)
		}
		if !next.HandingOver() && !before(mastership.CloseClients) {
			t.Errorf("the role changes before connections close: %v", todo)
		}
	}
	if was.HandingOver() && !next.HandingOver() && !next.Master() && (!before(mastership.HoldClients) || !before(mastership.CloseClients)) {
		t.Errorf("a handover leaves clients behind: %v", todo)
	}
}

// Whatever happens in whatever order, connections close and the gate is shut before the role
// changes, and nobody is master without the establishing entry of the term.
func TestAnyOrderOfEventsIsSafe(t *testing.T) {
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	yes := func() bool { return random.IntN(4) > 0 }
	state := mastership.Start("n1", yes())
	var seen mastership.Observed
	masters := 0
	for range 100_000 {
		seen.Now += time.Duration(random.IntN(100)) * time.Millisecond
		seen.Window = 500 * time.Millisecond
		seen.Elected, seen.Quorum, seen.Agreed, seen.Ready = yes(), yes(), yes(), yes()
		if !yes() {
			seen.Term++
		}
		if yes() && state.Phase == mastership.Establishing {
			seen.Open = state.Term
		}
		events := []mastership.Event{
			seen, seen, seen,
			mastership.Attempted{Term: state.Term},
			mastership.Abort{},
			mastership.Begin{To: "n2", Leaving: !yes()},
			mastership.Done{},
			mastership.Done{},
			mastership.Done{Result: mastership.Result(random.IntN(len(results)))},
		}
		next, todo, err := mastership.Next(state, events[random.IntN(len(events))])
		if err != nil && next != state {
			t.Fatalf("a refused event has changed %+v to %+v", state, next)
		}
		checkStep(t, &state, &next, seen.Open, todo)
		if t.Failed() {
			t.Fatalf("from %+v to %+v", state, next)
		}
		if slices.Contains(todo, mastership.ShutGate) {
			seen.Open = 0
		}
		if state = next; state.HandingOver() && !state.Master() {
			masters++
		}
	}
	if masters == 0 {
		t.Error("no handover was completed")
	}
}
