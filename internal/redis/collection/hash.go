package collection

import "iter"

// Hash maps field names to values with optional TTLs. The zero Hash must not be used.
type Hash struct{ t tree }

// Field is a field of a hash.
type Field struct {
	Name, Value []byte
	ExpireTime  int64 // in Unix milliseconds; 0 if the field has no TTL
}

// HashOf returns a handle to the hash stored in b.
func HashOf(b Body, seed uint64) Hash { return Hash{open(b, fields, seed)} }

// Body completes the pending changes and returns the result.
func (h *Hash) Body() Body { return h.t.body() }

// Len returns the number of fields.
func (h *Hash) Len() int { return h.t.root.n }

// Get returns the named field.
func (h *Hash) Get(name []byte) (f Field, found bool) {
	_, elem := h.t.search(h.t.hash(name), name)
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

// All iterates over the fields, ordered by the hash of their names.
func (h *Hash) All() iter.Seq[Field] {
	return func(yield func(Field) bool) {
		h.t.root.forward(0, func(elem []byte) bool { return yield(fieldOf(elem)) })
	}
}

// Scan calls fn for approximately count fields, starting at cursor. It returns the next cursor, or
// 0 at the end. A field that exists throughout an iteration is visited exactly once.
func (h *Hash) Scan(cursor uint64, count int, fn func(f Field)) uint64 {
	return h.t.scan(cursor, count, func(elem []byte) { fn(fieldOf(elem)) })
}

// Set adds or replaces a field with a copy of f, and reports whether the field is new.
func (h *Hash) Set(f Field) (added bool) {
	i, old := h.t.search(h.t.hash(f.Name), f.Name)
	var head [24]byte
	e := element{appendFieldHeader(head[:0], &f), f.Name, f.Value}
	if old != nil {
		h.t.splice(i, i+1, &e)
	} else {
		h.t.splice(i, i, &e)
	}
	return old == nil
}

// Delete removes the named field and reports whether it existed.
func (h *Hash) Delete(name []byte) bool {
	i, old := h.t.search(h.t.hash(name), name)
	if old != nil {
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
