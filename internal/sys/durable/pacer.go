package durable

import (
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

const (
	// chunkBytes is how much background I/O is issued at a time. A sync of another file may have to
	// wait for that much data.
	chunkBytes = 256 << 10

	// The pause after each chunk stays within these bounds. The longest pause amounts to 32 s per
	// GiB, and the shortest is skipped, because timers are not that precise.
	minPause     = 500 * time.Microsecond
	initialPause = 4 * time.Millisecond
	maxPause     = 8 * time.Millisecond

	// adjustInterval is how often the pause is adjusted.
	adjustInterval = 100 * time.Millisecond
	// idleAfter is how long after its last I/O the log or the background work counts as idle.
	idleAfter = 250 * time.Millisecond
	// quietSamples is roughly the number of appends over which the quiet latency is averaged.
	quietSamples = 256
	// minSlowdown is the smallest increase in latency that is worth yielding for.
	minSlowdown = 100 * time.Microsecond
	// growthShare limits the log's growth during a pause to 1/growthShare of a chunk, so that
	// compaction, backups and lagging followers keep up with heavy writes.
	growthShare = 16
)

// Pacer makes background I/O yield to a log on the same disk. Background tasks pause after each
// chunk of data. The pause grows while appends are slower than they were without background I/O,
// and shrinks otherwise. It is bounded, so every task finishes, and there is none while the log is
// idle. See docs/adr/0081-disk-latency.md.
//
// A Pacer is safe for concurrent use. A nil Pacer never pauses.
type Pacer struct {
	urgent func() bool

	mu        sync.Mutex
	appending bool          // an append is in progress
	logUntil  time.Duration // when the log becomes idle (clock.Mono)
	workUntil time.Duration // when the background work becomes idle (clock.Mono)

	quiet      time.Duration // mean append latency without background I/O
	quietCount int           // number of samples in quiet, at most quietSamples
	window     appendWindow

	pause   time.Duration // the pause that the log's latency calls for
	ceiling time.Duration // the longest pause that the log's growth allows
	pending int           // background bytes since the last complete chunk
}

// appendWindow summarizes the appends since the last adjustment.
type appendWindow struct {
	start time.Duration // clock.Mono
	count int
	took  time.Duration
	bytes int64
}

// NewPacer returns a Pacer that does not pause while urgent returns true. The urgent function must
// be fast and safe for concurrent use.
func NewPacer(urgent func() bool) *Pacer {
	now := clock.Mono()
	return &Pacer{
		urgent: urgent, logUntil: now, workUntil: now, window: appendWindow{start: now},
		pause: initialPause, ceiling: maxPause,
	}
}

// BeginAppend records that the log has started an append. Appends must not overlap.
func (p *Pacer) BeginAppend() {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.appending = true
}

// EndAppend records the size and the latency of the append, including its sync.
func (p *Pacer) EndAppend(bytes int64, took time.Duration) {
	if p == nil {
		return
	}
	now := clock.Mono()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.appending = false
	p.logUntil = now + idleAfter

	p.window.count++
	p.window.took += took
	p.window.bytes += bytes
	if now-p.window.start >= adjustInterval {
		p.adjustLocked(now)
	}

	if now-took >= p.workUntil { // no background I/O has competed with this append
		p.quietCount = min(p.quietCount+1, quietSamples)
		p.quiet += (took - p.quiet) / time.Duration(p.quietCount)
		p.pause = initialPause
	}
}

// adjustLocked derives the pause from the current window and starts the next one. It backs off
// quickly and speeds up slowly, so that few appends find the disk congested.
func (p *Pacer) adjustLocked(now time.Duration) {
	w := p.window
	p.window = appendWindow{start: now}

	slowdown := w.took/time.Duration(w.count) - p.quiet
	if slowdown > max(p.quiet/4, minSlowdown) {
		p.pause = min(2*p.pause, maxPause)
	} else {
		p.pause = max(p.pause-p.pause/16, minPause)
	}

	perByte := float64(now-w.start) / float64(max(w.bytes, 1))
	p.ceiling = time.Duration(min(perByte*chunkBytes/growthShare, float64(maxPause)))
}

// Pace records that a background task has read or written n bytes, and pauses once for each chunk
// that those bytes complete. It reports whether it paused.
func (p *Pacer) Pace(n int) (paused bool) {
	if p == nil {
		return false
	}
	p.mu.Lock()
	p.pending += n
	chunks := p.pending / chunkBytes
	p.pending %= chunkBytes
	p.mu.Unlock()

	for range chunks {
		pause := p.endChunk()
		if pause <= minPause || p.urgent() {
			break
		}
		time.Sleep(pause) //nolint:forbidigo // too short to need cancellation
		paused = true
	}
	return paused
}

// endChunk records that background work is active and returns how long it should pause.
func (p *Pacer) endChunk() time.Duration {
	now := clock.Mono()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.workUntil = now + idleAfter

	if !p.appending && now >= p.logUntil {
		return 0
	}
	return min(p.pause, p.ceiling)
}
