package mesh

import (
	"sort"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/store"
)

const (
	// Messages are retained for long enough that a link can time out and resume on another node.
	outboxRetention = 10 * time.Second
	maxOutboxBytes  = 32 << 20
	maxBatchBytes   = 1 << 20
	messageOverhead = 128 // bytes
)

// Outbox retains the messages that were recently published on this shard, for the nodes of other
// shards to fetch. Message numbers are the same on all nodes of a shard. An Outbox is safe for
// concurrent use.
type Outbox struct {
	store *store.Store
	news  wake.Signal // broadcast after a new message or report

	mu struct {
		sync.Mutex
		messages []message // sorted by number
		bytes    int
	}
}

type message struct {
	store.Event
	added time.Duration // clock.Mono
}

func (x *message) size() int { return len(x.Key) + len(x.Name) + messageOverhead }

// NewOutbox returns an empty Outbox for the shard whose state is in st.
func NewOutbox(st *store.Store) *Outbox { return &Outbox{store: st} }

// Watching reports whether the cluster is sharded. It costs a single atomic load.
func (o *Outbox) Watching() bool { return o.store.SlotMap() != nil }

// Changed retains the PUBLISH messages among events.
func (o *Outbox) Changed(_ int64, events []store.Event) {
	for i := range events {
		if events[i].Class != store.ClassMessage {
			continue
		}
		x := message{events[i], clock.Mono()}
		o.mu.Lock()
		o.trimLocked(x.added)
		o.mu.messages, o.mu.bytes = append(o.mu.messages, x), o.mu.bytes+x.size()
		o.mu.Unlock()
		o.news.Broadcast()
	}
}

func (o *Outbox) trim() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.trimLocked(clock.Mono())
}

func (o *Outbox) trimLocked(now time.Duration) {
	for len(o.mu.messages) > 0 && (o.mu.bytes > maxOutboxBytes || now-o.mu.messages[0].added > outboxRetention) {
		o.mu.bytes -= o.mu.messages[0].size()
		o.mu.messages[0] = message{}
		o.mu.messages = o.mu.messages[1:]
	}
}

// after returns the channels and payloads of the next messages after the given number, and the
// number of the last one.
func (o *Outbox) after(cursor uint64) (pairs []resp.Value, last uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	list := o.mu.messages
	first := sort.Search(len(list), func(i int) bool { return list[i].Number > cursor })
	for i, size := first, 0; i < len(list) && size < maxBatchBytes; i++ {
		pairs = append(pairs, resp.BulkString(list[i].Key), resp.BulkString(list[i].Name))
		cursor, size = list[i].Number, size+list[i].size()
	}
	return pairs, cursor
}
