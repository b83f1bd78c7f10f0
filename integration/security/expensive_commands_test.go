//go:build linux

package security_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/workload"
)

// P7: small but expensive requests hit the work limit and cause no election.
func TestExpensiveCommandsAreLimited(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t)
	sendExpensiveCommands(t)
}

// P8: expensive requests hardly delay other clients, and a restarted node does not have to repeat
// their work. Without the work limit, both would take 15 s.
func BenchmarkExpensiveCommands(b *testing.B) {
	for b.Loop() {
		delay, restart := sendExpensiveCommands(b)
		harness.CheckLatency(b, "delay", delay, 500*time.Millisecond)
		harness.CheckLatency(b, "restart", restart, 10*time.Second)
	}
}

// sendExpensiveCommands sends a transaction that scans the database 300 times, and a pipeline of
// short commands that create long strings. It returns the longest delay of another client, and how
// long a replica then takes to restart.
func sendExpensiveCommands(t testing.TB) (delay, restart time.Duration) {
	t.Helper()
	p := startProbe(t, 3)
	defer p.checkUnharmed(t)
	c := p.cluster
	workload.Fill(t, c, "key:", 50_000)
	at := c.WaitHealthy(harness.Timeout)
	m := testkit.MustDial(t, c.Nodes[at].Addr())
	p.worst.Store(0)

	search := [][]string{{"MULTI"}, {"SET", "a", "1"}}
	for range 300 {
		search = append(search, []string{"KEYS", "*"})
	}
	replies, err := m.Pipeline(append(search, []string{"SET", "b", "1"}, []string{"EXEC"})...)
	if err != nil {
		t.Fatal(err)
	}
	exec := replies[len(replies)-1]
	all := exec.Elems
	if len(all) != 302 {
		t.Fatalf("EXEC = %.80s", exec)
	}
	if len(all[1].Elems) < 50_000 || !strings.Contains(all[300].String(), "exceeds the work limit") || all[301].String() != "+OK" {
		t.Fatalf("last replies of EXEC = %.60s and %.60s", all[300], all[301])
	}

	var long [][]string
	for range 40 {
		long = append(long, []string{"SETRANGE", "long", "4000000", "x"})
	}
	replies, err = m.Pipeline(long...)
	if err := errors.Join(err, errors.Join(harness.ReplyErrors(replies)...)); err != nil {
		t.Fatalf("SETRANGE: %.200v", err)
	}
	delay = time.Duration(p.worst.Load())
	if now := c.WaitHealthy(harness.Timeout); now != at {
		t.Errorf("node %d is master instead of %d", now, at)
	}
	replica := c.Nodes[(at+1)%len(c.Nodes)]
	replica.Kill9()
	return delay, harness.TimeRestart(t, replica, 2*harness.Timeout)
}
