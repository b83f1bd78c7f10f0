// Package wake wakes goroutines that wait for an event.
package wake

import (
	"context"
	"sync"
)

// Signal broadcasts an event to waiting goroutines. The zero value is ready to use, and it is safe
// for concurrent use.
type Signal struct {
	mu   sync.Mutex
	next chan struct{} // closed by Broadcast; nil until Next is called again
}

// Next returns a channel that is closed by the next Broadcast.
func (s *Signal) Next() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next == nil {
		s.next = make(chan struct{})
	}
	return s.next
}

// Broadcast closes all channels that Next has returned so far.
func (s *Signal) Broadcast() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next != nil {
		close(s.next)
		s.next = nil
	}
}

// Notify wakes the single receiver of c without blocking. The channel must have a capacity of 1, so
// that pending notifications coalesce.
func Notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Wait receives from c and returns true, or returns false if ctx is done first.
func Wait[T any](ctx context.Context, c <-chan T) bool {
	select {
	case <-c:
		return true
	case <-ctx.Done():
		return false
	}
}

// Result returns the error that it receives from c, or ctx.Err() if ctx is done first.
func Result(ctx context.Context, c <-chan error) error {
	select {
	case err := <-c:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
