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

// countingStore counts the files that it lists. If pair is set, each read blocks until another read
// is in flight.
type countingStore struct {
	backup.Store
	names atomic.Int64
	pair  chan struct{}
}

func (s *countingStore) List(ctx context.Context, dir string, found func(name string, size int64)) error {
	return s.Store.List(ctx, dir, func(name string, size int64) {
		s.names.Add(1)
		found(name, size)
	})
}

func (s *countingStore) Read(ctx context.Context, name string) ([]byte, error) {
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

// Check reads files concurrently, because buckets have high latency.
func TestCheckReadsConcurrently(t *testing.T) {
	target := open(t, testkit.MemoryDir(t))
	h := &history{first: 1, last: 10, term: 1}
	for range 7 { // produces an even number of files, counting the manifest and its part
		if _, err := writer(target, io.Discard).Save(t.Context(), h); err != nil {
			t.Fatal(err)
		}
		h.last++
	}
	all, err := listBackups(t.Context(), target)
	if err != nil || len(all) != 1 {
		t.Fatal(all, err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := all[0].Check(ctx, &countingStore{Store: target, pair: make(chan struct{})}); err != nil {
		t.Error(err)
	}
}
