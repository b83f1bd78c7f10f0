package collection

import "iter"

// Hash is a hash: fields with a value and, if wanted, a deadline. The zero Hash must not be used.
type Hash struct{ t tree }

// Field is a field of a hash.
type Field struct {
	Name, Value []byte
	Deadline    int64 // ms, 0 for none
}

// HashOf is a handle of the hash that b is.
func HashOf(b Body, seed uint64) Hash { return Hash{open(b, fields, seed)} }

// Body ends the changes and returns the result.
func (h *Hash) Body() Body { return h.t.body() }

// Len is the number of fields.
func (h *Hash) Len() int { return h.t.top.n }

// Get returns the field of that name.
func (h *Hash) Get(name []byte) (f Field, found bool) {
	_, elem := h.t.search(h.t.hash(name), name)
	if elem == nil {
		return Field{}, false
	}
	return fieldOf(elem), true
}

// At is the field at a position from 0 to Len()-1.
func (h *Hash) At(i int) Field { return fieldOf(h.t.at(i)) }

func fieldOf(elem []byte) (f Field) {
	f.Name, f.Value, f.Deadline = splitField(elem)
	return f
}

// All are the fields in the order of the keyed hash of their names.
func (h *Hash) All() iter.Seq[Field] {
	return func(yield func(Field) bool) {
		h.t.top.forward(0, func(elem []byte) bool { return yield(fieldOf(elem)) })
	}
}

// Scan calls fn with about count fields from cursor on, and returns the next cursor, 0 at the end.
// A field that is there from the first call to the last is visited once, whatever else changes.
func (h *Hash) Scan(cursor uint64, count int, fn func(f Field)) uint64 {
	return h.t.scan(cursor, count, func(elem []byte) { fn(fieldOf(elem)) })
}

// Set adds a copy of f, or replaces the field of that name. It reports whether the field is new.
func (h *Hash) Set(f Field) (added bool) {
	i, old := h.t.search(h.t.hash(f.Name), f.Name)
	var head [24]byte
	e := element{fieldHead(head[:0], &f), f.Name, f.Value}
	if old != nil {
		h.t.splice(i, i+1, &e)
	} else {
		h.t.splice(i, i, &e)
	}
	return old == nil
}

// Delete removes the field of that name and reports whether it was there.
func (h *Hash) Delete(name []byte) bool {
	i, old := h.t.search(h.t.hash(name), name)
	if old != nil {
		h.t.splice(i, i+1, nil)
	}
	return old != nil
}

// Deadline is the earliest deadline of a field, 0 if none has one.
func (h *Hash) Deadline() int64 {
	h.t.finish()
	return h.t.top.due
}

// Expire removes the fields whose deadline is at or before now (ms). It is cheap if there are none.
func (h *Hash) Expire(now int64) { h.t.expire(now) }
