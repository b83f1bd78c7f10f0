package store_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store"
)

func sessionKey(i int) []byte { return fmt.Appendf(nil, "session:%029d", i) }

func sessionValue(i, size int) []byte { return bytes.Repeat([]byte{byte(i)}, size) }

// setSessions writes the first n sessions, each with a TTL.
func setSessions(s *store.Store, n, size int) {
	for i := range n {
		command(s, func(tx *store.Tx) { tx.SetString(sessionKey(i), sessionValue(i, size), int64(1_000_000+i)) })
	}
}

func compact(s *store.Store) {
	for s.Compact() {
	}
}

// Compaction returns the memory of randomly deleted keys, and of values that changed size, without
// changing the logical state or disturbing a frozen view.
func TestCompactionReturnsMemory(t *testing.T) {
	const n = 20_000
	for name, change := range map[string]func(tx *store.Tx, i int){
		"deleted": func(tx *store.Tx, i int) { tx.Delete(sessionKey(i)) },
		"resized": func(tx *store.Tx, i int) { tx.SetString(sessionKey(i), sessionValue(i, 40), store.KeepTTL) },
	} {
		t.Run(name, func(t *testing.T) {
			s := store.New(2)
			defer s.Close()
			setSessions(s, n, 512)
			for _, i := range rand.New(rand.NewPCG(1, 2)).Perm(n)[:n*9/10] {
				command(s, func(tx *store.Tx) { change(tx, i) })
			}
			view, before := s.Freeze(), s.Stats(0).Slabs
			defer view.Release()
			compact(s)
			if after := s.Stats(0).Slabs; before.Resident < 3*before.Allocated || after.Resident > before.Allocated*9/8 {
				t.Errorf("slab usage went from %+v to %+v", before, after)
			}
			if err := s.CheckInvariants(); err != nil {
				t.Fatal(err)
			}
			if sum, err := view.Recompute(func() error { return nil }); err != nil || sum != view.Digest() || sum != s.Digest() {
				t.Errorf("the contents changed: recomputed digest %x, frozen %x, live %x, error %v", sum, view.Digest(), s.Digest(), err)
			}
		})
	}
}

// P7: changing or deleting keys that a frozen view has yet to read does not copy their values, and
// the values are freed when the view is done with them.
func TestFrozenViewSharesOldValues(t *testing.T) {
	const n, size = 2000, 8000
	s := store.New(1)
	defer s.Close()
	setSessions(s, n, size)
	read, abandoned := s.Freeze(), s.Freeze()
	defer read.Release()
	cost := testkit.Measure(func() {
		for i := range n {
			command(s, func(tx *store.Tx) { tx.SetExpireTime(tx.Find(sessionKey(i)), 0) })
			command(s, func(tx *store.Tx) { tx.Delete(sessionKey(i)) })
		}
	})
	if cost.Bytes > n*size/8 {
		t.Errorf("the changes allocated %d bytes", cost.Bytes)
	}
	abandoned.Release()
	compact(s)
	if sum, err := read.Recompute(func() error { return nil }); err != nil || sum != read.Digest() {
		t.Errorf("the view's digest is %x, want %x; error %v", sum, read.Digest(), err)
	}
	if compact(s); s.Stats(0).Slabs.Resident != 0 {
		t.Errorf("slab usage is %+v after the view was read", s.Stats(0).Slabs)
	}
}

// However a keyspace is dropped, a frozen view can still read it, and its memory is freed once the
// view is released.
func TestDroppedKeysAreFreedAfterTheirLastView(t *testing.T) {
	const n, size = 2000, 4000
	for name, drop := range map[string]func(s *store.Store){
		"flush":   func(s *store.Store) { command(s, func(tx *store.Tx) { tx.FlushAll() }) },
		"replace": func(s *store.Store) { s.Replace(store.New(2)) },
		"unload":  (*store.Store).Unload,
		"close":   (*store.Store).Close,
	} {
		t.Run(name, func(t *testing.T) {
			s := store.New(2)
			setSessions(s, n, size)
			view := s.Freeze()
			drop(s)
			if compact(s); !s.ReleaseDropped() {
				t.Error("ReleaseDropped does not report the view")
			}
			if sum, err := view.Recompute(func() error { return nil }); err != nil || sum != view.Digest() {
				t.Errorf("the view's digest is %x, want %x; error %v", sum, view.Digest(), err)
			}
			if view.Release(); name != "close" {
				compact(s)
			}
			if s.Retired() != 0 || s.Stats(0).Slabs.Resident != 0 {
				t.Errorf("%d dropped keyspaces remain, and slab usage is %+v", s.Retired(), s.Stats(0).Slabs)
			}
		})
	}
}

// Whatever the store hands out stays intact when its slots are freed and reused.
func TestResultsDoNotAliasSlabs(t *testing.T) {
	s, j := store.New(1), new(recorder)
	defer s.Close()
	key, want := sessionKey(1), sessionValue(1, 100)
	s.StartJournal(j, func() {}).Release()
	event := s.Update(1, 0, func(tx *store.Tx) {
		tx.SetString(key, want, 5)
		tx.Notify(store.ClassString, "set", key)
	})[0]
	var found, frozen store.Record
	s.View(1, 0, func(r *store.Reader) { found = store.Record{Key: r.Find(key).Key(), Value: r.Find(key).Value()} })
	view := s.Freeze()
	_ = view.Each(0, func(rec store.Record) error { frozen = rec; return nil })
	view.Release()
	expired := s.Expired(nil, 5, 1)
	expiry := s.Update(5, 0, func(tx *store.Tx) { tx.Expire(expired[0]) })[0]
	command(s, func(tx *store.Tx) { tx.SetString(sessionKey(2), sessionValue(2, 100), 0) })

	for i, got := range []string{event.Key, found.Key, frozen.Key, expired[0].Key, expiry.Key, j.changes[0].Key} {
		if got != string(key) {
			t.Errorf("key %d became %q", i, got)
		}
	}
	for i, got := range []store.Value{found.Value, frozen.Value, j.changes[0].Value} {
		if !bytes.Equal(got.Bytes(), want) {
			t.Errorf("value %d became %q", i, got.Bytes())
		}
	}
}

// recorder is a journal that keeps every change.
type recorder struct{ changes []store.Change }

func (r *recorder) Changed(changes []store.Change) { r.changes = append(r.changes, changes...) }
func (r *recorder) Lost()                          {}

// A key that takes over the slot of a key deleted earlier in the same Update is journaled as a key
// of its own.
func TestJournalDistinguishesKeysInTheSameSlot(t *testing.T) {
	s, j := store.New(1), new(recorder)
	defer s.Close()
	s.StartJournal(j, func() {}).Release()
	s.Update(1, 0, func(tx *store.Tx) {
		tx.BeginNested(0)
		tx.SetString([]byte("a"), []byte("1"), 0)
		tx.Delete([]byte("a"))
		tx.Begin(0)
		tx.SetString([]byte("b"), []byte("2"), 0)
	})
	var got []string
	for _, c := range j.changes {
		got = append(got, c.Key+"="+string(c.Value.Bytes()))
	}
	if fmt.Sprint(got) != "[a= b=2]" {
		t.Errorf("the journal has %v", got)
	}
}

// A TTL change is not merged into an earlier one if the value was replaced in between.
func TestJournalKeepsTTLChangesInOrder(t *testing.T) {
	s, j, key := store.New(1), new(recorder), sessionKey(1)
	defer s.Close()
	command(s, func(tx *store.Tx) { tx.SetString(key, []byte("old"), 0) })
	s.StartJournal(j, func() {}).Release()
	s.Update(1, 0, func(tx *store.Tx) {
		tx.BeginNested(0)
		tx.SetExpireTime(tx.Find(key), 100_000)
		tx.Begin(0)
		tx.SetString(key, []byte("new"), 0)
		tx.Begin(0)
		tx.SetExpireTime(tx.Find(key), 300_000)
	})
	if last := j.changes[len(j.changes)-1]; last.ExpireTime != 300_000 {
		t.Errorf("the last change is %+v", last)
	}
}
