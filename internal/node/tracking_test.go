package node

import (
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/raftfsm"
)

// Installing a snapshot on a running node disconnects tracking clients and subscribers, because the
// node cannot tell them what has changed. That includes clients that connect during the
// installation. Other clients stay connected.
func TestSnapshotClosesTrackingClients(t *testing.T) {
	t.Parallel()
	m := single(t)
	plain := m.dial()
	for what, happens := range map[string]func(){
		"before the state is replaced": m.node.beforeRestore,
		"after the state is replaced":  func() { m.node.Applied(raftfsm.Update{Restored: true}) },
	} {
		tracks, subscribed := m.dial(), m.dial()
		tracks.MustDo(t, "CLIENT", "TRACKING", "ON")
		subscribed.MustDo(t, "SUBSCRIBE", "c")
		happens()
		for _, c := range []*testkit.Client{tracks, subscribed} {
			if err := c.WaitClosed(soon); err != nil {
				t.Errorf("%s: %v", what, err)
			}
		}
	}
	plain.MustDo(t, "PING")
}

// CONFIG SET shrinks the tracking table immediately, and clients that read the dropped keys receive
// invalidations.
func TestTrackingTableLimitAppliesImmediately(t *testing.T) {
	t.Parallel()
	m := single(t)
	c := m.dial()
	c.MustDo(t, "HELLO", "3")
	c.MustDo(t, "CLIENT", "TRACKING", "ON")
	c.MustDo(t, "MGET", "a", "b", "c", "d")
	other := m.dial()
	tracked := func() string {
		return testkit.ParseInfo(string(other.MustDo(t, "INFO", "stats").Text))["tracking_total_keys"]
	}
	if n := tracked(); n != "4" {
		t.Errorf("%s keys are tracked, want 4", n)
	}
	other.MustDo(t, "CONFIG", "SET", "tracking-table-max-keys", "1")
	if n := tracked(); n != "1" {
		t.Errorf("%s keys are tracked, want 1", n)
	}
	for range 3 {
		r, err := c.Read()
		if err != nil || r.Type != '>' || r.Strings()[0] != "invalidate" {
			t.Fatalf("got %v, %v", r, err)
		}
	}
}
