package collection

import (
	"encoding/binary"
	"iter"

	"github.com/holdfast/holdfast/internal/sys/codec"
)

// A stream is a single tree of records, each of which has a key and a value. Records are encoded
// like hash fields without a TTL and are ordered bytewise by key:
//
//	key                                   value
//	ID                                    template number, values     an entry
//	ID                                    0, count, names and values  an entry without a template
//	tagState                              see stateRecord
//	tagTemplates                          lists of field names        see Stream.Templates
//	tagGroup 0 group                      entries read, last ID
//	tagConsumer group 0 consumer          seen time, active time
//	tagPending group 0 ID                 time, count, consumer       a pending entry
//	tagOwned group consumer 0 ID                                      index of pending entries
//	tagReleased group 0 ID                                            index of released ones
//
// Names that precede the 0 have a length prefix. The part of a key up to and including the 0 is
// called its scope. The entries come first, so an entry's index is its position in the tree.
const (
	tagState = 9 + iota // the first byte of an ID is at most 8
	tagTemplates
	tagGroup
	tagConsumer
	tagPending
	tagOwned
	tagReleased
)

// keyBuffer is stack space that is large enough for most keys.
type keyBuffer [128]byte

// scope returns the prefix of the keys that have the given tag and belong to the named group or
// consumer.
func (b *keyBuffer) scope(tag byte, names ...[]byte) []byte {
	b[0] = tag
	key := b[:1]
	for _, name := range names {
		key = codec.AppendBytes(key, name)
	}
	return append(key, 0)
}

// keyPrefix returns the sort key of a record: the first 8 bytes of its key, padded with zeros.
func keyPrefix(key []byte) uint64 {
	var prefix [8]byte
	copy(prefix[:], key)
	return binary.BigEndian.Uint64(prefix[:])
}

func splitRecord(elem []byte) (key, value []byte) {
	key, value, _ = splitField(elem)
	return key, value
}

func isEntry(elem []byte) bool { return records.name(elem)[0] < tagState }

// find returns the position of the first record at or after key, and its value if it has that key.
func (t *tree) find(key []byte) (position int, value []byte, found bool) {
	position, elem := t.search(keyPrefix(key), key)
	if elem == nil {
		return position, nil, false
	}
	_, value = splitRecord(elem)
	return position, value, true
}

// position returns the position of the first record at or after key.
func (t *tree) position(key []byte) int {
	position, _ := t.search(keyPrefix(key), key)
	return position
}

// scopeEnd returns the position that follows the records in a scope.
func (t *tree) scopeEnd(scope []byte) int {
	last := len(scope) - 1
	scope[last] = 1
	position := t.position(scope)
	scope[last] = 0
	return position
}

func (t *tree) scopeLen(scope []byte) int { return t.scopeEnd(scope) - t.position(scope) }

func (t *tree) deleteScope(scope []byte) {
	if from, to := t.position(scope), t.scopeEnd(scope); from < to {
		t.splice(from, to, nil)
	}
}

// records iterates over the records in a scope, starting at the key that consists of the scope and
// from. It yields the part of each key that follows the scope, and the value.
func (t *tree) records(scope, from []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		t.root.forward(t.position(append(scope, from...)), func(elem []byte) bool {
			key, value := splitRecord(elem)
			return len(key) >= len(scope) && string(key[:len(scope)]) == string(scope) && yield(key[len(scope):], value)
		})
	}
}

// put adds or replaces a record and reports whether it is new.
func (t *tree) put(key, value []byte) (added bool) {
	position, old, found := t.find(key)
	if !found || string(old) != string(value) {
		t.putAt(position, found, key, value)
	}
	return !found
}

// putAt inserts a record at the given position, or replaces the record there.
func (t *tree) putAt(position int, replace bool, key, value []byte) {
	to := position
	if replace {
		to++
	}
	var head [binary.MaxVarintLen64]byte
	t.splice(position, to, &element{appendFieldHeader(head[:0], &Field{Name: key}), key, value})
}

// delete removes a record and reports whether it existed.
func (t *tree) delete(key []byte) bool {
	position, _, found := t.find(key)
	if found {
		t.splice(position, position+1, nil)
	}
	return found
}

// Counters and times have a fixed size, so that updating them does not move the rest of a block.

func appendInt(dst []byte, n int64) []byte { return binary.BigEndian.AppendUint64(dst, uint64(n)) }

func decodeInt(b []byte) (n int64, rest []byte) { return int64(binary.BigEndian.Uint64(b)), b[8:] }
