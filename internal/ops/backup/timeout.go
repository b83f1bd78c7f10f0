package backup

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast/holdfast/internal/sys/durable"
)

// timeoutStore wraps a directory that may be on an unresponsive file server. System calls cannot be
// canceled, so each runs in a goroutine that the caller abandons on timeout. Otherwise, a hung call
// would prevent the node from shutting down.
type timeoutStore struct {
	directory
	calls chan struct{}  // semaphore for calls in flight
	pacer *durable.Pacer // may be nil
}

func withTimeout[T any](ctx context.Context, w *timeoutStore, timeout time.Duration, do func(ctx context.Context) (T, error)) (value T, err error) {
	type result struct {
		value T
		err   error
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	got := make(chan result, 1)
	select {
	case w.calls <- struct{}{}:
		go func() {
			value, err := do(ctx)
			<-w.calls
			got <- result{value, err}
		}()
	case <-ctx.Done():
	}
	select {
	case r := <-got:
		return r.value, r.err
	case <-ctx.Done():
		return value, fmt.Errorf("%s is not responding: %w", w.directory, ctx.Err())
	}
}

func (w *timeoutStore) List(ctx context.Context, dir string, found func(name string, size int64)) error {
	type file struct {
		name string
		size int64
	}
	files, err := withTimeout(ctx, w, listTimeout, func(ctx context.Context) (all []file, err error) {
		err = w.directory.List(ctx, dir, func(name string, size int64) { all = append(all, file{name, size}) })
		return all, err
	})
	for _, f := range files {
		found(f.name, f.size)
	}
	return err
}

func (w *timeoutStore) Dirs(ctx context.Context, dir string) ([]string, error) {
	return withTimeout(ctx, w, listTimeout, func(ctx context.Context) ([]string, error) { return w.directory.Dirs(ctx, dir) })
}

func (w *timeoutStore) Read(ctx context.Context, name string) ([]byte, error) {
	return withTimeout(ctx, w, requestTimeout, func(ctx context.Context) ([]byte, error) { return w.directory.Read(ctx, name) })
}

// Write implements Store. The caller must not modify contents afterward.
func (w *timeoutStore) Write(ctx context.Context, name string, contents []byte) error {
	return w.change(ctx, func(context.Context) error { return w.write(name, contents, w.pacer) })
}

func (w *timeoutStore) Remove(ctx context.Context, name string) error {
	return w.change(ctx, func(ctx context.Context) error { return w.directory.Remove(ctx, name) })
}

func (w *timeoutStore) change(ctx context.Context, do func(ctx context.Context) error) error {
	_, err := withTimeout(ctx, w, requestTimeout, func(ctx context.Context) (struct{}, error) { return struct{}{}, do(ctx) })
	return err
}
