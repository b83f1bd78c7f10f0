// Package notify delivers published messages and keyspace notifications
// (redis.io/docs/manual/keyspace-notifications) from the state machine to this node's subscribers.
// A Feed queues events and delivers them on its own goroutine, so the state machine never blocks on
// a subscriber. A Registrar reports this node's subscriber counts to the state machine. The package
// is independent of connections and of the Raft log.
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
	// maxQueueBytes limits the delivery queue. On overflow, subscribers are disconnected.
	maxQueueBytes = 128 << 20
	// itemOverhead approximates the memory of a queued item, excluding its strings.
	itemOverhead = 80
	// keptCounts is the number of recent messages whose receiver counts are retained.
	keptCounts = 1 << 16
	// maxReusedQueue is the largest queue capacity, in items, that is kept for reuse.
	maxReusedQueue = 4096
)

// Feed delivers messages and events to a hub's subscribers, exactly once and in log order. It is
// safe for concurrent use.
type Feed struct {
	hub      *pubsub.Hub
	lost     func()
	selected atomic.Pointer[selection]

	enqueued  atomic.Uint64 // items enqueued so far, including dropped ones
	delivered atomic.Uint64 // items delivered or dropped so far
	progress  wake.Signal   // broadcast when the delivered count increases
	ready     chan struct{} // wakes Run

	mu struct {
		sync.Mutex
		queue  []item
		bytes  int64
		gap    bool    // items were dropped just before the first queued item
		counts []count // sorted by message number
	}
}

// selection is a parsed notify-keyspace-events value.
type selection struct {
	classes  store.Class // event classes to deliver
	keyspace bool        // flag "K": publish on the __keyspace channel
	keyevent bool        // flag "E": publish on the __keyevent channel
}

type item struct {
	store.Event
	selection *selection
}

type count struct {
	number    uint64
	receivers int
}

// New returns a Feed for hub; the caller must call Run. If the Feed drops items, it removes all
// subscriptions and then calls lost, which must close the subscribers' connections.
func New(hub *pubsub.Hub, lost func()) *Feed {
	f := &Feed{hub: hub, lost: lost, ready: make(chan struct{}, 1)}
	f.selected.Store(&selection{})
	return f
}

// letters maps the characters of notify-keyspace-events to event classes. Class "d" is absent
// because Holdfast has no modules.
var letters = map[rune]store.Class{
	'g': store.ClassGeneric, '$': store.ClassString, 'l': store.ClassList, 's': store.ClassSet, 'h': store.ClassHash,
	'z': store.ClassSortedSet, 't': store.ClassStream, 'x': store.ClassExpired, 'e': store.ClassEvicted, 'n': store.ClassNew, 'm': store.ClassKeyMiss,
	'A': store.ClassGeneric | store.ClassString | store.ClassList | store.ClassSet | store.ClassHash | store.ClassSortedSet | store.ClassStream | store.ClassExpired | store.ClassEvicted,
}

// Select parses a notify-keyspace-events value and uses it to select the events to deliver.
func (f *Feed) Select(events string) {
	s := &selection{keyspace: strings.ContainsRune(events, 'K'), keyevent: strings.ContainsRune(events, 'E')}
	if s.keyspace || s.keyevent {
		for _, letter := range events {
			s.classes |= letters[letter]
		}
	}
	f.selected.Store(s)
}

// Watching reports whether there are subscribers. It costs a single atomic load.
func (f *Feed) Watching() bool { return f.hub.Active() }

// Changed enqueues the messages and events produced by one log unit. Their delivery may
// be delayed until Flush is called.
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
			f.enqueued.Add(1)
		}
	}
	if f.mu.bytes > maxQueueBytes {
		f.skipLocked()
	}
	f.mu.Unlock()
}

// Flush starts delivering the enqueued items and does not block. Call it after each log entry, so
// that a subscriber receives all of the entry's messages in one write.
func (f *Feed) Flush() {
	if f.delivered.Load() < f.enqueued.Load() {
		wake.Notify(f.ready)
	}
}

// Deliver delivers events that do not come from this node's log.
func (f *Feed) Deliver(events []store.Event) {
	if f.Watching() {
		f.Changed(0, events)
		f.Flush()
	}
}

// Skip disconnects all subscribers. Call it when a snapshot replaces the state, because the events
// of the skipped log entries are never delivered.
func (f *Feed) Skip() {
	f.mu.Lock()
	f.skipLocked()
	f.mu.Unlock()
	wake.Notify(f.ready)
}

// skipLocked drops the queue and records a gap. Existing subscribers receive nothing after a gap.
func (f *Feed) skipLocked() { f.mu.queue, f.mu.bytes, f.mu.gap = nil, 0, true }

// Run delivers queued items until ctx is canceled.
func (f *Feed) Run(ctx context.Context) error {
	var spare []item
	for wake.Wait(ctx, f.ready) {
		f.mu.Lock()
		queue, gap, upTo := f.mu.queue, f.mu.gap, f.enqueued.Load()
		f.mu.queue, f.mu.bytes, f.mu.gap = spare, 0, false
		f.mu.Unlock()
		if gap {
			f.hub.Interrupt()
			f.lost()
		}
		for i := range queue {
			f.deliver(&queue[i])
		}
		f.delivered.Store(upTo)
		f.progress.Broadcast()
		clear(queue)
		if spare = queue[:0]; cap(spare) > maxReusedQueue {
			spare = nil
		}
	}
	return nil
}

func (f *Feed) deliver(x *item) {
	switch x.Class {
	case store.ClassMessage:
		f.count(x.Number, f.hub.Publish(x.Key, []byte(x.Name)))
	case store.ClassShardMessage:
		f.count(x.Number, f.hub.PublishShard(x.Key, []byte(x.Name)))
	default:
		db := "@" + strconv.Itoa(x.DB) + "__:"
		if x.selection.keyspace {
			f.hub.Publish("__keyspace"+db+x.Key, []byte(x.Name))
		}
		if x.selection.keyevent {
			f.hub.Publish("__keyevent"+db+x.Name, []byte(x.Key))
		}
	}
}

func (f *Feed) count(number uint64, receivers int) {
	if receivers == 0 || number == 0 { // a message from another shard has no number
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.mu.counts) == 2*keptCounts {
		f.mu.counts = f.mu.counts[:copy(f.mu.counts, f.mu.counts[keptCounts:])]
	}
	f.mu.counts = append(f.mu.counts, count{number, receivers})
}

// Settle blocks until everything applied before the call has reached the subscribers' queues, so a
// subscription made afterwards receives no earlier message.
func (f *Feed) Settle(ctx context.Context) error {
	upTo := f.enqueued.Load()
	for f.delivered.Load() < upTo {
		progress := f.progress.Next()
		if f.delivered.Load() >= upTo {
			break
		}
		f.Flush() // the rest of the current entry may take long
		if !wake.Wait(ctx, progress) {
			return ctx.Err()
		}
	}
	return nil
}

// Receivers returns how many subscriptions on this node received the message with the given number.
// The node must already have applied that message. Counts are retained for the last 65,536
// messages.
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
