package tracking

import "github.com/holdfast/holdfast/internal/sys/wake"

// Message is an invalidation message for one connection.
type Message struct {
	// Keys have changed. Connections share the slice, so it must not be changed.
	Keys []string
	// All says that any key may have changed.
	All bool
	// Lost, if not 0, is the connection that this one redirected its messages to. That
	// connection is gone, and a message was lost.
	Lost int64
	// Redirected says that the message is about reads of another connection.
	Redirected bool

	bytes int64 // memory of Keys
}

// about is the message that keys have changed.
func about(keys []string) Message {
	const perKey = 16
	m := Message{Keys: keys}
	for _, k := range keys {
		m.bytes += perKey + int64(len(k))
	}
	return m
}

// cost is about the memory of the message in a queue, in bytes.
func (m *Message) cost() int64 {
	const overhead = 64
	return overhead + m.bytes
}

// keptQueue is the largest queue, in messages, whose memory is kept for reuse.
const keptQueue = 1024

// Inbox is the queue of messages of one connection. It is safe for concurrent use;
// Take is meant for one goroutine at a time.
type Inbox struct {
	table    *Table
	id       int64
	overflow func()
	ready    chan struct{} // holds a token while messages may wait; closed with the inbox

	// Guarded by the table's lock.
	queue  []Message
	bytes  int64
	closed bool
}

// Open returns the inbox of connection id. It creates one if there is none; opened reports
// whether it did. If the queue exceeds the limits the table closes the inbox and calls overflow
// once. overflow must not block: whatever has changed a key may call it.
func (t *Table) Open(id int64, overflow func()) (in *Inbox, opened bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if in := t.mu.inboxes[id]; in != nil {
		return in, false
	}
	in = &Inbox{table: t, id: id, overflow: overflow, ready: make(chan struct{}, 1)}
	t.mu.inboxes[id] = in
	return in, true
}

// Forget ends tracking by connection id and closes its inbox. It may be called again.
func (t *Table) Forget(id int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.untrackLocked(id)
	if in := t.mu.inboxes[id]; in != nil {
		in.closeLocked()
	}
}

// Ready returns a channel that receives when messages may be waiting: call Take then. It is
// closed with the inbox.
func (in *Inbox) Ready() <-chan struct{} { return in.ready }

// Take returns all messages in the queue, in order, and empties it. The caller owns the result
// until it passes it as spare to another Take, which reuses its memory. spare may be nil.
func (in *Inbox) Take(spare []Message) []Message {
	clear(spare)
	if cap(spare) > keptQueue {
		spare = nil
	}
	in.table.mu.Lock()
	defer in.table.mu.Unlock()
	waiting := in.queue
	in.table.mu.total -= in.bytes
	in.queue, in.bytes = spare[:0], 0
	return waiting
}

// enqueueLocked queues m, and returns false if the queue has no room. Two messages in a row that
// any key may have changed are queued as one.
func (in *Inbox) enqueueLocked(m Message) bool {
	if n := len(in.queue); n > 0 && m.All && in.queue[n-1].All && in.queue[n-1].Redirected == m.Redirected {
		return true
	}
	cost, most := m.cost(), in.table.mu.limits.QueueBytes
	if most > 0 && in.bytes+cost > most || len(in.queue) >= messagesBound || in.table.crowdedLocked(in, cost) {
		return false
	}
	in.bytes += cost
	in.table.mu.total += cost
	in.queue = append(in.queue, m)
	wake.Notify(in.ready)
	return true
}

func (in *Inbox) closeLocked() {
	if in.closed {
		return
	}
	in.closed = true
	in.table.mu.total -= in.bytes
	in.queue, in.bytes = nil, 0
	delete(in.table.mu.inboxes, in.id)
	close(in.ready)
}

// overflows are inboxes that were closed because of the limits.
type overflows []*Inbox

// add closes an inbox. The caller holds the lock of its table.
func (o *overflows) add(in *Inbox) {
	in.closeLocked()
	*o = append(*o, in)
}

// notify calls the inboxes' overflow functions. The caller must not hold the table's lock.
func (o overflows) notify() {
	for _, in := range o {
		if in.overflow != nil {
			in.overflow()
		}
	}
}
