package collection

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"

	"github.com/zeebo/xxh3"
)

// kind determines the format and order of a tree's elements. Elements are ordered by sort key, then
// by name.
type kind uint8

const (
	items   kind = iota // list items, in list order
	fields              // hash fields, ordered by name hash unless the hash is small
	members             // set members, ordered by name hash
	scored              // sorted set members, ordered by score
	named               // sorted set members, ordered by name hash
	records             // the parts of a stream, ordered by key; see stream_records.go
)

// scoreSize is the size of the score that precedes the name in a sorted set element.
const scoreSize = 8

func (t *tree) sortKey(elem []byte) uint64 {
	switch t.kind {
	case fields, members, named:
		return t.hash(t.kind.name(elem))
	case scored:
		return binary.BigEndian.Uint64(elem)
	case records:
		return keyPrefix(t.kind.name(elem))
	case items:
	}
	return 0
}

// hash returns the keyed hash of a name. Only a prefix is hashed, so that long names do not slow
// down searches. Names with equal hashes are ordered bytewise.
func (t *tree) hash(name []byte) uint64 {
	return xxh3.HashSeed(name[:min(len(name), maxBytes)], t.seed)
}

func (k kind) name(elem []byte) []byte {
	switch k {
	case fields, records:
		name, _, _ := splitField(elem)
		return name
	case scored, named:
		return elem[scoreSize:]
	case members, items:
	}
	return elem
}

func (t *tree) compare(elem []byte, key uint64, name []byte) int {
	if c := cmp.Compare(t.sortKey(elem), key); c != 0 {
		return c
	}
	return bytes.Compare(t.kind.name(elem), name)
}

// A hash field is encoded as follows, where length is the length of the name:
//
//	length<<1 | hasTTL, [expireTime,] name, value

// appendFieldHeader appends the encoded name length and, if the field has a TTL, its expire time.
func appendFieldHeader(dst []byte, f *Field) []byte {
	if f.ExpireTime == 0 {
		return binary.AppendUvarint(dst, uint64(len(f.Name))<<1)
	}
	dst = binary.AppendUvarint(dst, uint64(len(f.Name))<<1|1)
	return binary.BigEndian.AppendUint64(dst, uint64(f.ExpireTime))
}

func splitField(elem []byte) (name, value []byte, expireTime int64) {
	n, size := uint64(elem[0]), 1
	if n >= 0x80 {
		n, size = binary.Uvarint(elem)
	}
	elem = elem[size:]
	if n&1 != 0 {
		expireTime = int64(binary.BigEndian.Uint64(elem))
		elem = elem[8:]
	}
	n >>= 1
	return elem[:n:n], elem[n:], expireTime
}

// expireTime returns the expire time of an element, or 0 if it has none.
func (k kind) expireTime(elem []byte) int64 {
	if k != fields {
		return 0
	}
	_, _, expireTime := splitField(elem)
	return expireTime
}

// scoreKey maps a score to a sort key, preserving order. Negative zero maps to the same key as 0.
func scoreKey(score float64) uint64 {
	bits := math.Float64bits(score + 0)
	if bits>>63 != 0 {
		return ^bits
	}
	return bits | 1<<63
}

func scoreFromKey(key uint64) float64 {
	if key>>63 == 0 {
		return math.Float64frombits(^key)
	}
	return math.Float64frombits(key &^ (1 << 63))
}
