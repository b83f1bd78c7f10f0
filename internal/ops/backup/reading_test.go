package backup_test

import (
	"context"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/ops/backup"
	"github.com/holdfast/holdfast/internal/testkit"
)

// reading is a store that counts the names in its lists, and answers only when several files are read at the
// same time.
type reading struct {
	backup.Store
	names atomic.Int64
	pair  chan struct{}
}

func (s *reading) List(ctx context.Context, dir string, found func(name string, size int64)) error {
	return s.Store.List(ctx, dir, func(name string, size int64) {
		s.names.Add(1)
		found(name, size)
	})
}

func (s *reading) Read(ctx context.Context, name string) ([]byte, error) {
	if s.pair != nil {
		select {
		case s.pair <- struct{}{}:
		case <-s.pair:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return s.Store.Read(ctx, name)
}

// Checking reads several files at the same time: a bucket takes long to answer.
func TestFilesAreCheckedTogether(t *testing.T) {
	place := open(t, testkit.MemoryDir(t))
	h := &history{first: 1, last: 10, term: 1}
	for range 7 { // with the state and its part this is an even number
		if _, err := writer(place, io.Discard).Save(t.Context(), h); err != nil {
			t.Fatal(err)
		}
		h.last++
	}
	all, err := backup.List(t.Context(), place)
	if err != nil || len(all) != 1 {
		t.Fatal(all, err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := all[0].Check(ctx, &reading{Store: place, pair: make(chan struct{})}); err != nil {
		t.Error(err)
	}
}
