// Package raftlog keeps what raft stores on disk: the log, the term and the vote, and snapshots.
// Everything in the files has a checksum, and after the first error nothing more is written. The
// package does not know other nodes, nor what log entries mean.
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
)

// entryOverhead is how much larger than a command an entry may be, so that raft's own entries,
// such as configurations, fit as well.
const entryOverhead = 64 << 10

// Config is how a Log works. Callbacks may be nil, except Fail, and are called by raft's
// goroutines.
type Config struct {
	MaxBytes  int64         // largest command
	SlowAfter time.Duration // an append that takes longer is slow
	Clock     clock.Clock

	Fail          func(error)            // stops the node; called at most a few times
	Check         func(cmd []byte) error // why this release cannot apply a command
	Appended      func(took time.Duration)
	Slow          func(took time.Duration)                 // more than one append in a thousand is slow
	Configuration func(index uint64, c raft.Configuration) // raft is about to use it
	Cut           func(first uint64)                       // the log is about to end before first
	// Oldest is the first entry that is to be kept on disk even if raft needs it no more; see past.go.
	// Nil keeps no such entries.
	Oldest func() uint64
	// AtOnce is how many old entries are removed at a time, 0 for all. Appends wait meanwhile.
	AtOnce uint64

	// A leader that cannot commit anything alone sends entries before they are on its own disk.
	// Without these callbacks every append waits for the disk.
	Leads       func() bool // this node is raft's leader
	NeedsOthers func() bool // every majority has another node in it
}

// Log is raft's log. It measures appends, keeps recent entries in memory, and writes behind raft
// where that is safe (see writebehind.go). At the first error it stops the node: after a failed
// fsync nobody knows what the disk holds. It is safe for concurrent use.
type Log struct {
	cfg    Config
	disk   Store
	cache  *cache
	behind writeBehind
	hidden atomic.Uint64 // the last entry that raft needs no more, 0 if that is not known

	started atomic.Bool  // raft's goroutines have started, or are about to
	failed  atomic.Bool  // an operation has failed; nothing is written any more
	since   atomic.Int64 // clock.Boot at the start of the append under way; 0 if there is none
	size    atomic.Int64 // bytes of commands in the last append that was begun

	mu struct {
		sync.Mutex
		Stats
		recent   latencies
		lastSlow uint64 // Appends at the last slow one
	}
}

// Stats are about appends to the log.
type Stats struct {
	Appends, Entries uint64
	Bytes            uint64 // of commands
	Slow             uint64 // appends that took longer than Config.SlowAfter
	Time             time.Duration
	Outstanding      time.Duration // for how long an append has been under way, 0 if there is none
	SinceSnapshot    int64         // bytes of commands
}

var (
	_ raft.LogStore          = (*Log)(nil)
	_ raft.MonotonicLogStore = (*Log)(nil)
)

// New is the log in a store, which it owns from then on.
func New(disk Store, cfg Config) *Log {
	return &Log{cfg: cfg, disk: disk, cache: newCache(cacheEntries, cacheBytes)}
}

// Close closes the files. Nothing may be under way.
func (l *Log) Close() error { return l.disk.Close() }

// Start says that raft's goroutines may call from now on. A failure then ends the goroutine that
// sees it, because raft would panic.
func (l *Log) Start() { l.started.Store(true) }

// IsMonotonic reports to raft that the log has no gaps: before a leader's snapshot is installed, all
// entries are removed.
func (l *Log) IsMonotonic() bool { return true }

// FirstIndex returns the index of the first entry for raft, 0 for none.
func (l *Log) FirstIndex() (uint64, error) {
	first, err := l.disk.FirstIndex()
	if first > 0 {
		first = max(first, l.hidden.Load()+1)
	}
	return first, err
}

// LastIndex returns the index of the last entry, 0 for none.
func (l *Log) LastIndex() (uint64, error) {
	if err := l.Await(math.MaxUint64); err != nil {
		return 0, err
	}
	return l.disk.LastIndex()
}

// GetLog reads an entry. A damaged one stops the node.
func (l *Log) GetLog(index uint64, into *raft.Log) error {
	if index <= l.hidden.Load() {
		if l.started.Load() {
			return raft.ErrLogNotFound // raft compares
		}
		// Raft begins with an older snapshot than expected, because newer ones are damaged.
		l.hidden.Store(index - 1)
	}
	// Only a leader may read what is not on disk yet: a follower acknowledges an entry that it
	// finds here.
	var err error
	if l.behind.first.Load() != 0 && !l.cfg.Leads() {
		err = l.Await(index)
	}
	cached := err == nil && l.cache.get(index, into)
	switch {
	case cached:
		err = Check(into, index)
	case err == nil:
		err = l.read(index, into)
	}
	if isNotFound(err) && !l.needed(index) {
		return raft.ErrLogNotFound // raft compares
	}
	if err != nil {
		err = l.fail(fmt.Errorf("read entry %d of the log: %w", index, err))
		if l.started.Load() {
			runtime.Goexit() // the deferred calls, ours and raft's, are run
		}
		return err
	}
	if cached || l.started.Load() {
		return nil
	}
	return l.replay(into)
}

// needed reports whether an entry must be there. While raft starts, nothing is cut off the log.
func (l *Log) needed(index uint64) bool {
	first, err := l.disk.FirstIndex()
	last, bad := l.disk.LastIndex()
	return err == nil && bad == nil && first <= index && index <= last && !l.started.Load()
}

// replay looks at an entry behind the last snapshot, which raft reads when it starts.
func (l *Log) replay(e *raft.Log) error {
	if e.Type == raft.LogCommand && l.cfg.Check != nil {
		if err := l.cfg.Check(e.Data); err != nil {
			return l.fail(fmt.Errorf("entry %d of the log: %w", e.Index, err))
		}
	}
	l.configured(e)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.SinceSnapshot += int64(len(e.Data))
	return nil
}

func (l *Log) configured(e *raft.Log) {
	if e.Type == raft.LogConfiguration && l.cfg.Configuration != nil {
		l.cfg.Configuration(e.Index, raft.DecodeConfiguration(e.Data))
	}
}

// read reads an entry from the disk, once it is there. If it is cut off the log meanwhile it is
// not found: raft-wal v0.4.2 can close its file during the read.
func (l *Log) read(index uint64, into *raft.Log) error {
	if err := l.Await(index); err != nil {
		return err
	}
	err := l.disk.GetLog(index, into)
	if err == nil {
		return nil
	}
	if first, bad := l.disk.FirstIndex(); bad == nil && index < first {
		return raft.ErrLogNotFound
	}
	return err
}

// StoreLog appends one entry.
func (l *Log) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs appends entries. It returns when they are on disk, or earlier if this node leads (see
// writebehind.go). There is no time limit: an append that is carried out after it was given up
// would spoil the log.
func (l *Log) StoreLogs(entries []*raft.Log) error {
	if l.failed.Load() {
		return errBroken
	}
	for _, e := range entries {
		if err := checkSigned(e); err != nil { // it was intact when it arrived
			return l.fail(fmt.Errorf("append entry %d to the log: %w", e.Index, err))
		}
		if n := int64(len(e.Data)); n > l.cfg.MaxBytes+entryOverhead {
			return l.fail(fmt.Errorf("entry %d has %d bytes; %d can be read again", e.Index, n, l.cfg.MaxBytes))
		}
		l.configured(e)
	}
	Sign(entries)
	size := bytesOf(entries)
	ahead := l.mayWriteBehind(entries)
	if ahead {
		l.cache.add(entries)
		if l.behind.take(entries, size, l.catchUp) {
			return nil
		}
	}
	if err := l.Await(math.MaxUint64); err != nil {
		return err
	}
	if err := l.write(entries, size); err != nil {
		return err
	}
	if !ahead { // adding them twice would empty the cache first
		l.cache.add(entries)
	}
	return nil
}

// write appends entries with size bytes of commands to the log on disk.
func (l *Log) write(entries []*raft.Log, size int64) error {
	if l.failed.Load() {
		return errBroken
	}
	l.size.Store(size)
	l.since.Store(int64(l.cfg.Clock.Boot()))
	began := clock.Mono()
	err := l.disk.StoreLogs(entries)
	took := clock.Mono() - began
	l.since.Store(0)
	if err != nil {
		return l.fail(fmt.Errorf("append to the log: %w", err))
	}
	if l.cfg.Appended != nil {
		l.cfg.Appended(took)
	}
	if l.count(len(entries), size, took) && l.cfg.Slow != nil {
		l.cfg.Slow(took)
	}
	return nil
}

// count records an append. It reports whether this one was slow and another one of the last
// thousand was.
func (l *Log) count(entries int, size int64, took time.Duration) (slow bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.Appends++
	l.mu.Entries += uint64(entries)
	l.mu.Bytes += uint64(size)
	l.mu.Time += took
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

// DeleteRange removes entries, both ends included.
func (l *Log) DeleteRange(first, last uint64) error {
	if l.failed.Load() {
		return errBroken
	}
	if err := l.Await(last); err != nil {
		return err
	}
	l.cache.clear()
	end, err := l.disk.LastIndex()
	if err == nil && last < end {
		return l.hide(last)
	}
	if err == nil && l.cfg.Cut != nil {
		l.cfg.Cut(first)
	}
	if first <= l.hidden.Load()+1 { // nothing is left, so the entries before are of no use
		first = min(first, 1)
		l.hidden.Store(0)
	}
	return l.remove(first, last)
}

// remove removes entries from the disk.
func (l *Log) remove(first, last uint64) error {
	if err := l.disk.DeleteRange(first, last); err != nil {
		return l.fail(fmt.Errorf("truncate the log from %d to %d: %w", first, last, err))
	}
	return nil
}

// errBroken is why nothing is stored any more.
var errBroken = errors.New("an earlier write has failed")

// fail stops the node and returns err. Nothing is written from then on: after a failed fsync the
// next one may succeed without the data of the failed one.
func (l *Log) fail(err error) error {
	l.failed.Store(true)
	l.cfg.Fail(err)
	return err
}

// Outstanding is for how long an append has been under way, 0 if there is none.
func (l *Log) Outstanding() time.Duration {
	since := l.since.Load()
	if since == 0 {
		return 0
	}
	return l.cfg.Clock.Boot() - time.Duration(since)
}

// Hangs reports whether the append under way takes longer than limit, and the time that a slow disk needs
// for so many bytes.
func (l *Log) Hangs(limit time.Duration) bool {
	const slowDisk = 32 << 20 // bytes a second
	return l.Outstanding() > limit+time.Duration(l.size.Load())*time.Second/slowDisk
}

// Stats returns the counters.
func (l *Log) Stats() Stats {
	outstanding := l.Outstanding()
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.mu.Stats
	s.Outstanding = outstanding
	return s
}

// Slowest is the 99.9th percentile of the last 2,000 appends.
func (l *Log) Slowest() time.Duration {
	l.mu.Lock()
	last := l.mu.recent
	l.mu.Unlock()
	return last.p999()
}

// Snapshotted says that a snapshot has covered so many bytes of commands.
func (l *Log) Snapshotted(bytes int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.SinceSnapshot = max(0, l.mu.SinceSnapshot-bytes)
}

// latencies are those of the last appends.
type latencies struct {
	ring [2000]time.Duration
	n    uint64 // how many were ever added
}

func (l *latencies) add(d time.Duration) {
	l.ring[l.n%uint64(len(l.ring))] = d
	l.n++
}

// p999 is the longest of them without the slowest thousandth; 0 before the first.
func (l *latencies) p999() time.Duration {
	n := min(int(l.n), len(l.ring)) // the ring is short
	if n == 0 {
		return 0
	}
	const rare = 1000
	sorted := slices.Sorted(slices.Values(l.ring[:n]))
	return sorted[n-1-n/rare]
}
