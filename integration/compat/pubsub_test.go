package compat_test

import (
	"fmt"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/script"
)

// Spring Session can enable keyspace events at startup, and the setting survives a failover.
func TestSpringSessionReceivesExpiredEvents(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	m := harness.DialMaster(t, c)
	if r := m.MustDo(t, "CONFIG", "GET", "notify-keyspace-events"); string(r.Elems[1].Text) != "" {
		t.Fatalf("keyspace events are already enabled: %v", r)
	}
	m.MustDo(t, "CONFIG", "SET", "notify-keyspace-events", "Egx")
	checkExpiredEvents(t, m, c.Nodes[c.WaitMaster(harness.Timeout)])
	c.Nodes[c.WaitMaster(harness.Timeout)].Kill9()
	m = harness.DialMaster(t, c)
	if r := m.MustDo(t, "CONFIG", "GET", "notify-keyspace-events"); string(r.Elems[1].Text) != "gxE" {
		t.Errorf("notify-keyspace-events after failover = %v", r)
	}
	checkExpiredEvents(t, m, c.Nodes[c.WaitMaster(harness.Timeout)])
}

// Accessing an expired key publishes its event immediately, without waiting for the master's next
// expiry scan.
func BenchmarkExpiredEventDelay(b *testing.B) {
	c := testkit.StartCluster(b, testkit.ClusterOptions{Args: []string{"--notify-keyspace-events", "Egx"}})
	delay := checkExpiredEvents(b, harness.DialMaster(b, c), c.Nodes[c.WaitMaster(harness.Timeout)])
	harness.CheckLatency(b, "median", delay, 10*time.Millisecond)
}

// checkExpiredEvents stores sessions as Spring Session does and accesses each one after it expires.
// It returns the median delay between the access and the event.
func checkExpiredEvents(t testing.TB, m *testkit.Client, n *testkit.Node) time.Duration {
	t.Helper()
	const sessions, prefix = 20, "spring:session:sessions:"
	sub := testkit.MustDial(t, n.Addr())
	sub.MustDo(t, "PSUBSCRIBE", "__keyevent@*__:expired")
	sub.MustDo(t, "PSUBSCRIBE", "__keyevent@*__:del")
	sub.MustDo(t, "PSUBSCRIBE", "spring:session:event:0:created:*")
	var late []time.Duration
	for i := range sessions {
		key := prefix + fmt.Sprint("expires:", i)
		m.MustDo(t, "HMSET", prefix+fmt.Sprint(i), "creationTime", "1", "maxInactiveInterval", "1800")
		m.MustDo(t, "PUBLISH", "spring:session:event:0:created:"+fmt.Sprint(i), "session")
		m.MustDo(t, "APPEND", key, "")
		m.MustDo(t, "PEXPIRE", key, "30")
		var accessed time.Duration
		testkit.Eventually(t, harness.Timeout, "the session expires", func() error {
			accessed = testkit.Now()
			return testkit.Check(m.MustDo(t, "EXISTS", key).Int() == 0, "%s still exists", key)
		})
		for _, want := range []string{"session", key} {
			r, err := sub.ReadWithin(harness.Timeout)
			if err != nil || string(r.Elems[3].Text) != want {
				t.Fatalf("got %v, %v, want %s", r, err, want)
			}
		}
		late = append(late, testkit.Now()-accessed)
	}
	return harness.Quantile(late, 0.5)
}

// eventSession attributes the events of active expiry to the next command, as if the server expired
// keys only on access.
type eventSession struct {
	*script.Watched

	passed bool
	early  []string
}

// Pass waits for d and holds back the events published in the meantime.
func (w *eventSession) Pass(d time.Duration) error {
	w.passed = true
	return w.Watched.Pass(d)
}

// Events returns the events since the last call. A command that sets a short TTL may be followed by
// the expiry before its own events have been read, so these are held back too.
func (w *eventSession) Events() ([]string, error) {
	events, err := w.Watched.Events()
	own := len(events)
	for i, event := range events {
		if i > 0 && expiryEvent.MatchString(event) && ttlEvent.MatchString(events[i-1]) {
			own = min(own, i)
		}
	}
	if w.passed {
		w.passed, w.early = false, append(w.early, events...)
		return nil, err
	}
	report := slices.Concat(w.early, events[:own])
	w.early = events[own:]
	return report, err
}

var (
	ttlEvent    = regexp.MustCompile(`^h?expire\(`)
	expiryEvent = regexp.MustCompile(`^h?expired\(`)
)

// Every command publishes the same keyspace events as in redis-server.
func TestKeyspaceEventsMatchRedis(t *testing.T) {
	t.Parallel()
	c := testkit.StartCluster(t, testkit.ClusterOptions{Size: 1, Args: []string{"--enable-debug-command", "yes", "--notify-keyspace-events", "KEA"}})
	addr := c.Nodes[c.WaitMaster(harness.Timeout)].Addr()
	for _, path := range script.Paths(t, harness.RepoPath("internal/command/testdata")) {
		s, err := script.Parse(path)
		if err != nil {
			t.Fatal(err)
		}
		t.Run(s.Name, func(t *testing.T) {
			session, err := script.Watch(addr, 3)
			if err != nil {
				t.Fatal(err)
			}
			defer session.CloseAll()
			s.Run(t, &eventSession{Watched: session}, script.Options{Proto: 3})
		})
	}
}
