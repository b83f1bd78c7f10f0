package migration_test

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/integration/internal/clientlib"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// migratingClients lists the clients that migrate from Redis to the cluster. Short runs use
// only the first.
var migratingClients = []clientlib.Library{
	{Name: "ioredis 5", Dir: "node", Args: []string{"ioredis-driver.js", "ioredis"}},
	{Name: "redis-py", Dir: "python", Args: []string{"redis_py.py"}},
	{Name: "go-redis FailoverClient", Dir: "go/goredis", Args: []string{"failover"}},
}

// migrationRounds is the number of times that the first client migrates. In full test runs, the
// other clients migrate once, and every client also migrates once with each fault.
var migrationRounds = harness.Pick(1, 2)

// sourceFault specifies when, if at all, the Redis master's machine is killed.
type sourceFault string

const (
	noFault       sourceFault = "no fault"
	duringImport  sourceFault = "source killed during import"
	duringCutover sourceFault = "source killed during cutover"
)

// maxCutoverOutage is how long the application may stall. It is generous in short runs, where tests
// share the machine.
var maxCutoverOutage = harness.Pick(30*time.Second, 5*time.Second)

// P1, P4, P8: an application migrates to the cluster from a Redis deployment with two replicas and
// three Sentinels, without any configuration changes. All users stay logged in, each acknowledged
// increment is applied once, and the outage is under 5 s. The application then survives a failover
// in the cluster. Finally, after an accidental FLUSHALL, "holdfast restore" recovers the data from
// one second earlier.
func TestApplicationsSurviveCutover(t *testing.T) {
	t.Parallel()
	times := migrationRounds
	for _, l := range clientlib.Build(t, migratingClients[:harness.Pick(1, len(migratingClients))]) {
		l.Interval = 20 * time.Millisecond
		for i := range times {
			t.Run(fmt.Sprint(l.Name, "/", i), func(t *testing.T) { migrate(t, l, noFault) })
		}
		times = 1
		if testkit.Full() {
			t.Run(fmt.Sprint(l.Name, "/", duringImport), func(t *testing.T) { migrate(t, l, duringImport) })
			t.Run(fmt.Sprint(l.Name, "/", duringCutover), func(t *testing.T) { migrate(t, l, duringCutover) })
		}
	}
}

// migration holds a Redis deployment, the cluster that replaces it and an application.
type migration struct {
	t      *testing.T
	source *redisSource
	target *deployment.System
	app    *clientlib.Client

	cluster *importTarget // the same nodes as target
}

// run runs a holdfast subcommand against the cluster's master, using the password shared by both
// systems.
func (m *migration) run(args ...string) (string, error) {
	m.t.Helper()
	out, err := m.cluster.command(args...).CombinedOutput()
	return string(out), err
}

func (m *migration) waitProgress(what string) {
	m.t.Helper()
	after := testkit.Now()
	testkit.Eventually(m.t, clientlib.RecoveryTimeout, what, func() error { return m.app.CheckResumed(after, 50) })
}

// master returns a new connection to the cluster's master.
func (m *migration) master() *testkit.Client {
	m.t.Helper()
	return mustDialData(m.t, m.cluster.master().Addr())
}

func migrate(t *testing.T, l clientlib.Library, fault sourceFault) {
	t.Helper()
	m := &migration{t: t, source: startRedisSource(t, 3, nil)}
	system, cluster := deployment.StartHoldfastCluster(t, nil)
	m.target, m.cluster = system, &importTarget{cluster, t}
	first := m.source.Machines[m.source.WaitMaster(t, -1)]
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
	m.app = clientlib.StartClient(t, l, "counter", m.source.Sentinels(), deployment.DefaultCredentials)
	m.waitProgress("increments on Redis")

	if out, err := m.run("import", "start", "--from-sentinel", m.source.Machines[1].Sentinel, "--name", testkit.MasterName); err != nil {
		t.Fatal(out)
	}
	if fault == duringImport {
		first.Kill()
	}
	m.cluster.await("phase", "following")
	m.waitProgress("increments during the import")
	start := testkit.Now()
	m.cutOver(first, fault)
	m.waitProgress("increments on the cluster")
	outage := m.app.Outage(start, testkit.Now())
	acknowledged, counter := m.checkCounter(fault)
	holdfast := m.master()
	if got := sessions(holdfast); got != want {
		t.Errorf("sessions changed:\n%s\n%s", got, want)
	}
	if fault == noFault && outage > maxCutoverOutage {
		t.Errorf("application stalled for %v", outage)
	}
	t.Logf("%s, %s: %d acknowledged increments, counter %d; longest pause %v", l.Name, fault, acknowledged, counter, outage)

	killed := m.target.Machines[m.target.WaitMaster(t, -1)]
	killed.Kill()
	m.waitProgress("increments after a cluster failover")
	killed.Start()
	m.target.WaitSettled(t)
	m.app.Quit(t)
	holdfast = m.master()
	m.app.Counter = holdfast.MustDo(t, "GET", "counter").Int()
	if n, lost := m.app.Tally(); lost > 0 {
		t.Errorf("%d of %d acknowledged increments were lost", lost, n)
	}
	m.flushAndRestore(holdfast)
	if got := sessions(holdfast); got != want {
		t.Errorf("sessions differ after the restore:\n%s\n%s", got, want)
	}
}

// checkCounter compares the counter with the number of acknowledged increments and returns both.
// The counter may be higher only if a server was killed, which can leave increments without a
// reply.
func (m *migration) checkCounter(fault sourceFault) (acknowledged, counter int) {
	m.t.Helper()
	counter, err := strconv.Atoi(m.app.Request(m.t, "read", clientlib.RecoveryTimeout))
	if err != nil {
		m.t.Fatal(err)
	}
	// Include the increment that the application sent before it reported "ready".
	acknowledged = 1 + m.app.AcknowledgedUpTo(int64(counter))
	if counter < acknowledged || fault == noFault && counter != acknowledged {
		m.t.Errorf("counter = %d after %d acknowledged increments", counter, acknowledged)
	}
	return acknowledged, counter
}

// cutOver completes the cutover. If fault is duringCutover, it kills the Redis master partway
// through.
func (m *migration) cutOver(first *deployment.Machine, fault sourceFault) {
	m.t.Helper()
	if fault != duringCutover {
		if out, err := m.run("import", "cutover"); err != nil {
			m.t.Fatal(out)
		}
		return
	}
	holdfast := m.master()
	if err := holdfast.Send("IMPORT", "CUTOVER"); err != nil {
		m.t.Fatal(err)
	}
	delay := time.Duration(rand.Int64N(int64(60 * time.Millisecond)))
	testkit.Pause(m.t.Context(), delay)
	first.Kill()
	out, err := holdfast.Read()
	m.t.Logf("killed the Redis master %v into the cutover, which returned %v (%v)", delay, out, err)
	testkit.Eventually(m.t, deployment.HealthyTimeout, "the cluster takes over", func() error {
		out, _ := m.run("import", "status")
		if strings.Contains(out, " primary\n") {
			return nil
		}
		out, err := m.run("import", "cutover")
		return testkit.Check(err == nil, "%s", out)
	})
}

// flushAndRestore runs FLUSHALL and then restores the data to its state one second earlier.
func (m *migration) flushAndRestore(holdfast *testkit.Client) {
	m.t.Helper()
	second := harness.WaitNextSecond(m.t, holdfast)
	harness.WaitNextSecond(m.t, holdfast)
	holdfast.MustDo(m.t, "FLUSHALL")
	holdfast.MustDo(m.t, "WAIT", "2", "10000")
	node := m.cluster.Nodes[(m.target.WaitMaster(m.t, -1)+1)%len(m.cluster.Nodes)]
	if code := node.Term(harness.Timeout); code != 0 {
		m.t.Fatalf("node exited with code %d", code)
	}
	if out, err := m.run("restore", "--from", node.DataDir, "--at", second.UTC().Format(time.RFC3339), "--match", "*", "--undo", "FLUSHALL"); err != nil {
		m.t.Fatalf("%v: %s", err, out)
	}
}
