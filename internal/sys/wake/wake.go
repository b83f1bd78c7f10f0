// Package wake wakes goroutines that wait for an event.
package wake

import "sync"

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
