package clients_test

import (
	"context"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// redisPyScript prints the replies as redis-py parses them.
const redisPyScript = `
import redis, sys
host, port = sys.argv[1].rsplit(":", 1)
r = redis.Redis(host, int(port), decode_responses=True)
entry = [e for e in r.slowlog_get(100) if "DEBUG" in str(e["command"])][0]
print("slow", entry["duration"] >= 30000, entry["command"].decode())
print("latest", [e[0] for e in r.execute_command("LATENCY LATEST")], r.execute_command("LATENCY HISTORY", "command")[0][1] >= 30)
print("stats", r.info("latencystats")["latency_percentiles_usec_debug"]["p50"] >= 30000)
with redis.Redis(host, int(port), decode_responses=True).monitor() as m:
    r.set("session:1234567890", "abc", ex=60)
    seen = m.next_command()
    print("monitor", seen["db"], seen["command"])
`

// recordOneSpike runs a slow command and stops the latency monitor. It discards the other events,
// such as slow log syncs on a busy machine.
func recordOneSpike(t *testing.T, c *testkit.Client) {
	t.Helper()
	c.MustDo(t, "LATENCY", "RESET")
	c.MustDo(t, "DEBUG", "SLEEP", "0.04")
	c.MustDo(t, "CONFIG", "SET", "latency-monitor-threshold", "0")
	for _, event := range c.MustDo(t, "LATENCY", "LATEST").Elems {
		if name := string(event.Elems[0].Text); name != "command" {
			c.MustDo(t, "LATENCY", "RESET", name)
		}
	}
}

// P8: redis-cli, redis-py and go-redis can parse the replies to SLOWLOG, LATENCY and MONITOR.
func TestLibrariesParseSlowlogAndLatency(t *testing.T) {
	t.Parallel()
	c := testkit.StartCluster(t, testkit.ClusterOptions{Size: 1, Args: []string{"--enable-debug-command", "yes", "--latency-monitor-threshold", "30"}})
	addr := c.Nodes[c.WaitMaster(harness.Timeout)].Addr()
	recordOneSpike(t, testkit.MustDial(t, addr))
	_, port, _ := strings.Cut(addr, ":")

	run := func(name string, args ...string) string {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		out, err := exec.CommandContext(ctx, name, args...).CombinedOutput()
		if err != nil {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
		return string(out)
	}
	if got := run("redis-cli", "-p", port, "SLOWLOG", "GET"); !strings.Contains(got, "SLEEP") || !strings.Contains(got, "(running ") {
		t.Errorf("redis-cli SLOWLOG GET printed:\n%s", got)
	}
	if got := run("redis-cli", "-p", port, "LATENCY", "DOCTOR"); !strings.Contains(got, "command: 1 spikes") {
		t.Errorf("redis-cli LATENCY DOCTOR printed:\n%s", got)
	}

	// Debian installs python3-redis for this interpreter.
	got := run("/usr/bin/python3", "-c", redisPyScript, addr)
	want := "slow True DEBUG SLEEP (4 bytes) (running "
	if !strings.HasPrefix(got, want) || !strings.HasSuffix(got, "latest ['command'] True\nstats True\nmonitor 0 SET session:* (3 bytes) EX 60\n") {
		t.Errorf("redis-py printed:\n%s", got)
	}

	client := redis.NewClient(&redis.Options{Addr: addr})
	defer func() { _ = client.Close() }()
	entries, err := client.SlowLogGet(t.Context(), 100).Result()
	i := slices.IndexFunc(entries, func(e redis.SlowLog) bool { return e.Args[0] == "DEBUG" })
	if err != nil || i < 0 || entries[i].Duration < 40*time.Millisecond || entries[i].ClientAddr == "" {
		t.Errorf("go-redis SlowLogGet = %v, %v", entries, err)
	}
	if events, err := client.Latency(t.Context()).Result(); err != nil || len(events) != 1 || events[0].Name != "command" {
		t.Errorf("go-redis Latency = %v, %v", events, err)
	}
}
