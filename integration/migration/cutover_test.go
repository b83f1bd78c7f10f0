package migration_test

import (
	"fmt"
	"math/rand/v2"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/clientlib"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// migratingClients lists the clients that migrate from Redis to the cluster. The short form uses
// only the first.
var movers = []clientlib.Library{
	{Name: "ioredis 5", Dir: "node", Args: []string{"ioredis-story.js", "ioredis"}},
	{Name: "redis-py", Dir: "python", Args: []string{"redis_py.py"}},
	{Name: "go-redis FailoverClient", Dir: "go/goredis", Args: []string{"failover"}},
}

// migrationRounds is how often the first client migrates. In the long form the other clients
// migrate once, and every client also migrates once with each fault.
var moveTimes = harness.Pick(1, 10)

// sourceFault says when, if at all, the Redis master's machine is killed.
type oldFault string

const (
	noFault      oldFault = "no fault"
	whileCopied  oldFault = "source killed during import"
	whileCutOver oldFault = "source killed during cutover"
)

// maxCutoverOutage is how long the application may stall. It is generous in the short form, which
// shares the machine with other tests.
var longestOutage = harness.Pick(30*time.Second, 5*time.Second)

// P1, P4, P8: an application migrates, without configuration changes, from Redis with two replicas
// and three Sentinels to the cluster. All users stay logged in, each acknowledged increment is
// applied once, and the outage is under 5 s. The application then follows a failover in the
// cluster. Finally, after an accidental FLUSHALL, "holdfast restore" recovers the state of the
// preceding second.
func TestApplicationsMoveIn(t *testing.T) {
	harness.Parallel(t)
	if testing.Short() {
		t.Skip("starts processes")
	}
	times := moveTimes
	for _, l := range clientlib.Build(t, movers[:harness.Pick(1, len(movers))]) {
		l.Interval = 20 * time.Millisecond
		for i := range times {
			t.Run(fmt.Sprint(l.Name, "/", i), func(t *testing.T) { moveIn(t, l, noFault) })
		}
		times = 1
		if harness.Long() {
			t.Run(fmt.Sprint(l.Name, "/", whileCopied), func(t *testing.T) { moveIn(t, l, whileCopied) })
			t.Run(fmt.Sprint(l.Name, "/", whileCutOver), func(t *testing.T) { moveIn(t, l, whileCutOver) })
		}
	}
}

// migration holds a Redis deployment, the cluster that replaces it and an application.
type move struct {
	t   *testing.T
	old *deployment.System
	new *deployment.System
	app *clientlib.Client

	nodes []*testkit.Node // the nodes of target
}

// run runs holdfast against the cluster's master, with the password that both systems use.
func (m *move) run(args ...string) (string, error) {
	m.t.Helper()
	args = append(args, "--server", m.new.Machines[m.new.WaitMaster(m.t, -1)].Data)
	c := exec.CommandContext(m.t.Context(), testkit.Binary(m.t), args...)
	c.Env = append(c.Environ(), "REDISCLI_AUTH="+deployment.DataPassword)
	said, err := c.CombinedOutput()
	return string(said), err
}

// await waits until the import reaches the given phase.
func (m *move) await(phase string) {
	m.t.Helper()
	testkit.Eventually(m.t, deployment.HealthyTimeout, "the import is "+phase, func() error {
		said, err := m.run("import", "status")
		return testkit.Check(strings.Contains(said, " "+phase+"\n"), "%s (%v)", said, err)
	})
}

func (m *move) goesOn(what string) {
	m.t.Helper()
	after := testkit.Now()
	testkit.Eventually(m.t, clientlib.RecoveryTimeout, what, func() error { return m.app.CheckResumed(after, 50) })
}

// master connects to the cluster's master.
func (m *move) master() *testkit.Client {
	m.t.Helper()
	c, err := deployment.DefaultCredentials.Dial(m.new.Machines[m.new.WaitMaster(m.t, -1)].Data, deployment.DefaultCredentials.Data)
	if err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(func() { _ = c.Close() })
	return c
}

func moveIn(t *testing.T, l clientlib.Library, fault oldFault) {
	t.Helper()
	m := &move{t: t, old: deployment.StartRedis(t)}
	system, cluster := deployment.StartHoldfastCluster(t, nil)
	m.new, m.nodes = system, cluster.Nodes
	first := m.old.Machines[m.old.WaitMaster(t, -1)]
	redis, err := deployment.DefaultCredentials.Dial(first.Data, deployment.DefaultCredentials.Data)
	if err != nil {
		t.Fatal(err)
	}
	defer redis.Close()
	const users = 200
	for i := range users {
		redis.MustDo(t, "SET", fmt.Sprint("session:", i), fmt.Sprint("user ", i), "PX", fmt.Sprint(3_600_000+i))
	}
	sessions := func(c *testkit.Client) string {
		var list []string
		for i := range users {
			key := fmt.Sprint("session:", i)
			list = append(list, c.MustDo(t, "GET", key).String(), c.MustDo(t, "PEXPIRETIME", key).String())
		}
		return strings.Join(list, " ")
	}
	want := sessions(redis)
	m.app = clientlib.StartClient(t, l, "counter", m.old.Sentinels(), deployment.DefaultCredentials)
	m.goesOn("increments on Redis")

	if said, err := m.run("import", "start", "--from-sentinel", m.old.Machines[1].Sentinel, "--name", testkit.MasterName); err != nil {
		t.Fatal(said)
	}
	if fault == whileCopied {
		first.Kill()
	}
	m.await("following")
	m.goesOn("increments during the import")
	began := testkit.Now()
	m.cutOver(first, fault)
	m.goesOn("increments on the cluster")
	outage := m.app.Outage(began, testkit.Now())
	acknowledged, counter := m.exactly(fault)
	here := m.master()
	if got := sessions(here); got != want {
		t.Errorf("sessions changed:\n%s\n%s", got, want)
	}
	if fault == noFault && outage > longestOutage {
		t.Errorf("application stalled for %v", outage)
	}
	t.Logf("%s, %s: %d acknowledged increments, counter %d; longest pause %v", l.Name, fault, acknowledged, counter, outage)

	killed := m.new.Machines[m.new.WaitMaster(t, -1)]
	killed.Kill()
	m.goesOn("increments after a cluster failover")
	killed.Start()
	m.new.WaitSettled(t)
	m.app.Quit(t)
	here = m.master()
	m.app.Counter = here.MustDo(t, "GET", "counter").Int()
	if n, lost := m.app.Tally(); lost > 0 {
		t.Errorf("%d of %d acknowledged increments were lost", lost, n)
	}
	m.flushAndRestore(here)
	if got := sessions(here); got != want {
		t.Errorf("sessions differ after the restore:\n%s\n%s", got, want)
	}
}

// checkCounter compares the counter with the number of acknowledged increments and returns both.
// The counter may be higher only if a server was killed, which can leave increments without a
// reply.
func (m *move) exactly(fault oldFault) (acknowledged, counter int) {
	m.t.Helper()
	counter, err := strconv.Atoi(m.app.Request(m.t, "read", clientlib.RecoveryTimeout))
	if err != nil {
		m.t.Fatal(err)
	}
	m.app.Mu.Lock()
	defer m.app.Mu.Unlock()
	acknowledged = 1 // the increment that preceded "ready"
	for _, a := range m.app.Acks {
		if a.Value <= int64(counter) {
			acknowledged++
		}
	}
	if counter < acknowledged || fault == noFault && counter != acknowledged {
		m.t.Errorf("counter = %d after %d acknowledged increments", counter, acknowledged)
	}
	return acknowledged, counter
}

// cutOver completes the cutover, killing the Redis master partway through if fault says so.
func (m *move) cutOver(first *deployment.Machine, fault oldFault) {
	m.t.Helper()
	if fault != whileCutOver {
		if said, err := m.run("import", "cutover"); err != nil {
			m.t.Fatal(said)
		}
		return
	}
	here := m.master()
	if err := here.Send("IMPORT", "CUTOVER"); err != nil {
		m.t.Fatal(err)
	}
	delay := time.Duration(rand.Int64N(int64(60 * time.Millisecond)))
	testkit.Pause(m.t.Context(), delay)
	first.Kill()
	said, err := here.Read()
	m.t.Logf("killed the Redis master %v into the cutover, which returned %v (%v)", delay, said, err)
	testkit.Eventually(m.t, deployment.HealthyTimeout, "the cluster takes over", func() error {
		said, _ := m.run("import", "status")
		if strings.Contains(said, " taken over\n") || strings.Contains(said, " done\n") {
			return nil
		}
		said, err := m.run("import", "cutover")
		return testkit.Check(err == nil, "%s", said)
	})
}

// flushAndRestore runs FLUSHALL and then restores the state of the preceding second.
func (m *move) flushAndRestore(here *testkit.Client) {
	m.t.Helper()
	second := harness.WaitNextSecond(m.t, here)
	harness.WaitNextSecond(m.t, here)
	here.MustDo(m.t, "FLUSHALL")
	here.MustDo(m.t, "WAIT", "2", "10000")
	node := m.nodes[(m.new.WaitMaster(m.t, -1)+1)%len(m.nodes)]
	if code := node.Term(harness.Timeout); code != 0 {
		m.t.Fatalf("node exited with code %d", code)
	}
	if said, err := m.run("restore", "--from", node.DataDir, "--at", second.UTC().Format(time.RFC3339), "--match", "*", "--keep-removed", "none"); err != nil {
		m.t.Fatalf("%v: %s", err, said)
	}
}
