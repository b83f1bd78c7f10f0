package lua

import (
	"errors"
	"iter"
	"math"
	"math/bits"
)

// Table is a Lua table. It is built as Lua 5.1 builds its tables, so that pairs gives the same
// order, and lists with holes have the same length: there is an array for the keys 1 to n, more than
// half of which were in use when it was made, and a hash part for all other keys.
//
// A table belongs to the State that made it, which pays for its growth.
type Table struct {
	head
	frozen bool
	array  []Value
	nodes  []node // 2^n nodes, or none
	free   int    // the nodes from here on have keys
	meta   *Table
	payer  *State // nil once the table is frozen
}

// node is an entry of the hash part. Keys with the same main position form a chain, which begins
// there. A removed entry keeps its key, so that a traversal can go on from it.
type node struct {
	key, value Value
	next       int32 // the index of the next node of the chain plus 1, or 0
}

var (
	errFrozen   = errors.New("Attempt to modify a readonly table") //nolint:staticcheck // as Redis says it
	errNilIndex = errors.New("table index is nil")
	errNaNIndex = errors.New("table index is NaN")
	errNextKey  = errors.New("invalid key to 'next'")
)

// NewTable returns an empty table with room for a list of so many elements, and for so many other
// entries. The order of pairs depends on both, as in Lua.
func (s *State) NewTable(list, records int) *Table {
	s.Allocate(tableBytes)
	t := &Table{head: s.newHead(KindTable), payer: s}
	if list > 0 {
		s.Allocate(int64(list) * slotBytes)
		t.array = make([]Value, list)
	}
	t.allocate(records)
	return t
}

// Freeze makes a table read-only, for scripts and for Go: SetIndex and its like change nothing then.
// Several States may read a frozen table at the same time if the tables in it are frozen, too.
func (t *Table) Freeze() { t.frozen, t.payer = true, nil }

// Frozen reports whether the table is read-only.
func (t *Table) Frozen() bool { return t.frozen }

// Meta returns the metatable, or nil. Get, Set and the other methods of a Table use no metamethods.
func (t *Table) Meta() *Table { return t.meta }

// SetMeta sets the metatable. nil removes it.
func (t *Table) SetMeta(meta *Table) {
	if !t.frozen {
		t.meta = meta
	}
}

// Get returns the value of a key, or nil.
func (t *Table) Get(key Value) Value {
	switch {
	case key.head == nil:
		return Value{}
	case key.head == &numberHead:
		if i := int(key.number); uint(i-1) < uint(len(t.array)) && float64(i) == key.number {
			return t.array[i-1]
		}
	case key.head.kind == KindString:
		return t.getText(key.text())
	}
	if i := t.find(key); i >= 0 {
		return t.nodes[i].value
	}
	return Value{}
}

// Index returns the value of the key i.
func (t *Table) Index(i int) Value {
	if uint(i-1) < uint(len(t.array)) {
		return t.array[i-1]
	}
	return t.Get(Number(float64(i)))
}

// Field returns the value of the key name.
func (t *Table) Field(name string) Value {
	key := text{head{kind: KindString}, name}
	return t.getText(&key)
}

// getText returns the value of a key that is a string.
func (t *Table) getText(key *text) Value {
	if i := t.findText(key); i >= 0 {
		return t.nodes[i].value
	}
	return Value{}
}

// Set sets the value of a key. nil removes it. It fails if the key is nil or NaN, and if the table
// is frozen.
func (t *Table) Set(key, value Value) error {
	slot, err := t.slot(key)
	if err == nil {
		*slot = value
	}
	return err
}

// SetIndex sets the value of the key i.
func (t *Table) SetIndex(i int, value Value) {
	if uint(i-1) < uint(len(t.array)) && !t.frozen {
		t.array[i-1] = value
		return
	}
	_ = t.Set(Number(float64(i)), value) // fails for frozen tables only, which stay as they are
}

// SetField sets the value of the key name.
func (t *Table) SetField(name string, value Value) {
	_ = t.Set(String(name), value) // fails for frozen tables only, which stay as they are
}

// Replace sets the value of the key name, even if the table is frozen. The key must be there.
func (t *Table) Replace(name string, value Value) {
	key := text{head{kind: KindString}, name}
	if i := t.findText(&key); i >= 0 {
		t.nodes[i].value = value
	}
}

// slot returns the place of a key's value. A new key gets one, even if its value remains nil: that
// is when Lua's tables grow.
func (t *Table) slot(key Value) (*Value, error) {
	if t.frozen {
		return nil, errFrozen
	}
	switch {
	case key.head == nil:
		return nil, errNilIndex
	case key.head == &numberHead:
		if i := int(key.number); uint(i-1) < uint(len(t.array)) && float64(i) == key.number {
			return &t.array[i-1], nil
		}
		if math.IsNaN(key.number) {
			return nil, errNaNIndex
		}
	}
	if i := t.find(key); i >= 0 {
		return &t.nodes[i].value, nil
	}
	return t.add(key), nil
}

// Len returns the length of the list in the table: an n with a value whose successor has none.
func (t *Table) Len() int {
	if n := len(t.array); n > 0 && t.array[n-1].IsNil() {
		t.pay(bits.Len(uint(n)))
		return t.border(0, n)
	}
	if len(t.nodes) == 0 {
		return len(t.array)
	}
	present, absent := len(t.array), len(t.array)+1
	for !t.Index(absent).IsNil() {
		present = absent
		if absent *= 2; absent > math.MaxInt32 {
			break // only a table that was made for this gets here
		}
	}
	t.pay(4 * bits.Len(uint(absent)))
	return t.border(present, absent)
}

// border finds the end of a list between an index that is in use, or 0, and one that is not.
func (t *Table) border(present, absent int) int {
	for absent-present > 1 {
		middle := (present + absent) / 2
		if t.Index(middle).IsNil() {
			absent = middle
		} else {
			present = middle
		}
	}
	return present
}

// Next returns the entry that follows a key in the order of pairs, or the first one for nil. After
// the last one it returns nil. It fails for a key that is not in the table. Entries may be changed
// and removed during a traversal, but not added.
func (t *Table) Next(key Value) (next, value Value, err error) {
	i, ok := t.position(key)
	if !ok {
		return Value{}, Value{}, errNextKey
	}
	next, value, _ = t.from(i)
	return next, value, nil
}

// All gives the entries in the order of pairs. They may be changed and removed meanwhile.
func (t *Table) All() iter.Seq2[Value, Value] {
	return func(yield func(key, value Value) bool) {
		for key, value, i := t.from(0); !key.IsNil(); key, value, i = t.from(i) {
			if !yield(key, value) {
				return
			}
		}
	}
}

// position returns the place after a key in a traversal: array first, then nodes.
func (t *Table) position(key Value) (int, bool) {
	if key.IsNil() {
		return 0, true
	}
	if i := int(key.number); uint(i-1) < uint(len(t.array)) && float64(i) == key.number {
		return i, true
	}
	i := t.find(key)
	return len(t.array) + i + 1, i >= 0
}

// isAt reports whether a traversal has a place after the entry with this key.
func (t *Table) isAt(key Value, place int) bool {
	if place <= len(t.array) {
		return place > 0 && key.head == &numberHead && key.number == float64(place)
	}
	i := place - len(t.array) - 1
	return i < len(t.nodes) && !key.IsNil() && t.nodes[i].key.head == key.head && t.nodes[i].key.number == key.number
}

// from returns the first entry at or after a place of the traversal, and the place after it.
func (t *Table) from(i int) (key, value Value, after int) {
	start := i
	for ; i < len(t.array); i++ {
		if !t.array[i].IsNil() {
			t.pay(i - start)
			return Number(float64(i + 1)), t.array[i], i + 1
		}
	}
	for ; i-len(t.array) < len(t.nodes); i++ {
		if n := &t.nodes[i-len(t.array)]; !n.value.IsNil() {
			t.pay(i - start)
			return n.key, n.value, i + 1
		}
	}
	t.pay(i - start)
	return Value{}, Value{}, i
}
