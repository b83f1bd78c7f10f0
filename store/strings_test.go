package store_test

import (
	"bytes"
	"testing"

	"github.com/holdfast/holdfast/store"
)

// A string is changed in place only if no reader, journal or undo record needs its current value.
func TestStringEditsLeaveEarlierValuesIntact(t *testing.T) {
	key := []byte("k")
	setFirst := func(tx *store.Tx, c byte) {
		tx.BeginNested(0)
		s := tx.EditString(tx.Find(key), 1)
		s.Change(0, 1, func(b []byte) { b[0] = c })
		s.Store(key)
	}
	// Each function runs between the edits that write 1 and 2.
	for name, c := range map[string]struct {
		between func(tx *store.Tx)
		journal string // the first byte before and after each change
	}{
		"nothing": {func(*store.Tx) {}, "02"},
		"a TTL":   {func(tx *store.Tx) { tx.SetExpireTime(tx.Find(key), 1<<50) }, "02"},
		"a flush": {func(tx *store.Tx) { tx.Flush(1) }, "0112"},
		"a read": {func(tx *store.Tx) {
			read := tx.Find(key).Value().Bytes()
			if setFirst(tx, 'x'); read[0] != '1' {
				t.Error("an edit changed a value that had been read")
			}
		}, "02"},
		"a rollback": {func(tx *store.Tx) {
			p := tx.Savepoint()
			setFirst(tx, 'x')
			if tx.UndoTo(p); tx.Borrow(tx.Find(key)).Bytes()[0] != '1' {
				t.Error("UndoTo did not revert an edit")
			}
		}, "0112"},
	} {
		s := store.New(2)
		command(s, func(tx *store.Tx) { tx.SetString(key, bytes.Repeat([]byte("0"), 2*store.MaxCopied), 0) })
		var j changeList
		s.StartJournal(&j, func() {}).Release()
		command(s, func(tx *store.Tx) {
			setFirst(tx, '1')
			c.between(tx)
			setFirst(tx, '2')
		})
		s.StopJournal(&j)
		command(s, func(tx *store.Tx) { setFirst(tx, 'x') })
		var got []byte
		for _, change := range j.changes {
			got = append(got, change.Before.Value.Bytes()[0], change.After.Value.Bytes()[0])
		}
		if string(got) != c.journal {
			t.Errorf("with %s in between, the journal has %s, want %s", name, got, c.journal)
		}
	}
}
