// Package wake wakes goroutines that wait for an event.
package wake

import "sync"

// Signal wakes the goroutines that wait for it. The zero Bell is ready for use. It is safe for
// concurrent use.
type Signal struct {
	mu   sync.Mutex
	next chan struct{} // closed by Ring; nil if Next was not called since
}

// Next returns a channel that the next Ring closes.
func (b *Signal) Next() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.next == nil {
		b.next = make(chan struct{})
	}
	return b.next
}

// Broadcast closes the channels that Next has returned since the last Ring.
func (b *Signal) Broadcast() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.next != nil {
		close(b.next)
		b.next = nil
	}
}

// Notify wakes the one goroutine that receives from c, which has room for one hint. If a hint is
// waiting there, that one is enough.
func Notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
