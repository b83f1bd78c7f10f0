package clientlib

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// MaxOutage is the longest outage for libraries that do not pause longer themselves. On a busy machine it
// takes long to start a program, so the short form only finds clients that wait for something else.
var MaxOutage = harness.Pick(10*time.Second, 2*time.Second)

// RecoveryTimeout is how long the test waits for a client to work again. It is long, to distinguish slow
// clients from those that never recover.
const RecoveryTimeout = 60 * time.Second

// acksToRecover is how many acknowledgements show that a client works again.
const acksToRecover = 5

// The phases of a scenario, in order.
const (
	phaseCrash              = "crash"           // kill -9 of the master and its Sentinel, and its return
	phaseSentinelLoss       = "Sentinel lost"   // a handover while a replica's Sentinel is down
	phaseSecondSentinelLoss = "another lost"    // the same with the third machine
	PhaseHandover           = "planned move"    // SENTINEL FAILOVER with everything in good health
	PhaseStop               = "stop"            // SIGTERM to the master, which hands over first
	phaseNoQuorum           = "no majority"     // two machines are dead
	phaseQuorumRestored     = "majority's back" // counted from a master's being there
	phaseIdle               = "apart"           // between the others in the short form, and not judged
)

// checkedPhases are the phases in which the outages of clients are limited.
var checkedPhases = []string{phaseCrash, phaseSentinelLoss, phaseSecondSentinelLoss, PhaseHandover, PhaseStop, phaseQuorumRestored}

// stepAttempts is how often a scene is repeated until every client has had one short outage in it:
// a machine that is suspended for two seconds looks like a library that pauses. The long form has
// one attempt.
var stepAttempts = harness.Pick(5, 1)

// phase is a part of a scenario that lasts until the next one begins. Each attempt has its own.
type phase struct {
	Name string
	From time.Duration
}

// Scenario runs a batch of clients on a system and records what happens to them.
type Scenario struct {
	T       testing.TB // for failures that no busy machine can cause
	System  *deployment.System
	Clients []*Client
	Phases  []phase
	end     time.Duration
}

// Run runs the scenario with all the libraries.
func (s *Scenario) Run(t testing.TB, libraries []Library) {
	t.Helper()
	defer s.CheckLosses()
	first := s.System.WaitMaster(t, -1)
	// The clients know the master's Sentinel, which will be killed.
	sentinels := []string{
		testkit.Loopback(testkit.Ports(t)), // nobody answers here
		s.System.Machines[first].Sentinel,
		s.System.Machines[(first+1)%3].Sentinel,
	}
	s.StartClients(t, libraries, sentinels, deployment.DefaultCredentials)
	s.WaitRecovered(t, testkit.Now())
	for _, c := range s.Clients {
		testkit.Tries(t, 3, func(t testing.TB) { s.CheckReplicaReads(t, c) })
	}

	s.RunStep(t, s.Crash)
	s.RunStep(t, func(t testing.TB) { s.loseSentinel(t, phaseSentinelLoss) })
	if harness.Long() {
		s.RunStep(t, func(t testing.TB) { s.loseSentinel(t, phaseSecondSentinelLoss) })
	}
	s.RunStep(t, s.HandOver)
	s.RunStep(t, s.loseQuorum)
	s.Finish(t)
}

// RunStep runs a part of the scenario. It repeats the part while a client has had a long outage each
// time.
func (s *Scenario) RunStep(t testing.TB, play func(t testing.TB)) {
	t.Helper()
	first := len(s.Phases)
	for n := 1; ; n++ {
		play(t)
		if harness.Long() {
			return // the phase goes on until the next begins
		}
		late := s.checkPhases(first)
		s.BeginPhase(phaseIdle)
		if late == nil || n == stepAttempts {
			return
		}
		t.Logf("repeated after %d: %v", n, late)
	}
}

// checkPhases returns an error for each client that has suffered in every attempt at a phase, from the
// phase with index first on.
func (s *Scenario) checkPhases(first int) error {
	var list []error
	for _, name := range checkedPhases {
		if !slices.ContainsFunc(s.Phases[first:], func(p phase) bool { return p.Name == name }) {
			continue
		}
		for _, c := range s.Clients {
			list = append(list, s.checkPhase(c, name))
		}
	}
	return errors.Join(list...)
}

// CheckLosses reports lost increments that were acknowledged. The real Redis may lose some.
func (s *Scenario) CheckLosses() {
	for _, c := range s.Clients {
		if n, lost := c.Tally(); lost > 0 && !s.System.IsRedis {
			s.T.Errorf("%s: %d of %d acknowledged increments are lost", c.Name, lost, n)
		}
	}
}

// Finish makes every client read its counter and end, and reads the counters itself.
func (s *Scenario) Finish(t testing.TB) {
	t.Helper()
	s.end = testkit.Now()
	runConcurrently(t, len(s.Clients), func(i int) {
		c := s.Clients[i]
		before := c.last()
		read, _ := strconv.ParseInt(c.Request(t, "read", RecoveryTimeout), 10, 64)
		// An increment that was executed without an acknowledgement counts, too. Only the next
		// acknowledged number is certainly higher.
		if err := s.waitAcks(t, c, testkit.Now(), 1, RecoveryTimeout); err != nil {
			t.Fatal(err)
		}
		c.Quit(t)
		if after := c.last(); read < before || read > after {
			s.T.Errorf("%s reads %d after it was acknowledged %d and before %d", c.Name, read, before, after)
		}
	})
	for _, c := range s.Clients {
		c.Counter = s.System.Counter(t, c.key)
	}
}

// BeginPhase begins a phase.
func (s *Scenario) BeginPhase(name string) { s.Phases = append(s.Phases, phase{name, testkit.Now()}) }

// WaitRecovered waits until every client has acknowledged increments after the instant, and fails the test
// otherwise.
func (s *Scenario) WaitRecovered(t testing.TB, after time.Duration) {
	t.Helper()
	limit := testkit.Now() + RecoveryTimeout
	var missing []error
	for _, c := range s.Clients {
		missing = append(missing, s.waitAcks(t, c, after, acksToRecover, limit-testkit.Now()))
	}
	if err := errors.Join(missing...); err != nil {
		t.Fatal(err)
	}
}

// waitAcks waits until a client has n acknowledged increments after the instant.
func (s *Scenario) waitAcks(t testing.TB, c *Client, after time.Duration, n int, limit time.Duration) error {
	t.Helper()
	ctx, cancel := harness.WithTimeout(t, limit)
	defer cancel()
	if err := testkit.Poll(ctx, func() error { return c.CheckResumed(after, n) }); err != nil {
		return fmt.Errorf("%s: not back after %v: %w\n%s", s.System.Name, RecoveryTimeout, err, c.stderr())
	}
	return nil
}

// CheckReplicaReads makes a client read from replicas, and checks that a replica has replied.
func (s *Scenario) CheckReplicaReads(t testing.TB, c *Client) {
	t.Helper()
	master := s.System.WaitMaster(t, -1)
	before := s.System.ReplicaReads(t, master)
	answer := c.Request(t, "replica", RecoveryTimeout)
	if c.noReplicas {
		if answer != "none" {
			t.Errorf("%s asks replicas: %s", c.Name, answer)
		}
		return
	}
	if n, err := strconv.Atoi(answer); err != nil || n < 1 {
		t.Errorf("%s reads %q through replicas", c.Name, answer)
	}
	if got := s.System.ReplicaReads(t, master) - before; got == 0 && !c.ReadsNearest {
		t.Errorf("%s: no replica has answered its reads", c.Name)
	}
}

// Crash kills the master and starts it again.
func (s *Scenario) Crash(t testing.TB) {
	t.Helper()
	at := s.System.WaitSettled(t)
	s.BeginPhase(phaseCrash)
	s.System.Machines[at].Kill()
	s.WaitRecovered(t, testkit.Now())
	s.System.Machines[at].Start()
	s.System.WaitSettled(t)
}

// loseSentinel kills a machine that is not the master, and changes the master while that machine's
// Sentinel is down: its subscribers must find out in another way. After both calls, of which the short form has
// one, and the crash every machine was killed once.
func (s *Scenario) loseSentinel(t testing.TB, name string) {
	t.Helper()
	at := s.System.WaitSettled(t)
	s.BeginPhase(name)
	victim := s.System.Machines[s.victim(at)]
	victim.Kill()
	s.WaitRecovered(t, testkit.Now())
	s.System.Failover(t)
	s.WaitRecovered(t, testkit.Now())
	victim.Start()
	s.System.WaitSettled(t)
	s.WaitRecovered(t, testkit.Now())
}

// victim returns a machine that is not the master, if possible one that was not restarted yet.
func (s *Scenario) victim(master int) int {
	found := -1
	for i, m := range s.System.Machines {
		if i == master {
			continue
		}
		if found < 0 || m.Starts < s.System.Machines[found].Starts {
			found = i
		}
	}
	return found
}

// HandOver changes the master while all machines are healthy.
func (s *Scenario) HandOver(t testing.TB) {
	t.Helper()
	s.System.WaitSettled(t)
	s.BeginPhase(PhaseHandover)
	s.System.Failover(t)
	s.System.WaitSettled(t)
	s.WaitRecovered(t, testkit.Now())
}

// noQuorumDuration is how long there is no majority: long enough for every client to notice.
const noQuorumDuration = 2 * time.Second

// waitIdle waits until no client has reported an acknowledgement for half a second, but at most three
// seconds: after a kill some replies are still in pipes. It counts checks instead of time, because
// pipes stop as well when the machine is suspended.
func (s *Scenario) waitIdle(t testing.TB) {
	t.Helper()
	const looks, limit = 50, 3 * time.Second
	ctx, cancel := harness.WithTimeout(t, limit)
	defer cancel()
	seen, calm := 0, 0
	_ = testkit.Poll(ctx, func() error {
		sum := 0
		for _, c := range s.Clients {
			sum += c.acknowledged()
		}
		if calm++; sum > seen {
			seen, calm = sum, 0
		}
		return testkit.Check(calm >= looks, "looked %d times", calm)
	})
}

// loseQuorum kills the master and another machine, and starts them again. Until then no client
// may get an acknowledgement, and afterwards all must.
func (s *Scenario) loseQuorum(t testing.TB) {
	t.Helper()
	at := s.System.WaitSettled(t)
	s.BeginPhase(phaseNoQuorum)
	killed := []*deployment.Machine{s.System.Machines[at], s.System.Machines[(at+1)%3]}
	for _, m := range killed {
		m.Kill()
	}
	s.waitIdle(t)
	dark := testkit.Now()
	testkit.Pause(t.Context(), noQuorumDuration)
	for _, c := range s.Clients {
		if err := c.CheckResumed(dark, 1); err == nil {
			s.T.Errorf("%s was acknowledged something without a majority", c.Name)
		}
	}
	for _, m := range killed {
		m.Start()
	}
	s.System.WaitMaster(t, -1)
	s.BeginPhase(phaseQuorumRestored)
	s.WaitRecovered(t, testkit.Now())
}

// StopMaster stops the master with a signal, so that it hands over first, and starts it again.
func (s *Scenario) StopMaster(t testing.TB) {
	t.Helper()
	at := s.System.WaitSettled(t)
	s.BeginPhase(PhaseStop)
	for _, p := range s.System.Machines[at].Processes {
		p.Term(deployment.HealthyTimeout)
	}
	s.System.WaitMaster(t, at)
	s.WaitRecovered(t, testkit.Now())
	s.System.Machines[at].Start()
	s.System.WaitSettled(t)
}
