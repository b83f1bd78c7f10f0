package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Limits on the number of trailing entries retained after a snapshot.
const (
	minTrailing = 8
	maxTrailing = 1 << 20
	scarceShare = 4 // the trailing log shrinks by this factor while space is scarce
)

const (
	snapshotRetry   = 10 * time.Second // delay before retrying a failed snapshot
	snapshotTimeout = 10 * time.Minute
)

// When the only goal is to reclaim space, a snapshot must free at least 1/reclaimShare of the
// low-space threshold.
const reclaimShare = 8

var errNoSpace = errors.New("not enough disk space for a snapshot")

// A snapshot is triggered once replaying the log would take about 10 s or ten times as long as
// taking the snapshot, whichever is longer.
const (
	snapshotWork = 10_000_000_000
	workPerByte  = 10 // work units needed to snapshot one byte of the dataset
)

// compaction takes the snapshots that let Raft truncate the log. It takes one when the log has
// become large or expensive to replay, when space is scarce, or on request. It is safe for
// concurrent use.
type compaction struct {
	host   *host
	store  *datadir.Dir
	space  *datadir.Space
	leader *leadership

	busy chan struct{} // a semaphore of capacity 1, held while a snapshot is in progress

	mu      sync.Mutex
	retryAt time.Duration // earliest time of the next attempt (clock.Mono)
	stats   SnapshotStats

	shortTrail atomic.Bool   // the last snapshot retained a shortened trailing log
	lastWork   atomic.Uint64 // LogConfig.Work at the last snapshot
	lastStats  raftlog.Stats // log stats at the last snapshot; owned by the goroutine that holds busy
}

func (c *compaction) statistics() SnapshotStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.stats
	s.Running = len(c.busy) > 0
	return s
}

// tryStart reports whether an automatic snapshot may start now, and if so acquires c.busy.
func (c *compaction) tryStart() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if clock.Mono() < c.retryAt {
		return false
	}
	select {
	case c.busy <- struct{}{}:
		return true
	default:
		return false
	}
}

// staggered returns the snapshot threshold for the node at the given position in the configuration.
// Different thresholds make simultaneous snapshots unlikely, so while a snapshot slows down one
// node, the others can form a quorum.
func staggered(limit int64, position int) int64 { return limit - limit/8*int64(position%3) }

// positionOf returns a node's position in the Raft configuration, or 0. It does not block.
func positionOf(id string, r *raft.Raft) int {
	f := r.GetConfiguration()
	if f.Error() != nil {
		return 0
	}
	return max(0, slices.IndexFunc(f.Configuration().Servers, func(s raft.Server) bool { return string(s.ID) == id }))
}

func (c *compaction) finish(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	<-c.busy
	c.stats.LastErr = err
	if err != nil {
		c.stats.Failed++
		c.retryAt = clock.Mono() + snapshotRetry
		return
	}
	c.stats.Created++
}

func (c *compaction) checkSpace() error {
	if need := c.host.cfg.Log.DatasetBytes(); !c.space.Fits(need) {
		return fmt.Errorf("%w: up to %d bytes may be needed", errNoSpace, need)
	}
	return nil
}

func (c *compaction) maybeSnapshot(r *raft.Raft) {
	if c.needed(r) && c.tryStart() {
		c.snapshotUnless(r, c.checkSpace())
	}
}

// needed reports whether a snapshot is needed because the log since the last one is too large or
// too slow to replay.
func (c *compaction) needed(r *raft.Raft) bool {
	dataset := c.host.cfg.Log.DatasetBytes()
	return c.store.Logs.Stats().SinceSnapshot >= staggered(max(c.host.cfg.Log.SnapshotBytes, dataset), positionOf(c.host.cfg.NodeID, r)) ||
		c.host.cfg.Log.Work()-c.lastWork.Load() >= uint64(max(snapshotWork, workPerByte*dataset))
}

// reclaim frees disk space by removing old snapshots. It also takes a new snapshot if truncating
// the log and replacing the last snapshot would free enough space. Only Space.Run may call it.
func (c *compaction) reclaim() {
	r := c.leader.raftNode()
	if r == nil {
		return
	}
	if err := c.store.Snapshots.RemoveOld(); err != nil {
		c.host.log.Warn("failed to remove old snapshot", "err", err)
	}
	if c.host.cfg.Log.Retention > 0 && c.store.Logs.Trim() != nil {
		return // the node is stopping
	}
	need := c.host.cfg.Log.DatasetBytes()
	minGain := c.space.Threshold() / reclaimShare
	if c.space.Level() == datadir.SpaceOK {
		minGain = max(minGain, need/4) // space is not low yet, so require a larger gain
	}
	if c.reclaimable(need) < minGain || !c.tryStart() {
		return
	}
	var err error
	if !c.space.Borrow(need) {
		err = c.checkSpace()
	}
	c.snapshotUnless(r, err)
}

// reclaimable returns how many bytes would be freed by taking a snapshot of the given size.
func (c *compaction) reclaimable(need int64) int64 {
	free := c.store.Logs.Stats().SinceSnapshot
	if !c.shortTrail.Load() {
		free += c.host.cfg.Log.TrailingBytes
	}
	if list, err := c.store.Snapshots.List(); err == nil && len(list) > 0 && need < list[0].Size/2 {
		free += list[0].Size - need
	}
	return free
}

// snapshotUnless starts a snapshot unless noSpace is non-nil. The caller must hold c.busy.
func (c *compaction) snapshotUnless(r *raft.Raft, noSpace error) {
	if noSpace != nil {
		c.host.log.Warn("failed to compact the log", "err", noSpace)
		c.finish(noSpace)
		return
	}
	c.snapshot(r, maxTrailing, func(error) {})
}

// Snapshot takes a snapshot and truncates the log. It is not an error if nothing has changed since
// the last snapshot. If a snapshot is in progress, Snapshot waits for it and then takes another,
// which includes the latest writes. Canceling ctx does not abort a snapshot.
func (n *Node) Snapshot(ctx context.Context) error {
	c := n.compaction
	r := c.leader.raftNode()
	switch {
	case c.host.ctx.Err() != nil:
		return errClosed
	case r == nil:
		return errors.New("cannot take a snapshot before the cluster is bootstrapped")
	}
	select {
	case c.busy <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	case <-c.host.ctx.Done():
		return errClosed
	}
	if err := c.checkSpace(); err != nil {
		<-c.busy
		return err
	}
	done := make(chan error, 1)
	// Truncate at least the first entry, so that an empty node must start from this snapshot. This
	// lets an operator rebuild a node without replaying an entry that makes the process crash.
	limit := int64(min(r.AppliedIndex(), maxTrailing)) - 1
	c.snapshot(r, limit, func(err error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-c.host.ctx.Done():
		return errClosed
	}
}

// snapshot takes a snapshot in the background and retains at most limit trailing entries. The
// caller must hold c.busy.
func (c *compaction) snapshot(r *raft.Raft, limit int64, done func(error)) {
	start := clock.Mono()
	grown, worked := c.store.Logs.Stats().SinceSnapshot, c.host.cfg.Log.Work()
	scarce := c.space.Scarce()
	c.setTrailing(scarce, limit)
	c.host.background(snapshotTimeout, func() error { return r.Snapshot().Error() }, func(err error) {
		if errors.Is(err, raft.ErrNothingNewToSnapshot) {
			err = nil
		}
		took := clock.Mono() - start
		if err == nil {
			c.store.Logs.Snapshotted(grown)
			c.shortTrail.Store(scarce)
			c.lastWork.Store(worked)
			c.host.log.Info("snapshot created", "took", took, "log_bytes", grown)
		} else if !errors.Is(err, errClosed) {
			c.host.log.Warn("snapshot failed", "err", err)
		}
		c.finish(err)
		if c.host.cfg.Observe.Snapshot != nil {
			c.host.cfg.Observe.Snapshot(took, err)
		}
		done(err)
	})
}

// setTrailing sets the number of entries that Raft retains after the next snapshot. It aims for
// TrailingBytes, or a fraction of that if space is scarce, based on the average entry size since
// the last snapshot.
func (c *compaction) setTrailing(scarce bool, limit int64) {
	trailing := c.host.cfg.Log.TrailingBytes
	if scarce {
		trailing /= scarceShare
	}
	now, before := c.store.Logs.Stats(), c.lastStats
	c.lastStats = now
	keep := int64(maxTrailing)
	if entries, size := now.Entries-before.Entries, now.Bytes-before.Bytes; entries > 0 && size > 0 {
		keep = trailing / max(1, int64(size/entries))
	}
	c.leader.reconfigure(func(rc *raft.ReloadableConfig) {
		rc.TrailingLogs = uint64(max(min(keep, limit), minTrailing))
	})
}
