// Package pubsub delivers messages to the subscribers of channels and patterns within one node.
// It knows neither connections nor the protocol: a subscriber is a bounded queue, which the
// connection empties.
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

// Kind is what a subscription is to.
type Kind uint8

// The kinds.
const (
	ToChannel Kind = iota
	ToPattern      // all channels whose names match
	ToShard        // a shard channel: no pattern matches it, and a channel may have the same name
	Kinds          // how many there are
)

// Message is one message as one subscription receives it. All receivers share the payload, so it
// must not be changed.
type Message struct {
	Kind    Kind
	Pattern string // that matched, of ToPattern
	Channel string
	Payload []byte
}

// cost is the memory that the message takes in a queue, in bytes.
func (m *Message) cost() int64 {
	const overhead = 64 // the Message itself
	return overhead + int64(len(m.Pattern)+len(m.Channel)+len(m.Payload))
}

// Limits bound the memory of subscribers. For one subscriber they apply to its queue and to its
// subscriptions, each apart. 0 means no limit.
type Limits struct {
	Bytes    int64 // names and payloads, and a constant for each message or subscription
	Messages int
	// Total bounds the bytes of all subscribers together. Beyond it, a subscriber that needs
	// more and has more than Share is closed.
	Total int64
}

// Share is what each subscriber may always have, in bytes, queue and subscriptions together.
const Share = 16 << 10

func (l Limits) exceeded(bytes int64, messages int) bool {
	return (l.Bytes > 0 && bytes > l.Bytes) || (l.Messages > 0 && messages > l.Messages)
}

// Hub holds all subscriptions. It is safe for concurrent use, and all subscribers see messages in
// the same order.
type Hub struct {
	active atomic.Bool // there are subscriptions

	mu     sync.Mutex // guards the fields below, and the subscribers' fields that say so
	limits Limits
	topics [Kinds]map[string]*topic
	total  int64 // memory of all subscribers, in bytes

	patterns patternIndex
	messages uint64 // how many were matched against patterns
	budget   bucket // for the patterns of all subscribers together
}

// topic is something that has subscribers.
type topic struct {
	name    string
	members map[*Subscriber]struct{}
	place   *list.Element // of a pattern, in its group of the index
	order   uint64        // of a pattern, in the order of delivery
}

// nameOverhead is about the memory of a subscription beside its name, in bytes.
const nameOverhead = 300

// cost is the memory that a subscription to a topic of that name takes, in bytes.
func cost(name string) int64 { return nameOverhead + int64(len(name)) }

// NewHub returns a hub without subscribers.
func NewHub(limits Limits) *Hub {
	h := &Hub{limits: limits, budget: newBucket(hubScale)}
	h.patterns.groups = map[string]*list.List{}
	for k := range h.topics {
		h.topics[k] = map[string]*topic{}
	}
	return h
}

// Active reports whether there are subscriptions. It is one atomic load.
func (h *Hub) Active() bool { return h.active.Load() }

// SetLimits changes the bounds of the queues, from the next message on.
func (h *Hub) SetLimits(limits Limits) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.limits = limits
}

// Publish sends payload to every matching subscription and returns their number; a subscriber
// counts once for the channel and once for each pattern that matches. Publish never waits for a
// subscriber. It closes a subscriber whose queue would exceed the limits, or whose patterns take
// too long to match. The caller must not change payload afterwards.
func (h *Hub) Publish(channel string, payload []byte) (receivers int) {
	return h.publish(ToChannel, channel, payload, everybody)
}

// PublishShard is the same for a shard channel.
func (h *Hub) PublishShard(channel string, payload []byte) (receivers int) {
	return h.publish(ToShard, channel, payload, everybody)
}

// PublishTo is Publish for subscribers of one audience.
func (h *Hub) PublishTo(a Audience, channel string, payload []byte) (receivers int) {
	return h.publish(ToChannel, channel, payload, func(of Audience) bool { return of == a })
}

func everybody(Audience) bool { return true }

func (h *Hub) publish(to Kind, channel string, payload []byte, among func(a Audience) bool) (receivers int) {
	var overflown []*Subscriber
	h.mu.Lock()
	deliver := func(s *Subscriber, m Message) {
		if !among(s.audience) {
			return
		}
		receivers++
		if !s.enqueueLocked(m) {
			overflown = append(overflown, s)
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
		overflown = append(overflown, exhausted...)
	}
	overflown = slices.DeleteFunc(overflown, func(s *Subscriber) bool { return !s.closeLocked() })
	h.mu.Unlock()
	for _, s := range overflown {
		s.overflown()
	}
	return receivers
}

// crowdedLocked reports whether a subscriber that needs more bytes would exceed Limits.Total.
func (h *Hub) crowdedLocked(s *Subscriber, more int64) bool {
	return h.limits.Total > 0 && h.total+more > h.limits.Total && s.bytes+s.names+more > Share
}

// Interrupt closes all subscribers without calling their functions, because they have missed
// messages. The caller must end their connections.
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

// Names returns what has subscribers of a kind, sorted.
func (h *Hub) Names(k Kind) []string {
	h.mu.Lock()
	names := slices.Collect(maps.Keys(h.topics[k]))
	h.mu.Unlock()
	slices.Sort(names)
	return names
}

// listWork bounds one call of Matching.
const listWork = 1 << 24

// Matching returns those of the names that match a pattern, in the same slice. The result is not
// complete if that would take too long.
func Matching(names []string, pattern string) (matching []string, complete bool) {
	work := glob.Work(listWork)
	matching = slices.DeleteFunc(names, func(name string) bool { return !glob.MatchWithin(&work, pattern, name) })
	return matching, work > 0
}

// Members is the number of subscriptions of a kind to a name.
func (h *Hub) Members(k Kind, name string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	if t := h.topics[k][name]; t != nil {
		return len(t.members)
	}
	return 0
}

// Len is the number of different names that have subscribers of a kind.
func (h *Hub) Len(k Kind) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.topics[k])
}

// joinLocked makes s a member of the topic of that name, and returns the topic. It creates it if
// there is none.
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
	return t
}

// leaveLocked removes s from a topic, and the topic if it has no other members.
func (h *Hub) leaveLocked(s *Subscriber, k Kind, name string) {
	t := h.topics[k][name]
	delete(t.members, s)
	if len(t.members) > 0 {
		return
	}
	delete(h.topics[k], name)
	if t.place != nil {
		h.patterns.remove(t)
	}
	h.active.Store(slices.ContainsFunc(h.topics[:], func(left map[string]*topic) bool { return len(left) > 0 }))
}
