// Package compaction keeps the Raft log within bounds. It decides when to take a snapshot, and
// which snapshots and entries to retain afterward.
package compaction

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/host"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Limits on the number of trailing entries retained after a snapshot.
const (
	MinTrailing = 8
	maxTrailing = 1 << 20
	scarceShare = 4 // the trailing log shrinks by this factor while space is scarce
)

const (
	snapshotRetry   = 10 * time.Second // delay before retrying a failed snapshot
	snapshotTimeout = maxYield + 10*time.Minute
	maxYield        = 5 * time.Minute // how long a snapshot yields to the log
)

// When the only goal is to reclaim space, a snapshot must free at least 1/reclaimShare of the
// low-space threshold.
const reclaimShare = 8

var errNoSpace = errors.New("not enough disk space for a snapshot")

// A snapshot is triggered once executing the logged commands again would take about 10 s or as long
// as taking the snapshot, whichever is longer.
const (
	snapshotWork = 10_000_000_000
	workPerByte  = 10 // work units needed to snapshot one byte of the dataset
)

// A node that is shutting down has a lower threshold, and also counts the cost of reading the log.
const (
	negligibleReplay = 500 * time.Millisecond
	workPerEntry     = 30_000
)

// Config says when to take snapshots and how much history to retain.
type Config struct {
	SnapshotBytes int64 // log growth that triggers a snapshot; default 512 MiB
	TrailingBytes int64 // log size retained after a snapshot for slow followers; default 128 MiB
	// Retention is how long old snapshots and log entries are retained for point-in-time recovery,
	// if free space allows. If it is 0, the node retains only what it needs to run.
	Retention time.Duration
	Times     TimeReader // required for Retention and Compactor.Horizon
	// DatasetBytes returns the approximate snapshot size. The log must grow by at least that much
	// to trigger a snapshot. It is called from a background goroutine.
	DatasetBytes func() int64
	// Work returns the total cost of the entries applied so far, including those replayed at
	// startup. A million units take about a millisecond. A large amount of work triggers a snapshot
	// even if the log is short, because a restart would have to repeat that work. Work is called
	// from a background goroutine.
	Work func() uint64
	// MemoryScarce reports whether the node is approaching its memory limit. It may be nil.
	MemoryScarce func() bool
}

// Compactor takes the snapshots that let Raft truncate the log. It takes one when the log has
// become large or expensive to replay, when space is scarce, or on request. It is safe for
// concurrent use.
type Compactor struct {
	host    *host.Host
	store   *datadir.Dir
	space   *datadir.Space
	cfg     Config
	observe func(took time.Duration, err error)

	busy chan struct{} // a semaphore of capacity 1, held while a snapshot is in progress

	mu      sync.Mutex
	retryAt time.Duration // earliest time of the next attempt (clock.Mono)
	stats   Stats

	hurried    atomic.Int32 // number of calls to Hurry that are in effect
	yieldUntil atomic.Int64 // when the latest snapshot becomes urgent (clock.Mono)

	shortTrail atomic.Bool   // the last snapshot retained a shortened trailing log
	lastWork   atomic.Uint64 // Config.Work at the last snapshot
	lastStats  raftlog.Stats // log stats at the last snapshot; owned by the goroutine that holds busy
}

// New returns a Compactor and configures retention in the stores. It must be called before Raft
// starts. If observe is not nil, it is called after each snapshot.
func New(h *host.Host, store *datadir.Dir, space *datadir.Space, cfg Config, observe func(took time.Duration, err error)) (*Compactor, error) {
	c := &Compactor{host: h, store: store, space: space, cfg: cfg, observe: observe, busy: make(chan struct{}, 1)}
	return c, c.initRetention()
}

// Stats returns the current statistics.
func (c *Compactor) Stats() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.stats
	s.Running = c.Running()
	return s
}

// Running reports whether a snapshot is in progress, whatever triggered it.
func (c *Compactor) Running() bool { return len(c.busy) > 0 }

// Urgent reports whether background I/O must run at full speed instead of yielding to the log.
// That is the case at shutdown, and if the node cannot afford to prolong a snapshot: until the
// snapshot is complete, overwritten values stay in memory and the log cannot be truncated.
func (c *Compactor) Urgent() bool {
	switch {
	case c.hurried.Load() > 0 || c.host.Ctx.Err() != nil:
		return true
	case !c.Running():
		return false
	case c.cfg.MemoryScarce != nil && c.cfg.MemoryScarce():
		return true
	}
	return c.space.Scarce() || clock.Mono() > time.Duration(c.yieldUntil.Load())
}

// Hurry makes Urgent return true until the returned function is called, which must happen once.
func (c *Compactor) Hurry() (end func()) {
	c.hurried.Add(1)
	return func() { c.hurried.Add(-1) }
}

// tryStart reports whether an automatic snapshot may start now, and if so acquires c.busy.
func (c *Compactor) tryStart() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return clock.Mono() >= c.retryAt && c.tryAcquire()
}

func (c *Compactor) tryAcquire() bool {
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

func (c *Compactor) record(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		c.stats.Created++
		return
	}

	c.retryAt = clock.Mono() + snapshotRetry
	if !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		c.stats.Failed++
	}
}

func (c *Compactor) checkSpace() error {
	if need := c.cfg.DatasetBytes(); !c.space.Fits(need) {
		return fmt.Errorf("%w: up to %d bytes may be needed", errNoSpace, need)
	}
	return nil
}

// MaybeSnapshot starts a snapshot in the background if one is due.
func (c *Compactor) MaybeSnapshot(r *raft.Raft) {
	// After a restart, there is nothing to snapshot until an entry is known to be committed.
	if r.CommitIndex() > 0 && c.needed(r) && c.tryStart() {
		c.snapshotUnless(r, c.checkSpace())
	}
}

// needed reports whether a snapshot is needed because the log since the last one is too large or
// too slow to replay.
func (c *Compactor) needed(r *raft.Raft) bool {
	dataset := c.cfg.DatasetBytes()
	return c.store.Logs.Stats().SinceSnapshot >= staggered(max(c.cfg.SnapshotBytes, dataset), positionOf(c.host.ID, r)) ||
		c.cfg.Work()-c.lastWork.Load() >= uint64(max(snapshotWork, workPerByte*dataset))
}

// ShortensRestart reports whether a snapshot would probably finish within limit, and would save
// more time at the next startup than it takes. It does not access the disk, which may be hung.
func (c *Compactor) ShortensRestart(limit time.Duration) bool {
	r := c.host.Raft()
	if r == nil {
		return false
	}

	snapshotIndex, _ := strconv.ParseUint(r.Stats()["last_snapshot_index"], 10, 64) // always a number
	entries := max(r.AppliedIndex(), snapshotIndex) - snapshotIndex

	// A unit of work takes about a nanosecond.
	replayTime := time.Duration(entries*workPerEntry + c.cfg.Work() - c.lastWork.Load())
	snapshotTime := time.Duration(workPerByte * c.cfg.DatasetBytes())
	return snapshotTime <= limit && replayTime >= max(snapshotTime, negligibleReplay)
}

// Reclaim frees disk space by removing old snapshots. It also takes a new snapshot if truncating
// the log and replacing the last snapshot would free enough space. Only Space.Run may call it.
func (c *Compactor) Reclaim() {
	r := c.host.Raft()
	if r == nil {
		return
	}
	if err := c.store.Snapshots.RemoveOld(); err != nil {
		c.host.Log.Warn("failed to remove old snapshot", "err", err)
	}
	if c.cfg.Retention > 0 && c.store.Logs.Trim() != nil {
		return // the node is stopping
	}
	need := c.cfg.DatasetBytes()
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
func (c *Compactor) reclaimable(need int64) int64 {
	free := c.store.Logs.Stats().SinceSnapshot
	if !c.shortTrail.Load() {
		free += c.cfg.TrailingBytes
	}
	if list, err := c.store.Snapshots.List(); err == nil && len(list) > 0 && need < list[0].Size/2 {
		free += list[0].Size - need
	}
	return free
}

// snapshotUnless starts a snapshot unless noSpace is non-nil. The caller must hold c.busy.
func (c *Compactor) snapshotUnless(r *raft.Raft, noSpace error) {
	if noSpace != nil {
		c.host.Log.Warn("failed to compact the log", "err", noSpace)
		c.record(noSpace)
		<-c.busy
		return
	}
	c.snapshot(r, maxTrailing, func(error) {})
}

// Snapshot takes a snapshot and truncates the log. It is not an error if nothing has changed since
// the last snapshot. If a snapshot is in progress, Snapshot waits for it and then takes another,
// which includes the latest writes. Canceling ctx does not abort a snapshot.
func (c *Compactor) Snapshot(ctx context.Context) error {
	select {
	case c.busy <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	case <-c.host.Ctx.Done():
		return host.ErrStopped
	}
	done := make(chan error, 1)
	if err := c.startRequested(func(err error) { done <- err }); err != nil {
		return err
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-c.host.Ctx.Done():
		return host.ErrStopped
	}
}

// Start is like Snapshot, but does not wait and only logs a failure. It returns false, without
// taking a snapshot, if one is in progress.
func (c *Compactor) Start() bool {
	if !c.tryAcquire() {
		return false
	}
	if err := c.startRequested(func(error) {}); err != nil {
		c.host.Log.Warn("snapshot failed", "err", err)
	}
	return true
}

// startRequested starts a snapshot on request. The caller must hold c.busy.
func (c *Compactor) startRequested(done func(error)) (err error) {
	r := c.host.Raft()
	switch {
	case c.host.Ctx.Err() != nil:
		err = host.ErrStopped
	case r == nil:
		err = errors.New("cannot take a snapshot before the cluster is bootstrapped")
	default:
		err = c.checkSpace()
	}
	if err != nil {
		<-c.busy
		return err
	}
	// Truncate at least the first entry, so that an empty node must start from this snapshot. This
	// lets an operator rebuild a node without replaying an entry that makes the process crash.
	c.snapshot(r, int64(min(r.AppliedIndex(), maxTrailing))-1, done)
	return nil
}

// snapshot takes a snapshot in the background and retains at most limit trailing entries. The
// caller must hold c.busy.
func (c *Compactor) snapshot(r *raft.Raft, limit int64, done func(error)) {
	start := clock.Mono()
	c.yieldUntil.Store(int64(start + maxYield))
	grown, worked := c.store.Logs.Stats().SinceSnapshot, c.cfg.Work()
	scarce := c.space.Scarce()
	c.setTrailing(scarce, limit)
	c.host.Background(snapshotTimeout, func() error { return r.Snapshot().Error() }, func(err error) {
		took := clock.Mono() - start
		c.record(err)

		switch {
		case errors.Is(err, raft.ErrNothingNewToSnapshot):
			// No entry has been applied since startup. The log was not compacted, so a snapshot
			// that is due stays due, but a request to save the current state is satisfied.
			err = nil
		case err == nil:
			c.store.Logs.Snapshotted(grown)
			c.shortTrail.Store(scarce)
			c.lastWork.Store(worked)
			c.host.Log.Info("snapshot created", "took", took, "log_bytes", grown)
		case !errors.Is(err, host.ErrStopped):
			c.host.Log.Warn("snapshot failed", "err", err)
		}

		if c.observe != nil {
			c.observe(took, err)
		}
		<-c.busy // released last, so that the result is visible once the snapshot has finished
		done(err)
	})
}

// setTrailing sets the number of entries that Raft retains after the next snapshot. It aims for
// TrailingBytes, or a fraction of that if space is scarce, based on the average entry size since
// the last snapshot.
func (c *Compactor) setTrailing(scarce bool, limit int64) {
	trailing := c.cfg.TrailingBytes
	if scarce {
		trailing /= scarceShare
	}
	now, before := c.store.Logs.Stats(), c.lastStats
	c.lastStats = now
	keep := int64(maxTrailing)
	if entries, size := now.Entries-before.Entries, now.Bytes-before.Bytes; entries > 0 && size > 0 {
		keep = trailing / max(1, int64(size/entries))
	}
	c.host.Reconfigure(func(rc *raft.ReloadableConfig) {
		rc.TrailingLogs = uint64(max(min(keep, limit), MinTrailing))
	})
}

// Stats describes the snapshots taken by this node.
type Stats struct {
	Created, Failed uint64
	Running         bool
}
