package raftfsm

import (
	"io"
	"sync"
	"time"
)

// LoadProgress describes the snapshot that is being read or, if there is none, the point from
// which the log is being applied.
type LoadProgress struct {
	Elapsed time.Duration // time spent in this phase
	// Read and Size are in bytes. Size is 0 unless a snapshot of known size is being read.
	Read, Size int64
	Index      uint64 // the applied index at the start of this phase
}

// loadMeter measures the current phase of loading.
type loadMeter struct {
	mu       sync.Mutex
	started  time.Duration // clock.Boot time
	progress LoadProgress
}

// Write counts the bytes that were read from the snapshot.
func (m *loadMeter) Write(p []byte) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.progress.Read += int64(len(p))
	return len(p), nil
}

// LoadProgress returns the progress of loading. A snapshot that replaces existing keys is read
// twice, and each pass is a phase. LoadProgress is safe for concurrent use and does not wait for
// Restore.
func (f *FSM) LoadProgress() LoadProgress {
	f.meter.mu.Lock()
	progress, started := f.meter.progress, f.meter.started
	f.meter.mu.Unlock()

	progress.Elapsed = f.cfg.Clock.Boot() - started
	return progress
}

// startPhase resets the progress. size is that of the snapshot, or 0 for applying the log.
func (f *FSM) startPhase(size int64) {
	now := f.cfg.Clock.Boot()

	f.meter.mu.Lock()
	defer f.meter.mu.Unlock()
	f.meter.started = now
	f.meter.progress = LoadProgress{Size: size, Index: f.Applied()}
}

// metered starts a phase in which a snapshot is read from the returned reader.
func (f *FSM) metered(r io.Reader, size int64) io.Reader {
	f.startPhase(size)
	return io.TeeReader(r, &f.meter)
}
