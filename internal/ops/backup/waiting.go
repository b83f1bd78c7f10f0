package backup

import (
	"context"
	"fmt"
	"time"
)

// waiting is a folder that may be on a file server which does not answer. No system call can be given up, so a
// goroutine waits for it, and the caller goes on when its time is over: a node must be able to stop.
type waiting struct {
	folder
	calls chan struct{} // that have not ended; full if there are too many
}

// answer returns what do returns, or an error if that takes longer than bound.
func answer[T any](ctx context.Context, w *waiting, bound time.Duration, do func(ctx context.Context) (T, error)) (value T, err error) {
	type result struct {
		value T
		err   error
	}
	ctx, cancel := context.WithTimeout(ctx, bound)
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
		return value, fmt.Errorf("%s does not answer: %w", w.folder, ctx.Err())
	}
}

// List finds the files below a directory.
func (w *waiting) List(ctx context.Context, dir string, found func(name string, size int64)) error {
	type file struct {
		name string
		size int64
	}
	files, err := answer(ctx, w, listBound, func(ctx context.Context) (all []file, err error) {
		err = w.folder.List(ctx, dir, func(name string, size int64) { all = append(all, file{name, size}) })
		return all, err
	})
	for _, f := range files {
		found(f.name, f.size)
	}
	return err
}

// Dirs returns the names of the directories in a directory.
func (w *waiting) Dirs(ctx context.Context, dir string) ([]string, error) {
	return answer(ctx, w, listBound, func(ctx context.Context) ([]string, error) { return w.folder.Dirs(ctx, dir) })
}

// Read returns the contents of a file.
func (w *waiting) Read(ctx context.Context, name string) ([]byte, error) {
	return answer(ctx, w, requestBound, func(ctx context.Context) ([]byte, error) { return w.folder.Read(ctx, name) })
}

// Write makes a file. contents must not be changed afterwards.
func (w *waiting) Write(ctx context.Context, name string, contents []byte) error {
	return w.change(ctx, func(ctx context.Context) error { return w.folder.Write(ctx, name, contents) })
}

// Remove removes a file.
func (w *waiting) Remove(ctx context.Context, name string) error {
	return w.change(ctx, func(ctx context.Context) error { return w.folder.Remove(ctx, name) })
}

// change makes or removes a file.
func (w *waiting) change(ctx context.Context, do func(ctx context.Context) error) error {
	_, err := answer(ctx, w, requestBound, func(ctx context.Context) (struct{}, error) { return struct{}{}, do(ctx) })
	return err
}
