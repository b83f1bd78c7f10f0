package raftfsm_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit/dice"
)

// A node that restores a snapshot has the same streams as one that applied the log, and later
// commands have the same effect on both (P6).
func TestSnapshotsHoldStreams(t *testing.T) {
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	r, twin, d := newWaitRig(t), newWaitRig(t), dice.New(seed)
	both := func(lines ...[]string) {
		t.Helper()
		for _, line := range lines {
			for _, node := range []*waitRig{r, twin} {
				if q, ok := parseRequest(node.table, line); ok && q.Spec.Do.Logged() {
					node.submit(q)
				}
			}
		}
	}
	both(
		strings.Fields("XGROUP CREATE empty g $ MKSTREAM"),
		strings.Fields("XADD wide 1"+strings.Repeat(" f v", 1000)),
		strings.Fields("XADD last 18446744073709551615-18446744073709551615 f v"),
		strings.Fields("PEXPIRE last 1000000"),
	)
	for i := range 100 { // more lists of field names than there are templates
		both(strings.Fields(fmt.Sprintf("XADD templates MAXLEN 80 1-* f%d v", i%50)))
	}
	for range 10 {
		both(d.StreamCommands(100)...)
		encoded := twin.snapshot()
		if err := twin.restore(encoded); err != nil {
			t.Fatal(err)
		}
		if twin.fsm.Digest() != r.fsm.Digest() || !bytes.Equal(twin.snapshot(), encoded) || !twin.digestIsValid() {
			t.Fatal("the restored state differs")
		}
	}
}
