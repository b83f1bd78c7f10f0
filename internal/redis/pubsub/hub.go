// Package pubsub delivers messages to channel and pattern subscribers within one node. It is
// independent of connections and the protocol: a subscriber is a bounded queue that its connection
// drains.
package pubsub

import (
	"container/list"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/redis/glob"
)

// Kind is the type of a subscription.
type Kind uint8

// Subscription kinds.
const (
	ToChannel Kind = iota
	ToPattern      // all channels that match a pattern
	ToShard        // a shard channel, which has a separate namespace and never matches patterns
	Kinds          // number of kinds
)

// Message is a message delivered to one subscription. The payload is shared by all receivers and
// must not be modified.
type Message struct {
	Kind    Kind
	Pattern string // the pattern that matched, if Kind is ToPattern
	Channel string
	Payload []byte
}

// cost returns the memory that the message uses in a queue, in bytes.
func (m *Message) cost() int64 {
	const overhead = 64 // size of the Message struct
	return overhead + int64(len(m.Pattern)+len(m.Channel)+len(m.Payload))
}

// Limits restricts subscribers' memory use. The per-subscriber limits apply separately to the queue
// and to the subscriptions. 0 means no limit.
type Limits struct {
	Bytes    int64 // maximum size of names and payloads, including a fixed overhead for each
	Messages int
	// Total limits the combined memory of all subscribers, in bytes. Once it is reached, any
	// subscriber that grows beyond Reserve is closed.
	Total int64
}

// Reserve is the number of bytes that each subscriber may use for its queue and subscriptions
// combined, regardless of Limits.Total.
const Reserve = 16 << 10

func (l Limits) exceeded(bytes int64, messages int) bool {
	return (l.Bytes > 0 && bytes > l.Bytes) || (l.Messages > 0 && messages > l.Messages)
}

// Hub holds all subscriptions. It is safe for concurrent use, and all subscribers see messages in
// the same order.
type Hub struct {
	active atomic.Bool // whether any subscription exists

	mu     sync.Mutex // guards the fields below and most Subscriber fields
	limits Limits
	topics [Kinds]map[string]*topic
	total  int64 // memory used by all subscribers, in bytes

	patterns patternIndex
	messages uint64 // number of published messages that went through pattern matching
	budget   bucket // pattern matching budget shared by all subscribers

	changes changeLog
}

// topic is a channel or pattern that has subscribers.
type topic struct {
	name    string
	members map[*Subscriber]struct{}
	elem    *list.Element // element in the patternIndex group (patterns only)
	order   uint64        // delivery order (patterns only)
}

// nameOverhead is the estimated size of a subscription in bytes, excluding its name.
const nameOverhead = 300

func cost(name string) int64 { return nameOverhead + int64(len(name)) }

// NewHub returns a hub with no subscribers.
func NewHub(limits Limits) *Hub {
	h := &Hub{limits: limits, budget: newBucket(hubScale)}
	h.patterns.groups = map[string]*list.List{}
	for k := range h.topics {
		h.topics[k] = map[string]*topic{}
	}
	return h
}

// Active reports whether any subscription exists. It costs one atomic load.
func (h *Hub) Active() bool { return h.active.Load() }

// SetLimits changes the limits. The new limits apply starting with the next message.
func (h *Hub) SetLimits(limits Limits) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.limits = limits
}

// Publish sends payload to every matching subscription and returns the number of such
// subscriptions. A subscriber is counted once for the channel and once for each matching pattern.
// Publish never blocks on a subscriber. Instead, it closes subscribers whose queue would exceed the
// limits or whose patterns take too long to match. The caller must not modify payload afterward.
func (h *Hub) Publish(channel string, payload []byte) (receivers int) {
	return h.publish(ToChannel, channel, payload, allAudiences)
}

// PublishShard is like Publish for a shard channel.
func (h *Hub) PublishShard(channel string, payload []byte) (receivers int) {
	return h.publish(ToShard, channel, payload, allAudiences)
}

// PublishTo is like Publish but delivers only to one audience.
func (h *Hub) PublishTo(a Audience, channel string, payload []byte) (receivers int) {
	return h.publish(ToChannel, channel, payload, func(of Audience) bool { return of == a })
}

func allAudiences(Audience) bool { return true }

func (h *Hub) publish(to Kind, channel string, payload []byte, include func(a Audience) bool) (receivers int) {
	var overflowed []*Subscriber
	h.mu.Lock()
	deliver := func(s *Subscriber, m Message) {
		if !include(s.audience) {
			return
		}
		receivers++
		if !s.enqueueLocked(m) {
			overflowed = append(overflowed, s)
		}
	}
	if t := h.topics[to][channel]; t != nil {
		for s := range t.members {
			deliver(s, Message{Kind: to, Channel: channel, Payload: payload})
		}
	}
	if to == ToChannel {
		exhausted := h.matchLocked(channel, func(s *Subscriber, pattern string) {
			deliver(s, Message{Kind: ToPattern, Pattern: pattern, Channel: channel, Payload: payload})
		})
		overflowed = append(overflowed, exhausted...)
	}
	overflowed = slices.DeleteFunc(overflowed, func(s *Subscriber) bool { return !s.closeLocked() })
	h.mu.Unlock()
	for _, s := range overflowed {
		s.notifyOverflow()
	}
	return receivers
}

// overTotalLocked reports whether s would exceed both Limits.Total and its Reserve if it grew by
// the given number of bytes.
func (h *Hub) overTotalLocked(s *Subscriber, more int64) bool {
	return h.limits.Total > 0 && h.total+more > h.limits.Total && s.bytes+s.names+more > Reserve
}

// Interrupt closes all subscribers without calling their overflow callbacks. It is used when the
// subscribers have missed messages. The caller must close their connections.
func (h *Hub) Interrupt() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, topics := range h.topics {
		for _, t := range topics {
			for s := range t.members {
				s.closeLocked()
			}
		}
	}
}

// Names returns, in sorted order, the channels or patterns of kind k that have subscribers.
func (h *Hub) Names(k Kind) []string {
	h.mu.Lock()
	names := slices.Collect(maps.Keys(h.topics[k]))
	h.mu.Unlock()
	slices.Sort(names)
	return names
}

// listWork is the work limit for a single call to Matching.
const listWork = 1 << 24

// Matching filters names in place, keeping those that match the pattern. If it reaches the work
// limit, complete is false.
func Matching(names []string, pattern string) (matching []string, complete bool) {
	work := glob.Work(listWork)
	matching = slices.DeleteFunc(names, func(name string) bool { return !glob.MatchWithin(&work, pattern, name) })
	return matching, work > 0
}

// NumSubscribers returns the number of subscriptions of kind k to the given channel or pattern.
func (h *Hub) NumSubscribers(k Kind, name string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	if t := h.topics[k][name]; t != nil {
		return len(t.members)
	}
	return 0
}

// Len returns the number of distinct channels or patterns of kind k that have subscribers.
func (h *Hub) Len(k Kind) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.topics[k])
}

func (h *Hub) joinLocked(s *Subscriber, k Kind, name string) *topic {
	t := h.topics[k][name]
	if t == nil {
		t = &topic{name: strings.Clone(name), members: map[*Subscriber]struct{}{}}
		h.topics[k][t.name] = t
		if k == ToPattern {
			h.patterns.add(t)
		}
		h.active.Store(true)
	}
	t.members[s] = struct{}{}
	h.changes.add(k, t.name)
	return t
}

func (h *Hub) leaveLocked(s *Subscriber, k Kind, name string) {
	t := h.topics[k][name]
	delete(t.members, s)
	h.changes.add(k, t.name)
	if len(t.members) > 0 {
		return
	}
	delete(h.topics[k], name)
	if t.elem != nil {
		h.patterns.remove(t)
	}
	h.active.Store(slices.ContainsFunc(h.topics[:], func(left map[string]*topic) bool { return len(left) > 0 }))
}
