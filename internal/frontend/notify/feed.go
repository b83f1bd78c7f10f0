// Package notify brings what the log says to the subscribers of this node: the messages that
// clients publish, and events about keys (redis.io/docs/manual/keyspace-notifications). The state
// machine never waits for subscribers: a Feed takes what it reports, and delivers it on a goroutine
// of its own. The package knows neither connections nor the log.
package notify

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/store"
)

const (
	// maxWaiting is how much may wait for delivery, in bytes. Beyond it the subscribers have missed
	// something.
	maxWaiting = 128 << 20
	// itemOverhead is about the memory of what waits, beside its texts.
	itemOverhead = 80
	// keptCounts is of how many messages it is known who has got them.
	keptCounts = 1 << 16
)

// Feed delivers messages and events to the subscribers of a hub, each once and in the order of the
// log. It is safe for concurrent use.
type Feed struct {
	hub      *pubsub.Hub
	lost     func()
	selected atomic.Pointer[selection]

	waiting   atomic.Uint64 // how many items came, dropped ones included
	delivered atomic.Uint64 // how many of them have gone
	passed    wake.Signal   // rung when delivered grows
	ready     chan struct{} // holds a token while there may be something to do

	mu struct {
		sync.Mutex
		queue  []item
		bytes  int64
		gap    bool    // the subscribers have missed something before the queue
		counts []count // in the order of their numbers
	}
}

// selection is a value of notify-keyspace-events.
type selection struct {
	classes store.Class // of the events that are delivered
	keyed   bool        // on the channel of their key
	named   bool        // on the channel of their name
}

// item is a message or an event that waits.
type item struct {
	store.Event
	as *selection
}

// count is how many subscribers have got a message.
type count struct {
	number    uint64
	receivers int
}

// New returns a feed for a hub. Run it. lost is called when subscribers have missed something,
// which cannot be made up for: their connections must end, and they have no subscriptions any more.
func New(hub *pubsub.Hub, lost func()) *Feed {
	f := &Feed{hub: hub, lost: lost, ready: make(chan struct{}, 1)}
	f.selected.Store(&selection{})
	return f
}

// letters are the classes of events in notify-keyspace-events. There are no events of the classes
// t and d: Holdfast has no streams and no modules.
var letters = map[rune]store.Class{
	'g': store.ClassGeneric, '$': store.ClassString, 'l': store.ClassList, 's': store.ClassSet, 'h': store.ClassHash,
	'z': store.ClassSortedSet, 'x': store.ClassExpired, 'e': store.ClassEvicted, 'n': store.ClassNew, 'm': store.ClassMissed,
	'A': store.ClassGeneric | store.ClassString | store.ClassList | store.ClassSet | store.ClassHash | store.ClassSortedSet | store.ClassExpired | store.ClassEvicted,
}

// Select says which events are delivered from now on, by a value of notify-keyspace-events.
func (f *Feed) Select(events string) {
	s := &selection{keyed: strings.ContainsRune(events, 'K'), named: strings.ContainsRune(events, 'E')}
	if s.keyed || s.named {
		for _, letter := range events {
			s.classes |= letters[letter]
		}
	}
	f.selected.Store(s)
}

// Watching reports whether there are subscribers. It is one atomic load.
func (f *Feed) Watching() bool { return f.hub.Active() }

// Changed takes what one unit of the log has published and changed, or the events of a read.
func (f *Feed) Changed(_ int64, events []store.Event) {
	s := f.selected.Load()
	wanted := s.classes | store.ClassMessage | store.ClassShardMessage
	if !slices.ContainsFunc(events, func(e store.Event) bool { return e.Class&wanted != 0 }) {
		return
	}
	f.mu.Lock()
	for i := range events {
		if e := &events[i]; e.Class&wanted != 0 {
			f.mu.queue = append(f.mu.queue, item{*e, s})
			f.mu.bytes += int64(len(e.Name)+len(e.Key)) + itemOverhead
			f.waiting.Add(1)
		}
	}
	if f.mu.bytes > maxWaiting {
		f.skipLocked()
	}
	f.mu.Unlock()
	wake.Notify(f.ready)
}

// Skip says that the subscribers miss something now, because a snapshot replaces the state. They
// are closed.
func (f *Feed) Skip() {
	f.mu.Lock()
	f.skipLocked()
	f.mu.Unlock()
	wake.Notify(f.ready)
}

// skipLocked drops what waits: the subscribers will not get what comes behind it.
func (f *Feed) skipLocked() { f.mu.queue, f.mu.bytes, f.mu.gap = nil, 0, true }

// Run delivers until ctx ends.
func (f *Feed) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-f.ready:
		}
		f.mu.Lock()
		queue, gap, upTo := f.mu.queue, f.mu.gap, f.waiting.Load()
		f.mu.queue, f.mu.bytes, f.mu.gap = nil, 0, false
		f.mu.Unlock()
		if gap {
			f.hub.Interrupt()
			f.lost()
		}
		for i := range queue {
			f.deliver(&queue[i])
		}
		f.delivered.Store(upTo)
		f.passed.Broadcast()
	}
}

// deliver hands an item to the subscribers' queues.
func (f *Feed) deliver(x *item) {
	switch x.Class {
	case store.ClassMessage:
		f.count(x.Number, f.hub.Publish(x.Key, []byte(x.Name)))
	case store.ClassShardMessage:
		f.count(x.Number, f.hub.PublishShard(x.Key, []byte(x.Name)))
	default:
		db := "@" + strconv.Itoa(x.DB) + "__:"
		if x.as.keyed {
			f.hub.Publish("__keyspace"+db+x.Key, []byte(x.Name))
		}
		if x.as.named {
			f.hub.Publish("__keyevent"+db+x.Name, []byte(x.Key))
		}
	}
}

// count remembers how many subscribers have got a message.
func (f *Feed) count(number uint64, receivers int) {
	if receivers == 0 {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.mu.counts) == 2*keptCounts {
		f.mu.counts = f.mu.counts[:copy(f.mu.counts, f.mu.counts[keptCounts:])]
	}
	f.mu.counts = append(f.mu.counts, count{number, receivers})
}

// Settle returns nil once the queues of the subscribers hold everything that this node has applied
// when the call began. A subscription that begins then gets nothing from before.
func (f *Feed) Settle(ctx context.Context) error {
	upTo := f.waiting.Load()
	for f.delivered.Load() < upTo {
		passed := f.passed.Next()
		if f.delivered.Load() >= upTo {
			break
		}
		select {
		case <-passed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// Receivers is how many subscriptions of this node have got a message, which this node must have
// applied. It is forgotten after 65,536 later messages.
func (f *Feed) Receivers(ctx context.Context, number uint64) (int, error) {
	if err := f.Settle(ctx); err != nil {
		return 0, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	at, found := slices.BinarySearchFunc(f.mu.counts, number, func(c count, n uint64) int { return cmp.Compare(c.number, n) })
	if !found {
		return 0, nil
	}
	return f.mu.counts[at].receivers, nil
}
