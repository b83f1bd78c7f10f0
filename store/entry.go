package store

import (
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/sys/slab"
	"github.com/holdfast/holdfast/ttl"
)

// entryOverhead is the memory used per key in addition to the key and value bytes. It covers the
// header (64 bytes), a bucket, a timer, and allocation rounding. For 33-byte keys with values of 10
// to 512 bytes, the resulting estimate is within 10% of the actual memory usage; see
// TestSizeTracksMemoryGrowth.
const entryOverhead = 100

// Entry is a handle to a key with its value, expire time and version. It must be used only inside
// the View or Update that returned it. If the key is removed, the handle stays valid until the
// command completes or is undone. Two handles to one key need not be equal. The results of its
// methods remain valid indefinitely.
type Entry struct {
	entry
	reader *Reader // charged for copies of the value
	pruned *Value  // replaces the stored value if that has expired fields; see entry.withoutExpired
}

// entry locates a key's slot, which holds a header followed by the key. The zero entry stands for a
// missing key. An entry must not be retained after the store's lock is released, because the slot
// may then be moved or unmapped.
type entry struct {
	*header
	keys *keyspace
	ref  slab.Ref
}

// header is the fixed-size part of a key's slot. It must not contain pointers.
type header struct {
	hash uint64
	next slab.Ref // next entry in the bucket
	// timer is armed if and only if the entry is linked and nextExpiry() > 0.
	timer ttl.Timer
	state
	access atomic.Int64 // holds an accessInfo
	undo   uint32       // index of the entry's latest undo record, if it has one
	keyLen uint16       // longKey if the slot holds an index into keyspace.longKeys instead
	linked bool         // the entry is in its keyspace's table
}

// state is the mutable, replicated part of an entry.
type state struct {
	value      storedValue
	expireTime int64 // in ms; 0 if the key has no TTL
	version    uint64
	sum        uint64 // cached checksum of value
}

// Key returns the name of the key. A short name is copied, and the copy is charged as work.
func (e *Entry) Key() string {
	if e.keyLen != longKey {
		e.reader.Spend(int64(e.keyLen))
	}
	return e.keyString()
}

// Value returns the value, which is immutable. If Value.Copied is true, the copy is charged as
// work, so a command that reads many values must check Meter.Left as it goes.
func (e *Entry) Value() Value {
	if tx := e.reader.tx; tx != nil && e.value.onHeap() && e.Type() == TypeString {
		tx.shareString(e.entry)
	}
	return e.unshared().shared()
}

// unshared is like Value, but a large value may still be changed in place.
func (e *Entry) unshared() Value {
	if e.pruned != nil {
		return *e.pruned
	}
	e.reader.Spend(int64(e.value.size))
	return e.keys.copyOut(nil, e.value)
}

// borrow returns the value without copying it; see storage.borrow.
func (e *Entry) borrow() Value {
	if e.pruned != nil {
		return *e.pruned
	}
	return e.keys.borrow(e.value)
}

// Type returns the type of the value.
func (e *Entry) Type() Type { return e.value.typ() }

// Len returns the number of elements in a collection, or 0 for a string; see Value.Len.
func (e *Entry) Len() int { return e.borrow().Len() }

// StringLen returns the length of a string value in bytes.
func (e *Entry) StringLen() int { return int(e.borrow().size) }

// ExpireTime returns the cluster time (ms) at which the key expires, or 0 if it has no TTL.
func (e *Entry) ExpireTime() int64 { return e.expireTime }

// Version returns the number of the operation that last changed the key, not counting
// Tx.ReplaceMetadata.
func (e *Entry) Version() uint64 { return e.version }

// Size returns the memory usage of the key and its value in bytes, as reported by MEMORY USAGE. It
// depends only on the contents, so it is the same on every node.
func (e *Entry) Size() int64 {
	v := e.borrow()
	return entryOverhead + int64(len(e.key())) + v.memory()
}

// handleChunk is the number of handles that a Reader allocates at a time.
const handleChunk = 32

// handle returns a handle to e, or nil if e is the zero entry.
func (r *Reader) handle(e entry) *Entry {
	if e.header == nil {
		return nil
	}
	if len(r.handles) == cap(r.handles) {
		r.handles = make([]Entry, 0, handleChunk)
	}
	r.handles = append(r.handles, Entry{entry: e, reader: r})
	return &r.handles[len(r.handles)-1]
}

// dropHandles invalidates the reader's handles so that their memory can be reused.
func (r *Reader) dropHandles() {
	clear(r.handles)
	r.handles = r.handles[:0]
}

// size returns the memory usage of the key and its value, and the part of it that is on the Go
// heap.
func (e entry) size() usage {
	u := usage{total: entryOverhead + int64(e.keyLen) + int64(e.value.size)}
	if e.keyLen == longKey {
		u.total -= longKey
		u.heap = int64(len(e.key()))
	}
	if e.value.onHeap() {
		u.heap += e.keys.large.at(e.value.ref).memory()
	}
	u.total += u.heap
	return u
}

// nextExpiry returns the earliest expire time of the key and its fields, or 0 if none has a TTL.
func (e entry) nextExpiry() int64 {
	if !e.value.hasTTLs() {
		return e.expireTime
	}
	return e.nextHashExpiry()
}

// nextHashExpiry is the slow path of nextExpiry, for hashes with field TTLs.
func (e entry) nextHashExpiry() int64 {
	return collection.Earlier(e.expireTime, e.keys.borrow(e.value).nextFieldExpiry())
}

// anyExpired reports whether the key or any of its fields has expired by the given time. The entry
// must be linked.
func (e entry) anyExpired(now int64) bool {
	expiry := e.expireTime
	if e.value.hasTTLs() {
		expiry = e.keys.timers.Deadline(e.ref) // nextExpiry may have to read hundreds of fields
	}
	return expiry != 0 && expiry <= now
}

func (h *header) expired(now int64) bool { return h.expireTime != 0 && h.expireTime <= now }
