// Package raftlog implements Raft's persistent storage: the log, the term and vote, and snapshots.
// All data is checksummed, and nothing is written after the first I/O error. The package treats log
// entries as opaque and does not communicate with other nodes.
package raftlog

import (
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/durable"
)

// entryOverhead is the number of bytes by which an entry may exceed Config.MaxBytes, so that Raft's
// own entries, such as configuration changes, always fit.
const entryOverhead = 64 << 10

// Config configures a Log. The callbacks run on Raft's goroutines; all but Fail may be nil.
type Config struct {
	MaxBytes  int64         // maximum command size
	SlowAfter time.Duration // latency above which an append counts as slow
	Clock     clock.Clock

	Fail     func(error)            // stops the node; may be called more than once
	Check    func(cmd []byte) error // returns an error if this release cannot apply cmd
	Appended func(took time.Duration)
	// Slow is called if more than one append in a thousand is slow.
	Slow func(took time.Duration)
	// Configuration is called before Raft adopts a configuration.
	Configuration func(index uint64, c raft.Configuration)
	// OnTruncate is called with the first index to be removed, before the log's tail is truncated.
	OnTruncate func(first uint64)
	// Oldest returns the index of the first entry to retain on disk even if Raft no longer needs
	// it; see retention.go. If Oldest is nil, no extra entries are retained.
	Oldest func() uint64
	// TrimBatch limits how many entries are removed at a time, because appends wait for each
	// removal. Zero means no limit.
	TrimBatch uint64

	// Pacer observes the appends and paces the reads for lagging followers. It may be nil.
	Pacer *durable.Pacer
	// Replicating reports whether a read of the entry at index must be for a follower, in which
	// case it may be delayed.
	Replicating func(index uint64) bool

	// These callbacks let a leader replicate entries before they reach its own disk, provided that
	// it cannot commit alone. If the callbacks are nil, every append waits for the disk.
	Leads       func() bool // reports whether this node is the Raft leader
	NeedsOthers func() bool // reports whether every quorum includes another node
}

// Log implements raft.LogStore. It records append statistics, caches recent entries, and writes
// asynchronously where that is safe (see writebehind.go). The first error stops the node, because
// the disk's contents are unknown after a failed fsync. A Log is safe for concurrent use.
type Log struct {
	cfg    Config
	disk   Store
	cache  *cache
	behind writeBehind
	hidden atomic.Uint64       // index of the last entry that Raft no longer needs; 0 if unknown
	paced  [1024]atomic.Uint64 // recently paced indexes, by index modulo the length; see paceCatchUp

	started     atomic.Bool  // Raft's goroutines may be running
	failed      atomic.Bool  // an operation failed; no further writes are allowed
	appendStart atomic.Int64 // clock.Boot when the append in progress started; 0 if none
	size        atomic.Int64 // command bytes in the most recent append

	mu struct {
		sync.Mutex
		Stats
		recent   latencies
		lastSlow uint64 // value of Appends at the last slow append
	}
}

// Stats holds statistics about log appends.
type Stats struct {
	Appends, Entries uint64
	Bytes            uint64        // command bytes appended
	Slow             uint64        // appends that took longer than Config.SlowAfter
	Outstanding      time.Duration // age of the append in progress; 0 if none
	SinceSnapshot    int64         // command bytes not covered by a snapshot
}

var (
	_ raft.LogStore          = (*Log)(nil)
	_ raft.MonotonicLogStore = (*Log)(nil)
)

// New returns a Log that takes ownership of the given store.
func New(disk Store, cfg Config) *Log {
	return &Log{cfg: cfg, disk: disk, cache: newCache(cacheEntries, cacheBytes)}
}

// Close closes the store. No other call may be in progress.
func (l *Log) Close() error { return l.disk.Close() }

// Start signals that Raft's goroutines may now call the log. From then on a failed read terminates
// the calling goroutine, because Raft would panic on the error.
func (l *Log) Start() { l.started.Store(true) }

// IsMonotonic tells Raft that the log cannot have gaps, so Raft removes all entries when it
// installs a snapshot.
func (l *Log) IsMonotonic() bool { return true }

// FirstIndex returns the first index visible to Raft, or 0 if the log is empty.
func (l *Log) FirstIndex() (uint64, error) {
	first, err := l.disk.FirstIndex()
	if first > 0 {
		first = max(first, l.hidden.Load()+1)
	}
	return first, err
}

// LastIndex returns the index of the last entry, or 0 if the log is empty.
func (l *Log) LastIndex() (uint64, error) {
	if err := l.Await(math.MaxUint64); err != nil {
		return 0, err
	}
	return l.disk.LastIndex()
}

// GetLog reads an entry. If the entry is corrupt, the node stops.
func (l *Log) GetLog(index uint64, into *raft.Log) error { return l.get(index, into, true) }

// get is like GetLog, but verifies a cached command only if the caller needs its data.
func (l *Log) get(index uint64, into *raft.Log, needsData bool) error {
	if index <= l.hidden.Load() {
		if l.started.Load() {
			return raft.ErrLogNotFound // Raft compares errors with ==
		}
		// Raft is starting from an older snapshot than expected because the newer ones are corrupt.
		l.hidden.Store(index - 1)
	}
	// Only a leader may read entries that are not yet on disk, because a follower acknowledges any
	// entry that it finds in its log.
	var err error
	if l.behind.first.Load() != 0 && !l.cfg.Leads() {
		err = l.Await(index)
	}
	cached := err == nil && l.cache.get(index, into)
	switch {
	case cached && (needsData || into.Type != raft.LogCommand):
		err = Check(into, index)
	case !cached && err == nil:
		err = l.read(index, into)
	}
	if isNotFound(err) && !l.mustExist(index) {
		return raft.ErrLogNotFound // Raft compares errors with ==
	}
	if err != nil {
		return l.failRead(index, err)
	}
	if cached {
		return nil
	}
	if !l.started.Load() {
		return l.replay(into)
	}
	if !needsData { // the state machine needs the data, and must never be delayed
		l.paceCatchUp(into)
	}
	return nil
}

// paceCatchUp paces the disk read of e if it was for a lagging follower. Raft reads more entries
// than fit in an append and rereads the rest for the next one, so only the first read counts.
func (l *Log) paceCatchUp(e *raft.Log) {
	if l.cfg.Replicating == nil || !l.cfg.Replicating(e.Index) {
		return
	}

	previous := l.paced[e.Index%uint64(len(l.paced))].Swap(e.Index)
	if previous != e.Index {
		l.cfg.Pacer.Pace(len(e.Data))
	}
}

// failRead stops the node because an entry could not be read; see Start.
func (l *Log) failRead(index uint64, err error) error {
	err = l.fail(fmt.Errorf("read log entry %d: %w", index, err))
	if l.started.Load() {
		runtime.Goexit() // runs the deferred calls, including Raft's
	}
	return err
}

// mustExist reports whether the entry at index must be in the log, in which case its absence means
// corruption. This can be determined only during startup, when nothing truncates the log.
func (l *Log) mustExist(index uint64) bool {
	first, err := l.disk.FirstIndex()
	last, otherErr := l.disk.LastIndex()
	return err == nil && otherErr == nil && first <= index && index <= last && !l.started.Load()
}

// replay handles an entry that Raft reads at startup. It checks that this release can apply the
// entry and adds its size to SinceSnapshot.
func (l *Log) replay(e *raft.Log) error {
	if e.Type == raft.LogCommand && l.cfg.Check != nil {
		if err := l.cfg.Check(e.Data); err != nil {
			return l.fail(fmt.Errorf("log entry %d: %w", e.Index, err))
		}
	}
	l.reportConfiguration(e)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.SinceSnapshot += int64(len(e.Data))
	return nil
}

func (l *Log) reportConfiguration(e *raft.Log) {
	if e.Type == raft.LogConfiguration && l.cfg.Configuration != nil {
		l.cfg.Configuration(e.Index, raft.DecodeConfiguration(e.Data))
	}
}

// read waits for an entry to reach the disk and reads it. An entry that is truncated concurrently
// is reported as not found, because raft-wal v0.4.2 may close the segment file during the read.
func (l *Log) read(index uint64, into *raft.Log) error {
	if err := l.Await(index); err != nil {
		return err
	}
	err := l.disk.GetLog(index, into)
	if err == nil {
		return nil
	}
	if first, otherErr := l.disk.FirstIndex(); otherErr == nil && index < first {
		return raft.ErrLogNotFound
	}
	return err
}

// StoreLog appends one entry.
func (l *Log) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs appends entries. It returns once they are on disk, except that it may return earlier on
// a leader (see writebehind.go). There is no timeout, because an abandoned append that completed
// later would corrupt the log.
func (l *Log) StoreLogs(entries []*raft.Log) error {
	if l.failed.Load() {
		return errBroken
	}
	for _, e := range entries {
		// Entries were verified on receipt, so a mismatch here means that memory is corrupt.
		if err := checkSigned(e); err != nil {
			return l.fail(fmt.Errorf("append log entry %d: %w", e.Index, err))
		}
		if n := int64(len(e.Data)); n > l.cfg.MaxBytes+entryOverhead {
			return l.fail(fmt.Errorf("log entry %d is %d bytes, which exceeds the limit of %d", e.Index, n, l.cfg.MaxBytes))
		}
		l.reportConfiguration(e)
	}
	Sign(entries)
	size := dataSize(entries)
	async := l.mayWriteBehind(entries)
	if async {
		l.cache.add(entries)
		if l.behind.enqueue(entries, size, l.flush) {
			return nil
		}
	}
	if err := l.Await(math.MaxUint64); err != nil {
		return err
	}
	if err := l.write(entries, size); err != nil {
		return err
	}
	if !async { // async entries are already cached, and adding them again would clear the cache
		l.cache.add(entries)
	}
	return nil
}

// write appends entries to the store. size is the total length of their data.
func (l *Log) write(entries []*raft.Log, size int64) error {
	if l.failed.Load() {
		return errBroken
	}
	l.size.Store(size)
	l.appendStart.Store(int64(l.cfg.Clock.Boot()))
	l.cfg.Pacer.BeginAppend()
	start := clock.Mono()
	err := l.disk.StoreLogs(entries)
	took := clock.Mono() - start
	l.cfg.Pacer.EndAppend(size, took)
	l.appendStart.Store(0)
	if err != nil {
		return l.fail(fmt.Errorf("append to the log: %w", err))
	}
	if l.cfg.Appended != nil {
		l.cfg.Appended(took)
	}
	if l.record(len(entries), size, took) && l.cfg.Slow != nil {
		l.cfg.Slow(took)
	}
	return nil
}

// record updates the statistics for an append. It reports whether the append was slow and at least
// one other of the last thousand appends was too.
func (l *Log) record(entries int, size int64, took time.Duration) (slow bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.Appends++
	l.mu.Entries += uint64(entries)
	l.mu.Bytes += uint64(size)
	l.mu.recent.add(took)
	l.mu.SinceSnapshot += size
	if took <= l.cfg.SlowAfter {
		return false
	}
	l.mu.Slow++
	slow = l.mu.lastSlow != 0 && l.mu.Appends-l.mu.lastSlow < 1000
	l.mu.lastSlow = l.mu.Appends
	return slow
}

// DeleteRange removes the entries from first to last, inclusive.
func (l *Log) DeleteRange(first, last uint64) error {
	if l.failed.Load() {
		return errBroken
	}
	if err := l.Await(last); err != nil {
		return err
	}
	end, err := l.disk.LastIndex()
	if err == nil && last < end {
		return l.hide(last)
	}
	l.cache.clear()
	if err == nil && l.cfg.OnTruncate != nil {
		l.cfg.OnTruncate(first)
	}
	if first <= l.hidden.Load()+1 { // no visible entries remain, so the hidden ones are useless
		first = min(first, 1)
		l.hidden.Store(0)
	}
	return l.remove(first, last)
}

func (l *Log) remove(first, last uint64) error {
	if err := l.disk.DeleteRange(first, last); err != nil {
		return l.fail(fmt.Errorf("delete log entries %d to %d: %w", first, last, err))
	}
	return nil
}

var errBroken = errors.New("an earlier write failed")

// fail stops the node and returns err. Nothing is written afterward, because an fsync that follows
// a failed one may succeed even though the earlier data was lost.
func (l *Log) fail(err error) error {
	l.failed.Store(true)
	l.cfg.Fail(err)
	return err
}

// Outstanding returns the age of the append in progress, or 0 if there is none.
func (l *Log) Outstanding() time.Duration {
	since := l.appendStart.Load()
	if since == 0 {
		return 0
	}
	return l.cfg.Clock.Boot() - time.Duration(since)
}

// Stalled reports whether the append in progress has taken longer than limit, after allowing for
// the time that a slow disk needs to write its data.
func (l *Log) Stalled(limit time.Duration) bool {
	const slowDisk = 32 << 20 // bytes per second
	return l.Outstanding() > limit+time.Duration(l.size.Load())*time.Second/slowDisk
}

// Stats returns the append statistics.
func (l *Log) Stats() Stats {
	outstanding := l.Outstanding()
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.mu.Stats
	s.Outstanding = outstanding
	return s
}

// LatencyP999 returns the 99.9th percentile latency of the last 2,000 appends.
func (l *Log) LatencyP999() time.Duration {
	l.mu.Lock()
	last := l.mu.recent
	l.mu.Unlock()
	return last.p999()
}

// Snapshotted records that a snapshot has covered the given number of command bytes.
func (l *Log) Snapshotted(bytes int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.SinceSnapshot = max(0, l.mu.SinceSnapshot-bytes)
}

type latencies struct {
	ring [2000]time.Duration
	n    uint64 // total number of samples added
}

func (l *latencies) add(d time.Duration) {
	l.ring[l.n%uint64(len(l.ring))] = d
	l.n++
}

func (l *latencies) p999() time.Duration {
	n := min(int(l.n), len(l.ring))
	if n == 0 {
		return 0
	}
	const perMille = 1000
	sorted := slices.Sorted(slices.Values(l.ring[:n]))
	return sorted[n-1-n/perMille]
}
