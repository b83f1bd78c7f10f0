package stacks_test

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/integration/internal/clientlib"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

const (
	// recoveryTimeout exceeds the longest timeout of any library, which is Lettuce's minute.
	recoveryTimeout = 75 * time.Second
	// observationTime covers delayed reactions: Lettuce acts on a Sentinel event after 5 seconds.
	observationTime = 7 * time.Second
)

// A symptom is an effect of a fault on a stack. Its value marks it in the client guide's tables.
type symptom string

const (
	failed    symptom = "E" // the application saw an error
	repeated  symptom = "D" // an increment was executed twice
	stale     symptom = "S" // a read missed the preceding write
	loggedOut symptom = "O" // a request with a valid cookie was treated as anonymous
	lost      symptom = "L" // an acknowledged increment was lost
	waited    symptom = "W" // the stack did not work until the killed master returned
	stranded  symptom = "X" // the stack did not recover without a restart
)

var allSymptoms = []symptom{failed, repeated, stale, loggedOut, lost, waited, stranded}

// exceptions lists the faults in which a library causes a symptom that is otherwise forbidden.
type exceptions map[symptom][]*fault

// outcome is the effect of one fault on one stack.
type outcome struct {
	outage   time.Duration // the longest time without an acknowledged increment
	symptoms map[symptom]bool
	failures map[string]int

	from       time.Duration
	lostBefore int
}

// begin starts the outcome of a fault that is about to be injected.
func begin(h *clientlib.History) *outcome {
	_, lostBefore := h.Tally()
	return &outcome{from: testkit.Now(), lostBefore: lostBefore, symptoms: map[symptom]bool{}}
}

// finish adds the events that the history has recorded since begin.
func (o *outcome) finish(h *clientlib.History) {
	now := testkit.Now()
	o.outage = h.Outage(o.from, now)
	o.failures = h.Failed(o.from, now)

	_, lostNow := h.Tally()
	o.symptoms[lost] = lostNow > o.lostBefore
	o.symptoms[repeated] = h.Repeated(o.from, now)

	for text := range o.failures {
		switch {
		case text == errLoggedOut.Error():
			o.symptoms[loggedOut] = true
		case strings.HasSuffix(text, "stale read"):
			o.symptoms[stale] = true
		default:
			o.symptoms[failed] = true
		}
	}
}

// String returns the outage in seconds, followed by the symptoms.
func (o *outcome) String() string {
	if o.symptoms[stranded] {
		return "**never**"
	}

	var marks strings.Builder
	for _, s := range allSymptoms {
		if o.symptoms[s] {
			marks.WriteString(string(s))
		}
	}
	return strings.TrimSpace(fmt.Sprintf("%.1f %s", o.outage.Seconds(), &marks))
}

// violations returns the symptoms of an outcome that the stack must not show on Holdfast.
func (st stack) violations(f *fault, o *outcome) []symptom {
	return slices.DeleteFunc(slices.Clone(allSymptoms), func(s symptom) bool {
		allowed := slices.Contains(f.allows, s) || slices.Contains(st.except[s], f)
		if st.neverFails && s != repeated {
			allowed = false
		}
		return allowed || !o.symptoms[s]
	})
}

// trial runs several stacks at once on one system.
type trial struct {
	*system

	rows []*row
}

// row is a stack in a trial.
type row struct {
	stack
	workload

	instances [2]instance // of a web application
	current   *outcome    // of the fault in progress
	outcomes  map[*fault]*outcome
}

func startTrial(t *testing.T, s *system, stacks []stack) *trial {
	t.Helper()
	tr := &trial{system: s}
	for _, st := range stacks {
		if regexp.MustCompile(*stackFilter).MatchString(st.name) {
			r := &row{stack: st, outcomes: map[*fault]*outcome{}}
			r.deploy(t, s)
			tr.rows = append(tr.rows, r)
		}
	}
	return tr
}

// run starts the workloads, and injects the faults one after the other.
func (tr *trial) run(t *testing.T, faults []*fault) {
	t.Helper()
	for _, r := range tr.rows {
		r.start(t, tr.system)
	}

	for _, f := range faults {
		if regexp.MustCompile(*faultFilter).MatchString(f.name) {
			tr.runFault(t, f)
		}
	}
}

func (tr *trial) runFault(t *testing.T, f *fault) {
	t.Helper()
	t.Logf("%s: starting at %s", f.name, time.Now().Format(time.TimeOnly))
	for _, r := range tr.rows {
		r.current = begin(r.History)
		r.outcomes[f] = r.current
	}

	f.inject(t, tr)
	testkit.Pause(t.Context(), harness.Pick(0, observationTime))
	broken := tr.waitServed(t, recoveryTimeout)

	for _, r := range tr.rows {
		r.current.symptoms[stranded] = slices.Contains(broken, r)
		r.current.finish(r.History)
		tr.report(t, f, r)
	}

	// The next fault must find every stack working.
	for _, r := range broken {
		r.stop()
		r.deploy(t, tr.system)
		r.start(t, tr.system)
	}
}

// report logs a stack's errors, and fails the test if the stack has shown a forbidden symptom.
func (tr *trial) report(t *testing.T, f *fault, r *row) {
	t.Helper()
	if len(r.current.failures) > 0 {
		t.Logf("%s: %s: errors: %.600s", f.name, r.name, fmt.Sprint(r.current.failures))
	}

	if forbidden := r.violations(f, r.current); len(forbidden) > 0 && !tr.reference {
		t.Errorf("%s: %s: forbidden symptoms %v\n%s", f.name, r.name, forbidden, r.logs())
	}
}

// waitServed waits up to limit for every stack to make progress, and returns those that have not.
func (tr *trial) waitServed(t *testing.T, limit time.Duration) []*row {
	t.Helper()
	ctx, cancel := harness.WithTimeout(t, limit)
	defer cancel()

	now := testkit.Now()
	var broken []*row
	for _, r := range tr.rows {
		// For a web application, this many increments include a login.
		err := testkit.Poll(ctx, func() error { return r.CheckResumed(now, visitsPerLogin+1) })
		if err != nil {
			broken = append(broken, r)
		}
	}
	return broken
}

func TestViolationsAreDetected(t *testing.T) {
	for _, c := range []struct {
		fault *fault
		value int64 // of the increment after 5
		err   error
		want  []symptom
	}{
		{failover, 6, nil, nil},
		{failover, 7, nil, []symptom{repeated}},
		{failover, 0, io.EOF, []symptom{failed}},
		{crash, 0, io.EOF, nil},
		{crash, 5, nil, []symptom{lost}},
		{crash, 0, errLoggedOut, []symptom{loggedOut}},
		{crash, 0, errors.New("stale read"), []symptom{stale}},
	} {
		h := clientlib.NewHistory("client")
		o := &outcome{symptoms: map[symptom]bool{}}
		h.Record(5, nil)
		h.Record(c.value, c.err)
		o.finish(h)

		if got := (stack{}).violations(c.fault, o); !slices.Equal(got, c.want) {
			t.Errorf("%s, result %d, %v: violations = %v, want %v", c.fault.name, c.value, c.err, got, c.want)
		}
	}
}
