package store

import (
	"sync/atomic"

	"github.com/holdfast/holdfast/ttl"
)

// entryOverhead is the memory used per key in addition to the key and value bytes. It covers the
// Entry (144 bytes), a bucket, and allocation rounding. For 33-byte keys with values of 10 to 512
// bytes, the resulting estimate is within 3% of the actual heap growth; see
// TestSizeTracksHeapGrowth.
const entryOverhead = 176

// Entry is a key with its value, expire time and version. It is guarded by the store's lock, so it
// must be used only inside the View or Update that returned it. The result of Value remains valid
// after the lock is released.
type Entry struct {
	hash     uint64
	next     *Entry    // next entry in the bucket
	keyspace *keyspace // nil once the entry is removed
	key      string
	state
	// timer is armed if and only if nextExpiry() > 0. It is stored inline to give the garbage
	// collector fewer objects to scan.
	timer  entryTimer
	access atomic.Int64 // holds an accessInfo
}

type entryTimer = ttl.Timer[*Entry]

// state is the mutable, replicated part of an entry.
type state struct {
	value      Value
	sum        uint64 // cached checksum of value
	expireTime int64  // in ms; 0 if the key has no TTL
	version    uint64
}

// Key returns the name of the key.
func (e *Entry) Key() string { return e.key }

// Value returns the value, which remains valid and immutable after the lock is released.
func (e *Entry) Value() Value { return e.value.clipped() }

// Type returns the type of the value.
func (e *Entry) Type() Type { return e.value.typ }

// Len returns the number of elements in a collection, or 0 for a string.
func (e *Entry) Len() int { return e.value.Len() }

// StringLen returns the length of a string value in bytes.
func (e *Entry) StringLen() int { return int(e.value.size) }

// ExpireTime returns the cluster time (ms) at which the key expires, or 0 if it has no TTL.
func (e *Entry) ExpireTime() int64 { return e.expireTime }

// Version returns the number of the operation that last changed the key.
func (e *Entry) Version() uint64 { return e.version }

// Size returns the memory usage of the key and its value in bytes, as reported by MEMORY USAGE. It
// depends only on the contents, so it is the same on every node.
func (e *Entry) Size() int64 {
	return entryOverhead + int64(len(e.key)) + e.value.memory()
}

// nextExpiry returns the earliest expire time of the key and its fields, or 0 if none has a TTL.
func (e *Entry) nextExpiry() int64 {
	if !e.value.hasTTLs {
		return e.expireTime
	}
	return e.nextHashExpiry()
}

// nextHashExpiry is the slow path of nextExpiry, for hashes with field TTLs.
func (e *Entry) nextHashExpiry() int64 {
	if fieldExpiry := e.value.nextFieldExpiry(); e.expireTime == 0 || fieldExpiry < e.expireTime {
		return fieldExpiry
	}
	return e.expireTime
}

// anyExpired reports whether the key or any of its fields has expired by the given time.
func (e *Entry) anyExpired(now int64) bool {
	expiry := e.nextExpiry()
	return expiry != 0 && expiry <= now
}

func (e *Entry) expired(now int64) bool { return e.expireTime != 0 && e.expireTime <= now }
