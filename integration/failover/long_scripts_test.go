package failover_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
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
)

// scriptCluster starts a three-node cluster with forwarding replicas. It also returns the nodes,
// master first.
func scriptCluster(t *testing.T, args ...string) (*testkit.Cluster, []*testkit.Node) {
	t.Helper()
	c := testkit.StartCluster(t, testkit.ClusterOptions{Args: append(args, "--replica-mode", "forward")})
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

// spinFor calls run with increasing loop counts for spinScript until one call takes at least d. The
// count is extrapolated from the shorter calls, so machine speed does not matter.
func spinFor(t *testing.T, d time.Duration, run func(loops string)) {
	t.Helper()
	for loops := 1e6; ; {
		start := testkit.Now()
		run(strconv.Itoa(int(loops)))
		switch took := testkit.Now() - start; {
		case took >= d:
			t.Logf("%.0f loops took %v", loops, took)
			return
		case took < 500*time.Millisecond:
			loops *= 2
		default:
			loops *= 1.3 * float64(d) / float64(took)
		}
	}
}

// repeatUntilStopped calls each function repeatedly in a separate goroutine until stop is called.
// An error fails the test.
func repeatUntilStopped(t *testing.T, pause time.Duration, calls ...func() error) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for _, call := range calls {
		wg.Go(func() {
			for ; ctx.Err() == nil; testkit.Pause(ctx, pause) {
				if err := call(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	stop = func() {
		cancel()
		wg.Wait()
	}
	t.Cleanup(stop)
	return stop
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
	_, nodes := scriptCluster(t)
	master, replica := nodes[0], nodes[1]
	term := harness.MasterTerm(t, master)
	client := dialForScripts(t, replica)
	client.MustDo(t, "CONFIG", "SET", "script-time-limit", "60000")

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
	stop := repeatUntilStopped(t, 100*time.Millisecond, calls...)
	spinFor(t, harness.Pick(9*time.Second, 20*time.Second), func(loops string) {
		client.MustDo(t, "EVAL", spinScript, "0", loops)
	})
	stop()
	if got := harness.MasterTerm(t, master); got != term {
		t.Errorf("the term changed from %d to %d", term, got)
	}
}

// P8: with one node down, a long read-only script on the remaining replica blocks that replica's
// Raft loop once writes have filled its apply queue. The master keeps its role, and its writes
// succeed.
func TestLongScriptOnAReplicaCausesNoFailover(t *testing.T) {
	_, nodes := scriptCluster(t, "--script-time-limit", "60000")
	master := nodes[0]
	term := harness.MasterTerm(t, master)
	nodes[2].Kill9()
	client := dialForScripts(t, nodes[1])
	client.MustDo(t, "CONFIG", "SET", "replica-mode", "redis")

	stop := repeatUntilStopped(t, time.Millisecond, commandFunc(dialForScripts(t, master), "INCR", "n"))
	spinFor(t, 7*time.Second, func(loops string) {
		client.MustDo(t, "EVAL_RO", spinScript, "0", loops)
	})
	stop()
	if got := harness.MasterTerm(t, master); got != term {
		t.Errorf("the term changed from %d to %d", term, got)
	}
}

// startLongScript sends a script that increments the key "done" and runs for about d. Once the
// script is running, it returns the client that sent it.
func startLongScript(t *testing.T, master *testkit.Node, d time.Duration) *testkit.Client {
	t.Helper()
	client, other := dialForScripts(t, master), dialForScripts(t, master)
	var loops string
	spinFor(t, d, func(n string) {
		client.MustDo(t, "EVAL", spinScript, "0", n)
		loops = n
	})
	if err := client.Send("EVAL", "redis.call('incr', 'done') "+spinScript, "0", loops); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, harness.Timeout, "a read blocks behind the script", func() error {
		if err := other.Send("GET", "done"); err != nil || !other.Readable(300*time.Millisecond) {
			return err
		}
		reply, _ := other.Read()
		return fmt.Errorf("GET = %v", reply)
	})
	return client
}

// P8: if the master is killed during a long script, the next master finishes the script and then
// serves clients. The killed node replays the script and rejoins.
func TestFailoverWaitsForALongScript(t *testing.T) {
	if !testkit.Full() {
		t.Skip("requires HOLDFAST_FULL=1")
	}
	c, nodes := scriptCluster(t, "--script-time-limit", "60000")
	startLongScript(t, nodes[0], 7*time.Second)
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
	_, nodes := scriptCluster(t, "--script-time-limit", "60000", "--handover-hold", "250ms")
	master := nodes[0]
	client := startLongScript(t, master, harness.Pick(2*time.Second, 10*time.Second))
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
	_, nodes := scriptCluster(t, "--script-time-limit", "30", "--election-timeout", harness.StableTimeout.String())
	master := nodes[0]
	const endless = "while true do end"
	admin := dialForScripts(t, master)
	admin.MustDo(t, "FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('spin', function() "+
		endless+" end)")
	sha := string(admin.MustDo(t, "SCRIPT", "LOAD", endless).Text)
	limit, aborts := 30, 0
	var firsts []time.Duration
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
			if err != nil || strings.Count(text, string(resp.ErrScriptWork)) != 1 ||
				!strings.HasSuffix(text, " :0]") || strings.Contains(text, "TRYAGAIN") {
				t.Fatalf("%s: got %s, %v", name, text, err)
			}
			return testkit.Now() - start
		}
		for _, n := range nodes[:2] {
			limit ^= 1 // changing the limit resets the throttle
			admin.MustDo(t, "CONFIG", "SET", "script-time-limit", strconv.Itoa(limit))
			first := abort(master)
			firsts, pairs[name+" on "+n.ID] = append(firsts, first), first+abort(n)
		}
	}
	// A throttled pair takes eleven times as long as the script. Compare it with the fastest run,
	// which a busy machine has delayed the least.
	for name, took := range pairs {
		if fastest := slices.Min(firsts); took < 5*fastest {
			t.Errorf("%s: two runs took %v, and the fastest single run %v", name, took, fastest)
		}
	}

	_, metrics := harness.MustHTTPGet(t, master.MetricsURL()+"/metrics")
	want := fmt.Sprintf("\nholdfast_script_time_aborts_total %d\n", aborts)
	if !strings.Contains(metrics, want) {
		t.Errorf("metrics do not contain %q", want)
	}
	lines := master.LogLines("script aborted", "user=default", "limit=script-time-limit")
	if lines == 0 || lines >= aborts || nodes[1].LogContains("script aborted") {
		t.Errorf("%d log lines for %d aborts, or a replica logged an abort", lines, aborts)
	}
}

// P5, P7: a throttled script is not executed during CLIENT PAUSE or after its client has
// disconnected.
func TestThrottledScriptWaitsForItsClient(t *testing.T) {
	t.Parallel()
	c := testkit.StartCluster(t, testkit.ClusterOptions{Size: 1, Args: []string{"--script-time-limit", "300"}})
	n := c.Nodes[c.WaitMaster(harness.Timeout)]
	const text = "while ARGV[1] do end return redis.call('incr', 'n')"
	admin, client := dialForScripts(t, n), dialForScripts(t, n)
	testkit.Eventually(t, harness.Timeout, "a call is throttled", func() error {
		_, _ = admin.Do("EVAL", text, "0", "loop") // the time limit aborts this call
		if err := client.Send("EVAL", text, "0"); err != nil || !client.Readable(100*time.Millisecond) {
			return err
		}
		reply, _ := client.Read()
		return fmt.Errorf("got %v", reply)
	})
	admin.MustDo(t, "CLIENT", "PAUSE", "60000", "WRITE")
	admin.MustDo(t, "CONFIG", "SET", "script-time-limit", "301")
	_ = client.Readable(time.Second) // long enough for several retries
	if err := client.CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if reply, _ := client.Read(); string(reply.Text) != string(resp.ErrScriptThrottled) {
		t.Errorf("throttled script returned %v", reply)
	}
}
