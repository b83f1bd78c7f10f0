package rdb

import (
	"crypto/sha256"
	"encoding/binary"
)

// A server that has already loaded a full sync needs only the keys that have changed since then.
// The file lists the unchanged keys by fingerprint, so that the server can detect which keys were
// deleted. This is a Holdfast extension to the RDB format.

// unchangedAux is the name of the auxiliary field that holds key fingerprints.
const unchangedAux = "holdfast-unchanged"

// Fingerprint returns a 64-bit hash of a key and its database. The seed must be kept secret from
// clients, so that they cannot craft colliding keys.
func Fingerprint(seed string, db int, key []byte) uint64 {
	text := binary.LittleEndian.AppendUint32(make([]byte, 0, len(seed)+4+len(key)), uint32(db))
	sum := sha256.Sum256(append(append(text, seed...), key...))
	return binary.LittleEndian.Uint64(sum[:])
}

// Unchanged writes the fingerprints of keys that are omitted from the file.
func (f *File) Unchanged(names []uint64) {
	text := make([]byte, 0, 8*len(names))
	for _, name := range names {
		text = binary.LittleEndian.AppendUint64(text, name)
	}
	f.Aux(unchangedAux, string(text))
}

func parseFingerprints(text []byte) []uint64 {
	names := make([]uint64, len(text)/8)
	for i := range names {
		names[i] = binary.LittleEndian.Uint64(text[8*i:])
	}
	return names
}
