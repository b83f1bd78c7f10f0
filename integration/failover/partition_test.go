package failover_test

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P8: if the network drops the master's large packets, its heartbeats arrive but its entries do
// not. Another node then becomes master and accepts the write.
func TestMasterThatCannotReplicateIsReplaced(t *testing.T) {
	t.Parallel()
	if !testkit.Sandbox(t) {
		return
	}
	n := testkit.NewNetwork(t, 3)
	c := testkit.StartCluster(t, testkit.ClusterOptions{Network: n})
	old := c.WaitHealthy(harness.Timeout)
	client, moving := testkit.MustDial(t, c.Nodes[old].Addr()), testkit.MustDial(t, c.Nodes[old].Addr())
	lost := n.Isolate(old)
	for i := range lost {
		lost[i].LargerThan = 1200
	}
	n.MustSet(lost...)
	start := testkit.Now()
	value := strings.Repeat("v", 5000)
	if err := client.Send("SET", "large", value); err != nil {
		t.Fatal(err)
	}
	if err := moving.Send("RAFT", "TRANSFER"); err != nil {
		t.Fatal(err)
	}
	m := harness.NewRetryClient(t, c)
	m.MustDo(t, "SET", "large", value)
	t.Logf("written after %v", (testkit.Now() - start).Round(time.Millisecond))
	if m.Addr() == c.Nodes[old].Addr() {
		t.Error("node is still master although it cannot replicate")
	}
	for what, conn := range map[string]*testkit.Client{"SET": client, "RAFT TRANSFER": moving} {
		r, err := conn.ReadWithin(harness.Timeout)
		t.Logf("%s on the old master: %v, %v", what, r, err)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%s received no reply", what)
		}
	}
	n.MustSet()
	c.WaitHealthy(harness.Timeout)
}
