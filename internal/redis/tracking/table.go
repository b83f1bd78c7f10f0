// Package tracking implements the server side of client-side caching
// (redis.io/docs/latest/develop/reference/client-side-caching). It records which connections have
// read which keys, and queues an invalidation message when such a key changes. It is independent of
// commands and the protocol.
//
// No client retains a stale value as long as the caller:
//   - calls Read before reading the keys,
//   - sends the messages from Take after the replies to all earlier reads, and
//   - calls Changed after each change.
//
// If a reply does not reflect a change, the key was in the table before that change, so the client
// receives an invalidation after the reply.
package tracking

import (
	"slices"
	"sync"
	"sync/atomic"
)

// Limits restricts the size of the table and the queues. 0 means no limit.
type Limits struct {
	Keys       int   // maximum number of keys in the table
	TableBytes int64 // maximum size of the table, whose keys may be long and have many readers
	QueueBytes int64 // maximum size of each connection's queue
	// TotalBytes limits the combined size of all queues and prefixes. Once it is reached, any
	// connection that grows beyond Reserve is closed.
	TotalBytes int64
}

// Reserve is the number of bytes that each connection may use for its queue and prefixes,
// regardless of Limits.TotalBytes.
const Reserve = 16 << 10

// The overhead constants are estimates in bytes.
const (
	keyOverhead       = 100
	itemOverhead      = 24
	trimBatch         = 1024 // keys evicted per lock acquisition
	manyReaders       = 8    // a key with more readers than this stores them in a map
	maxQueuedMessages = 1 << 20
	prefixBytes       = 200 // memory used by a prefix, excluding its name
)

// Table holds the tracking state for all of a server's connections. It is safe for concurrent use.
type Table struct {
	active atomic.Int64 // number of connections with tracking enabled

	mu struct {
		sync.Mutex // guards the fields below, and those of Inbox and tracked
		limits     Limits
		keys       map[string]*readers
		items      int   // number of readers, summed over all keys
		bytes      int64 // memory used by keys
		clients    map[int64]*tracked
		inboxes    map[int64]*Inbox
		prefixes   prefixes
		total      int64 // memory used by all queues and prefixes, in bytes
	}
}

// readers is the set of connections that have read a key. Small sets use a slice, and large sets
// use a map.
type readers struct {
	few  []int64
	many map[int64]struct{}
}

// tracked is a connection that has tracking enabled.
type tracked struct {
	id      int64
	options Options
	broken  bool  // the redirect target is gone
	bytes   int64 // memory used by the connection's prefixes
}

// Options holds a connection's CLIENT TRACKING options.
type Options struct {
	// Redirect is the ID of another connection that receives this connection's messages, or 0.
	Redirect int64
	// Broadcast enables invalidations for all keys that start with one of Prefixes, whether or not
	// the connection has read them.
	Broadcast bool
	// NoLoop suppresses invalidations for the connection's own writes.
	NoLoop bool
	// Prefixes must be sorted and must not overlap; nil means all keys. Track adds them to the
	// prefixes from earlier calls.
	Prefixes []string
}

// New returns an empty table.
func New(limits Limits) *Table {
	t := new(Table)
	t.mu.limits = limits
	t.mu.keys = map[string]*readers{}
	t.mu.clients = map[int64]*tracked{}
	t.mu.inboxes = map[int64]*Inbox{}
	t.mu.prefixes.init()
	return t
}

// SetLimits changes the limits. Before returning, it evicts excess keys and notifies their readers.
func (t *Table) SetLimits(limits Limits) {
	t.mu.Lock()
	t.mu.limits = limits
	t.mu.Unlock()
	for more := true; more; {
		var over overflows
		t.mu.Lock()
		more = t.trimLocked(trimBatch, &over)
		t.mu.Unlock()
		over.notify()
	}
}

// Watching reports whether any connection has tracking enabled. If it returns false, the caller may
// skip Changed. It costs one atomic load.
func (t *Table) Watching() bool { return t.active.Load() > 0 }

// Track enables tracking for the given connection or updates its options. The connection's inbox
// must be open. Track closes the inbox if the prefixes exceed Limits.TotalBytes.
func (t *Table) Track(id int64, o Options) {
	var over overflows
	t.mu.Lock()
	t.trackLocked(id, o, &over)
	t.mu.Unlock()
	over.notify()
}

func (t *Table) trackLocked(id int64, o Options, over *overflows) {
	c := t.mu.clients[id]
	if c == nil {
		c = &tracked{id: id}
		t.mu.clients[id] = c
		t.active.Add(1)
	}
	old := c.options.Prefixes
	c.options, c.broken = o, false
	c.options.Prefixes = old
	if !o.Broadcast {
		return
	}
	if len(o.Prefixes) == 0 {
		o.Prefixes = []string{""}
	}
	for _, p := range o.Prefixes {
		if !slices.Contains(c.options.Prefixes, p) {
			c.options.Prefixes = append(c.options.Prefixes, p)
			t.mu.prefixes.join(p, c)
			c.bytes += prefixBytes + int64(len(p))
			t.mu.total += prefixBytes + int64(len(p))
		}
	}
	slices.Sort(c.options.Prefixes)
	if in := t.mu.inboxes[id]; in != nil && t.overTotalLocked(in, 0) {
		over.add(in)
	}
}

// overTotalLocked reports whether the inbox would exceed both Limits.TotalBytes and the
// connection's Reserve if it grew by the given number of bytes.
func (t *Table) overTotalLocked(in *Inbox, more int64) bool {
	own, limit := in.bytes+more, t.mu.limits.TotalBytes
	if c := t.mu.clients[in.id]; c != nil {
		own += c.bytes
	}
	return limit > 0 && t.mu.total+more > limit && own > Reserve
}

// Untrack disables tracking for the given connection. The keys it has read stay in the table until
// they change or the last connection disables tracking.
func (t *Table) Untrack(id int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.untrackLocked(id)
}

func (t *Table) untrackLocked(id int64) {
	c := t.mu.clients[id]
	if c == nil {
		return
	}
	for _, p := range c.options.Prefixes {
		t.mu.prefixes.leave(p, c)
	}
	t.mu.total -= c.bytes
	delete(t.mu.clients, id)
	t.active.Add(-1)
	if len(t.mu.clients) == 0 { // callers may now skip Changed, so the table would go stale
		t.clearLocked()
	}
}

func (t *Table) clearLocked() {
	t.mu.keys = map[string]*readers{}
	t.mu.items, t.mu.bytes = 0, 0
}

// Tracking returns the given connection's options. It also reports whether a redirected message was
// lost (broken) and whether tracking is enabled (ok).
func (t *Table) Tracking(id int64) (o Options, broken, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.mu.clients[id]
	if c == nil {
		return Options{}, false, false
	}
	o = c.options
	o.Prefixes = slices.Clone(o.Prefixes)
	return o, c.broken, true
}

// Read records that the given connection is about to read the keys. The table copies the key names.
func (t *Table) Read(id int64, keys [][]byte) {
	var over overflows
	t.mu.Lock()
	if c := t.mu.clients[id]; c != nil && !c.options.Broadcast {
		for _, k := range keys {
			t.readLocked(id, k)
		}
		t.trimLocked(len(keys)+1, &over)
	}
	t.mu.Unlock()
	over.notify()
}

func (t *Table) readLocked(id int64, key []byte) {
	r := t.mu.keys[string(key)]
	if r == nil {
		r = new(readers)
		t.mu.keys[string(key)] = r
		t.mu.bytes += keyOverhead + int64(len(key))
	}
	if r.add(id) {
		t.mu.items++
		t.mu.bytes += itemOverhead
	}
}

// Stats holds statistics about a Table.
type Stats struct {
	Clients  int // connections with tracking enabled
	Keys     int // keys in the table
	Items    int // number of readers, summed over all keys
	Prefixes int // broadcast prefixes
}

// Stats returns the current statistics.
func (t *Table) Stats() Stats {
	t.mu.Lock()
	defer t.mu.Unlock()
	return Stats{
		Clients: len(t.mu.clients), Keys: len(t.mu.keys), Items: t.mu.items, Prefixes: len(t.mu.prefixes.members),
	}
}

// trimLocked evicts up to n random keys to bring the table within its limits, and reports whether
// more evictions are needed. Readers of evicted keys receive an invalidation.
func (t *Table) trimLocked(n int, over *overflows) (more bool) {
	for ; t.overLimitLocked(); n-- {
		if n <= 0 {
			return true
		}
		for key := range t.mu.keys { // map iteration picks a random key
			t.invalidateLocked(key, 0, over)
			break
		}
	}
	return false
}

func (t *Table) overLimitLocked() bool {
	l := t.mu.limits
	return l.Keys > 0 && len(t.mu.keys) > l.Keys || l.TableBytes > 0 && t.mu.bytes > l.TableBytes
}

func (r *readers) add(id int64) bool {
	switch {
	case r.has(id):
		return false
	case r.many != nil:
		r.many[id] = struct{}{}
	case len(r.few) < manyReaders:
		r.few = append(r.few, id)
	default:
		r.many = make(map[int64]struct{}, 2*manyReaders)
		for _, other := range append(r.few, id) {
			r.many[other] = struct{}{}
		}
		r.few = nil
	}
	return true
}

func (r *readers) has(id int64) bool {
	if r.many != nil {
		_, ok := r.many[id]
		return ok
	}
	return slices.Contains(r.few, id)
}

func (r *readers) len() int { return len(r.few) + len(r.many) }

func (r *readers) each(fn func(id int64)) {
	for _, id := range r.few {
		fn(id)
	}
	for id := range r.many {
		fn(id)
	}
}
