package command

import (
	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// Work charged for collection elements. See store.Meter.
const (
	changeWork = 2000 // writing, or finding and removing, a single element
	manyWork   = 400  // changing one element as part of a batch
	blockWork  = 2500 // copying one block during a batch
	readWork   = 50   // reading an element sequentially
	searchWork = 700  // searching for an element
	valueWork  = 200  // building the reply for an element, including its memory
)

// changesWork returns the cost of making n changes in one batch to the collection in e, or to a new
// collection if e is nil. A batch copies each block at most once.
func changesWork(e *store.Entry, n int) int64 {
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

func lengthOf(t store.Type) func(r *store.Reader, key []byte) resp.Value {
	return func(r *store.Reader, key []byte) resp.Value {
		e, err := find(r, key, t)
		if err != nil || e == nil {
			return errOr(err, resp.Zero)
		}
		return resp.Int(int64(e.Len()))
	}
}

// storeCollection stores a modified collection at key and records the event. e is the key's
// existing entry, or nil. If the collection is empty, the key is removed instead.
func storeCollection(tx *store.Tx, e *store.Entry, key []byte, t store.Type, b collection.Body, event string) { //nolint:revive // every argument varies between callers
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

func classOf(t store.Type) store.Class {
	switch t {
	case store.TypeHash:
		return store.ClassHash
	case store.TypeList:
		return store.ClassList
	case store.TypeSet:
		return store.ClassSet
	case store.TypeSortedSet:
		return store.ClassSortedSet
	case store.TypeString, store.TypeNone:
	}
	return store.ClassString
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
