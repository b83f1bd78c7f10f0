package session

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/zeebo/xxh3"

	"github.com/holdfast/holdfast/internal/redis/collection"
)

// header is the fixed-size start of an encoded table. The records of each index follow it.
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
	for i := range t.indexes {
		h.Records[i] = uint64(t.indexes[i].Len)
	}
	b, _ := binary.Append(nil, binary.BigEndian, &h) // cannot fail for a fixed-size type
	return b
}

// Encode serializes the table without its policy. write must not retain its argument.
func (t *Table) Encode(write func(b []byte)) {
	write(t.encodeHeader())
	for i := range t.indexes {
		x := t.read(i)
		for rec := range x.From(0) {
			write(rec)
		}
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
	if _, err := binary.Decode(b, binary.BigEndian, &h); err != nil || h.State > Ready || h.Records[tombstones] != h.Records[tombstoneLog] {
		return ErrMalformed
	}
	t.State, t.Cursor, t.Counts = h.State, h.Cursor, h.Counts
	for i := range t.indexes {
		if t.indexes[i], err = decodeIndex(take, h.Records[i], recordSizes[i]); err != nil {
			return err
		}
	}
	return nil
}

func decodeIndex(take func(n int) ([]byte, error), records uint64, size int) (body collection.Body, err error) {
	x := collection.IndexOf(body)
	x.Load(func(yield func([]byte) bool) {
		var rec, last []byte
		for range records {
			if rec, err = take(size); err == nil && bytes.Compare(last, rec) >= 0 {
				err = ErrMalformed
			}
			if err != nil || !yield(rec) {
				return
			}
			last = append(last[:0], rec...)
		}
	})
	return x.Body(), err
}

// Digest returns a hash of the table in constant time.
func (t *Table) Digest() uint64 { return t.digest((*collection.Body).Hash) }

// Recompute computes the digest from scratch. If memory is corrupt, the result differs from Digest.
func (t *Table) Recompute() uint64 { return t.digest((*collection.Body).Recompute) }

func (t *Table) digest(hash func(b *collection.Body, seed uint64) uint64) uint64 {
	b := t.encodeHeader()
	for i := range t.indexes {
		b = binary.BigEndian.AppendUint64(b, hash(&t.indexes[i], 0))
	}
	return xxh3.Hash(append(b, t.Policy.Name...))
}
