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

// P7, P8: small but expensive requests neither delay other clients nor cause an election. The test
// sends a transaction that scans the database 300 times, and a pipeline of short commands that
// create long strings. A restarted node does not have to repeat this work.
func TestExpensiveCommandsDoNotStallClients(t *testing.T) {
	t.Parallel()
	p := startProbe(t)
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
	// Without the work limit, other clients would be delayed by 15 s.
	if worst := time.Duration(p.worst.Load()); testkit.Full() && worst > 500*time.Millisecond {
		t.Errorf("probe was delayed by %v", worst)
	}
	if now := c.WaitHealthy(harness.Timeout); now != at {
		t.Errorf("node %d is master instead of %d", now, at)
	}
	replica := c.Nodes[(at+1)%len(c.Nodes)]
	replica.Kill9()
	t.Logf("replica was ready %v after starting", harness.TimeRestart(t, replica, harness.Pick(harness.Timeout, 10*time.Second)))
}
