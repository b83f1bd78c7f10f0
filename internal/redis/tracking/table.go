// Package tracking is the server's part of client-side caching
// (redis.io/docs/latest/develop/reference/client-side-caching). It records which connections have
// read which keys, and queues a message for them when such a key changes. It knows neither
// commands nor the protocol.
//
// No client keeps a stale value if the caller follows three rules:
//   - It calls Read before it reads the keys.
//   - It sends the messages of Take after the replies to all earlier reads.
//   - It calls Changed after each change.
//
// If a reply does not contain a change, the key was in the table before that change. So the client
// gets a message, and gets it after the reply.
package tracking

import (
	"slices"
	"sync"
	"sync/atomic"
)

// Limits bound the table and the queues. 0 means no limit, but TableBytes always applies.
type Limits struct {
	Keys       int   // in the table
	QueueBytes int64 // in the queue of one connection
	// TotalBytes bounds all queues and prefixes together. Beyond it, a connection that needs more
	// and has more than Share is closed.
	TotalBytes int64
}

// Share is what each connection may always have in its queue and its prefixes, in bytes.
const Share = 16 << 10

// TableBytes bounds the memory of the table. A bound on the number of keys would not be enough:
// names may be long, and many connections may have read the same key. The overheads are estimates
// in bytes.
const (
	TableBytes    = 256 << 20
	keyOverhead   = 100
	itemOverhead  = 24
	trimBatch     = 1024 // keys dropped while the lock is held once
	manyReaders   = 8    // a key with more readers keeps them in a map
	messagesBound = 1 << 20
	prefixBytes   = 200 // memory of a prefix beside its name
)

// Table holds what all connections of one server track. It is safe for concurrent use.
type Table struct {
	watching atomic.Int64 // connections that track

	mu struct {
		sync.Mutex // guards the fields below, and those of inboxes and tracked connections
		limits     Limits
		keys       map[string]*readers
		items      int   // readers of all keys
		bytes      int64 // memory of keys
		clients    map[int64]*tracked
		inboxes    map[int64]*Inbox
		prefixes   prefixes
		total      int64 // memory of all queues and prefixes, in bytes
	}
}

// readers are the connections that have read a key: a few in a list, many in a map.
type readers struct {
	few  []int64
	many map[int64]struct{}
}

// tracked is a connection that tracks.
type tracked struct {
	id      int64
	options Options
	broken  bool  // messages could not be redirected
	bytes   int64 // memory of its prefixes
}

// Options say how a connection tracks.
type Options struct {
	// Redirect is the connection that gets the messages instead of this one, 0 for none.
	Redirect int64
	// Broadcast sends messages about all keys that begin with one of Prefixes, whether the
	// connection has read them or not.
	Broadcast bool
	// NoLoop sends no messages about keys that the connection changed itself.
	NoLoop bool
	// Prefixes are sorted and do not overlap; nil means all keys. Track adds them to those of
	// earlier calls.
	Prefixes []string
}

// New returns a table that tracks nothing.
func New(limits Limits) *Table {
	t := new(Table)
	t.mu.limits = limits
	t.mu.keys = map[string]*readers{}
	t.mu.clients = map[int64]*tracked{}
	t.mu.inboxes = map[int64]*Inbox{}
	t.mu.prefixes.init()
	return t
}

// SetLimits changes the bounds. Before it returns it drops the keys that exceed them, as if they
// had changed.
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

// Watching reports whether any connection tracks. While none does, Changed need not be called. It
// costs one atomic load.
func (t *Table) Watching() bool { return t.watching.Load() > 0 }

// Track makes connection id track, or changes how it tracks. The connection must have opened its
// inbox. Track closes that inbox if the prefixes exceed Limits.TotalBytes.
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
		t.watching.Add(1)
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
	if in := t.mu.inboxes[id]; in != nil && t.crowdedLocked(in, 0) {
		over.add(in)
	}
}

// crowdedLocked reports whether a connection that needs more bytes would exceed Limits.TotalBytes.
func (t *Table) crowdedLocked(in *Inbox, more int64) bool {
	own, most := in.bytes+more, t.mu.limits.TotalBytes
	if c := t.mu.clients[in.id]; c != nil {
		own += c.bytes
	}
	return most > 0 && t.mu.total+more > most && own > Share
}

// Untrack ends what Track began. The keys that the connection has read stay in the table until
// they change, or until no connection tracks.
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
	t.watching.Add(-1)
	if len(t.mu.clients) == 0 { // Changed need not be called from now on
		t.clearLocked()
	}
}

func (t *Table) clearLocked() {
	t.mu.keys = map[string]*readers{}
	t.mu.items, t.mu.bytes = 0, 0
}

// Tracking returns how connection id tracks. broken reports that its messages could not be
// redirected; ok is false if it does not track.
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

// Read records that connection id is about to read the keys. The table copies their names.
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

// Stats are figures of a table.
type Stats struct {
	Clients  int // connections that track
	Keys     int // in the table
	Items    int // readers of all keys
	Prefixes int // that are broadcast
}

// Stats returns the present figures.
func (t *Table) Stats() Stats {
	t.mu.Lock()
	defer t.mu.Unlock()
	return Stats{
		Clients: len(t.mu.clients), Keys: len(t.mu.keys), Items: t.mu.items, Prefixes: len(t.mu.prefixes.members),
	}
}

// trimLocked drops at most n random keys while the table is too large, and reports whether it
// still is. Their readers get a message as if the keys had changed.
func (t *Table) trimLocked(n int, over *overflows) (more bool) {
	for ; t.tooMuchLocked(); n-- {
		if n <= 0 {
			return true
		}
		for key := range t.mu.keys { // in random order
			t.invalidateLocked(key, 0, over)
			break
		}
	}
	return false
}

func (t *Table) tooMuchLocked() bool {
	l := t.mu.limits
	return l.Keys > 0 && len(t.mu.keys) > l.Keys || t.mu.bytes > TableBytes
}

// add makes id a reader and reports whether it was none before.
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

// each calls fn for every reader until it returns false.
func (r *readers) each(fn func(id int64) bool) {
	for _, id := range r.few {
		if !fn(id) {
			return
		}
	}
	for id := range r.many {
		if !fn(id) {
			return
		}
	}
}
