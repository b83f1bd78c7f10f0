package command

import (
	"iter"
	"slices"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// Work charged for collection elements. See store.Meter.
const (
	manyWork   = 400  // changing one element as part of a batch
	blockWork  = 2500 // copying one block during a batch
	readWork   = 50   // reading an element sequentially
	searchWork = 700  // searching for an element
	seekWork   = 200  // searching near the previous search, where the blocks are cached
	valueWork  = 200  // building the reply for an element, including its memory
)

// batchBytes is the temporary memory for each change in a batch.
const batchBytes = 64

// fewChanges is the largest number of changes that are charged as if they were made one at a time.
const fewChanges = 32

// spendChanges charges for making n changes to the collection in e, which may be nil.
func spendChanges(tx *store.Tx, e *store.Entry, n int) {
	if n <= fewChanges && e != nil && e.Len() > blockElements {
		tx.SpendChanges(n)
	} else {
		spendOnBatch(tx, e, n, batchWork(e, n))
	}
}

// spendOnBatch charges the given work for n changes to the collection in e, which may be nil. The
// allocations are bounded by a multiple of the collection's size, so the remaining work counts only
// as time. This keeps large deletions working when memory is low.
func spendOnBatch(tx *store.Tx, e *store.Entry, n int, work int64) {
	allocating := work
	if e != nil {
		allocating = min(work, 3*e.Size()+batchBytes*int64(n))
	}
	tx.Spend(allocating)
	tx.SpendTime(work - allocating)
}

// batchWork returns the cost of making n changes in one batch to the collection in e, or to a new
// collection if e is nil. A batch copies each block at most once.
func batchWork(e *store.Entry, n int) int64 {
	blocks := 0
	if e != nil && e.Len() > blockElements {
		blocks = e.Len()/(blockElements/2) + int(e.Size()/blockBytes)
	}
	// When a second member is added, a sorted set must index its first member, which may be large.
	if e != nil && e.Len() == 1 {
		return manyWork*int64(n) + copyWork(int(e.Size()))
	}
	return manyWork*int64(n) + blockWork*int64(min(n, blocks))
}

// Maximum size of a block. These mirror the limits in package collection.
const (
	blockElements = 64
	blockBytes    = 4096
)

// namesOp is a call that takes a key and a list of fields, members or other elements.
type namesOp struct {
	key   []byte
	names [][]byte
}

func parseNames(args [][]byte) (namesOp, error) { return namesOp{key: args[1], names: args[2:]}, nil }

// eachName calls the reply callback for each name and returns the results as an array. It charges
// for looking up the names; the callback must charge for any other work.
func eachName(r *store.Reader, names [][]byte, reply func(name []byte) resp.Value) resp.Value {
	if r.Spend(searchWork * int64(len(names))); r.Left() < 0 {
		return resp.Err(resp.ErrWork)
	}
	list := make([]resp.Value, len(names))
	for i, name := range names {
		if list[i] = reply(name); r.Left() < 0 {
			return resp.Err(resp.ErrWork)
		}
	}
	return resp.Array(list...)
}

// A reply that shares a large collection forces later changes to copy the collection's blocks. A
// short reply is therefore built from copies of the elements, and only a long one shares them.
const (
	maxCopiedElements = 128
	maxCopiedBytes    = 16 << 10 // for a range of elements
)

// retain is like collection.Retain and charges for the copy.
func retain(r *store.Reader, b []byte) []byte {
	if len(b) <= collection.MaxRetainCopy {
		r.Spend(int64(len(b)))
	}
	return collection.Retain(b)
}

// picker opens a collection for a reply that contains individually selected elements.
type picker struct {
	r      *store.Reader
	e      *store.Entry
	copies bool // the handle is borrowed, so the reply must contain copies
}

// pick returns a picker for a reply with about n elements of the collection in e, which may be nil.
func pick(r *store.Reader, e *store.Entry, n int64) picker {
	return picker{r: r, e: e, copies: n <= maxCopiedElements}
}

func (p picker) hash() collection.Hash {
	if p.copies {
		return p.r.Borrow(p.e).Hash()
	}
	return p.r.Hash(p.e)
}

func (p picker) set() collection.Set {
	if p.copies {
		return p.r.Borrow(p.e).Set()
	}
	return p.r.Set(p.e)
}

func (p picker) sortedSet() collection.SortedSet {
	if p.copies {
		return p.r.Borrow(p.e).SortedSet()
	}
	return p.r.SortedSet(p.e)
}

// bulk returns a name or value from the picker's handle as a reply.
func (p picker) bulk(b []byte) resp.Value {
	if p.copies {
		b = retain(p.r, b)
	}
	return bulkBytes(b)
}

// array returns an aggregate reply of the n values that seq builds from the picker's handle. If the
// handle is borrowed, seq runs before array returns.
func (p picker) array(kind resp.Kind, n int, seq iter.Seq[resp.Value]) resp.Value {
	if p.copies {
		seq = slices.Values(slices.AppendSeq(make([]resp.Value, 0, n), seq))
	}
	return resp.Lazy(kind, n, seq)
}

// copyRange returns copies of the first n elements from a borrowed handle. bytes returns the part
// of an element that aliases the collection. ok is false if the elements are too many or too large.
func copyRange[T any](r *store.Reader, all iter.Seq[T], n int, bytes func(*T) *[]byte) (copies iter.Seq[T], ok bool) {
	if n > maxCopiedElements {
		return nil, false
	}
	list, size := make([]T, 0, n), 0
	for elem := range all {
		if len(list) == n {
			break
		}
		list = append(list, elem)
		size += len(*bytes(&list[len(list)-1]))
	}
	if r.Spend(readWork * int64(n)); size > maxCopiedBytes {
		return nil, false
	}
	r.Spend(int64(size))
	buf := make([]byte, 0, size)
	for i := range list {
		b, at := bytes(&list[i]), len(buf)
		buf = append(buf, *b...)
		*b = buf[at:len(buf):len(buf)]
	}
	return slices.Values(list), true
}

func lengthOf(_ *store.Reader, e *store.Entry, _ none) resp.Value {
	if e == nil {
		return resp.Zero
	}
	return resp.Int(int64(e.Len()))
}

// storeCollection stores a modified collection at key and records the event. e is the key's
// existing entry, or nil. If the collection is empty, the key is removed instead.
func storeCollection(tx *store.Tx, e *store.Entry, key []byte, t store.Type, b collection.Body, event string) {
	switch {
	case e != nil:
		tx.Replace(e, store.CollectionValue(t, b))
	case b.Len > 0:
		tx.Set(key, store.CollectionValue(t, b), 0)
	}
	tx.Notify(classOf(t), event, key)
	if b.Len == 0 {
		tx.Notify(store.ClassGeneric, "del", key)
	}
}

func classOf(t store.Type) store.Class { return eventClasses[t] }

var eventClasses = [...]store.Class{
	store.TypeNone: store.ClassString, store.TypeString: store.ClassString, store.TypeHash: store.ClassHash, store.TypeList: store.ClassList,
	store.TypeSet: store.ClassSet, store.TypeSortedSet: store.ClassSortedSet, store.TypeStream: store.ClassStream,
}

// storeResult overwrites key with a new collection, records the event, and replies with the number
// of elements. If the collection is empty, the key is removed instead.
func storeResult(tx *store.Tx, key []byte, t store.Type, b collection.Body, event string) resp.Value {
	if b.Len == 0 {
		remove(tx, key)
		return resp.Zero
	}
	tx.Set(key, store.CollectionValue(t, b), 0)
	tx.Notify(classOf(t), event, key)
	return resp.Int(int64(b.Len))
}
