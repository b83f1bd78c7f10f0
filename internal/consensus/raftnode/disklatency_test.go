package raftnode

import (
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/host"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Status must not keep reporting the slow syncs of the last election after the disk has recovered.
func TestFastAppendClearsSlowVotes(t *testing.T) {
	d := diskLatency{host: host.New(host.Config{ElectionTimeout: time.Second}), cfg: &Config{}}
	d.mu.votes = slowRun{count: slowVoteRun, last: time.Second, at: clock.Mono()}
	if d.appended(time.Second); d.slowSync() == 0 {
		t.Error("a slow append cleared the slow votes")
	}
	if d.appended(time.Millisecond); d.slowSync() != 0 {
		t.Error("the disk still counts as slow after a fast append")
	}
}

// A single slow sync does not mark a disk as slow. A fast sync or a long pause clears the mark.
func TestOnlyRecentConsecutiveSlowSyncsCount(t *testing.T) {
	const threshold, slow = 60 * time.Millisecond, 100 * time.Millisecond
	var run slowRun
	for i, step := range []struct{ took, want time.Duration }{
		{slow, 0}, {slow, slow}, {threshold, 0}, {slow, 0}, {2 * slow, 2 * slow},
	} {
		run.add(step.took, threshold, 0)
		if got := run.latency(2, 0); got != step.want {
			t.Errorf("step %d: got %v, want %v", i, got, step.want)
		}
	}
	if got := run.latency(2, slowDiskExpiry+1); got != 0 {
		t.Errorf("after the expiry: got %v", got)
	}
}
