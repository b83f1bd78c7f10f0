package command

import (
	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// What commands pay for elements of collections: see store.Work.
const (
	changeWork = 2000 // an element that is written, or looked for and removed, by itself
	manyWork   = 400  // one of several that are changed together
	blockWork  = 2500 // a block that is copied for them
	readWork   = 50   // one that is read in order
	searchWork = 700  // one that is looked for
	valueWork  = 200  // a reply that is made of one, with its memory
)

// changesWork is the price of n changes, made together, of the collection at e; nil is a new one.
// They copy at most as many blocks as there are.
func changesWork(e *store.Entry, n int) int64 {
	blocks := 0
	if e != nil && e.Value().Len() > blockElements {
		blocks = e.Value().Len()/(blockElements/2) + int(e.Size()/blockBytes)
	}
	if e != nil && e.Value().Len() == 1 { // a large element of a sorted set gets indexed
		return manyWork*int64(n) + copyWork(int(e.Size()))
	}
	return manyWork*int64(n) + blockWork*int64(min(n, blocks))
}

// The most that a block of a collection has: see package collection.
const (
	blockElements = 64
	blockBytes    = 4096
)

// namesOp is about elements of the collection at key.
type namesOp struct {
	key   []byte
	names [][]byte
}

func parseNames(args [][]byte) (namesOp, error) { return namesOp{key: args[1], names: args[2:]}, nil }

// eachName is an array with an answer for each name. What else than a search an answer costs is
// paid by answer.
func eachName(r *store.Reader, names [][]byte, answer func(name []byte) resp.Value) resp.Value {
	if r.Spend(searchWork * int64(len(names))); r.Left() < 0 {
		return resp.Err(resp.ErrWork)
	}
	list := make([]resp.Value, len(names))
	for i, name := range names {
		if list[i] = answer(name); r.Left() < 0 {
			return resp.Err(resp.ErrWork)
		}
	}
	return resp.Array(list...)
}

// lengthOf answers the number of elements of a collection.
func lengthOf(t store.Type) func(r *store.Reader, key []byte) resp.Value {
	return func(r *store.Reader, key []byte) resp.Value {
		e, err := find(r, key, t)
		if err != nil || e == nil {
			return errOr(err, resp.Zero)
		}
		return resp.Int(int64(e.Value().Len()))
	}
}

// keep gives a key the collection that a command has made of it, and records the event. e is the
// entry before, nil if there was none. An empty collection removes the key.
func keep(tx *store.Tx, e *store.Entry, key []byte, t store.Type, b collection.Body, event string) { //nolint:revive // all of it differs from call to call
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

// classOf is the class of the events about values of a type.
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

// keepResult gives key the collection that a command has made, in place of whatever the key had,
// and records the event. An empty collection removes the key. The reply is the number of elements.
func keepResult(tx *store.Tx, key []byte, t store.Type, b collection.Body, event string) resp.Value {
	if b.Len == 0 {
		remove(tx, key)
		return resp.Zero
	}
	tx.Set(key, store.CollectionValue(t, b), 0)
	tx.Notify(classOf(t), event, key)
	return resp.Int(int64(b.Len))
}
