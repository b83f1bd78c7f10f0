package command

import (
	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/decimal"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// Size limits of Redis's compact encodings, in its default configuration.
const (
	embeddedMax      = 44  // bytes in an embstr string
	packedElement    = 64  // bytes per listpack element
	packedFields     = 512 // fields in a listpack hash
	packedMembers    = 128 // members in a listpack sorted set
	packedIntegers   = 512 // members in an intset
	encodingPacked   = "listpack"
	encodingTable    = "hashtable"
	encodingSkipList = "skiplist"
)

// encodingOf returns the encoding that Redis 7.0 would choose for a new value with these contents,
// regardless of the value's history.
func encodingOf(r *store.Reader, e *store.Entry) resp.Value {
	r.Spend(readWork * int64(min(e.Len(), packedFields)))
	name := ""
	switch e.Type() {
	case store.TypeString:
		name = encodingOfString(r.Borrow(e).Bytes())
	case store.TypeHash:
		name = encodingOfHash(r.Borrow(e).Hash())
	case store.TypeList:
		name = "quicklist"
	case store.TypeSet:
		name = encodingOfSet(r.Borrow(e).Set())
	case store.TypeSortedSet:
		name = encodingOfSortedSet(r.Borrow(e).SortedSet())
	case store.TypeStream:
		name = "stream"
	case store.TypeNone:
	}
	return resp.BulkString(name)
}

func encodingOfString(b []byte) string {
	if _, ok := decimal.Parse(b); ok {
		return "int"
	}
	if len(b) <= embeddedMax {
		return "embstr"
	}
	return "raw"
}

func encodingOfHash(h collection.Hash) string {
	if h.Len() > packedFields {
		return encodingTable
	}
	for f := range h.All() {
		if len(f.Name) > packedElement || len(f.Value) > packedElement {
			return encodingTable
		}
	}
	return encodingPacked
}

func encodingOfSet(s collection.Set) string {
	if s.Len() > packedIntegers {
		return encodingTable
	}
	for name := range s.All() {
		if _, ok := decimal.Parse(name); !ok {
			return encodingTable
		}
	}
	return "intset"
}

func encodingOfSortedSet(z collection.SortedSet) string {
	if z.Len() > packedMembers {
		return encodingSkipList
	}
	for m := range z.From(0) {
		if len(m.Name) > packedElement {
			return encodingSkipList
		}
	}
	return encodingPacked
}
