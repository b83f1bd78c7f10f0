// Package applyguard detects a request whose execution crashes the process, pauses the state
// machine before that request, and stores the cluster's decisions to skip such requests. It treats
// log entries as opaque. See docs/adr/0053-fatal-requests.md.
package applyguard

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/sys/durable"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

// Errors returned when a request cannot be skipped or an entry cannot be applied.
var (
	ErrApplied   = errors.New("has already applied the request")
	ErrNotPaused = errors.New("is not paused at the request")
	ErrStopped   = errors.New("the node stopped while paused at a request that previously crashed it")
)

// Backoff sets how long the state machine pauses before it retries a fatal request.
type Backoff struct {
	First time.Duration // after the second crash; each further crash multiplies the pause by four
	Max   time.Duration
}

func (b Backoff) after(crashes uint64) time.Duration {
	pause := b.First
	for ; crashes > 2 && pause < b.Max; crashes-- {
		pause *= 4
	}
	return min(pause, b.Max)
}

// Guard tracks the state machine's position in the log. The position is written to a shared memory
// mapping, which needs no system call and survives a killed process.
//
// Admit, Executing, Executed and Reached must be called on the state machine's goroutine. The other
// methods are safe for concurrent use.
type Guard struct {
	dir     string // "" after OpenMemory
	backoff Backoff
	mapping []byte
	words   *[markerWords]atomic.Uint64 // aliases mapping
	wake    chan struct{}               // signals that a pause may be over

	mu       sync.Mutex
	record   Record      // guarded by mu, like the fields below
	admitted Request     // first unit of the last admitted entry
	retry    *time.Timer // ends the pause; nil unless the state machine is paused
	stopped  bool
}

// Open opens the record in a data directory, which the caller must have locked.
func Open(dir string, backoff Backoff) (*Guard, error) {
	record, err := Read(dir)
	if err != nil {
		return nil, err
	}
	mapping, err := mapMarker(filepath.Join(dir, markerFile))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", markerFile, err)
	}
	return newGuard(dir, backoff, mapping, record), nil
}

// OpenMemory returns a Guard that uses no files, for a node whose log does not survive a crash. The
// Guard never pauses, so it never agrees to skip a request.
func OpenMemory() (*Guard, error) {
	mapping, err := unix.Mmap(-1, 0, markerBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return nil, os.NewSyscallError("mmap", err)
	}
	return newGuard("", Backoff{}, mapping, &Record{}), nil
}

func newGuard(dir string, backoff Backoff, mapping []byte, record *Record) *Guard {
	g := &Guard{dir: dir, backoff: backoff, mapping: mapping, record: *record}
	g.wake = make(chan struct{}, 1)
	g.words = (*[markerWords]atomic.Uint64)(unsafe.Pointer(&mapping[0])) //nolint:gosec // aligned
	g.storeRecord()
	g.words[wordPos].Store(0)
	g.words[wordTerm].Store(0)
	return g
}

func mapMarker(path string) ([]byte, error) {
	// Writing the file allocates its block now. With a sparse file, a write to the mapping would
	// raise SIGBUS on a full disk.
	if info, err := os.Stat(path); err != nil || info.Size() != markerBytes {
		if err := durable.WriteFile(path, make([]byte, markerBytes)); err != nil {
			return nil, err
		}
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0) //nolint:gosec // in the data directory
	if err != nil {
		return nil, err
	}
	const access = unix.PROT_READ | unix.PROT_WRITE
	mapping, err := unix.Mmap(int(f.Fd()), 0, markerBytes, access, unix.MAP_SHARED)
	return mapping, errors.Join(err, f.Close())
}

func (g *Guard) storeRecord() {
	r, pinned := &g.record, uint64(0)
	if r.pinned {
		pinned = 1
	}
	g.words[wordFurthestPos].Store(r.furthest.Pos)
	g.words[wordFurthestTerm].Store(r.furthest.Term)
	g.words[wordSuspectPos].Store(r.Suspect.Pos)
	g.words[wordSuspectTerm].Store(r.Suspect.Term)
	g.words[wordCrashes].Store(r.Crashes)
	g.words[wordPinned].Store(pinned)
}

// Admit must be called before an entry is applied, and returns the units to skip. If the entry
// contains a request on which the node has crashed twice, Admit calls fatal. If fatal returns true,
// Admit blocks until the request is skipped, the pause expires, or Stop is called. After Stop, it
// returns ErrStopped.
func (g *Guard) Admit(term, index uint64, fatal func(r Request, retryIn time.Duration) (pause bool)) ([]int, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if suspect := g.record.Suspect; g.record.Fatal() && suspect.in(term, index) {
		retryIn := g.backoff.after(g.record.Crashes)
		g.retry = time.NewTimer(retryIn)
		g.mu.Unlock()
		pause := fatal(suspect, retryIn)
		g.mu.Lock()
		for pause && g.pausedLocked() {
			pause = !g.waitLocked() || g.record.pinned
		}
		g.retry = nil
		if g.stopped {
			if !g.record.pinned { // a clean restart lets the operator retry the request
				g.words[wordCrashes].Store(min(g.record.Crashes, 1))
			}
			return nil, ErrStopped
		}
	}
	g.admitted = Request{term, index << indexShift}
	g.advance(term, g.admitted.Pos-1)
	return g.record.Skipped(term, index), nil
}

// waitLocked temporarily releases the lock to wait for a wakeup or for the pause to expire.
func (g *Guard) waitLocked() (expired bool) {
	retry := g.retry.C
	g.mu.Unlock()
	defer g.mu.Lock()
	select {
	case <-g.wake:
		return false
	case <-retry:
		return true
	}
}

// advance stores the position before the term, so that a crash between the two stores cannot
// overstate the progress.
func (g *Guard) advance(term, pos uint64) {
	g.words[wordPos].Store(pos)
	g.words[wordTerm].Store(term)
}

// Executing records that a unit of the admitted entry is starting.
func (g *Guard) Executing(unit int) { g.words[wordPos].Store(g.admitted.Pos | uint64(unit)<<1) }

// Executed records that the unit has finished.
func (g *Guard) Executed() { g.words[wordPos].Add(unitDone) }

// Reached records that an entry was applied or that a snapshot ending at that entry was restored.
func (g *Guard) Reached(term, index uint64) { g.advance(term, index<<indexShift|entryDone) }

// Sync makes the state machine's position durable.
func (g *Guard) Sync() error {
	if g.dir == "" {
		return nil
	}
	return durable.Sync(filepath.Join(g.dir, markerFile))
}

// Paused reports whether the state machine is paused, and if so, before which request.
func (g *Guard) Paused() (r Request, paused bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.record.Suspect, g.pausedLocked()
}

func (g *Guard) pausedLocked() bool { return g.retry != nil && g.record.Fatal() && !g.stopped }

// Skipped returns the units to skip when applying the entry at the given term and index.
func (g *Guard) Skipped(term, index uint64) []int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.record.Skipped(term, index)
}

// appliedLocked reports whether this process or an earlier one has finished executing r.
func (g *Guard) appliedLocked(r Request) bool {
	now := Request{g.words[wordTerm].Load(), g.words[wordPos].Load()}
	return now.compare(r) > 0 || g.record.furthest.compare(r) > 0
}

// Prepare returns nil if this node agrees to skip r or has already skipped it. The node agrees only
// if it has never applied r and is currently paused just before r. Otherwise Prepare returns
// ErrApplied or ErrNotPaused. If the node agrees, it starts the longest pause, so that all nodes
// can be paused at the same time. If pin is true, the pause lasts until r is skipped, even across
// restarts.
func (g *Guard) Prepare(r Request, pin bool) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case slices.Contains(g.record.skipped, r):
		return nil
	case g.appliedLocked(r):
		return ErrApplied
	case !g.pausedLocked() || g.record.Suspect != r:
		return ErrNotPaused
	}
	g.retry.Reset(g.backoff.Max)
	if !pin {
		return nil
	}
	g.record.pinned = true
	g.storeRecord()
	return g.Sync()
}

// Skip durably stores the decision to skip r and reports whether the decision is new. If this node
// has already applied r, its state has diverged from the cluster's and the error wraps ErrApplied.
// If r's entry is still being applied, the outcome is undecided and the error wraps ErrNotPaused.
func (g *Guard) Skip(r Request) (added bool, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	at, known := slices.BinarySearchFunc(g.record.skipped, r, Request.compare)
	switch {
	case known:
		return false, nil
	case g.appliedLocked(r):
		return false, fmt.Errorf("this node %w %s", ErrApplied, r)
	case r.in(g.admitted.Term, g.admitted.Index()):
		return false, fmt.Errorf("this node %w %s", ErrNotPaused, r)
	}
	list := slices.Insert(slices.Clone(g.record.skipped), at, r)
	err = raftlog.WriteObject(filepath.Join(g.dir, skippedFile), skippedObject{skippedFormat, list})
	if err != nil {
		return false, fmt.Errorf("%s: %w", skippedFile, err)
	}
	g.record.skipped = list
	if g.record.Suspect == r {
		g.record.Suspect, g.record.Crashes, g.record.pinned = Request{}, 0, false
		g.storeRecord()
		wake.Notify(g.wake)
	}
	return true, nil
}

const (
	requestBytes  = 16
	maxAdvertised = 128 // maximum number of decisions sent in a handshake
)

// Decisions encodes the latest skip decisions for other nodes, using at most 2 KiB.
func (g *Guard) Decisions() (b []byte) {
	g.mu.Lock()
	defer g.mu.Unlock()
	list := g.record.skipped
	for _, r := range list[max(0, len(list)-maxAdvertised):] {
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, r.Term), r.Pos)
	}
	return b
}

// ParseDecisions decodes the result of Decisions.
func ParseDecisions(b []byte) (list []Request) {
	for ; len(b) >= requestBytes; b = b[requestBytes:] {
		list = append(list, Request{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])})
	}
	return list
}

// Stop ends the current pause and prevents further ones.
func (g *Guard) Stop() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.stopped = true
	wake.Notify(g.wake)
}

// Close releases the mapping. No other method may be called concurrently or afterward.
func (g *Guard) Close() error { return unix.Munmap(g.mapping) }
