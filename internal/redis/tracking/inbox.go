package tracking

import "github.com/holdfast/holdfast/internal/sys/wake"

// Message is an invalidation message for one connection.
type Message struct {
	// Keys lists the invalidated keys. Connections share the slice, so it must not be modified.
	Keys []string
	// All is set if the message invalidates every key.
	All bool
	// Lost is the ID of the redirect target if a message could not be delivered because that target
	// had disconnected. Otherwise it is 0.
	Lost int64
	// Redirected is set if the message concerns another connection's reads.
	Redirected bool

	bytes int64 // memory used by Keys
}

func newMessage(keys []string) Message {
	const perKey = 16
	m := Message{Keys: keys}
	for _, k := range keys {
		m.bytes += perKey + int64(len(k))
	}
	return m
}

// cost estimates the memory that the message uses in a queue, in bytes.
func (m *Message) cost() int64 {
	const overhead = 64
	return overhead + m.bytes
}

// maxReusedQueue is the largest queue capacity, in messages, that is kept for reuse.
const maxReusedQueue = 1024

// Inbox is a connection's queue of invalidation messages. It is safe for concurrent use, but only
// one goroutine at a time should call Take.
type Inbox struct {
	table    *Table
	id       int64
	overflow func()
	ready    chan struct{} // signaled when there may be messages; closed with the inbox

	// Guarded by the table's lock.
	queue  []Message
	bytes  int64
	closed bool
}

// Open returns the given connection's inbox, creating it if necessary, and reports whether it was
// created. If the queue exceeds the limits, the table closes the inbox and calls the overflow
// callback once. The callback must not block, because any goroutine that changes a key may call it.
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

// Remove disables tracking for the given connection and closes its inbox. It is idempotent.
func (t *Table) Remove(id int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.untrackLocked(id)
	if in := t.mu.inboxes[id]; in != nil {
		in.closeLocked()
	}
}

// Ready returns a channel that is signaled when Take may have messages to return. The channel is
// closed when the inbox is closed.
func (in *Inbox) Ready() <-chan struct{} { return in.ready }

// Take removes and returns all queued messages, in order. To reuse memory, the caller may pass the
// previous result as spare and must not use that slice afterward. spare may be nil.
func (in *Inbox) Take(spare []Message) []Message {
	clear(spare)
	if cap(spare) > maxReusedQueue {
		spare = nil
	}
	in.table.mu.Lock()
	defer in.table.mu.Unlock()
	waiting := in.queue
	in.table.mu.total -= in.bytes
	in.queue, in.bytes = spare[:0], 0
	return waiting
}

// enqueueLocked queues m, or returns false if the queue is full. Consecutive invalidate-all
// messages are merged.
func (in *Inbox) enqueueLocked(m Message) bool {
	if n := len(in.queue); n > 0 && m.All && in.queue[n-1].All && in.queue[n-1].Redirected == m.Redirected {
		return true
	}
	cost, limit := m.cost(), in.table.mu.limits.QueueBytes
	if limit > 0 && in.bytes+cost > limit || len(in.queue) >= maxQueuedMessages || in.table.overTotalLocked(in, cost) {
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

// overflows collects the inboxes that were closed for exceeding the limits.
type overflows []*Inbox

// add closes the inbox and appends it to o. The caller must hold the table's lock.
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
