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

// Bounds of the number of entries kept behind a snapshot.
const (
	minTrailing = 8
	maxTrailing = 1 << 20
	scarceShare = 4 // of what is usually kept, if space is scarce
)

const (
	snapshotRetry = 10 * time.Second // after one that failed
	snapshotBound = 10 * time.Minute
)

// reliefShare of the mark is the least that a snapshot must free before one is made only to get
// space.
const reliefShare = 8

// errBusy is why a second snapshot is refused while one is made.
var errBusy = errors.New("a snapshot is being made already")

// errNoSpace is why no snapshot is made: it could use up the space that the log needs.
var errNoSpace = errors.New("no snapshot: too little space is free on the disk")

// Work behind the last snapshot that leads to another one: about 10 s, and ten times of what a
// snapshot costs.
const (
	snapshotWork = 10_000_000_000
	workPerByte  = 10 // of the dataset
)

// compaction makes snapshots, behind which raft cuts the log: when the log has grown by enough
// bytes or its entries took much work, when space is scarce, and on request. It is safe for
// concurrent use.
type compaction struct {
	host   *host
	store  *datadir.Dir
	space  *datadir.Space
	leader *leadership

	mu     sync.Mutex
	busy   bool
	notYet time.Duration // clock.Mono before which the next one is not tried
	stats  SnapshotStats

	little atomic.Bool   // little of the log was kept behind the last snapshot
	worked atomic.Uint64 // LogConfig.Work at the last snapshot
	before raftlog.Stats // at the last snapshot; for the goroutine that has made busy true
}

func (c *compaction) figures() SnapshotStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.stats
	s.Running = c.busy
	return s
}

// begin reports whether a snapshot may begin now, and if so marks one as under way.
func (c *compaction) begin(now time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.busy || now < c.notYet {
		return false
	}
	c.busy = true
	return true
}

// inTurn is by how many bytes the log of a node may grow until its next snapshot, most for the first one of a
// cluster. The others take less, so that they seldom make snapshots at the same time. While one node is
// slower because of that, the others are a majority.
func inTurn(most int64, place int) int64 { return most - most/8*int64(place%3) }

// placeOf is the place of a node in raft's configuration, 0 if it has none. It does not wait.
func placeOf(id string, r *raft.Raft) int {
	f := r.GetConfiguration()
	if f.Error() != nil {
		return 0
	}
	return max(0, slices.IndexFunc(f.Configuration().Servers, func(s raft.Server) bool { return string(s.ID) == id }))
}

func (c *compaction) ended(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.busy = false
	c.stats.LastErr = err
	if err != nil {
		c.stats.Failed++
		c.notYet = clock.Mono() + snapshotRetry
		return
	}
	c.stats.Made++
}

// fits says why there is no space for a snapshot, nil if there is.
func (c *compaction) fits() error {
	if need := c.host.cfg.Log.DatasetBytes(); !c.space.Fits(need) {
		return fmt.Errorf("%w: it may need %d bytes", errNoSpace, need)
	}
	return nil
}

// consider makes a snapshot in the background if it is time for one.
func (c *compaction) consider(r *raft.Raft) {
	if c.due(r) && c.begin(clock.Mono()) {
		c.makeIf(r, c.fits())
	}
}

// due reports whether the log behind the last snapshot has grown by enough, or would take a start
// long to apply.
func (c *compaction) due(r *raft.Raft) bool {
	dataset := c.host.cfg.Log.DatasetBytes()
	return c.store.Logs.Stats().SinceSnapshot >= inTurn(max(c.host.cfg.Log.SnapshotBytes, dataset), placeOf(c.host.cfg.NodeID, r)) ||
		c.host.cfg.Log.Work()-c.worked.Load() >= uint64(max(snapshotWork, workPerByte*dataset))
}

// relieve makes space while it is scarce. It removes the older snapshot, and makes a new one if
// that frees enough of the log or of the last snapshot. For the goroutine of space only.
func (c *compaction) relieve() {
	r := c.leader.raftNode()
	if r == nil {
		return
	}
	if err := c.store.Snapshots.RemoveOld(); err != nil {
		c.host.log.Warn("an old snapshot cannot be removed", "err", err)
	}
	if c.host.cfg.Log.Keep > 0 && c.store.Logs.Trim() != nil {
		return // the node stops
	}
	need := c.host.cfg.Log.DatasetBytes()
	worth := c.space.Threshold() / reliefShare
	if c.space.Level() == datadir.SpaceOK {
		worth = max(worth, need/4) // this is no emergency
	}
	if c.frees(need) < worth || !c.begin(clock.Mono()) {
		return
	}
	var err error
	if !c.space.Borrow(need) {
		err = c.fits()
	}
	c.makeIf(r, err)
}

// frees is how many bytes a snapshot of need bytes would free.
func (c *compaction) frees(need int64) int64 {
	free := c.store.Logs.Stats().SinceSnapshot
	if !c.little.Load() {
		free += c.host.cfg.Log.TrailingBytes
	}
	if list, err := c.store.Snapshots.List(); err == nil && len(list) > 0 && need < list[0].Size/2 {
		free += list[0].Size - need
	}
	return free
}

// makeIf makes a snapshot in the background unless noSpace is an error. begin has returned true.
func (c *compaction) makeIf(r *raft.Raft, noSpace error) {
	if noSpace != nil {
		c.host.log.Warn("the log is not cut", "err", noSpace)
		c.ended(noSpace)
		return
	}
	c.make(r, maxTrailing, func(error) {})
}

// Snapshot makes a snapshot and cuts the log behind it. If there is nothing new since the last one,
// that is success. If ctx ends before, the snapshot is still made.
func (n *Node) Snapshot(ctx context.Context) error { return n.compaction.request(ctx) }

func (c *compaction) request(ctx context.Context) error {
	r := c.leader.raftNode()
	switch {
	case c.host.ctx.Err() != nil:
		return errClosed
	case r == nil:
		return errors.New("no snapshot: the cluster is not formed yet")
	}
	if err := c.fits(); err != nil {
		return err
	}
	if !c.begin(1<<63 - 1) {
		return errBusy
	}
	done := make(chan error, 1)
	// Cutting at least the first entry makes an empty node begin with this snapshot. That is how an
	// operator gets a rebuilt node past an entry that crashes it.
	limit := int64(min(r.AppliedIndex(), maxTrailing)) - 1
	c.make(r, limit, func(err error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-c.host.ctx.Done():
		return errClosed
	}
}

// make makes a snapshot in the background, and keeps at most limit entries before it. begin has
// returned true.
func (c *compaction) make(r *raft.Raft, limit int64, done func(error)) {
	began := clock.Mono()
	grown, worked := c.store.Logs.Stats().SinceSnapshot, c.host.cfg.Log.Work()
	scarce := c.space.Scarce()
	c.setTrailing(scarce, limit)
	c.host.background(snapshotBound, func() error { return r.Snapshot().Error() }, func(err error) {
		if errors.Is(err, raft.ErrNothingNewToSnapshot) {
			err = nil
		}
		took := clock.Mono() - began
		if err == nil {
			c.store.Logs.Snapshotted(grown)
			c.little.Store(scarce)
			c.worked.Store(worked)
			c.host.log.Info("snapshot made", "took", took, "log_bytes", grown)
		} else if !errors.Is(err, errClosed) {
			c.host.log.Warn("cannot make a snapshot", "err", err)
		}
		c.ended(err)
		if c.host.cfg.Observe.Snapshot != nil {
			c.host.cfg.Observe.Snapshot(took, err)
		}
		done(err)
	})
}

// setTrailing sets how many entries raft keeps behind the next snapshot. They are about
// TrailingBytes, or a part of that if space is scarce, if they are as large as those since the last
// snapshot.
func (c *compaction) setTrailing(scarce bool, limit int64) {
	trailing := c.host.cfg.Log.TrailingBytes
	if scarce {
		trailing /= scarceShare
	}
	now, before := c.store.Logs.Stats(), c.before
	c.before = now
	keep := int64(maxTrailing)
	if entries, size := now.Entries-before.Entries, now.Bytes-before.Bytes; entries > 0 && size > 0 {
		keep = trailing / max(1, int64(size/entries))
	}
	c.leader.reconfigure(func(rc *raft.ReloadableConfig) {
		rc.TrailingLogs = uint64(max(min(keep, limit), minTrailing))
	})
}
