//go:build linux

package security_test

import (
	"errors"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/redis/resp"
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
// their work. The work limit is lowered to 100 ms; without one, both would take 15 s.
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
	m.MustDo(t, "CONFIG", "SET", "work-limit", "100")
	p.worst.Store(0)

	search := [][]string{{"MULTI"}, {"SET", "a", "1"}}
	for range 300 {
		search = append(search, []string{"KEYS", "*"})
	}
	replies, err := m.Pipeline(append(search, []string{"SET", "b", "1"}, []string{"EXEC"})...)
	if err != nil {
		t.Fatal(err)
	}
	if exec := replies[len(replies)-1]; string(exec.Text) != string(resp.ExecAborted(resp.ErrWork)) {
		t.Fatalf("EXEC = %.80s", exec)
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
