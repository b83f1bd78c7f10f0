//go:build linux

package security_test

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/workload"
)

// probe is a well-behaved client that continuously writes and reads, and fails the test on any
// error.
type probe struct {
	cluster *testkit.Cluster
	before  []int64 // initial resident memory of each node

	stop  atomic.Bool
	wait  sync.WaitGroup
	count atomic.Int64
	worst atomic.Int64 // slowest round trip in nanoseconds
}

// startProbe starts a cluster of the given size and a probe. Call checkUnharmed after sending
// malicious input.
func startProbe(t testing.TB, size int) *probe {
	t.Helper()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{Size: size})
	p := &probe{cluster: c, before: resident(t, c)}
	client := testkit.MustDial(t, c.Nodes[c.WaitHealthy(harness.Timeout)].Addr())
	client.MustDo(t, "SET", "probe", "")
	p.wait.Go(func() {
		for n := 0; !p.stop.Load(); n++ {
			sent := testkit.Now()
			value := strconv.Itoa(n)
			_, err := client.Do("SET", "probe", value)
			got, readErr := client.Do("GET", "probe")
			if err := errors.Join(err, readErr); err != nil || string(got.Text) != value {
				t.Errorf("probe was affected: wrote %s, read %v, %v", value, got, err)
				return
			}
			p.worst.Store(max(p.worst.Load(), int64(testkit.Now()-sent)))
			p.count.Add(1)
			time.Sleep(harness.Pick(50*time.Millisecond, time.Millisecond))
		}
	})
	t.Cleanup(p.finish)
	return p
}

func (p *probe) finish() {
	p.stop.Store(true)
	p.wait.Wait()
}

// P7: malformed input closes only the sender's connection, on every port of a master or replica.
func TestMalformedRequestsAreIsolated(t *testing.T) {
	t.Parallel()
	p := startProbe(t, 3)
	defer p.checkUnharmed(t)
	c := p.cluster
	requests := map[string]string{
		"bulk length not a number":  "*1\r\n$x\r\n",
		"negative bulk length":      "*1\r\n$-5\r\n",
		"huge bulk length":          "*1\r\n$99999999999\r\n",
		"bulk length overflow":      "*1\r\n$99999999999999999999\r\n",
		"count not a number":        "*x\r\n",
		"huge count":                "*2147483647\r\n",
		"count overflow":            "*99999999999999999999\r\n",
		"no dollar":                 "*1\r\n:4\r\nPING\r\n",
		"endless inline":            strings.Repeat("a", 100_000),
		"endless count":             "*" + strings.Repeat("1", 100_000),
		"unbalanced quotes":         "SET a \"b\r\n",
		"a web browser":             "POST / HTTP/1.1\r\nHost: a\r\n\r\n",
		"a TLS hello":               "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03" + strings.Repeat("\x00", 500),
		"nested arrays":             strings.Repeat("*1\r\n", 100_000),
		"zeros":                     strings.Repeat("\x00", 70_000),
		"bad bulk terminator":       "*1\r\n$4\r\nPINGxx*1\r\n$4\r\nPING\r\n",
		"a megabyte of line breaks": strings.Repeat("\r\n", 500_000) + "*1\r\n$x\r\n",
	}
	noise := map[string]string{
		"high bytes": strings.Repeat("\xff", 100_000), "four zeros": "\x00\x00\x00\x00",
		"a command": "*1\r\n$4\r\nPING\r\n", "a random megabyte": workload.Blob(9, harness.MiB),
	}
	var wait sync.WaitGroup
	defer wait.Wait()
	send := func(addr string, inputs map[string]string) {
		for what, bytes := range inputs {
			wait.Go(func() { expectClose(t, addr, what, bytes) })
		}
	}
	send(c.Nodes[0].Addr(), requests)
	send(c.Nodes[1].Addr(), requests)
	send(c.Nodes[2].SentinelAddr(), requests)
	for _, n := range c.Nodes {
		send(testkit.Loopback(n.RaftPort), noise)
		send(testkit.Loopback(n.MetricsPort), noise)
	}
}

// expectClose sends bytes to addr and fails the test unless the server closes the connection.
func expectClose(t testing.TB, addr, what, bytes string) {
	t.Helper()
	client, err := testkit.Dial(addr, harness.Timeout)
	if err != nil {
		t.Errorf("%s to %s: %v", what, addr, err)
		return
	}
	defer client.Close()
	_ = client.SendBytes([]byte(bytes)) // the server may close the connection early
	_ = client.CloseWrite()
	if err := client.WaitClosed(harness.Timeout); err != nil {
		t.Errorf("%s to %s: %v", what, addr, err)
	}
}

// resident returns the resident memory of each node.
func resident(t testing.TB, c *testkit.Cluster) []int64 {
	t.Helper()
	var list []int64
	for _, n := range c.Nodes {
		rss, err := testkit.ResidentBytes(n.Pid())
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, rss)
	}
	return list
}

// checkUnharmed checks that the probe is served, that all nodes are still running, and that their
// memory growth is bounded.
func (p *probe) checkUnharmed(t testing.TB) {
	t.Helper()
	want := p.count.Load() + 10
	testkit.Eventually(t, harness.Timeout, "the probe is served", func() error {
		return testkit.Check(t.Failed() || p.count.Load() >= want, "%d round trips", p.count.Load())
	})
	p.finish()
	p.cluster.WaitHealthy(harness.Timeout)
	t.Logf("probe completed %d round trips, slowest %v", p.count.Load(), time.Duration(p.worst.Load()))
	for i, rss := range resident(t, p.cluster) {
		t.Logf("%s: %d MiB before, %d MiB after", p.cluster.Nodes[i].ID, p.before[i]/harness.MiB, rss/harness.MiB)
		// Output buffers for slow readers may account for half of this allowance.
		if rss > p.before[i]+1024*harness.MiB {
			t.Errorf("%s grew from %d to %d MiB", p.cluster.Nodes[i].ID, p.before[i]/harness.MiB, rss/harness.MiB)
		}
	}
}

// P7, P8: unusual but valid requests are served: 100,000 keys in one command, a command sent byte
// by byte, empty lines and inline commands.
func TestUnusualRequestsAreServed(t *testing.T) {
	t.Parallel()
	p := startProbe(t, harness.Pick(1, 3))
	defer p.checkUnharmed(t)
	c := p.cluster
	m := harness.DialMaster(t, c)
	const many = 100_000
	args := make([]string, many+1)
	args[0] = "EXISTS"
	for i := 1; i < len(args); i++ {
		args[i] = "probe"
	}
	if got := m.MustDo(t, args...).Int(); got != many {
		t.Errorf("EXISTS with %d arguments = %d", many, got)
	}
	args[0] = "DEL"
	for i := 1; i < len(args); i++ {
		args[i] = "absent"
	}
	if got := m.MustDo(t, args...).Int(); got != 0 {
		t.Errorf("DEL with %d arguments = %d", many, got)
	}
	for _, b := range testkit.AppendCommand(nil, "SET", "slowly", "sent") {
		if err := m.SendBytes([]byte{b}); err != nil {
			t.Fatal(err)
		}
	}
	if r, err := m.Read(); err != nil || r.String() != "+OK" {
		t.Errorf("command sent byte by byte: %v, %v", r, err)
	}
	if err := m.SendBytes([]byte("\r\n\r\nGET slowly\r\n*0\r\nGET \"slowly\"\r\n")); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if r, err := m.Read(); err != nil || string(r.Text) != "sent" {
			t.Errorf("inline GET: %v, %v", r, err)
		}
	}
}

// P7: other clients are unaffected by thousands of idle connections, and by clients that never
// read, send a partial command or disconnect in the middle of one.
func TestSlowAndIdleClientsAreIsolated(t *testing.T) {
	t.Parallel()
	p := startProbe(t, harness.Pick(1, 3))
	defer p.checkUnharmed(t)
	c := p.cluster
	addr := c.Nodes[c.WaitMaster(harness.Timeout)].Addr()
	m := testkit.MustDial(t, addr)
	m.MustDo(t, "SET", "big", workload.Blob(5, harness.MiB))

	var idle []*testkit.Client
	for range harness.Pick(1000, 5000) {
		idle = append(idle, testkit.MustDial(t, addr))
	}
	for i, client := range idle[:500] {
		if i%2 == 0 {
			_ = client.SendBytes([]byte("*3\r\n$3\r\nSET\r\n$5\r\nhalf"))
		}
		if i%5 == 0 {
			client.Close()
		}
	}
	// Each of these clients requests 200 MiB and never reads it.
	for range 20 {
		slow := testkit.MustDial(t, addr)
		_ = slow.SendBytes([]byte(strings.Repeat("*2\r\n$3\r\nGET\r\n$3\r\nbig\r\n", 200)))
		slow.Readable(harness.Timeout)
	}
	for i, client := range idle[500:600] {
		if r, err := client.Do("ECHO", strconv.Itoa(i)); err != nil || string(r.Text) != strconv.Itoa(i) {
			t.Errorf("idle connection is unusable: %v, %v", r, err)
		}
	}
	if got := m.MustDo(t, "EXISTS", "half").Int(); got != 0 {
		t.Error("a partial command was executed")
	}
}

// P7: before AUTH, commands are rejected, and a request that exceeds 10 arguments or 16 KiB closes
// the connection.
func TestUnauthenticatedClientsAreRejected(t *testing.T) {
	t.Parallel()
	const password = "very-secret-word"
	c := testkit.NewCluster(t, testkit.ClusterOptions{Size: 1, Args: []string{"--requirepass", password}})
	n := c.Nodes[0]
	n.Start()
	testkit.Eventually(t, harness.Timeout, "the node serves authenticated clients", func() error {
		client, err := testkit.Dial(n.Addr(), time.Second)
		if err != nil {
			return err
		}
		defer client.Close()
		if _, err := client.Do("AUTH", password); err != nil {
			return err
		}
		_, err = client.Do("SET", "a", "b")
		return err
	})
	client := testkit.MustDial(t, n.Addr())
	for _, line := range []string{"GET a", "SET a c", "MULTI", "INFO", "CONFIG GET *", "CLIENT LIST", "PING", "DEBUG SLEEP 0", "SHUTDOWN"} {
		if _, err := client.Do(strings.Fields(line)...); err == nil || !strings.HasPrefix(err.Error(), "NOAUTH ") {
			t.Errorf("%s before AUTH: %v, want NOAUTH", line, err)
		}
	}
	if _, err := client.Do("AUTH", "wrong"); err == nil || !strings.HasPrefix(err.Error(), "WRONGPASS ") {
		t.Errorf("wrong password: %v", err)
	}
	for what, request := range map[string]string{
		"11 arguments":       "*11\r\n",
		"a bulk over 16 KiB": "*2\r\n$4\r\nPING\r\n$16385\r\n",
	} {
		big := testkit.MustDial(t, n.Addr())
		if err := big.SendBytes([]byte(request)); err != nil {
			t.Fatal(err)
		}
		r, err := big.ReadWithin(harness.Timeout)
		if err != nil || r.Type != '-' {
			t.Errorf("%s before AUTH: %v, %v, want an error", what, r, err)
		}
		if err := big.WaitClosed(harness.Timeout); err != nil {
			t.Errorf("%s before AUTH: %v", what, err)
		}
	}
	client.MustDo(t, "AUTH", password)
	if got := string(client.MustDo(t, "GET", "a").Text); got != "b" {
		t.Errorf("GET after AUTH = %q", got)
	}
	if n.LogContains(password) {
		t.Error("the password is in the log")
	}
}

// P1, P7: a node cannot join if it has the wrong secret or the same ID as a running node. It logs
// the reason, and the cluster is unaffected.
func TestIntrudersCannotJoin(t *testing.T) {
	t.Parallel()
	p := startProbe(t, 3)
	defer p.checkUnharmed(t)
	c := p.cluster
	at := c.WaitMaster(harness.Timeout)
	member := c.Nodes[(at+1)%3]
	t.Log("wrong secret")
	member.Kill9()
	intruder := c.NewNode("--node-id", member.ID, "--raft-port", strconv.Itoa(member.RaftPort), "--cluster-secret", "not-the-secret")
	checkExcluded(t, intruder)
	if intruder.LogContains("not-the-secret") {
		t.Error("the secret is in the log")
	}
	member.Start()
	c.WaitHealthy(harness.Timeout)
	t.Log("duplicate node ID")
	checkExcluded(t, c.NewNode("--node-id", member.ID))
	if got := c.WaitMaster(harness.Timeout); got != at {
		t.Errorf("master changed from node %d to node %d", at+1, got+1)
	}
	for i, n := range c.Nodes {
		if got, err := harness.ReadLocal(n, "EXISTS", "intruder"); err != nil || got.Int() != 0 {
			t.Errorf("EXISTS intruder on node %d = %v, %v", i+1, got, err)
		}
	}
}

// checkExcluded starts a node that does not belong to the cluster. The node may exit or keep
// running, but it must log a warning and must not serve clients.
func checkExcluded(t testing.TB, intruder *testkit.Node) {
	t.Helper()
	intruder.Start()
	defer intruder.Kill9()
	warned := func() bool { return intruder.LogContains("WARN") || intruder.LogContains("ERROR") }
	start := testkit.Now()
	for intruder.Running() {
		if watched := testkit.Now() - start; watched > harness.Timeout || watched > 3*harness.StableTimeout && warned() {
			break
		}
		if client, err := testkit.Dial(intruder.Addr(), time.Second); err == nil {
			if r, err := client.Do("SET", "intruder", "was here"); err == nil {
				t.Errorf("the intruder accepted a write: %v", r)
			}
			client.Close()
		}
		if addr, err := testkit.QuerySentinel(intruder.SentinelAddr()); err == nil && addr == intruder.Addr() {
			t.Error("the intruder reports itself as master")
		}
		time.Sleep(100 * time.Millisecond)
	}
	t.Logf("still running: %v; log:\n%s", intruder.Running(), intruder.Tail(800))
	if !warned() {
		t.Error("the intruder logged no warning or error")
	}
}

// P1, P7: a node refuses to start with a data directory that is in use or belongs to another node
// or cluster, and leaves the directory unchanged.
func TestWrongDataDirectoryIsRejected(t *testing.T) {
	t.Parallel()
	p := startProbe(t, 3)
	defer p.checkUnharmed(t)
	c := p.cluster
	at := c.WaitMaster(harness.Timeout)
	node, other := c.Nodes[(at+1)%3], c.Nodes[(at+2)%3]

	t.Log("directory in use")
	harness.ExpectStartupFailure(t, c.NewNode("--node-id", node.ID, "--dir", node.DataDir), "in use")

	t.Log("another node's directory")
	node.Kill9()
	dir := copyDir(t, node.DataDir)
	node.Start()
	c.WaitHealthy(harness.Timeout)
	harness.ExpectStartupFailure(t, c.NewNode("--node-id", other.ID, "--dir", dir), node.ID)

	t.Log("another cluster's directory")
	otherCluster := testkit.StartCluster(t, testkit.ClusterOptions{})
	i := (c.WaitMaster(harness.Timeout) + 2) % 3
	member, foreign := c.Nodes[i], otherCluster.Nodes[i]
	for _, n := range otherCluster.Nodes {
		n.Kill9()
	}
	member.Kill9()
	intruder := c.NewNode("--node-id", member.ID, "--raft-port", strconv.Itoa(member.RaftPort), "--dir", foreign.DataDir)
	checkExcluded(t, intruder)
	if !intruder.LogContains("cluster") {
		t.Error("log does not mention the other cluster")
	}
	member.Start()
	c.WaitHealthy(harness.Timeout)
}

func copyDir(t testing.TB, from string) string {
	t.Helper()
	to := filepath.Join(t.TempDir(), "copy")
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
	return to
}

// P7: clients in excess of maxclients receive an error.
func TestMaxClientsIsEnforced(t *testing.T) {
	t.Parallel()
	c := testkit.StartCluster(t, testkit.ClusterOptions{Size: 1, Args: []string{"--maxclients", "50"}})
	addr := c.Nodes[0].Addr()
	rejected := 0
	for range 80 {
		client := testkit.MustDial(t, addr)
		if _, err := client.Do("PING"); err != nil {
			if !strings.Contains(err.Error(), "max number of clients") && !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("unexpected error: %v", err)
			}
			rejected++
		}
	}
	if rejected < 30 || rejected > 40 {
		t.Errorf("%d of 80 clients were rejected with maxclients 50", rejected)
	}
}

// P7: connections that are reset immediately, on any port, do not affect other clients.
func TestPortScansAreHarmless(t *testing.T) {
	t.Parallel()
	p := startProbe(t, 3)
	defer p.checkUnharmed(t)
	c := p.cluster
	for _, n := range c.Nodes {
		for _, port := range []int{n.Port, n.SentinelPort, n.RaftPort, n.MetricsPort} {
			for range harness.Pick(50, 200) {
				conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", testkit.Loopback(port))
				if err != nil {
					t.Fatal(fmt.Errorf("port %d: %w", port, err))
				}
				_ = conn.(*net.TCPConn).SetLinger(0) // make Close send RST
				_ = conn.Close()
			}
		}
	}
}
