package backup_test

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/ops/backup"
	"github.com/holdfast/holdfast/internal/sys/durable"
)

// slowSnapshots is a source that commits an entry while it takes a snapshot, and that completes the
// snapshot only once saved is done.
type slowSnapshots struct {
	*history
	added atomic.Uint64
	saved context.Context
}

func (s *slowSnapshots) Last() uint64 { return s.last - 1 + s.added.Load() }

func (s *slowSnapshots) Snapshot(ctx context.Context, again bool) (*backup.Snapshot, error) {
	s.added.Store(1)
	<-s.saved.Done()
	return s.history.Snapshot(ctx, again)
}

func TestLogIsSavedWhileSnapshotIsTaken(t *testing.T) {
	h := &history{first: 1, last: 1, term: 1}
	w := writer(open(t, t.TempDir()), io.Discard)
	w.LogEvery = time.Millisecond
	if _, err := w.Save(t.Context(), h); err != nil {
		t.Fatal(err)
	}

	h.last = 100
	saved, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	w.Notify = func(p backup.Progress) {
		if p.Restorable == timeOf(h.last) {
			cancel()
		}
	}
	if ok, err := w.Save(t.Context(), &slowSnapshots{history: h, saved: saved}); !ok || err != nil {
		t.Fatalf("Save returned %v, %v", ok, err)
	}

	if !errors.Is(saved.Err(), context.Canceled) {
		t.Error("the log was not saved until the snapshot was complete")
	}
}

func TestPacedBackupIsRestorable(t *testing.T) {
	h := &history{first: 1, last: 1, term: 1, large: backup.ChunkBytes + 1}
	w := writer(open(t, t.TempDir()), io.Discard)
	paced := false
	w.Pacer = durable.NewPacer(func() bool {
		paced = true
		return true
	})
	w.Pacer.BeginAppend()

	if _, err := w.Save(t.Context(), h); err != nil || !paced {
		t.Fatalf("Save returned %v; paced: %v", err, paced)
	}
	if err := h.check(w.Store, nil, timeOf(1)); err != nil {
		t.Error(err)
	}
}
