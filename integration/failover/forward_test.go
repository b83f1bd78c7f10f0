package failover_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/differential"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/script"
)

// A replica gives the same replies as the master in RESP2 and RESP3,
// except for commands about the node itself.
func TestForwardedScripts(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{Args: []string{"--enable-debug-command", "yes"}})
	replica := func() string { return c.Nodes[(c.WaitHealthy(harness.Timeout)+1)%len(c.Nodes)].Addr() }
	// Skip these scripts, because replies such as ROLE and HELLO depend on the node's role.
	nodeSpecific := []string{"server", "failover", "auth", "raft", "replication", "import", "standby"}
	// Also skip the tracking scripts. A replica sends invalidations when it applies a change, which
	// may be after the reply, and it cannot tell which client made the change.
	nodeSpecific = append(nodeSpecific, "tracking2", "tracking3", "tracking_noloop")
	for i, path := range differential.ScriptPaths(t) {
		s, err := script.Parse(path)
		if err != nil {
			t.Fatal(err)
		}
		if slices.Contains(nodeSpecific, s.Name) {
			continue
		}
		for _, proto := range []int{2, 3} {
			// With -short, the scripts that support both protocols alternate between them.
			if s.Proto == proto || s.Proto == 0 && (!testing.Short() || proto == 2+i%2) {
				t.Run(fmt.Sprintf("%s/%d", s.Name, proto), func(t *testing.T) {
					differential.RunScript(t, s, replica, script.Options{Proto: proto})
				})
			}
		}
	}
}

// P5, P8: clients of the forwarding replicas see no errors during a handover, and no increment is
// lost or duplicated.
func TestHandoverUnderForwardedLoad(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	old := c.WaitHealthy(harness.Timeout)
	var total atomic.Int64
	var increments []func() error
	for _, n := range harness.OtherNodes(c, c.Nodes[old]) {
		for k := range 4 {
			client, key, want := testkit.MustDial(t, n.Addr()), fmt.Sprint(n.ID, ":", k), int64(0)
			increments = append(increments, func() error {
				r, err := client.Do("INCR", key)
				want++
				total.Add(1)
				return testkit.Check(err == nil && r.Int() == want, "INCR %s = %v, %v, want %d", key, r, err, want)
			})
		}
	}
	waitProgress := func() {
		from := total.Load()
		testkit.Eventually(t, harness.Timeout, "the clients make progress", func() error {
			return testkit.Check(total.Load() > from+300, "%d of 300 commands", total.Load()-from)
		})
	}
	defer repeatUntilStopped(t, 5*time.Millisecond, increments...)()
	waitProgress()
	testkit.MustDial(t, c.Nodes[old].Addr()).MustDo(t, "FAILOVER")
	harness.WaitNewMaster(t, c, old)
	c.WaitHealthy(harness.Timeout)
	waitProgress()
}

// On a forwarding replica, WAIT returns how many of the master's replicas have received the
// connection's writes.
func TestForwardedWait(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	old := c.WaitHealthy(harness.Timeout)
	r := testkit.MustDial(t, c.Nodes[(old+1)%3].Addr())
	for range 20 {
		r.MustDo(t, "SET", "k", "v")
		if n := r.MustDo(t, "WAIT", "2", "10000"); n.Int() != 2 {
			t.Fatalf("WAIT = %v, want 2", n)
		}
	}
	if role := r.MustDo(t, "ROLE"); string(role.Elems[0].Text) != "slave" {
		t.Errorf("ROLE = %v", role)
	}
	c.Nodes[(old+2)%3].Kill9()
	r.MustDo(t, "SET", "k", "w")
	testkit.Eventually(t, harness.Timeout, "WAIT counts the remaining replica", func() error {
		n, err := r.Do("WAIT", "2", "300")
		return errors.Join(err, testkit.Check(n.Int() == 1, "got %v", n))
	})
}

// P8: a forwarded read waits for the next master, even if the election timeout is so long that the
// failover takes more than two seconds.
func TestForwardedReadOutlastsSlowElection(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	master := c.WaitHealthy(harness.Timeout)
	r := testkit.MustDial(t, c.Nodes[(master+1)%3].Addr())
	r.MustDo(t, "SET", "k", "v")
	c.Nodes[master].Kill9()
	if got := r.MustDo(t, "GET", "k"); string(got.Text) != "v" {
		t.Errorf("GET = %v, want v", got)
	}
}

// A replica forwards large values and long pipelines completely and in order.
func TestForwardedLargeValuesAndPipelines(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	r := testkit.MustDial(t, c.Nodes[(c.WaitHealthy(harness.Timeout)+1)%3].Addr())
	big := strings.Repeat("x", harness.Pick(3, 20)<<20)
	r.MustDo(t, "SET", "big", big)
	if got := r.MustDo(t, "GETEX", "big", "PERSIST"); string(got.Text) != big {
		t.Errorf("wrote %d bytes, read back %d", len(big), len(got.Text))
	}

	// The replica serves large reads itself, even those that would exceed a response (P7).
	repeats := 1 + 128<<20/len(big)
	reads, err := r.Pipeline(
		[]string{"STRLEN", "big"}, []string{"GET", "big"}, []string{"PING"}, []string{"GET", "none"},
		[]string{"MULTI"}, append([]string{"MGET"}, slices.Repeat([]string{"big"}, repeats)...), []string{"EXEC"},
	)
	if err != nil || string(reads[1].Text) != big || !reads[3].Null || len(reads[6].Elems) != 1 || len(reads[6].Elems[0].Elems) != repeats {
		t.Fatalf("large reads returned wrong replies (error: %v)", err)
	}

	var commands [][]string
	for i := range 5000 {
		key := fmt.Sprintf("many:%d", i%7)
		commands = append(commands, []string{"INCR", key}, []string{"GET", key})
	}
	replies, err := r.Pipeline(commands...)
	if err != nil {
		t.Fatal(err)
	}
	for i, reply := range replies {
		if want := int64(i/14 + 1); reply.Int() != want {
			t.Fatalf("reply %d is %v, want %d", i, reply, want)
		}
	}
}

// Through a replica, too, long reads between writes share the writes' log entry. The client needs
// no permission for the transactions by which they are logged.
func TestForwardedLongReadsShareEntryWithWrites(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	at := c.WaitHealthy(harness.Timeout)
	r := testkit.MustDial(t, c.Nodes[(at+1)%3].Addr())
	r.MustDo(t, "ACL", "SETUSER", "app", "on", "nopass", "~*", "+@hash", "+select")
	r.MustDo(t, "AUTH", "app", "any")
	r.MustDo(t, "SELECT", "1")
	r.MustDo(t, "HSET", "h", "n", "0")
	testkit.Eventually(t, harness.Timeout, "the replica knows that the hash is small", func() error {
		keyspace := harness.MustQuery(t, c.Nodes[(at+1)%3], "INFO", "keyspace").Text
		return testkit.Check(strings.Contains(string(keyspace), "db1:"), "its keyspace is empty")
	})

	const writes = 100
	var commands [][]string
	for range writes {
		commands = append(commands, []string{"HINCRBY", "h", "n", "1"}, []string{"HGETALL", "h"})
	}

	applied := func() int {
		info := testkit.ParseInfo(string(harness.MustQuery(t, c.Nodes[at], "INFO", "everything").Text))
		index, err := strconv.Atoi(info["raft_applied_index"])
		if err != nil {
			t.Fatal(err)
		}
		return index
	}

	before := applied()
	replies, err := r.Pipeline(commands...)
	if err != nil {
		t.Fatal(err)
	}
	if entries := applied() - before; entries > writes/2 {
		t.Errorf("%d writes took %v entries", writes, entries)
	}

	for i := range writes {
		if got := replies[2*i+1]; len(got.Elems) != 2 || got.Elems[1].Int() != int64(i+1) {
			t.Fatalf("HGETALL = %v after %d increments", got, i+1)
		}
	}
}

// CLIENT PAUSE on the master also holds back the writes that replicas forward.
func TestForwardedWritesArePaused(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	at := c.WaitHealthy(harness.Timeout)
	master, replica := testkit.MustDial(t, c.Nodes[at].Addr()), c.Nodes[(at+1)%3]
	master.MustDo(t, "CLIENT", "PAUSE", "600000", "WRITE")

	writer := testkit.MustDial(t, replica.Addr())
	if err := writer.Send("SET", "k", "v"); err != nil {
		t.Fatal(err)
	}
	for range 50 {
		if got := harness.MustQuery(t, replica, "GET", "k"); !got.Null {
			t.Fatal("a forwarded write was executed during the pause")
		}
	}

	master.MustDo(t, "CLIENT", "UNPAUSE")
	if got, err := writer.Read(); string(got.Text) != "OK" {
		t.Errorf("SET = %v, %v", got, err)
	}
}

// P5, P8: a master that was replaced during a stall executes each pending command once, on the next
// master, unless its client has given up. It then disconnects its clients.
func TestStalledMasterForwardsPendingCommands(t *testing.T) {
	t.Parallel()
	clusterPort := testkit.Ports(t)
	c := harness.StartStableCluster(t, testkit.ClusterOptions{NodeArgs: func(i int) []string {
		return []string{"--cluster-client-port", fmt.Sprint(clusterPort + i)}
	}})
	old := c.WaitHealthy(harness.Timeout)
	dial := func() *testkit.Client {
		client := testkit.MustDial(t, c.Nodes[old].Addr())
		client.MustDo(t, "PING")
		return client
	}
	reader, writer, impatient := dial(), dial(), dial()
	ofCluster := testkit.MustDial(t, testkit.Loopback(clusterPort+old))

	c.Nodes[old].Stop()
	testkit.Eventually(t, harness.Timeout, "the other nodes accept writes", func() error {
		_, err := harness.Query(c.Nodes[(old+1)%3], "MSET", "k", "new", "n", "10")
		return err
	})
	if err := errors.Join(reader.Send("GET", "k"), writer.Send("INCR", "n"), impatient.Send("INCR", "n"), impatient.Close()); err != nil {
		t.Fatal(err)
	}
	if err := ofCluster.Send("SET", "other", "v"); err != nil {
		t.Fatal(err)
	}
	c.Nodes[old].Cont()

	if got, err := ofCluster.Read(); string(got.Text) != "OK" && !strings.HasPrefix(string(got.Text), "MOVED ") {
		t.Errorf("a Redis Cluster client got %v, %v; want OK or MOVED", got, err)
	}
	for client, want := range map[*testkit.Client]string{reader: "new", writer: "11"} {
		got, err := client.Read()
		if err = errors.Join(err, client.WaitClosed(harness.Timeout)); err != nil || string(got.Text) != want {
			t.Errorf("got %v, %v; want %s and a disconnect", got, err, want)
		}
	}
	if n := harness.DoOnMaster(t, c, "GET", "n").Int(); n != 11 {
		t.Errorf("n = %d, want 11", n)
	}
}

// P1, P5: forwarded commands are subject to the master's disk space checks. While space is low,
// writes are rejected and reads are served, including in transactions.
func TestForwardedWritesWithLowDisk(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{Tags: []string{"faults"}, Args: []string{
		"--replica-priority", "0", // so that the master cannot hand over
	}})
	lead := c.WaitHealthy(harness.Timeout)
	r := testkit.MustDial(t, c.Nodes[(lead+1)%3].Addr())
	r.MustDo(t, "SET", "kept", "value")
	harness.SetFreeSpace(t, harness.CriticalSpace, c.Nodes[lead])
	harness.WaitWritesRejected(t, c)
	for _, write := range [][]string{{"SET", "k", "v"}, {"DEL", "kept"}} {
		if _, err := r.Do(write...); err == nil || !strings.HasPrefix(err.Error(), harness.DiskFullPrefix) {
			t.Errorf("%s: %v", write[0], err)
		}
	}
	if got := r.MustDo(t, "GET", "kept"); string(got.Text) != "value" {
		t.Errorf("GET = %s", got.Text)
	}
	replies, err := r.Pipeline([]string{"MULTI"}, []string{"GET", "kept"}, []string{"GET", "none"}, []string{"EXEC"})
	if err != nil || len(replies[3].Elems) != 2 || string(replies[3].Elems[0].Text) != "value" || !replies[3].Elems[1].Null {
		t.Errorf("read-only transaction: %v, %v", replies, err)
	}
	replies, err = r.Pipeline([]string{"MULTI"}, []string{"SET", "none", "v"}, []string{"EXEC"}, []string{"GET", "none"})
	if err != nil || !strings.HasPrefix(string(replies[2].Text), "EXECABORT") || !replies[3].Null {
		t.Errorf("write transaction: %v, %v", replies, err)
	}
	harness.SetFreeSpace(t, harness.AmpleSpace, c.Nodes...)
	testkit.Eventually(t, harness.Timeout, "writes are accepted", func() error {
		_, err := r.Do("SET", "k", "v")
		return err
	})
}

// On a forwarding replica, CONFIG SET applies node settings locally and cluster settings on all
// nodes. The replica rejects the same invalid values as the master. If forwarding is off, only the
// master can change cluster settings.
func TestForwardedConfigSet(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	lead := c.WaitHealthy(harness.Timeout)
	r := testkit.MustDial(t, c.Nodes[(lead+1)%3].Addr())
	r.MustDo(t, "CONFIG", "SET", "timeout", "77", "proto-max-bulk-len", "2097152")
	for i, n := range c.Nodes {
		testkit.Eventually(t, harness.Timeout, n.ID+" has the new value", func() error {
			r, err := harness.Query(n, "CONFIG", "GET", "proto-max-bulk-len")
			got := r.Strings()
			return errors.Join(err, testkit.Check(slices.Equal(got, []string{"proto-max-bulk-len", "2097152"}), "got %v", got))
		})
		want := "0"
		if i == (lead+1)%3 {
			want = "77"
		}
		if got := harness.MustQuery(t, n, "CONFIG", "GET", "timeout").Strings(); got[1] != want {
			t.Errorf("%s has timeout %s, want %s", n.ID, got[1], want)
		}
	}
	if got := r.MustDo(t, "CONFIG", "GET", "proto-max-bulk-len").Strings(); got[1] != "2097152" {
		t.Errorf("CONFIG GET on the replica = %v", got)
	}
	// Setting the same value again succeeds.
	r.MustDo(t, "CONFIG", "SET", "proto-max-bulk-len", "2097152")
	at := testkit.MustDial(t, c.Nodes[lead].Addr())
	_, here := r.Do("CONFIG", "SET", "proto-max-bulk-len", "99999999999")
	_, there := at.Do("CONFIG", "SET", "proto-max-bulk-len", "99999999999")
	if here == nil || there == nil || here.Error() != there.Error() {
		t.Errorf("invalid value: got %v on the replica and %v on the master", here, there)
	}
	r.MustDo(t, "CONFIG", "SET", "replica-mode", "redis")
	testkit.Eventually(t, harness.Timeout, "the replica stops forwarding", func() error {
		_, err := r.Do("CONFIG", "SET", "proto-max-bulk-len", "3145728")
		return testkit.Check(err != nil && strings.Contains(err.Error(), "only the master can"), "CONFIG SET: %v", err)
	})
}

// repeatUntilStopped calls each function repeatedly in a separate goroutine until stop is called.
// An error fails the test.
func repeatUntilStopped(t testing.TB, pause time.Duration, calls ...func() error) (stop func()) {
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
