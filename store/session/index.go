package session

import (
	"encoding/binary"
	"slices"

	"github.com/zeebo/xxh3"
)

// A record is a fixed number of words. Records are ordered lexicographically.
type (
	record interface{ wide | narrow }
	wide   [6]uint64
	narrow [2]uint64
)

const wordSize = 8

func less[R record](a, b R) bool {
	for i := range len(a) {
		if a[i] != b[i] {
			return a[i] < b[i]
		}
	}
	return false
}

func appendRecord[R record](b []byte, rec R) []byte {
	for i := range len(rec) {
		b = binary.BigEndian.AppendUint64(b, rec[i])
	}
	return b
}

func hashRecord[R record](rec R) uint64 {
	var buf [len(wide{}) * wordSize]byte
	return xxh3.Hash(appendRecord(buf[:0], rec))
}

// index is a sorted set of records with a checksum and undo. The zero index is empty.
type index[R record] struct {
	tree *tree[R]
	sum  uint64 // sum of the records' hashes
}

func (x *index[R]) len() int {
	if x.tree == nil {
		return 0
	}
	return x.tree.root.len
}

// ascend calls fn for each record that is not less than from, until fn returns false.
func (x *index[R]) ascend(from R, fn func(rec R) bool) {
	if x.tree != nil {
		x.tree.root.ascend(&from, anyWord, fn)
	}
}

// seek returns the first record that is not less than from.
func (x *index[R]) seek(from R) (first R, ok bool) {
	x.ascend(from, func(rec R) bool {
		first, ok = rec, true
		return false
	})
	return first, ok
}

// rank returns the number of records that are less than rec.
func (x *index[R]) rank(rec R) int {
	if x.tree == nil {
		return 0
	}
	return x.tree.root.rank(&rec, anyWord)
}

// add adds a record that the index does not contain. log may be nil.
func (x *index[R]) add(log *edits[R], rec R) {
	if x.tree == nil {
		x.tree = new(tree[R])
	}
	x.tree.change(rec, 1)
	x.sum += hashRecord(rec)
	if log != nil {
		*log = append(*log, edit[R]{x.tree, rec, 1})
	}
}

// delete removes a record that the index contains.
func (x *index[R]) delete(log *edits[R], rec R) {
	x.tree.change(rec, -1)
	x.sum -= hashRecord(rec)
	*log = append(*log, edit[R]{x.tree, rec, -1})
}

// clone returns an independent copy in constant time.
func (x *index[R]) clone() index[R] {
	if x.tree == nil {
		return index[R]{}
	}
	return index[R]{x.tree.clone(), x.sum}
}

// checksum returns the sum of the records' hashes, either as cached or computed from scratch.
func (x *index[R]) checksum(recompute bool) (sum uint64) {
	if !recompute {
		return x.sum
	}
	x.ascend(*new(R), func(rec R) bool {
		sum += hashRecord(rec)
		return true
	})
	return sum
}

func (x *index[R]) encode(write func(b []byte)) {
	var b []byte
	x.ascend(*new(R), func(rec R) bool {
		b = appendRecord(b[:0], rec)
		write(b)
		return true
	})
}

// decode reads n records in ascending order into an empty index.
func (x *index[R]) decode(take func(n int) ([]byte, error), n uint64) error {
	var rec, last R
	for i := range n {
		b, err := take(len(rec) * wordSize)
		if err != nil {
			return err
		}
		for j := range len(rec) {
			rec[j] = binary.BigEndian.Uint64(b[j*wordSize:])
		}
		if i > 0 && !less(last, rec) {
			return ErrMalformed
		}
		x.add(nil, rec)
		last = rec
	}
	return nil
}

// An edit is the addition or removal of one record.
type edit[R record] struct {
	tree  *tree[R]
	rec   R
	delta int // see tree.change
}

type edits[R record] []edit[R]

// rollback reverts and discards all but the first n edits.
func (log *edits[R]) rollback(n int) {
	for _, e := range slices.Backward((*log)[n:]) {
		e.tree.change(e.rec, -e.delta)
	}
	log.truncate(n)
}

func (log *edits[R]) truncate(n int) {
	const maxRetained = 1024
	clear((*log)[n:]) // release the trees
	if *log = (*log)[:n]; n == 0 && cap(*log) > maxRetained {
		*log = nil
	}
}

// Log is the undo log for the records of any number of tables. The zero Log is empty. A Log is not
// safe for concurrent use.
type Log struct {
	wide   edits[wide]
	narrow edits[narrow]
}

// Savepoint is a position in a Log.
type Savepoint struct{ wide, narrow int }

// Savepoint returns a savepoint that is valid until Reset or a rollback to an earlier savepoint.
func (l *Log) Savepoint() Savepoint { return Savepoint{len(l.wide), len(l.narrow)} }

// Rollback reverts the changes since the savepoint. The caller must also restore each Table struct
// from a copy that was made at the savepoint.
func (l *Log) Rollback(p Savepoint) {
	l.wide.rollback(p.wide)
	l.narrow.rollback(p.narrow)
}

// Reset makes the changes so far permanent.
func (l *Log) Reset() {
	if len(l.wide)+len(l.narrow) > 0 {
		l.wide.truncate(0)
		l.narrow.truncate(0)
	}
}
