package pubsub

import (
	"maps"
	"slices"
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/redis/glob"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

// maxReusedQueue is the largest queue capacity, in messages, that is kept for reuse.
const maxReusedQueue = 1024

// Subscriber holds a client's subscriptions and message queue. It is safe for concurrent use, but
// only one goroutine should call Take.
type Subscriber struct {
	hub      *Hub
	audience Audience
	overflow func()
	// ready is signaled when there may be messages in the queue. It is closed when the subscriber
	// is closed.
	ready chan struct{}

	exhausted atomic.Bool // see Exhausted

	// Guarded by the hub's lock.
	topics [Kinds]map[string]struct{} // each map is allocated on first use
	names  int64                      // memory used by topics, in bytes
	queue  []Message
	bytes  int64
	closed bool
	budget bucket    // pattern matching budget
	base   glob.Work // remaining base allowance for the current message
}

// Audience is a class of subscribers. It lets the server advertise different port numbers to TLS
// and plaintext clients.
type Audience uint8

// Subscriber audiences.
const (
	Plain Audience = iota
	TLS
)

// NewSubscriber returns a subscriber with no subscriptions. If the subscriber exceeds the limits,
// the hub closes it and calls the overflow callback once. The callback may be nil. It must not
// block, because it may run on a publisher's goroutine. The caller must close the subscriber.
func (h *Hub) NewSubscriber(a Audience, overflow func()) *Subscriber {
	return &Subscriber{
		hub: h, audience: a, overflow: overflow, ready: make(chan struct{}, 1), budget: newBucket(1),
	}
}

// Exhausted reports whether the hub closed s because its patterns took too long to match.
func (s *Subscriber) Exhausted() bool { return s.exhausted.Load() }

// Subscribe adds a subscription. It does nothing if the subscription exists or s is closed.
func (s *Subscriber) Subscribe(k Kind, name string) {
	s.hub.mu.Lock()
	overflowed := false
	if _, ok := s.topics[k][name]; !ok && !s.closed {
		if s.topics[k] == nil {
			s.topics[k] = map[string]struct{}{}
		}
		s.topics[k][s.hub.joinLocked(s, k, name).name] = struct{}{}
		overTotal := s.hub.overTotalLocked(s, cost(name))
		s.names += cost(name)
		s.hub.total += cost(name)
		overflowed = (overTotal || s.hub.limits.exceeded(s.names, 0)) && s.closeLocked()
	}
	s.hub.mu.Unlock()
	if overflowed {
		s.notifyOverflow()
	}
}

// Unsubscribe removes a subscription, if it exists.
func (s *Subscriber) Unsubscribe(k Kind, name string) {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	if _, ok := s.topics[k][name]; ok {
		s.hub.leaveLocked(s, k, name)
		delete(s.topics[k], name)
		s.names -= cost(name)
		s.hub.total -= cost(name)
	}
}

func (s *Subscriber) notifyOverflow() {
	if s.overflow != nil {
		s.overflow()
	}
}

// Names returns, in sorted order, the channels or patterns of kind k that s is subscribed to.
func (s *Subscriber) Names(k Kind) []string {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	return slices.Sorted(maps.Keys(s.topics[k]))
}

// Len returns the number of subscriptions of kind k.
func (s *Subscriber) Len(k Kind) int {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	return len(s.topics[k])
}

// Ready returns a channel that is signaled when Take may have messages to return. The channel is
// closed when the subscriber is closed.
func (s *Subscriber) Ready() <-chan struct{} { return s.ready }

// Take removes and returns all queued messages, in the order in which they were published. To reuse
// memory, the caller may pass the previous result as spare and must not use that slice afterward.
// spare may be nil.
func (s *Subscriber) Take(spare []Message) []Message {
	clear(spare)
	if cap(spare) > maxReusedQueue {
		spare = nil
	}
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	waiting := s.queue
	s.hub.total -= s.bytes
	s.queue, s.bytes = spare[:0], 0
	return waiting
}

// Close removes all subscriptions and discards the queue. It is idempotent.
func (s *Subscriber) Close() {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	s.closeLocked()
}

// closeLocked closes s and reports whether it was open.
func (s *Subscriber) closeLocked() bool {
	if s.closed {
		return false
	}
	for k, names := range s.topics {
		for name := range names {
			s.hub.leaveLocked(s, Kind(k), name)
		}
	}
	s.topics = [Kinds]map[string]struct{}{}
	s.hub.total -= s.bytes + s.names
	s.queue, s.bytes, s.names, s.closed = nil, 0, 0, true
	close(s.ready)
	return true
}

// enqueueLocked queues m for s, which must be open. It returns false if the queue is full.
func (s *Subscriber) enqueueLocked(m Message) bool {
	bytes := s.bytes + m.cost()
	if s.hub.limits.exceeded(bytes, len(s.queue)+1) || s.hub.overTotalLocked(s, m.cost()) {
		return false
	}
	s.queue, s.bytes = append(s.queue, m), bytes
	s.hub.total += m.cost()
	wake.Notify(s.ready)
	return true
}
