package operations_test

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P8: an IPv6-only cluster works like any other. A failover client finds the master and follows it
// after a crash, and every advertised address is reachable.
func TestClusterOnIPv6(t *testing.T) {
	t.Parallel()
	if !hasIPv6(t) {
		testkit.Unavailable(t, "this machine has no ::1")
	}
	c := harness.StartStableCluster(t, testkit.ClusterOptions{Host: "::1"})
	client := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: testkit.MasterName, SentinelAddrs: c.Sentinels()})
	t.Cleanup(func() { _ = client.Close() })
	if err := client.Set(t.Context(), "k", "v", 0).Err(); err != nil {
		t.Fatal(err)
	}
	at := c.WaitMaster(harness.Timeout)
	for _, n := range c.Nodes {
		sentinel := testkit.MustDial(t, n.SentinelAddr())
		addr := sentinel.MustDo(t, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", testkit.MasterName).Strings()
		if want := []string{"::1", strconv.Itoa(c.Nodes[at].Port)}; strings.Join(addr, " ") != strings.Join(want, " ") {
			t.Errorf("%s reports master %q, want %q", n.ID, addr, want)
		}
		for _, r := range sentinel.MustDo(t, "SENTINEL", "REPLICAS", testkit.MasterName).Elems {
			m := r.Map()
			want := net.JoinHostPort("::1", string(m["port"].Text))
			if string(m["name"].Text) != want || string(m["ip"].Text) != "::1" || string(m["master-host"].Text) != "::1" {
				t.Errorf("%s reports replica %v", n.ID, r)
			}
			testkit.MustDial(t, want).MustDo(t, "PING")
		}
	}
	m := testkit.MustDial(t, c.Nodes[at].Addr())
	if role := m.MustDo(t, "ROLE"); string(role.Elems[2].Elems[0].Elems[0].Text) != "::1" {
		t.Errorf("ROLE = %v", role)
	}
	if info := string(m.MustDo(t, "INFO", "replication").Text); !strings.Contains(info, "slave0:ip=::1,port=") {
		t.Errorf("INFO = %s", info)
	}
	if status, text := harness.MustHTTPGet(t, c.Nodes[at].MetricsURL()+"/leader"); status != http.StatusOK {
		t.Errorf("/leader returned %d: %s", status, text)
	}

	c.Nodes[at].Kill9()
	testkit.Eventually(t, harness.Timeout, "a write after the kill", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		return client.Set(ctx, "k", "w", 0).Err()
	})
	if got := client.Get(t.Context(), "k").Val(); got != "w" {
		t.Errorf("GET = %q", got)
	}
	c.Nodes[at].Start()
	c.WaitHealthy(harness.Timeout)
}

func hasIPv6(t testing.TB) bool {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp6", "[::1]:0")
	if err != nil {
		return false
	}
	_ = l.Close()
	return true
}

// redis-cli and go-redis can connect through a Unix socket, even if the TCP port is disabled. A
// node replaces a stale socket left by a killed node, but not a socket that is in use. It removes
// its socket on shutdown.
func TestUnixSocket(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "s")
	args := []string{"--port", "0", "--unixsocket", path, "--unixsocketperm", "700"}
	c := testkit.NewCluster(t, testkit.ClusterOptions{Size: 1, Args: args})
	n := c.Nodes[0]
	client := redis.NewClient(&redis.Options{Network: "unix", Addr: path})
	t.Cleanup(func() { _ = client.Close() })
	for value := range 3 {
		n.Start()
		testkit.Eventually(t, harness.Timeout, "writes", func() error { return client.Set(t.Context(), "k", value, 0).Err() })
		out, err := exec.CommandContext(t.Context(), "redis-cli", "-s", path, "GET", "k").CombinedOutput()
		if err != nil || strings.TrimSpace(string(out)) != strconv.Itoa(value) {
			t.Errorf("redis-cli -s: %q, %v", out, err)
		}
		if value < 2 {
			n.Kill9() // leaves the socket behind
		}
	}
	rival := testkit.NewCluster(t, testkit.ClusterOptions{Size: 1, Args: args}).Nodes[0]
	rival.Start()
	if code := rival.WaitExit(harness.Timeout); code != 1 || !rival.LogContains("another process is listening", path) {
		t.Errorf("second node on the same socket exited with code %d: %s", code, rival.Tail(1000))
	}
	if err := client.Ping(t.Context()).Err(); err != nil {
		t.Errorf("first node lost its socket: %v", err)
	}
	if code := n.Term(harness.Timeout); code != 0 {
		t.Errorf("node exited with code %d", code)
	}
	var gone *net.OpError
	if err := client.Ping(t.Context()).Err(); !errors.As(err, &gone) {
		t.Errorf("PING after shutdown: %v", err)
	}
}
