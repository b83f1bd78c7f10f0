package store_test

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store"
)

// stringModel edits one string in a store and in a plain slice.
type stringModel struct {
	t    *testing.T
	rnd  *rand.Rand
	key  []byte
	want []byte
	read [][2][]byte // values that have left the store, with copies of them
}

// step runs one random command, or several that it may then roll back.
func (m *stringModel) step(tx *store.Tx, depth int) {
	tx.BeginNested(0)
	e := tx.Find(m.key)
	part := bytes.Repeat([]byte{byte(m.rnd.Uint32())}, 1+m.rnd.IntN([]int{4, 40, len(m.want) / 2}[m.rnd.IntN(3)]))
	switch m.rnd.IntN(12) {
	case 0:
		m.read = append(m.read, [2][]byte{e.Value().Bytes(), slices.Clone(m.want)})
	case 1:
		m.key = []byte{m.key[0] ^ 1}
		tx.Move(e, 0, m.key)
	case 2:
		tx.SetExpireTime(e, 1<<50)
	case 3, 4:
		part = part[:min(len(part), 40)]
		tx.Append(e, part)
		m.want = append(m.want, part...)
	case 5, 6:
		p, key, want := tx.Savepoint(), m.key, slices.Clone(m.want)
		for range m.rnd.IntN(depth*4 + 1) {
			m.step(tx, depth-1)
		}
		if m.rnd.IntN(2) == 0 {
			tx.UndoTo(p)
			m.key, m.want = key, want
		}
	default:
		at := len(m.want) - len(part) + 20 - m.rnd.IntN([]int{20, len(m.want) - len(part)}[m.rnd.IntN(2)])
		s := tx.EditString(e, at+len(part))
		s.Write(at, part)
		s.Store(m.key)
		m.want = append(m.want, make([]byte, max(at+len(part)-len(m.want), 0))...)
		copy(m.want[at:], part)
	}
	if !bytes.Equal(tx.Borrow(tx.Find(m.key)).Bytes(), m.want) {
		m.t.Fatalf("the string of %d bytes differs from the model", len(m.want))
	}
}

// P6: edits in place are invisible to readers and frozen views, can be rolled back, and keep the
// digest correct, wherever the string is stored and even if the undo log fills up.
func TestStringEditsLeaveEarlierValuesIntact(t *testing.T) {
	for size, rounds := range map[int]int{100: 300, store.MaxCopied - 500: 100, 2 * store.MaxCopied: 100, 3 << 20: 5} {
		s, m := store.New(1), stringModel{t: t, rnd: testkit.Rand(t), key: []byte("k"), want: make([]byte, size)}
		command(s, func(tx *store.Tx) { tx.SetString(m.key, m.want, 0) })
		requests := func() {
			for range m.rnd.IntN(4) {
				command(s, func(tx *store.Tx) { m.step(tx, 2) })
			}
		}
		for range rounds {
			requests()
			view := s.Freeze()
			requests()
			if sum, err := view.Recompute(func() error { return nil }); err != nil || sum != view.Digest() {
				t.Fatalf("%d bytes: the frozen view does not match its digest: %v", size, err)
			}
			view.Release()
			s.View(0, 0, func(r *store.Reader) {
				m.read = append(m.read, [2][]byte{r.Find(m.key).Value().Bytes(), slices.Clone(m.want)})
			})
			requests()
			if slices.ContainsFunc(m.read, func(r [2][]byte) bool { return !bytes.Equal(r[0], r[1]) }) {
				t.Fatalf("%d bytes: an edit changed a value that had been read", size)
			}
			m.read = m.read[max(len(m.read)-3, 0):]
		}
		s.Close()
	}
}

// A rollback does not restore edited bytes to a slot that another key has taken over.
func TestUndoIgnoresEditsOfFreedSlots(t *testing.T) {
	s, key := store.New(1), []byte("k")
	defer s.Close()
	command(s, func(tx *store.Tx) { tx.SetString(key, []byte("old"), 0) })
	digest, value := s.Digest(), bytes.Repeat([]byte{0xff}, 200)
	command(s, func(tx *store.Tx) {
		ed := tx.EditString(tx.SetString(key, value, 0), 0)
		ed.Write(0, value)
		ed.Store(key)
		tx.SetString(key, []byte("new"), 0)
		for n := range len(value) { // one of the names needs a slot of the same size
			tx.SetString(make([]byte, n), nil, 0)
		}
		tx.Undo()
	})
	if s.Digest() != digest {
		t.Error("the digest has changed")
	}
}
