package lua

import (
	"errors"
	"iter"
	"math"
	"math/bits"
)

// Table is a Lua table. Its layout matches Lua 5.1, so that the iteration order and the length of
// arrays with holes also match. The array part holds the keys 1 to n, more than half of which were
// in use at the last resize. The hash part holds all other keys.
//
// A table belongs to the State that created it, and that State is charged when the table grows.
type Table struct {
	header
	frozen bool
	array  []Value
	nodes  []node // hash part; the length is 0 or a power of two
	free   int    // all nodes at this index and above have been assigned a key
	meta   *Table
	owner  *State // nil once the table is frozen
}

// node is an entry in the hash part. Keys with the same main position form a chain that starts at
// that position. A removed entry keeps its key, so that iteration can continue from it.
type node struct {
	key, value Value
	next       int32 // 1-based index of the next node in the chain; 0 for none
}

var (
	errFrozen   = errors.New("Attempt to modify a readonly table") //nolint:staticcheck // matches Redis
	errNilIndex = errors.New("table index is nil")
	errNaNIndex = errors.New("table index is NaN")
	errNextKey  = errors.New("invalid key to 'next'")
)

// NewTable returns an empty table with preallocated array and hash parts. As in Lua, both sizes
// affect the iteration order.
func (s *State) NewTable(arraySize, hashSize int) *Table {
	s.Allocate(tableBytes)
	t := &Table{header: s.newHeader(KindTable), owner: s}
	if arraySize > 0 {
		s.Allocate(int64(arraySize) * slotBytes)
		t.array = make([]Value, arraySize)
	}
	t.allocHash(hashSize)
	return t
}

// Freeze makes t read-only for both scripts and Go code. Setters such as SetIndex become no-ops.
// Multiple States may read a frozen table concurrently if its nested tables are frozen too.
func (t *Table) Freeze() { t.frozen, t.owner = true, nil }

// Frozen reports whether the table is read-only.
func (t *Table) Frozen() bool { return t.frozen }

// Meta returns the metatable, or nil. Table methods such as Get and Set never invoke metamethods.
func (t *Table) Meta() *Table { return t.meta }

// SetMeta sets the metatable, or removes it if meta is nil.
func (t *Table) SetMeta(meta *Table) {
	if !t.frozen {
		t.meta = meta
	}
}

// Get returns t[key], or nil.
func (t *Table) Get(key Value) Value {
	switch {
	case key.header == nil:
		return Value{}
	case key.header == &numberHeader:
		if i := int(key.number); uint(i-1) < uint(len(t.array)) && float64(i) == key.number {
			return t.array[i-1]
		}
	case key.header.kind == KindString:
		return t.getString(key.str())
	}
	if i := t.find(key); i >= 0 {
		return t.nodes[i].value
	}
	return Value{}
}

// Index returns t[i].
func (t *Table) Index(i int) Value {
	if uint(i-1) < uint(len(t.array)) {
		return t.array[i-1]
	}
	return t.Get(Number(float64(i)))
}

// Field returns t[name].
func (t *Table) Field(name string) Value {
	key := luaString{header{kind: KindString}, name}
	return t.getString(&key)
}

func (t *Table) getString(key *luaString) Value {
	if i := t.findString(key); i >= 0 {
		return t.nodes[i].value
	}
	return Value{}
}

// Set assigns t[key]; a nil value removes the entry. It fails if key is nil or NaN, or t is frozen.
func (t *Table) Set(key, value Value) error {
	slot, err := t.slot(key)
	if err == nil {
		*slot = value
	}
	return err
}

// SetIndex assigns t[i].
func (t *Table) SetIndex(i int, value Value) {
	if uint(i-1) < uint(len(t.array)) && !t.frozen {
		t.array[i-1] = value
		return
	}
	_ = t.Set(Number(float64(i)), value) // fails only if t is frozen
}

// SetField assigns t[name].
func (t *Table) SetField(name string, value Value) {
	_ = t.Set(String(name), value) // fails only if t is frozen
}

// Replace assigns t[name] even if t is frozen. The key must already exist.
func (t *Table) Replace(name string, value Value) {
	key := luaString{header{kind: KindString}, name}
	if i := t.findString(&key); i >= 0 {
		t.nodes[i].value = value
	}
}

// slot returns the value slot for key. A new key is inserted even if its value stays nil, so that
// the table grows at exactly the same points as in Lua.
func (t *Table) slot(key Value) (*Value, error) {
	if t.frozen {
		return nil, errFrozen
	}
	switch {
	case key.header == nil:
		return nil, errNilIndex
	case key.header == &numberHeader:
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

// Len returns a border of t, as the # operator does. A border is an index n such that t[n] is set
// and t[n+1] is nil.
func (t *Table) Len() int {
	if n := len(t.array); n > 0 && t.array[n-1].IsNil() {
		t.charge(bits.Len(uint(n)))
		return t.border(0, n)
	}
	if len(t.nodes) == 0 {
		return len(t.array)
	}
	present, absent := len(t.array), len(t.array)+1
	for !t.Index(absent).IsNil() {
		present = absent
		if absent *= 2; absent > math.MaxInt32 {
			break // reachable only with a deliberately crafted table
		}
	}
	t.charge(4 * bits.Len(uint(absent)))
	return t.border(present, absent)
}

// border finds a border by binary search between two indices. The index present must be 0 or in
// use, and the index absent must be unused.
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

// Next returns the entry that follows key in iteration order. It returns the first entry if key is
// nil, and nil after the last entry. It fails if key is not in t. Entries may be changed or removed
// during iteration, but not added.
func (t *Table) Next(key Value) (next, value Value, err error) {
	i, ok := t.position(key)
	if !ok {
		return Value{}, Value{}, errNextKey
	}
	next, value, _ = t.entryFrom(i)
	return next, value, nil
}

// All iterates over the entries in the same order as Next. Entries may be changed or removed during
// iteration.
func (t *Table) All() iter.Seq2[Value, Value] {
	return func(yield func(key, value Value) bool) {
		for key, value, i := t.entryFrom(0); !key.IsNil(); key, value, i = t.entryFrom(i) {
			if !yield(key, value) {
				return
			}
		}
	}
}

// position returns the iteration position after key. The array part precedes the hash part.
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

// isPositionAfter reports whether pos is the iteration position directly after key.
func (t *Table) isPositionAfter(key Value, pos int) bool {
	if pos <= len(t.array) {
		return pos > 0 && key.header == &numberHeader && key.number == float64(pos)
	}
	i := pos - len(t.array) - 1
	return i < len(t.nodes) && !key.IsNil() && t.nodes[i].key.header == key.header && t.nodes[i].key.number == key.number
}

// entryFrom returns the first entry at or after iteration position i, and the position after it.
func (t *Table) entryFrom(i int) (key, value Value, after int) {
	start := i
	for ; i < len(t.array); i++ {
		if !t.array[i].IsNil() {
			t.charge(i - start)
			return Number(float64(i + 1)), t.array[i], i + 1
		}
	}
	for ; i-len(t.array) < len(t.nodes); i++ {
		if n := &t.nodes[i-len(t.array)]; !n.value.IsNil() {
			t.charge(i - start)
			return n.key, n.value, i + 1
		}
	}
	t.charge(i - start)
	return Value{}, Value{}, i
}
