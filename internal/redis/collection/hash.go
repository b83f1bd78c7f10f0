package collection

import (
	"iter"

	"github.com/holdfast/holdfast/internal/redis/effects"
)

// Hash maps field names to values with optional TTLs. The zero Hash must not be used.
//
// A small hash keeps its fields in insertion order and is searched linearly. Before a hash outgrows
// the limits, its fields are sorted by the hash of their names. If it becomes small again, they
// stay in that order, and handles opened from then on append new fields. Any order is valid for a
// small hash, so a Body does not need to record its history.
type Hash struct {
	t      tree
	sorted bool // see Sorted
}

// Limits of a small hash. They cover every hash that Redis stores as a listpack by default: 512
// fields with names and values of 64 bytes. Limiting the total size instead of each field's size
// lets the root's summary tell whether a hash is small.
const (
	// MaxSmallFields is the largest number of fields that a hash keeps in insertion order.
	MaxSmallFields = 512
	maxSmallBytes  = MaxSmallFields * (64 + 64 + 12) // 12 bytes for two lengths and an expire time
)

func small(n, size int) bool { return n <= MaxSmallFields && size <= maxSmallBytes }

// Field is a field of a hash.
type Field struct {
	Name, Value []byte
	ExpireTime  int64 // in Unix milliseconds; 0 if the field has no TTL
}

// HashOf returns a handle to the hash stored in b.
func HashOf(b Body, seed uint64) (h Hash) {
	h.t = open(b, fields, seed)
	h.t.linear, h.t.noTTLs = h.Small(), !b.HasTTLs
	return h
}

// Body completes the pending changes and returns the result.
func (h *Hash) Body() Body {
	if !h.t.linear && h.Small() {
		h.t.stopRecording() // separate commands might leave the fields in another order
	}
	return h.t.body()
}

// Len returns the number of fields.
func (h *Hash) Len() int { return h.t.root.n }

// Small reports whether the hash is within the limits for keeping insertion order.
func (h *Hash) Small() bool { return small(h.t.root.n, h.t.root.bytes) }

// Sorted reports whether a change through this handle has sorted, and therefore copied, all fields
// of a hash that was small.
func (h *Hash) Sorted() bool { return h.sorted }

// sort puts the fields in the order of a large hash. It does not modify the old blocks.
func (h *Hash) sort() {
	if !h.t.linear {
		return
	}
	h.t.linear, h.sorted = false, true
	l := loader{t: &h.t, elems: make([]pending, 0, h.Len())}
	h.t.root.forward(0, func(elem []byte) bool {
		l.addRef(elem, false)
		return true
	})
	h.t.root = subtree{}
	l.fill()
}

// find returns the index and the element of the named field. If there is no such field, it returns
// the index at which to insert it, and nil.
func (h *Hash) find(name []byte) (position int, elem []byte) {
	if h.t.linear {
		return h.t.root.findField(name)
	}
	return h.t.search(h.t.hash(name), name)
}

// findField is like Hash.find for fields in any order.
func (s *subtree) findField(name []byte) (position int, elem []byte) {
	if s.node != nil {
		for i := 0; i < len(s.node.children) && elem == nil; i++ {
			var at int
			at, elem = s.node.children[i].findField(name)
			position += at
		}
		return position, elem
	}
	block := s.block
	prefetch(block)
	for at := 0; at < len(block); at, position = after(block, at), position+1 {
		if !mayBeNamed(block, at, name) {
			continue
		}
		if elem, _ = first(block[at:]); string(fields.name(elem)) == string(name) {
			return position, elem
		}
	}
	return position, nil
}

// mayBeNamed returns false only if the field at the given offset has a different name. It rules out
// most fields without decoding them, by checking the length and the last byte of the name.
func mayBeNamed(block []byte, at int, name []byte) bool {
	for block[at] >= 0x80 { // skip the length of the element
		at++
	}
	head, n := int(block[at+1]), len(name)
	if head >= 0x80 || n == 0 {
		return true
	}
	return head>>1 == n && block[at+1+8*(head&1)+n] == name[n-1]
}

// Get returns the named field.
func (h *Hash) Get(name []byte) (f Field, found bool) {
	_, elem := h.find(name)
	if elem == nil {
		return Field{}, false
	}
	return fieldOf(elem), true
}

// At returns the field at index i, where 0 <= i < Len().
func (h *Hash) At(i int) Field { return fieldOf(h.t.at(i)) }

func fieldOf(elem []byte) (f Field) {
	f.Name, f.Value, f.ExpireTime = splitField(elem)
	return f
}

// All iterates over the fields in the order of their indexes.
func (h *Hash) All() iter.Seq[Field] {
	return func(yield func(Field) bool) {
		h.t.root.forward(0, func(elem []byte) bool { return yield(fieldOf(elem)) })
	}
}

// Scan calls fn for approximately count fields, starting at cursor. It returns the next cursor, or
// 0 at the end. A field that exists throughout an iteration is visited exactly once. The scan of a
// small hash ends in one call, regardless of count.
func (h *Hash) Scan(cursor uint64, count int, fn func(f Field)) uint64 {
	visit := func(elem []byte) { fn(fieldOf(elem)) }
	if !h.t.linear {
		return h.t.scan(cursor, count, visit)
	}
	h.t.root.forward(0, func(elem []byte) bool {
		// The cursor can be nonzero here if the hash became small during the scan.
		if cursor == 0 || h.t.sortKey(elem)>>cursorShift >= cursor {
			visit(elem)
		}
		return true
	})
	return 0
}

// Set adds or replaces a field with a copy of f, and reports whether the field is new.
func (h *Hash) Set(f Field) (added bool) {
	i, old := h.find(f.Name)
	h.recordSet(&f, old)
	h.t.noTTLs = h.t.noTTLs && f.ExpireTime == 0
	var head [24]byte
	e := element{appendFieldHeader(head[:0], &f), f.Name, f.Value}
	if h.t.linear && !h.staysSmall(old, &e) {
		h.sort()
		i, old = h.find(f.Name)
	}
	if old != nil {
		h.t.splice(i, i+1, &e)
	} else {
		h.t.splice(i, i, &e)
	}
	return old == nil
}

// staysSmall reports whether the hash is small after e replaces old, which is nil for a new field.
func (h *Hash) staysSmall(old []byte, e *element) bool {
	size := h.t.root.bytes + e.packedSize()
	if old == nil {
		return small(h.Len()+1, size)
	}
	return small(h.Len(), size-(&element{old}).packedSize())
}

// Delete removes the named field and reports whether it existed.
func (h *Hash) Delete(name []byte) bool {
	i, old := h.find(name)
	if old != nil {
		h.t.record(effects.HDel, name)
		h.t.splice(i, i+1, nil)
	}
	return old != nil
}

// NextExpiry returns the earliest expire time of any field, or 0 if there is none.
func (h *Hash) NextExpiry() int64 {
	h.t.finish()
	return h.t.root.expiry
}

// Expire removes the fields that have expired by the given time, in Unix milliseconds. It is cheap
// if no field has expired.
func (h *Hash) Expire(now int64) { h.t.expire(now) }
