package durable

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

func neverUrgent() bool { return false }

// advance lets simulated time pass.
func advance(d time.Duration) { clock.Sleep(context.Background(), d) }

// appendFor appends entries of the given size and latency for a duration, with or without
// concurrent background I/O.
func appendFor(p *Pacer, d time.Duration, size int64, latency time.Duration, background bool) {
	for end := clock.Mono() + d; clock.Mono() < end; {
		if background {
			p.endChunk()
		}
		p.BeginAppend()
		advance(latency)
		p.EndAppend(size, latency)
	}
}

func wantPause(t *testing.T, p *Pacer, when string, want time.Duration) {
	t.Helper()
	start := clock.Mono()
	p.Pace(chunkBytes)
	if got := clock.Mono() - start; got != want {
		t.Errorf("%s: paused for %v, want %v", when, got, want)
	}
}

// The pause depends on how much slower appends have become, not on the speed of the disk.
func TestPauseFollowsAppendLatency(t *testing.T) {
	for _, quiet := range []time.Duration{200 * time.Microsecond, 20 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			p := NewPacer(neverUrgent)
			appendFor(p, time.Second, 100, quiet, false)
			wantPause(t, p, "at first", initialPause)

			appendFor(p, 5*time.Second, 100, quiet, true)
			wantPause(t, p, "with unaffected appends", 0)

			appendFor(p, time.Second, 100, 2*quiet, true)
			wantPause(t, p, "with slower appends", maxPause)

			appendFor(p, 20*time.Second, 100, 2*quiet, true)
			wantPause(t, p, "much later", maxPause)
		})
	}
}

// However slow appends are, the log grows by only a fraction of the background data during pauses.
func TestBackgroundWorkKeepsUpWithTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const latency = 16 * time.Millisecond
		p := NewPacer(neverUrgent)
		appendFor(p, time.Second, 100, time.Millisecond, false)

		appendFor(p, time.Second, chunkBytes, latency, true)
		wantPause(t, p, "with heavy writes", latency/growthShare)

		appendFor(p, time.Second, 8*chunkBytes, latency, true)
		wantPause(t, p, "with saturating writes", 0)
	})
}

func TestNoPauseWhileIdleOrUrgent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		urgent := false
		p := NewPacer(func() bool { return urgent })
		wantPause(t, p, "at startup", 0)

		advance(idleAfter)
		appendFor(p, time.Second, 100, time.Millisecond, false)
		advance(idleAfter)
		wantPause(t, p, "with an idle log", 0)

		p.BeginAppend()
		advance(time.Second)
		wantPause(t, p, "during a long append", initialPause)

		urgent = true
		wantPause(t, p, "while urgent", 0)
	})
}

func TestFilesArePacedPerChunk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPacer(neverUrgent)
		p.BeginAppend()
		path := filepath.Join(t.TempDir(), "file")
		data := bytes.Repeat([]byte("abc"), chunkBytes+1)
		start := clock.Mono()

		if err := WriteFilePaced(path, data, p); err != nil {
			t.Fatal(err)
		}
		f, err := os.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if got, err := io.ReadAll(NewReader(f, p)); err != nil || !bytes.Equal(got, data) {
			t.Errorf("the contents differ: read %d of %d bytes, %v", len(got), len(data), err)
		}

		if got, want := clock.Mono()-start, 6*initialPause; got != want {
			t.Errorf("paused for %v, want %v", got, want)
		}
	})
}
