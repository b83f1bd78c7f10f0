//go:build linux

package failover_test

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

const (
	// spinScript loops ARGV[1] times. It uses modulo, which takes a long time but counts little
	// toward the script's work limit.
	spinScript = "local x = 0 for i = 1, tonumber(ARGV[1]) do x = (x + i) % 7 end return 1"
	// scriptTimeout is how long to wait for a reply that is delayed by a long script.
	scriptTimeout = 5 * time.Minute
	// longTransaction is the CPU time of a long transaction on each node.
	longTransaction = 5 * time.Second
)

// In full test runs, longScript exceeds the commit timeout, which is 20 election timeouts.
// Otherwise it exceeds only the timeouts that detect a failed node.
var (
	longScript      = harness.Pick(5*time.Second, 25*time.Second)
	electionTimeout = harness.Pick(harness.StableTimeout, time.Second)
)

// The tests in which every node runs a long script are not parallel, because together they would
// starve the other tests of CPU time.

// scriptCluster starts a three-node cluster with forwarding replicas. It also returns the nodes,
// master first.
func scriptCluster(t *testing.T, args ...string) (*testkit.Cluster, []*testkit.Node) {
	t.Helper()
	c := testkit.StartCluster(t, testkit.ClusterOptions{Args: append([]string{
		"--election-timeout", electionTimeout.String(),
	}, args...)})
	at := c.WaitHealthy(harness.Timeout)
	return c, []*testkit.Node{c.Nodes[at], c.Nodes[(at+1)%3], c.Nodes[(at+2)%3]}
}

// dialForScripts connects to n with a timeout that allows for long scripts.
func dialForScripts(t testing.TB, n *testkit.Node) *testkit.Client {
	t.Helper()
	c, err := testkit.Dial(n.Addr(), scriptTimeout)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// cpuTime returns the CPU time that n has used.
func cpuTime(t testing.TB, n *testkit.Node) time.Duration {
	t.Helper()
	seconds, err := testkit.CPUSeconds(n.Pid())
	if err != nil {
		t.Fatal(err)
	}
	return time.Duration(seconds * float64(time.Second))
}

// loopsFor returns the loop count with which spinScript takes about d of CPU time. A busy machine
// therefore only makes the script run longer.
func loopsFor(t *testing.T, master *testkit.Node, d time.Duration) string {
	t.Helper()
	client := dialForScripts(t, master)
	for loops := 1_000_000; ; loops *= 2 {
		before := cpuTime(t, master)
		client.MustDo(t, "EVAL_RO", spinScript, "0", strconv.Itoa(loops))
		if took := cpuTime(t, master) - before; took >= 200*time.Millisecond {
			return strconv.Itoa(int(float64(loops) * float64(d) / float64(took)))
		}
	}
}

// commandFunc returns a function that sends a command on c and returns its error.
func commandFunc(c *testkit.Client, args ...string) func() error {
	return func() error {
		if _, err := c.Do(args...); err != nil {
			return fmt.Errorf("%v: %w", args, err)
		}
		return nil
	}
}

// healthProbes returns health checks for n that time out after a few seconds.
func healthProbes(t *testing.T, n *testkit.Node) (probes []func() error) {
	t.Helper()
	const limit = 5 * time.Second
	for _, path := range []string{"/healthz", "/readyz", "/metrics", "/status.json"} {
		probes = append(probes, func() error {
			status, _, err := harness.HTTPGet(t.Context(), n.MetricsURL()+path)
			return testkit.Check(status == http.StatusOK, "%s of %s: %d, %v", path, n.ID, status, err)
		})
	}
	for addr, commands := range map[string][]string{
		n.Addr():         {"PING", "HELLO", "ROLE", "INFO", "RAFT STATUS"},
		n.SentinelAddr(): {"SENTINEL GET-MASTER-ADDR-BY-NAME " + testkit.MasterName},
	} {
		for _, line := range commands {
			probes = append(probes, func() error {
				c, err := testkit.Dial(addr, limit)
				if err != nil {
					return err
				}
				defer c.Close()
				return commandFunc(c, strings.Fields(line)...)()
			})
		}
	}
	return probes
}

// P5, P8: a script that runs longer than the timeouts for proposals, forwarded commands and blocked
// clients causes no failover and no errors. Health checks do not wait for the script to finish.
func TestLongScriptCausesNoFailover(t *testing.T) {
	checkNoFailover(t, func(master *testkit.Node) [][]string {
		return [][]string{{"EVAL", spinScript, "0", loopsFor(t, master, longScript)}}
	})
}

// P5, P8: the same holds for a transaction of ordinary commands.
func TestLongTransactionCausesNoFailover(t *testing.T) {
	checkNoFailover(t, func(master *testkit.Node) [][]string {
		client := dialForScripts(t, master)
		client.MustDo(t, "EVAL", "for i = 1, 100 do redis.call('rpush', 'list', ('x'):rep(1000):byte(1, -1)) end", "0")
		scan := []string{"LREM", "list", "0", "absent"}
		before, scans := cpuTime(t, master), 0
		for ; cpuTime(t, master)-before < 300*time.Millisecond; scans += 10 {
			if _, err := client.Pipeline(transaction(slices.Repeat([][]string{scan}, 10))...); err != nil {
				t.Fatal(err)
			}
		}
		scans = int(float64(scans) * float64(longTransaction) / float64(cpuTime(t, master)-before))
		return transaction(slices.Repeat([][]string{scan}, scans))
	})
}

func transaction(commands [][]string) [][]string {
	return slices.Concat([][]string{{"MULTI"}}, commands, [][]string{{"EXEC"}})
}

// checkNoFailover sends a long request through a forwarding replica while other clients are active.
func checkNoFailover(t *testing.T, request func(master *testkit.Node) [][]string) {
	t.Helper()
	testkit.SkipIfShort(t)
	_, nodes := scriptCluster(t)
	master, replica := nodes[0], nodes[1]
	term := harness.MasterTerm(t, master)
	client := dialForScripts(t, replica)
	client.MustDo(t, "CONFIG", "SET", "work-limit", "60000")

	var calls []func() error
	for _, n := range nodes {
		calls = append(calls, healthProbes(t, n)...)
	}
	for _, n := range []*testkit.Node{master, replica} {
		for _, line := range []string{
			"INCR n", "SET k v PX 50", "GET k", "WATCH k", "BLPOP empty 0.5",
			"CONFIG SET maxmemory 0", "ACL SETUSER someone",
		} {
			calls = append(calls, commandFunc(dialForScripts(t, n), strings.Fields(line)...))
		}
	}
	commands := request(master)
	stop := repeatUntilStopped(t, 500*time.Millisecond, calls...)
	replies, err := client.Pipeline(commands...)
	stop()
	if err != nil {
		t.Fatal(err)
	}
	if err := replies[len(replies)-1].Err(); err != nil {
		t.Error(err)
	}
	if got := harness.MasterTerm(t, master); got != term {
		t.Errorf("the term changed from %d to %d", term, got)
	}
}

// P8: with one node down, a long read-only script on the remaining replica blocks that replica's
// Raft loop once writes have filled its apply queue. The master keeps its role, and its writes
// succeed.
func TestLongScriptOnAReplicaCausesNoFailover(t *testing.T) {
	t.Parallel()
	_, nodes := scriptCluster(t, "--work-limit", "60000")
	master := nodes[0]
	term := harness.MasterTerm(t, master)
	nodes[2].Kill9()
	client := dialForScripts(t, nodes[1])
	client.MustDo(t, "CONFIG", "SET", "replica-mode", "redis")

	loops := loopsFor(t, master, longScript)
	stop := repeatUntilStopped(t, time.Millisecond, commandFunc(dialForScripts(t, master), "INCR", "n"))
	client.MustDo(t, "EVAL_RO", spinScript, "0", loops)
	stop()
	if got := harness.MasterTerm(t, master); got != term {
		t.Errorf("the term changed from %d to %d", term, got)
	}
}

// startLongScript sends a script that increments the key "done" and runs for about d. Once the
// script is running, it returns the client that sent it.
func startLongScript(t *testing.T, master *testkit.Node, d time.Duration) *testkit.Client {
	t.Helper()
	client, loops := dialForScripts(t, master), loopsFor(t, master, d)
	before := cpuTime(t, master)
	if err := client.Send("EVAL", "redis.call('incr', 'done') "+spinScript, "0", loops); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, scriptTimeout, "the master is busy", func() error {
		return testkit.Check(cpuTime(t, master)-before > time.Second, "not yet")
	})
	return client
}

// P8: if the master is killed during a long script, the next master finishes the script and then
// serves clients. The killed node replays the script and rejoins.
func TestFailoverWaitsForALongScript(t *testing.T) {
	testkit.SkipIfShort(t)
	c, nodes := scriptCluster(t, "--work-limit", "60000")
	startLongScript(t, nodes[0], longScript)
	nodes[0].Kill9()
	next := c.Nodes[c.WaitMaster(scriptTimeout)]
	term := harness.MasterTerm(t, next)
	if got := dialForScripts(t, next).MustDo(t, "GET", "done"); string(got.Text) != "1" {
		t.Errorf("script ran %s times, want 1", got)
	}
	nodes[0].Start()
	c.WaitHealthy(scriptTimeout)
	if harness.MasterTerm(t, next) != term || next.LogContains("failed to commit its initial log entries") {
		t.Errorf("new master did not keep its term:\n%s", next.Tail(4000))
	}
}

// P8: a master that is stopped during a long script returns the script's reply, hands over and
// exits cleanly.
func TestStoppingMasterFinishesALongScript(t *testing.T) {
	testkit.SkipIfShort(t)
	_, nodes := scriptCluster(t, "--work-limit", "60000", "--handover-hold", "250ms")
	master := nodes[0]
	client := startLongScript(t, master, min(longScript, 10*time.Second))
	if code := master.Term(scriptTimeout); code != 0 || !master.LogContains("handed over to") {
		t.Errorf("exit code %d, log:\n%s", code, master.Tail(2000))
	}
	if reply, err := client.Read(); err != nil || reply.Int() != 1 {
		t.Errorf("script returned %v, %v", reply, err)
	}
}

// P7: an aborted script is throttled on its next call, however it is invoked, and the rest of its
// pipeline waits with it. Other clients are not delayed. Aborts are logged and counted.
func TestAbortedScriptIsThrottled(t *testing.T) {
	t.Parallel()
	_, nodes := scriptCluster(t, "--work-limit", "30", "--election-timeout", harness.StableTimeout.String())
	master := nodes[0]
	const endless = "while true do end"
	admin := dialForScripts(t, master)
	admin.MustDo(t, "FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('spin', function() "+
		endless+" end)")
	sha := string(admin.MustDo(t, "SCRIPT", "LOAD", endless).Text)
	limit, aborts := 30, 0
	var costs []time.Duration           // CPU time of each first run
	pairs := map[string]time.Duration{} // duration of a first run and its retry

	for name, commands := range map[string][][]string{
		"EVAL":       {{"EVAL", endless, "0"}},
		"EVALSHA":    {{"INCR", "n"}, {"EVALSHA", strings.ToUpper(sha), "0"}},
		"FCALL":      {{"FCALL", "spin", "0"}},
		"EVAL_RO":    {{"GET", "n"}, {"EVAL_RO", endless, "0"}},
		"MULTI":      {{"MULTI"}, {"INCR", "n"}, {"EVAL", endless, "0"}, {"EXEC"}},
		"read MULTI": {{"MULTI"}, {"EVAL_RO", endless, "0"}, {"EXEC"}},
	} {
		// abort sends the commands on a new connection and returns how long they took.
		abort := func(n *testkit.Node) time.Duration {
			t.Helper()
			aborts++
			start := testkit.Now()
			replies, err := dialForScripts(t, n).Pipeline(append(commands, []string{"STRLEN", "none"})...)
			text := fmt.Sprint(replies)
			if err != nil || strings.Count(text, strings.TrimPrefix(string(resp.ErrWork), "ERR ")) != 1 ||
				!strings.HasSuffix(text, " :0]") || strings.Contains(text, "TRYAGAIN") {
				t.Fatalf("%s: got %s, %v", name, text, err)
			}
			return testkit.Now() - start
		}
		for _, n := range nodes[:2] {
			limit ^= 1 // changing the limit resets the throttle
			admin.MustDo(t, "CONFIG", "SET", "work-limit", strconv.Itoa(limit))
			before := cpuTime(t, master)
			first := abort(master)
			costs = append(costs, cpuTime(t, master)-before)
			pairs[name+" on "+n.ID] = first + abort(n)
		}
	}
	// A throttled pair takes eleven times as long as the script. Compare it with the CPU time of
	// the script, which a busy machine does not increase.
	for name, took := range pairs {
		if cost := slices.Min(costs); took < 5*cost {
			t.Errorf("%s: two runs took %v, and one run takes %v of CPU time", name, took, cost)
		}
	}

	_, metrics := harness.MustHTTPGet(t, master.MetricsURL()+"/metrics")
	want := fmt.Sprintf("\nholdfast_request_aborts_total %d\n", aborts)
	if !strings.Contains(metrics, want) {
		t.Errorf("metrics do not contain %q", want)
	}
	lines := master.LogLines("request aborted", "user=default", "(work-limit)")
	if lines == 0 || lines >= aborts || nodes[1].LogContains("request aborted") {
		t.Errorf("%d log lines for %d aborts, or a replica logged an abort", lines, aborts)
	}
}

// P5, P7: a throttled script is not executed during CLIENT PAUSE or after its client has
// disconnected.
func TestThrottledScriptWaitsForItsClient(t *testing.T) {
	t.Parallel()
	c := testkit.StartCluster(t, testkit.ClusterOptions{Size: 1, Args: []string{"--work-limit", "300"}})
	n := c.Nodes[c.WaitMaster(harness.Timeout)]
	const text = "while ARGV[1] do end return redis.call('incr', 'n')"
	admin, client := dialForScripts(t, n), dialForScripts(t, n)
	testkit.Eventually(t, harness.Timeout, "a call is throttled", func() error {
		_, _ = admin.Do("EVAL", text, "0", "loop") // the work limit aborts this call
		if err := client.Send("EVAL", text, "0"); err != nil {
			return err
		}
		var blocked bool
		testkit.Eventually(t, harness.Timeout, "the call blocks or returns", func() error {
			info := testkit.ParseInfo(string(admin.MustDo(t, "INFO", "clients").Text))
			blocked = info["blocked_clients"] == "1"
			return testkit.Check(blocked || client.Readable(10*time.Millisecond), "not yet")
		})
		if blocked {
			return nil
		}
		reply, _ := client.Read()
		return fmt.Errorf("got %v", reply)
	})
	admin.MustDo(t, "CLIENT", "PAUSE", "60000", "WRITE")
	admin.MustDo(t, "CONFIG", "SET", "work-limit", "301")
	_ = client.Readable(time.Second) // long enough for several retries
	if err := client.CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if reply, _ := client.Read(); string(reply.Text) != string(resp.ErrScriptThrottled) {
		t.Errorf("throttled script returned %v", reply)
	}
}
