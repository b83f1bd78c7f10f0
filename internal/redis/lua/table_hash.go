package lua

import "math/bits"

const maxArray = 1 << 26

// mainPosition returns the index of the node that key hashes to. The hash part must not be empty.
func (t *Table) mainPosition(key Value) int {
	size := uint32(len(t.nodes))
	switch key.Kind() {
	case KindString:
		return int(key.str().hashCode() & (size - 1))
	case KindBoolean:
		return int(key.header.hash & (size - 1))
	case KindNumber:
		if key.number == 0 {
			return 0 // 0 and -0 must have the same position
		}
		return int(hashNumber(key.number) % ((size - 1) | 1))
	default:
		return int(key.header.hash % ((size - 1) | 1))
	}
}

// find returns the index of key's node, or -1.
func (t *Table) find(key Value) int {
	if key.Kind() == KindString {
		return t.findString(key.str())
	}
	if len(t.nodes) == 0 {
		return -1
	}
	steps := 0
	for i := t.mainPosition(key); ; steps++ {
		n := &t.nodes[i]
		if n.key.header == key.header && n.key.number == key.number {
			t.charge(steps)
			return i
		}
		if i = int(n.next) - 1; i < 0 {
			t.charge(steps)
			return -1
		}
	}
}

func (t *Table) findString(key *luaString) int {
	if len(t.nodes) == 0 {
		return -1
	}
	hash, steps := key.hashCode(), 0
	for i := int(hash & uint32(len(t.nodes)-1)); ; steps++ {
		n := &t.nodes[i]
		if n.key.header == &key.header {
			t.charge(steps)
			return i
		}
		if n.key.Kind() == KindString && n.key.str().hashCode() == hash && len(n.key.str().bytes) == len(key.bytes) {
			steps += len(key.bytes) / (compareSpeed * stepWork)
			if n.key.str().bytes == key.bytes {
				t.charge(steps)
				return i
			}
		}
		if i = int(n.next) - 1; i < 0 {
			t.charge(steps)
			return -1
		}
	}
}

// charge adds the cost of a long search to the run's work. This is needed because a script can
// choose keys that all collide. If the charge exhausts the budget, the run is aborted at the next
// budget check.
func (t *Table) charge(steps int) {
	if steps > 4 && t.owner != nil {
		t.owner.left -= int64(steps) * stepWork
	}
}

// add inserts a new key into the hash part and returns its value slot.
func (t *Table) add(key Value) *Value {
	if len(t.nodes) == 0 {
		return t.rehash(key)
	}
	i := t.mainPosition(key)
	if n := &t.nodes[i]; n.value.IsNil() {
		n.key = key // reuse the removed entry's node and keep its chain link
		return &n.value
	}
	free := t.freeNode()
	if free < 0 {
		return t.rehash(key)
	}
	taken, placed := &t.nodes[i], &t.nodes[free]
	first := t.mainPosition(taken.key)
	if first == i { // the colliding node is in its main position: extend its chain
		*placed = node{key: key, next: taken.next}
		taken.next = int32(free + 1)
		return &placed.value
	}
	for int(t.nodes[first].next)-1 != i { // the colliding node is in another chain: move it
		first = int(t.nodes[first].next) - 1
	}
	t.nodes[first].next = int32(free + 1)
	*placed = *taken
	*taken = node{key: key}
	return &taken.value
}

// freeNode returns the index of the last node that has never held a key, or -1 if there is none.
func (t *Table) freeNode() int {
	for t.free > 0 {
		t.free--
		if t.nodes[t.free].key.IsNil() {
			return t.free
		}
	}
	return -1
}

// rehash resizes the table to hold its current entries plus a new key, and returns the value slot
// for that key.
func (t *Table) rehash(key Value) *Value {
	t.resize(t.computeSizes(key))
	slot, _ := t.slot(key) // cannot fail: the caller has validated key
	return slot
}

// computeSizes returns the array and hash sizes for the current entries plus a new key. The array
// size is the largest power of two for which the array part would be more than half full.
func (t *Table) computeSizes(key Value) (arraySize, hashSize int) {
	t.owner.Spend(int64(len(t.array)+len(t.nodes)) * countWork)
	var histogram keyHistogram
	total := 1
	histogram.count(key)
	for i, v := range t.array {
		if !v.IsNil() {
			histogram.add(i + 1)
			total++
		}
	}
	for i := range t.nodes {
		if n := &t.nodes[i]; !n.value.IsNil() {
			histogram.count(n.key)
			total++
		}
	}
	arraySize, inArray := histogram.arraySize()
	return arraySize, total - inArray
}

// keyHistogram counts candidate keys for the array part. Bucket i covers (2^(i-1), 2^i].
type keyHistogram [27]int

func (c *keyHistogram) add(i int) { c[bits.Len(uint(i-1))]++ }

func (c *keyHistogram) count(key Value) {
	if i := int(key.number); i > 0 && i <= maxArray && float64(i) == key.number {
		c.add(i)
	}
}

// arraySize returns the optimal array size and the number of counted keys that fit in it.
func (c *keyHistogram) arraySize() (size, inArray int) {
	sum := 0
	for i, n := range c {
		if sum += n; n > 0 && sum > 1<<i/2 {
			size, inArray = 1<<i, sum
		}
	}
	return size, inArray
}

// resize moves all entries into array and hash parts of the given sizes.
func (t *Table) resize(arraySize, hashSize int) {
	array, nodes := t.array, t.nodes
	if arraySize != len(array) {
		t.owner.Allocate(int64(arraySize) * slotBytes)
		t.array = make([]Value, arraySize)
		copy(t.array, array)
	}
	t.allocHash(hashSize)
	for i := arraySize; i < len(array); i++ {
		if !array[i].IsNil() {
			t.SetIndex(i+1, array[i])
		}
	}
	for i := len(nodes) - 1; i >= 0; i-- {
		if n := &nodes[i]; !n.value.IsNil() {
			_ = t.Set(n.key, n.value) // cannot fail: the key was already in the table
		}
	}
}

// allocHash replaces the hash part with an empty one that has capacity for hashSize entries.
func (t *Table) allocHash(hashSize int) {
	t.nodes, t.free = nil, 0
	if hashSize > 0 {
		size := 1 << bits.Len(uint(hashSize-1))
		t.owner.Allocate(int64(size) * nodeBytes)
		t.nodes, t.free = make([]node, size), size
	}
}
