package rdb

import (
	"crypto/sha256"
	"encoding/binary"
)

// A server that had all keys before needs only those that have changed since. Of the others the file has short
// names, so that the server knows which keys are gone. Only Holdfast writes and reads these.

// unchangedNote is the name of a note that has short names.
const unchangedNote = "holdfast-unchanged"

// ShortName names a key of a database. Who chooses keys must not know the seed: then no key has the short name
// of another one.
func ShortName(seed string, db int, key []byte) uint64 {
	text := binary.LittleEndian.AppendUint32(make([]byte, 0, len(seed)+4+len(key)), uint32(db))
	sum := sha256.Sum256(append(append(text, seed...), key...))
	return binary.LittleEndian.Uint64(sum[:])
}

// Unchanged writes short names.
func (f *File) Unchanged(names []uint64) {
	text := make([]byte, 0, 8*len(names))
	for _, name := range names {
		text = binary.LittleEndian.AppendUint64(text, name)
	}
	f.Note(unchangedNote, string(text))
}

// unchangedIn are the short names of a note.
func unchangedIn(text []byte) []uint64 {
	names := make([]uint64, len(text)/8)
	for i := range names {
		names[i] = binary.LittleEndian.Uint64(text[8*i:])
	}
	return names
}
