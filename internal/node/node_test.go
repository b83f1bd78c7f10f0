package node

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/testkit"
)

// A single node becomes master, reports that role consistently, and keeps its data across a
// restart.
func TestSingleNodeServesAndRestarts(t *testing.T) {
	t.Parallel()
	m := single(t)
	c := m.dial()
	c.MustDo(t, "SET", "session", "value", "EX", "1000")
	if got := c.MustDo(t, "GET", "session"); string(got.Text) != "value" {
		t.Errorf("GET returned %v", got)
	}
	if got := c.MustDo(t, "ROLE"); string(got.Elems[0].Text) != "master" {
		t.Errorf("ROLE returned %v", got)
	}
	for field, want := range map[string]string{
		"role": "master", "loading": "0", "raft_established": "1", "raft_ready": "1", "raft_quorum": "1", "raft_state": "Leader", "db0": "",
	} {
		if got, ok := m.info()[field]; !ok || want != "" && got != want {
			t.Errorf("INFO reports %s:%s, want %s", field, got, want)
		}
	}
	if got := c.MustDo(t, "CONFIG", "GET", "databases").Map()["databases"]; string(got.Text) != "16" {
		t.Errorf("CONFIG GET databases returned %v", got)
	}
	if addr, err := masterOf(m.sentinel()); err != nil || addr != m.data() {
		t.Errorf("the Sentinel port reports %q, %v", addr, err)
	}
	digest := m.info()["raft_digest"]
	m.halt()
	m.start()
	m.waitRole("master")
	c = m.dial()
	if got := c.MustDo(t, "GET", "session"); string(got.Text) != "value" {
		t.Errorf("GET returned %v after a restart", got)
	}
	if ttl := c.MustDo(t, "TTL", "session").Int(); ttl < 900 || ttl > 1000 {
		t.Errorf("TTL is %d after a restart", ttl)
	}
	if digest == "" {
		t.Error("INFO shows no digest")
	}
}

// SHUTDOWN stops the node just as a signal would. The node exits without an error, and the client
// gets no reply.
func TestShutdownStopsNode(t *testing.T) {
	t.Parallel()
	for _, args := range []string{"SHUTDOWN", "SHUTDOWN NOSAVE", "SHUTDOWN SAVE"} {
		m := single(t)
		c := m.dial()
		c.MustDo(t, "SET", "k", "v")
		if r, err := c.Do(strings.Fields(args)...); err == nil || r.Type != 0 {
			t.Errorf("%s returned %v", args, r)
		}
		if err := m.wait(soon); err != nil {
			t.Errorf("%s: the node exited with %v", args, err)
		}
	}
}

// A failed start reports its cause and leaves nothing open.
func TestStartFailsWithAReason(t *testing.T) {
	t.Parallel()
	m := single(t)
	for want, directives := range map[string][]string{
		"data port: ":     {"port", itoa(m.cfg.Port)},
		"sentinel port: ": {"sentinel-port", itoa(m.cfg.SentinelPort)},
		"metrics port: ":  {"metrics-port", itoa(m.cfg.MetricsPort)},
		"in use":          {"dir", m.cfg.Dir},
	} {
		err := Run(t.Context(), conf(t, "n1", testkit.Ports(t), directives...), m.logger(), "test")
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: got %v, want %q", directives, err, want)
		}
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "run-id"), []byte("corrupt"), 0o600); err != nil {
		t.Fatal(err)
	}
	err := Run(t.Context(), conf(t, "n1", testkit.Ports(t), "dir", dir), m.logger(), "test")
	if err == nil || !strings.Contains(err.Error(), "40 hex digits") {
		t.Errorf("got %v for a corrupt run ID", err)
	}
}

// A node starts even if a Redis exporter occupies the default metrics port.
func TestOccupiedDefaultMetricsPortIsTolerated(t *testing.T) {
	t.Parallel()
	port := config.Default().MetricsPort
	// If Listen fails, the port is already occupied, which works just as well.
	if l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", testkit.Loopback(port)); err == nil {
		defer l.Close()
	}
	m := &member{tb: t, cfg: *conf(t, "n1", testkit.Ports(t), "metrics-port", itoa(port))}
	m.start()
	m.waitRole("master")
	if !strings.Contains(m.log.String(), "metrics-port") {
		t.Error("the log does not explain why metrics are disabled")
	}
}

// A node that is stopped before it starts serving exits without an error.
func TestStopDuringStartup(t *testing.T) {
	t.Parallel()
	ctx, stop := context.WithCancel(t.Context())
	stop()
	m := &member{tb: t, cfg: *conf(t, "n1", testkit.Ports(t))}
	if err := Run(ctx, conf(t, "n1", testkit.Ports(t)), m.logger(), "test"); err != nil {
		t.Errorf("got %v", err)
	}
	for _, state := range []string{"Follower", "Leader"} {
		m.start()
		testkit.Eventually(t, soon, "raft runs", func() error {
			got := m.node.raft.View().Local.State
			return testkit.Check(got == state || got == "Leader", "got %s", got)
		})
		m.halt()
	}
}
