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

// migratingClients lists the clients that migrate from Redis to the cluster.
var migratingClients = []clientlib.Library{
	{Name: "ioredis 5", Dir: "node", Args: []string{"ioredis-driver.js", "ioredis"}},
	{Name: "redis-py", Dir: "python", Args: []string{"redis_py.py"}},
	{Name: "go-redis FailoverClient", Dir: "go/goredis", Args: []string{"failover"}},
}

// sourceFault specifies when, if at all, the Redis master's machine is killed.
type sourceFault string

const (
	noFault       sourceFault = "no fault"
	duringImport  sourceFault = "source killed during import"
	duringCutover sourceFault = "source killed during cutover"
)

// P1, P4, P8: an application migrates to the cluster from a Redis deployment with two replicas and
// three Sentinels, without any configuration changes. All users stay logged in, and each
// acknowledged increment is applied once. The application then survives a failover in the cluster.
// Finally, after an accidental FLUSHALL, "holdfast restore" recovers the data from one second
// earlier.
func TestApplicationsSurviveCutover(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	for _, l := range clientlib.Build(t, migratingClients) {
		for _, fault := range []sourceFault{noFault, duringImport, duringCutover} {
			t.Run(fmt.Sprint(l.Name, "/", fault), func(t *testing.T) {
				t.Parallel()
				m := migrate(t, l, fault)
				m.failOver()
				m.flushAndRestore()
			})
		}
	}
}

// P8: a cutover stalls an application for less than 5 s.
func BenchmarkCutoverOutage(b *testing.B) {
	for _, l := range clientlib.Build(b, migratingClients) {
		b.Run(l.Name, func(b *testing.B) {
			harness.CheckLatency(b, "outage", migrate(b, l, noFault).outage, 5*time.Second)
		})
	}
}

// migration holds a Redis deployment, the cluster that replaces it and an application.
type migration struct {
	t      testing.TB
	source *redisSource
	target *deployment.System
	app    *clientlib.Client

	cluster  *importTarget // the same nodes as target
	sessions string        // as they were on Redis
	outage   time.Duration // the application's longest pause during the cutover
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

const sessionCount = 200

// readSessions returns the values and expire times of all sessions.
func (m *migration) readSessions(c *testkit.Client) string {
	m.t.Helper()
	var list []string
	for i := range sessionCount {
		key := fmt.Sprint("session:", i)
		list = append(list, c.MustDo(m.t, "GET", key).String(), c.MustDo(m.t, "PEXPIRETIME", key).String())
	}
	return strings.Join(list, " ")
}

func (m *migration) checkSessions(when string) {
	m.t.Helper()
	if got := m.readSessions(m.master()); got != m.sessions {
		m.t.Errorf("sessions differ %s:\n%s\n%s", when, got, m.sessions)
	}
}

// migrate moves an application from a new Redis deployment to a new cluster.
func migrate(t testing.TB, l clientlib.Library, fault sourceFault) *migration {
	t.Helper()
	m := &migration{t: t, source: startRedisSource(t, 3, nil)}
	system, cluster := deployment.StartHoldfastCluster(t, func(int) []string { return harness.StableFlags() })
	m.target, m.cluster = system, &importTarget{cluster, t}
	first := m.source.Machines[0]
	redis := mustDialData(t, first.Data)
	for i := range sessionCount {
		redis.MustDo(t, "SET", fmt.Sprint("session:", i), fmt.Sprint("user ", i), "PX", fmt.Sprint(3_600_000+i))
	}
	m.sessions = m.readSessions(redis)
	l.Interval = 20 * time.Millisecond
	m.app = clientlib.StartClient(t, l, "counter", m.source.Sentinels(), deployment.DefaultCredentials)
	m.waitProgress("increments on Redis")

	m.cluster.run("start", "--from-sentinel", m.source.Machines[1].Sentinel, "--name", testkit.MasterName)
	if fault == duringImport {
		m.source.killMaster(first)
	}
	m.cluster.await("phase", "following")
	m.waitProgress("increments during the import")
	start := testkit.Now()
	m.cutOver(first, fault)
	m.waitProgress("increments on the cluster")
	m.outage = m.app.Outage(start, testkit.Now())
	acknowledged, counter := m.checkCounter(fault)
	m.checkSessions("after the cutover")
	t.Logf("%d acknowledged increments, counter %d; longest pause %v", acknowledged, counter, m.outage)
	return m
}

// failOver kills and restarts the cluster's master. It then stops the application, and checks that
// no acknowledged increment was lost.
func (m *migration) failOver() {
	m.t.Helper()
	killed := m.cluster.master()
	killed.Kill9()
	m.waitProgress("increments after a cluster failover")
	killed.Start()
	m.target.WaitHealthy(m.t)
	m.app.Quit(m.t)
	m.app.Counter = m.cluster.do("GET", "counter").Int()
	if n, lost := m.app.Tally(); lost > 0 {
		m.t.Errorf("%d of %d acknowledged increments were lost", lost, n)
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
		m.cluster.run("cutover")
		return
	}
	m.source.setDownAfter(shortDownAfter)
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
func (m *migration) flushAndRestore() {
	m.t.Helper()
	holdfast := m.master()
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
	m.checkSessions("after the restore")
}
