package session

import (
	"encoding/binary"
	"errors"

	"github.com/zeebo/xxh3"
)

const numIndexes = 5

// storedIndex is an index of any record type.
type storedIndex interface {
	len() int
	checksum(recompute bool) uint64
	encode(write func(b []byte))
	decode(take func(n int) ([]byte, error), n uint64) error
}

func (t *Table) indexes() [numIndexes]storedIndex {
	return [...]storedIndex{&t.byKey, &t.byOwner, &t.unreadable, &t.tombstones, &t.byAge}
}

// header is the fixed-size start of an encoded table. The records of each index follow it, as
// big-endian words.
type header struct {
	State   State
	Cursor  uint64
	Counts  Counts
	Records [numIndexes]uint64
}

// ErrMalformed is returned by Decode for invalid input.
var ErrMalformed = errors.New("malformed session table")

func (t *Table) encodeHeader() []byte {
	h := header{State: t.State, Cursor: t.Cursor, Counts: t.Counts}
	for i, x := range t.indexes() {
		h.Records[i] = uint64(x.len())
	}
	b, _ := binary.Append(nil, binary.BigEndian, &h) // cannot fail for a fixed-size type
	return b
}

// Encode serializes the table without its policy. write must not retain its argument.
func (t *Table) Encode(write func(b []byte)) {
	write(t.encodeHeader())
	for _, x := range t.indexes() {
		x.encode(write)
	}
}

// Decode reads the output of Encode into an empty table. take returns the next n bytes, which need
// to remain valid only until its next call. The error is ErrMalformed or comes from take.
func (t *Table) Decode(take func(n int) ([]byte, error)) error {
	var h header
	b, err := take(binary.Size(&h))
	if err != nil {
		return err
	}
	if _, err := binary.Decode(b, binary.BigEndian, &h); err != nil || h.State > Ready {
		return ErrMalformed
	}
	t.State, t.Cursor, t.Counts = h.State, h.Cursor, h.Counts
	for i, x := range t.indexes() {
		if err := x.decode(take, h.Records[i]); err != nil {
			return err
		}
	}
	if t.tombstones.len() != t.byAge.len() {
		return ErrMalformed
	}
	return nil
}

// Digest returns a hash of the table in constant time.
func (t *Table) Digest() uint64 { return t.digest(false) }

// Recompute computes the digest from scratch. If memory is corrupt, the result differs from Digest.
func (t *Table) Recompute() uint64 { return t.digest(true) }

func (t *Table) digest(recompute bool) uint64 {
	b := t.encodeHeader()
	for _, x := range t.indexes() {
		b = binary.BigEndian.AppendUint64(b, x.checksum(recompute))
	}
	return xxh3.Hash(append(b, t.Policy.Name...))
}
