package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
)

// group is a set of goroutines that stop together.
type group struct {
	ctx    context.Context
	stop   context.CancelFunc
	onExit func()
	wg     sync.WaitGroup

	mu   sync.Mutex
	errs []error // guarded by mu
}

// newGroup returns a group that stops when ctx is canceled. onExit is called when any goroutine
// returns, even without an error, because the goroutines depend on each other.
func newGroup(ctx context.Context, onExit func()) *group {
	g := &group{onExit: onExit}
	g.ctx, g.stop = context.WithCancel(ctx)
	return g
}

// start calls run in a new goroutine and records any error, prefixed with name.
func (g *group) start(name string, run func(ctx context.Context) error) {
	g.wg.Go(func() {
		if err := run(g.ctx); err != nil {
			g.mu.Lock()
			g.errs = append(g.errs, fmt.Errorf("%s: %w", name, err))
			g.mu.Unlock()
		}
		g.onExit()
	})
}

func (g *group) failed() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.errs) > 0
}

// wait stops the group, waits for all goroutines, and returns their errors in order of occurrence.
func (g *group) wait() error {
	g.stop()
	g.wg.Wait()
	return errors.Join(g.errs...)
}
