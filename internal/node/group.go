package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
)

// group is goroutines that stop together.
type group struct {
	ctx   context.Context
	stop  context.CancelFunc
	ended func() // called when a goroutine ends
	wg    sync.WaitGroup

	mu   sync.Mutex
	errs []error // of the goroutines that failed, guarded by mu
}

// newGroup returns a group that stops when ctx ends. ended is called when a goroutine ends, for any
// reason: each needs the others.
func newGroup(ctx context.Context, ended func()) *group {
	g := &group{ended: ended}
	g.ctx, g.stop = context.WithCancel(ctx)
	return g
}

// start runs a goroutine until the group stops. Its errors begin with the name.
func (g *group) start(name string, run func(ctx context.Context) error) {
	g.wg.Go(func() {
		if err := run(g.ctx); err != nil {
			g.mu.Lock()
			g.errs = append(g.errs, fmt.Errorf("%s: %w", name, err))
			g.mu.Unlock()
		}
		g.ended()
	})
}

// failed reports whether a goroutine has ended with an error.
func (g *group) failed() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.errs) > 0
}

// wait stops the group, waits until all goroutines have ended, and returns their errors in the
// order in which they came.
func (g *group) wait() error {
	g.stop()
	g.wg.Wait()
	return errors.Join(g.errs...)
}
