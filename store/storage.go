package store

import (
	"encoding/binary"
	"math"
	"slices"
	"unsafe"

	"github.com/holdfast/holdfast/internal/sys/slab"
)

// MaxCopied is the size in bytes of the largest string that is stored in a slab; see Value.Copied.
const MaxCopied = 8 << 10

// Copied reports whether the value is stored in a slab, and is therefore copied whenever it enters
// or leaves the store. That applies to short strings and to single-block collections that fit in a
// slot. Other values are on the Go heap and are shared instead.
func (v Value) Copied() bool {
	return v.tree == nil && (v.size <= MaxCopied || v.typ != TypeString && v.size <= slab.MaxSize)
}

const (
	headerSize = int(unsafe.Sizeof(header{}))
	// maxSlotKey is the length of the longest key that is stored in its slot. It bounds the cost of
	// copying a key out of the store.
	maxSlotKey = 1024
	longKey    = math.MaxUint16 // see header.keyLen
)

// storage holds the memory of a keyspace's keys and values. See docs/adr/0064-slabs.md.
type storage struct {
	arena    slab.Arena
	large    registry[Value]
	longKeys registry[string]
	// pins counts, for each value slot that frozen views have saved, the owners beyond the first.
	pins map[slab.Ref]int32
}

// storedValue is the form of a Value inside a slot.
type storedValue struct {
	ref   uint32 // a slab.Ref, an index into storage.large, or 0 for the empty string
	size  uint16 // length of the contents in the slab
	flags uint16 // the Type, flagTTLs, flagHeap, and the number of elements in the slab
}

const (
	flagTTLs      = 1 << 4 // see Value.hasTTLs
	flagHeap      = 1 << 5 // the value is in storage.large
	elementsShift = 6
)

func (v storedValue) typ() Type     { return Type(v.flags % flagTTLs) }
func (v storedValue) hasTTLs() bool { return v.flags&flagTTLs != 0 }
func (v storedValue) onHeap() bool  { return v.flags&flagHeap != 0 }

// put stores a value. It copies a small value and takes ownership of a large one.
func (s *storage) put(v Value) storedValue {
	stored := storedValue{flags: uint16(v.typ)}
	if v.hasTTLs {
		stored.flags |= flagTTLs
	}
	switch {
	case !v.Copied():
		stored.ref = s.large.add(v)
		stored.flags |= flagHeap
	case v.size > 0:
		ref := s.arena.Alloc(int(v.size))
		copy(s.arena.Bytes(ref), v.Bytes())
		stored.ref, stored.size = uint32(ref), uint16(v.size)
		stored.flags |= uint16(v.elements) << elementsShift
	}
	return stored
}

// borrow returns a value without copying it. The result may alias a slab, so it must not outlive
// the next change to the key or be passed to code that retains it.
func (s *storage) borrow(stored storedValue) Value {
	if stored.onHeap() {
		return *s.large.at(stored.ref)
	}
	var v Value
	if stored.size > 0 {
		v = StringValue(s.arena.Bytes(slab.Ref(stored.ref))[:stored.size])
	}
	v.typ, v.elements, v.hasTTLs = stored.typ(), uint32(stored.flags>>elementsShift), stored.hasTTLs()
	return v
}

// export returns a value that remains valid and unchanged indefinitely.
func (s *storage) export(stored storedValue) Value { return s.exportTo(nil, stored) }

func (s *storage) exportTo(b *buffer, stored storedValue) Value { return s.copyOut(b, stored).shared() }

// copyOut returns a value that does not alias a slab. If it is a multi-block collection, it may
// still be changed in place.
func (s *storage) copyOut(b *buffer, stored storedValue) Value {
	v := s.borrow(stored)
	if stored.size > 0 {
		v.data = &b.clone(v.Bytes())[0]
	}
	return v.clipped()
}

// pin adds an owner to a value in a slab. Each owner must call free.
func (s *storage) pin(stored storedValue) {
	if s.pins == nil {
		s.pins = map[slab.Ref]int32{}
	}
	s.pins[slab.Ref(stored.ref)]++
}

// free frees a value, unless it has another owner.
func (s *storage) free(stored storedValue) {
	switch ref := slab.Ref(stored.ref); {
	case stored.onHeap():
		s.large.remove(stored.ref)
	case stored.size == 0:
	case s.pins[ref] == 0:
		s.arena.Free(ref)
	case s.pins[ref] > 1:
		s.pins[ref]--
	case len(s.pins) > 1:
		delete(s.pins, ref)
	default:
		s.pins = nil // a map never shrinks
	}
}

// newEntry allocates an entry with a copy of key. The entry is not linked yet.
func (ks *keyspace) newEntry(hash uint64, key []byte, st state) entry {
	keyLen := uint16(len(key))
	if len(key) > maxSlotKey {
		var index [4]byte
		binary.LittleEndian.PutUint32(index[:], ks.longKeys.add(string(key)))
		keyLen, key = longKey, index[:]
	}
	e := ks.entry(ks.arena.Alloc(headerSize + len(key)))
	*e.header = header{hash: hash, state: st, keyLen: keyLen}
	copy(e.tail(), key)
	return e
}

// entry returns the entry in a slot, or the zero entry if ref is 0.
func (ks *keyspace) entry(ref slab.Ref) entry {
	if ref == 0 {
		return entry{}
	}
	return entry{header: slab.Header[header](&ks.arena, ref), keys: ks, ref: ref}
}

// free frees an unlinked entry and its value.
func (e entry) free() {
	e.keys.free(e.value)
	if e.keyLen == longKey {
		e.keys.longKeys.remove(binary.LittleEndian.Uint32(e.tail()))
	}
	e.keys.arena.Free(e.ref)
}

// tail returns the part of the slot that follows the header.
func (e entry) tail() []byte { return e.keys.arena.Bytes(e.ref)[headerSize:] }

// key returns the key without copying it. The result must not outlive the entry.
func (e entry) key() string {
	if e.keyLen == longKey {
		return *e.keys.longKeys.at(binary.LittleEndian.Uint32(e.tail()))
	}
	return aliasString(e.tail()[:e.keyLen])
}

// keyString is like key, but the result remains valid indefinitely.
func (e entry) keyString() string { return e.exportKey(nil) }

func (e entry) exportKey(b *buffer) string {
	if e.keyLen == longKey {
		return e.key()
	}
	return aliasString(b.clone(e.tail()[:e.keyLen]))
}

// buffer carves many small copies out of a few allocations. A nil buffer allocates each separately.
type buffer struct{ free []byte }

const bufferSize = 4 * slab.MaxSize

func (b *buffer) clone(src []byte) []byte {
	if b == nil {
		return slices.Clone(src)
	}
	if len(b.free) < len(src) {
		b.free = make([]byte, bufferSize)
	}
	dst := b.free[:copy(b.free, src)]
	b.free = b.free[len(dst):]
	return dst
}

func aliasString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) } //nolint:gosec // b has this length

// aliasBytes returns the bytes of s, which must not be modified.
func aliasBytes(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) } //nolint:gosec // s has this length

// registry gives indexes to objects on the Go heap, so that slots can refer to them.
type registry[T any] struct {
	pages [][]T // paged, so that growing copies nothing
	len   uint32
	free  []uint32
}

const registryPage = 256

func (r *registry[T]) at(i uint32) *T { return &r.pages[i/registryPage][i%registryPage] }

func (r *registry[T]) add(item T) (i uint32) {
	if n := len(r.free); n > 0 {
		i, r.free = r.free[n-1], r.free[:n-1]
	} else {
		if i, r.len = r.len, r.len+1; i%registryPage == 0 {
			r.pages = append(r.pages, make([]T, registryPage))
		}
	}
	*r.at(i) = item
	return i
}

func (r *registry[T]) remove(i uint32) {
	var zero T
	*r.at(i) = zero
	r.free = append(r.free, i)
}
