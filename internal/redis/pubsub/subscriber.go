package pubsub

import (
	"maps"
	"slices"
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/redis/glob"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

// keptQueue is the largest queue, in messages, whose memory is kept for reuse.
const keptQueue = 1024

// Subscriber is one receiver of messages with its subscriptions and its queue. It
// is safe for concurrent use; Take is meant for one goroutine.
type Subscriber struct {
	hub      *Hub
	audience Audience
	overflow func()
	ready    chan struct{} // holds a token while messages may wait; closed with the subscriber

	exhausted atomic.Bool // see Exhausted

	// Guarded by the hub's lock.
	topics [Kinds]map[string]struct{} // a map is nil before the first subscription of its kind
	names  int64                      // memory of these
	queue  []Message
	bytes  int64
	closed bool
	budget bucket    // for matching its patterns
	base   glob.Work // what is left of its base allowance for the current message
}

// Audience is a part of the subscribers. Clients that use TLS are told other ports than the rest.
type Audience uint8

// The audiences.
const (
	Plain  Audience = iota // without TLS
	Secure                 // with TLS
)

// Subscriber returns a receiver of an audience, without subscriptions. If it exceeds the limits the
// hub closes it and calls overflow once, unless that is nil. overflow must not block: a publisher may
// call it. The caller must close the subscriber.
func (h *Hub) Subscriber(a Audience, overflow func()) *Subscriber {
	return &Subscriber{
		hub: h, audience: a, overflow: overflow, ready: make(chan struct{}, 1), budget: newBucket(1),
	}
}

// Exhausted reports whether the hub closed s because its patterns took too long to match.
func (s *Subscriber) Exhausted() bool { return s.exhausted.Load() }

// Join adds a subscription, unless there is one. A subscriber that is closed gets none.
func (s *Subscriber) Join(k Kind, name string) {
	s.hub.mu.Lock()
	overflown := false
	if _, ok := s.topics[k][name]; !ok && !s.closed {
		if s.topics[k] == nil {
			s.topics[k] = map[string]struct{}{}
		}
		s.topics[k][s.hub.joinLocked(s, k, name).name] = struct{}{}
		crowded := s.hub.crowdedLocked(s, cost(name))
		s.names += cost(name)
		s.hub.total += cost(name)
		overflown = (crowded || s.hub.limits.exceeded(s.names, 0)) && s.closeLocked()
	}
	s.hub.mu.Unlock()
	if overflown {
		s.overflown()
	}
}

// Leave ends a subscription, if there is one.
func (s *Subscriber) Leave(k Kind, name string) {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	if _, ok := s.topics[k][name]; ok {
		s.hub.leaveLocked(s, k, name)
		delete(s.topics[k], name)
		s.names -= cost(name)
		s.hub.total -= cost(name)
	}
}

// overflown reports that s was closed because of the limits.
func (s *Subscriber) overflown() {
	if s.overflow != nil {
		s.overflow()
	}
}

// Names returns what s is subscribed to, sorted.
func (s *Subscriber) Names(k Kind) []string {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	return slices.Sorted(maps.Keys(s.topics[k]))
}

// Len is the number of subscriptions of a kind.
func (s *Subscriber) Len(k Kind) int {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	return len(s.topics[k])
}

// Ready returns a channel that receives when messages may be waiting: call Take then. It is
// closed with the subscriber.
func (s *Subscriber) Ready() <-chan struct{} { return s.ready }

// Take returns all messages in the queue, in the order of publication, and empties it. The caller
// owns the result until it passes it as spare to another Take, which reuses its memory. spare may
// be nil.
func (s *Subscriber) Take(spare []Message) []Message {
	clear(spare)
	if cap(spare) > keptQueue {
		spare = nil
	}
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	waiting := s.queue
	s.hub.total -= s.bytes
	s.queue, s.bytes = spare[:0], 0
	return waiting
}

// Close ends all subscriptions and drops the queue. It may be called again.
func (s *Subscriber) Close() {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	s.closeLocked()
}

// closeLocked reports whether the subscriber was open.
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

// enqueueLocked queues m for an open subscriber. It returns false if the queue has no room.
func (s *Subscriber) enqueueLocked(m Message) bool {
	bytes := s.bytes + m.cost()
	if s.hub.limits.exceeded(bytes, len(s.queue)+1) || s.hub.crowdedLocked(s, m.cost()) {
		return false
	}
	s.queue, s.bytes = append(s.queue, m), bytes
	s.hub.total += m.cost()
	wake.Notify(s.ready)
	return true
}
