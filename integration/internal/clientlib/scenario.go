package clientlib

import (
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// MaxOutage is the default limit on a client's outage. Only benchmarks check it.
const MaxOutage = 2 * time.Second

// RecoveryTimeout is how long to wait for a client to recover. It is long enough to tell slow
// clients from those that never recover.
const RecoveryTimeout = 60 * time.Second

// acksToRecover is the number of acknowledgments after which a client counts as recovered.
const acksToRecover = 5

// The phases of a scenario, in order.
const (
	// In phaseCrash, the master and its Sentinel are killed and restarted.
	phaseCrash        = "crash"
	phaseSentinelLoss = "Sentinel lost" // handover while a replica's Sentinel is down
	// phaseSecondSentinelLoss is the same, but with the other replica's Sentinel down.
	phaseSecondSentinelLoss = "second Sentinel lost"
	PhaseHandover           = "handover"        // SENTINEL FAILOVER in a healthy system
	PhaseStop               = "stop"            // SIGTERM to the master, which hands over first
	phaseNoQuorum           = "no quorum"       // two machines are down
	phaseQuorumRestored     = "quorum restored" // starts once there is a master again
)

// A phase is a period of the scenario that lasts until the next phase starts.
type phase struct {
	Name string
	From time.Duration
}

// Scenario injects faults into a system and records their effect on a batch of clients.
type Scenario struct {
	T       testing.TB
	System  *deployment.System
	Clients []*Client
	Phases  []phase
	end     time.Duration
}

// Run starts a client for each library and runs all steps of the scenario.
func (s *Scenario) Run(t testing.TB, libraries []Library) {
	t.Helper()
	defer s.CheckLosses()
	first := s.System.WaitMaster(t, -1)
	// Include the master's Sentinel, which will be killed.
	sentinels := []string{
		testkit.Loopback(testkit.Ports(t)), // nothing listens on this port
		s.System.Machines[first].Sentinel,
		s.System.Machines[(first+1)%3].Sentinel,
	}
	s.StartClients(t, libraries, sentinels, deployment.DefaultCredentials)
	s.WaitRecovered(t, testkit.Now())
	for _, c := range s.Clients {
		s.CheckReplicaReads(t, c)
	}

	s.Crash(t)
	s.loseSentinel(t, phaseSentinelLoss)
	if testkit.Full() {
		s.loseSentinel(t, phaseSecondSentinelLoss)
	}
	s.HandOver(t)
	s.loseQuorum(t)
	s.Finish(t)
}

// CheckLosses fails the test if an acknowledged increment was lost. Redis is allowed to lose some.
func (s *Scenario) CheckLosses() {
	for _, c := range s.Clients {
		if n, lost := c.Tally(); lost > 0 && !s.System.IsRedis {
			s.T.Errorf("%s: %d of %d acknowledged increments were lost", c.Name, lost, n)
		}
	}
}

// Finish makes every client read its counter and exit, and then records the counters' final values.
func (s *Scenario) Finish(t testing.TB) {
	t.Helper()
	s.end = testkit.Now()
	runConcurrently(t, len(s.Clients), func(i int) {
		c := s.Clients[i]
		before := c.last()
		read, _ := strconv.ParseInt(c.Request(t, "read", RecoveryTimeout), 10, 64)
		// The read may include increments that were executed but not acknowledged, so only the next
		// acknowledged value is a safe upper bound.
		if err := s.waitAcks(t, c, testkit.Now(), 1, RecoveryTimeout); err != nil {
			t.Fatal(err)
		}
		c.Quit(t)
		if after := c.last(); read < before || read > after {
			s.T.Errorf("%s read %d, want a value between %d and %d", c.Name, read, before, after)
		}
	})
	for _, c := range s.Clients {
		c.Counter = s.System.Counter(t, c.key)
	}
}

// BeginPhase ends the current phase and starts a new one.
func (s *Scenario) BeginPhase(name string) { s.Phases = append(s.Phases, phase{name, testkit.Now()}) }

// WaitRecovered waits until every client has had increments acknowledged after the given time.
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

// waitAcks waits until n of c's increments have been acknowledged after the given time.
func (s *Scenario) waitAcks(t testing.TB, c *Client, after time.Duration, n int, limit time.Duration) error {
	t.Helper()
	ctx, cancel := harness.WithTimeout(t, limit)
	defer cancel()
	if err := testkit.Poll(ctx, func() error { return c.CheckResumed(after, n) }); err != nil {
		return fmt.Errorf("%s: client did not recover within %v: %w\n%s", s.System.Name, RecoveryTimeout, err, c.Stderr())
	}
	return nil
}

// CheckReplicaReads makes c read from replicas until a replica serves the reads. A library may
// discover the replicas only some time after the master.
func (s *Scenario) CheckReplicaReads(t testing.TB, c *Client) {
	t.Helper()
	if c.noReplicas {
		if response := c.Request(t, "replica", RecoveryTimeout); response != "none" {
			t.Errorf("%s unexpectedly supports replica reads: %s", c.Name, response)
		}
		return
	}
	testkit.Eventually(t, harness.Timeout, c.Name+" reads from a replica", func() error {
		master := s.System.WaitMaster(t, -1)
		before := s.System.ReplicaReads(t, master)
		response := c.Request(t, "replica", RecoveryTimeout)
		if n, err := strconv.Atoi(response); err != nil || n < 1 {
			return fmt.Errorf("got %q", response)
		}
		return testkit.Check(c.ReadsNearest || s.System.ReplicaReads(t, master) > before, "no read reached a replica")
	})
}

// Crash kills the master and restarts it.
func (s *Scenario) Crash(t testing.TB) {
	t.Helper()
	at := s.System.WaitSettled(t)
	s.BeginPhase(phaseCrash)
	s.System.Machines[at].Kill()
	s.WaitRecovered(t, testkit.Now())
	s.System.Machines[at].Start()
	s.System.WaitSettled(t)
}

// loseSentinel kills a replica's machine and changes the master while it is down, so clients
// subscribed to that Sentinel must learn of the change some other way. In full test runs, Crash and
// two calls to loseSentinel together kill every machine once.
func (s *Scenario) loseSentinel(t testing.TB, name string) {
	t.Helper()
	at := s.System.WaitSettled(t)
	s.BeginPhase(name)
	replica := s.System.Machines[s.pickReplica(at)]
	replica.Kill()
	s.WaitRecovered(t, testkit.Now())
	s.System.Failover(t)
	s.WaitRecovered(t, testkit.Now())
	replica.Start()
	s.System.WaitSettled(t)
	s.WaitRecovered(t, testkit.Now())
}

// pickReplica returns the index of the replica machine with the fewest restarts.
func (s *Scenario) pickReplica(master int) int {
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

// noQuorumDuration is long enough for every client to notice the loss of quorum.
const noQuorumDuration = 2 * time.Second

// waitIdle waits until the programs have reported the replies that were in flight during a kill. It
// returns after half a second without an acknowledgment, or after three seconds at most. It counts
// polls rather than elapsed time, because the programs also stall when the test machine does.
func (s *Scenario) waitIdle(t testing.TB) {
	t.Helper()
	const polls, limit = 28, 3 * time.Second
	ctx, cancel := harness.WithTimeout(t, limit)
	defer cancel()
	seen, idle := 0, 0
	_ = testkit.Poll(ctx, func() error {
		sum := 0
		for _, c := range s.Clients {
			sum += c.acknowledged()
		}
		if idle++; sum > seen {
			seen, idle = sum, 0
		}
		return testkit.Check(idle >= polls, "idle for %d polls", idle)
	})
}

// loseQuorum kills the master and one replica and then restarts them. No client may receive an
// acknowledgment in between, and all must recover afterward.
func (s *Scenario) loseQuorum(t testing.TB) {
	t.Helper()
	at := s.System.WaitSettled(t)
	s.BeginPhase(phaseNoQuorum)
	killed := []*deployment.Machine{s.System.Machines[at], s.System.Machines[(at+1)%3]}
	for _, m := range killed {
		m.Kill()
	}
	s.waitIdle(t)
	lostAt := testkit.Now()
	testkit.Pause(t.Context(), noQuorumDuration)
	for _, c := range s.Clients {
		if err := c.CheckResumed(lostAt, 1); err == nil {
			s.T.Errorf("%s received an acknowledgment without a quorum", c.Name)
		}
	}
	for _, m := range killed {
		m.Start()
	}
	s.System.WaitMaster(t, -1)
	s.BeginPhase(phaseQuorumRestored)
	s.WaitRecovered(t, testkit.Now())
}

// StopMaster stops the master with SIGTERM, which triggers a handover, and restarts it.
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
