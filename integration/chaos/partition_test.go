package chaos_test

import (
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/partition"
)

// P1: Holdfast loses no acknowledged write when the master and some of its clients are partitioned
// from the majority.
func TestPartitionLosesNoWritesInHoldfast(t *testing.T) {
	t.Parallel()
	if !testkit.Sandbox(t) {
		return
	}
	if lost := writesLostInPartition(t, partition.StartHoldfast(t, "")); lost > 0 {
		t.Errorf("%d acknowledged writes were lost", lost)
	}
}

// Redis loses writes in the same scenario, which shows that the scenario can detect a loss.
func TestPartitionLosesWritesInRedis(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	if !testkit.Sandbox(t) {
		return
	}
	if writesLostInPartition(t, partition.StartRedis(t, "redis-server")) == 0 {
		t.Error("no acknowledged write was lost")
	}
}

// Redis still loses writes with the strictest settings that tolerate a node failure.
func TestPartitionLosesWritesInRedisWithMinReplicas(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	if !testkit.Sandbox(t) {
		return
	}
	if writesLostInPartition(t, partition.StartRedis(t, "redis-server", "--min-replicas-to-write", "1", "--min-replicas-max-lag", "1")) == 0 {
		t.Error("no acknowledged write was lost")
	}
}

// writesLostInPartition returns the number of acknowledged writes that s loses in a partition.
func writesLostInPartition(t *testing.T, s partition.System) int {
	t.Helper()
	acknowledged, lost := s.IsolateMaster(t, harness.Pick(0, 10*time.Second))
	t.Logf("lost %d of %d acknowledged writes", lost, acknowledged)
	return lost
}
