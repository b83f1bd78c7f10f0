package store_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/holdfast/holdfast/store"
)

// readAll returns all records in one of the view's databases, in hash order.
func readAll(tb testing.TB, view *store.Frozen, db int) (records []store.Record) {
	tb.Helper()
	err := view.Each(db, func(rec store.Record) error {
		records = append(records, rec)
		return nil
	})
	if err != nil {
		tb.Fatal(err)
	}
	return records
}

// Each yields keys in the same order as Scan, for any chunk size.
func TestEachMatchesScanOrder(t *testing.T) {
	for _, bits := range []int{12, 13, 16} {
		s := filled(t, 5000)
		var want []string
		s.View(1, 0, func(r *store.Reader) {
			r.Scan(0, 10_000, func(e *store.Entry) { want = append(want, e.Key()) })
		})
		view := s.FreezeInChunks(bits)
		setKeys(s, 4000, 9000) // makes Each read some chunks from copies
		deleteKeys(s, 0, 2000)
		var got []string
		for _, rec := range readAll(t, view, 0) {
			got = append(got, rec.Key)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%d bits: order of Each (%d keys) differs from Scan (%d keys)", bits, len(got), len(want))
		}
		view.Release()
	}
}

// Each stops at the first callback error and can be called only once.
func TestEachStopsOnError(t *testing.T) {
	s := filled(t, 100)
	view := s.Freeze()
	defer view.Release()
	errEnough := errors.New("enough")
	seen := 0
	err := view.Each(0, func(store.Record) error {
		seen++
		return errEnough
	})
	if !errors.Is(err, errEnough) || seen != 1 {
		t.Errorf("Each = %v after %d records", err, seen)
	}
	if err := view.Each(0, func(store.Record) error { return nil }); err == nil {
		t.Error("a second Each succeeded")
	}
}

// Each view shows the store as of its freeze, regardless of flushes, swaps, and the order in which
// views are read or released.
func TestMultipleViewsAreIndependent(t *testing.T) {
	s := filled(t, 100)
	type snapshot struct {
		view   *store.Frozen
		lens   [2]int
		digest uint64
	}
	var snapshots []snapshot
	freeze := func() {
		stats := s.Stats(0)
		snapshots = append(snapshots, snapshot{s.Freeze(), [2]int{stats.Databases[0].Keys, stats.Databases[1].Keys}, s.Digest()})
	}
	freeze()
	setKeys(s, 100, 300)
	freeze()
	command(s, func(tx *store.Tx) { tx.Swap(0, 1) })
	freeze()
	setKeys(s, 0, 50)
	freeze()
	command(s, func(tx *store.Tx) { tx.FlushAll() })
	freeze()
	setKeys(s, 0, 7)
	s.Replace(filled(t, 3))
	freeze()
	rand.New(rand.NewPCG(1, 2)).Shuffle(len(snapshots), func(i, j int) { snapshots[i], snapshots[j] = snapshots[j], snapshots[i] })
	for _, in := range snapshots {
		built := rebuild(t, in.view, 2, rand.New(rand.NewPCG(1, 2)))
		if got := built.Stats(0); got.Databases[0].Keys != in.lens[0] || got.Databases[1].Keys != in.lens[1] {
			t.Errorf("view has %d and %d keys, want %v", got.Databases[0].Keys, got.Databases[1].Keys, in.lens)
		}
		if in.view.Digest() != in.digest || built.Digest() != in.digest {
			t.Errorf("digests %x, rebuilt %x, want %x", in.view.Digest(), built.Digest(), in.digest)
		}
		in.view.Release()
		in.view.Release()
	}
}

// Views are complete after Replace, even if the new store had been frozen more often than the old
// one.
func TestViewsAfterReplace(t *testing.T) {
	s, built := filled(t, 10), filled(t, 100)
	for range 5 {
		view := built.Freeze()
		setKeys(built, 0, 100)
		view.Release()
	}
	s.Replace(built)
	view := s.Freeze()
	defer view.Release()
	deleteKeys(s, 0, 50)
	if got := len(readAll(t, view, 0)); got != 100 {
		t.Errorf("the view has %d keys, want 100", got)
	}
}

// Undoing a command that triggered copy-on-write corrupts neither the view nor the store.
func TestUndoWithOpenView(t *testing.T) {
	s := filled(t, 200)
	view := s.Freeze()
	defer view.Release()
	s.Update(1, 0, func(tx *store.Tx) {
		tx.Begin(1)
		changeEverything(tx)
		tx.Undo()
	})
	if got, want := s.Digest(), view.Digest(); got != want {
		t.Errorf("digest %x after the undone command, %x before", got, want)
	}
	if got, want := rebuild(t, view, 2, rand.New(rand.NewPCG(1, 2))).Digest(), view.Digest(); got != want {
		t.Errorf("the view's keys have digest %x, want %x", got, want)
	}
}

// DBMeta preserves what WATCH needs to know about removed keys, so a rebuilt store returns the same
// versions.
func TestDBMetaPreservesVersionsOfRemovedKeys(t *testing.T) {
	s := filled(t, 3000)
	deleteKeys(s, 0, 1000)
	command(s, func(tx *store.Tx) { tx.Flush(1) })
	versions := func(s *store.Store, db int) (v []uint64) {
		s.View(1, db, func(r *store.Reader) {
			for i := range 1000 {
				v = append(v, r.Version(fmt.Appendf(nil, "key:%d", i)))
			}
		})
		return v
	}
	view := s.Freeze()
	defer view.Release()
	want := [2][]uint64{versions(s, 0), versions(s, 1)}
	if slices.Contains(want[0], 0) || slices.Contains(want[1], 0) {
		t.Error("a removed key has version 0")
	}
	deleteKeys(s, 1000, 2000) // modifies the removals that the view shares
	built := rebuild(t, view, 2, rand.New(rand.NewPCG(1, 2)))
	for db := range 2 {
		if !slices.Equal(versions(built, db), want[db]) {
			t.Errorf("database %d: the rebuilt store returns different versions", db)
		}
	}
	for db := range 2 {
		meta := view.DBMeta(db)
		if n := len(meta.Removals); n > 0 && meta.Removals[n-1] == 0 {
			t.Error("trailing zeros were not trimmed")
		}
	}
}

// When readers, a writer and freezes run concurrently, every view is still complete. Run with
// -race.
func TestConcurrentUse(t *testing.T) {
	const keys = 2000
	s := filled(t, keys)
	var stop atomic.Bool
	var users sync.WaitGroup
	for n := range 2 {
		users.Go(func() {
			rnd := rand.New(rand.NewPCG(uint64(n), 1))
			for now := int64(1); !stop.Load(); now++ {
				s.View(now, 0, func(r *store.Reader) {
					key := fmt.Appendf(nil, "key:%d", rnd.IntN(keys))
					if e := r.Find(key); e != nil {
						_, _ = e.AccessTime(), len(e.Value().Bytes())
					}
					r.Scan(rnd.Uint64N(1<<44), 10, func(*store.Entry) {})
					r.Random(rnd.Uint64())
				})
				s.Stats(now)
				s.Digest()
			}
		})
	}
	users.Go(func() {
		for !stop.Load() {
			view := s.Freeze()
			if got := len(readAll(t, view, 0)); got != view.Len(0) {
				t.Errorf("view yields %d keys, want %d", got, view.Len(0))
			}
			view.DBMeta(0)
			view.Release()
		}
	})
	rnd := rand.New(rand.NewPCG(9, 9))
	for i := range 3000 {
		s.Update(int64(i), 0, func(tx *store.Tx) {
			tx.Begin(0)
			key := fmt.Appendf(nil, "key:%d", rnd.IntN(keys))
			switch e := tx.Find(key); {
			case e == nil:
				tx.Set(key, text("new"), int64(i+rnd.IntN(2000)))
			case i%3 == 0:
				tx.Append(e, []byte("more"))
			case i%3 == 1:
				tx.SetExpireTime(e, int64(i+1+rnd.IntN(2000)))
			default:
				tx.Delete(key)
			}
		})
		s.Expired(nil, int64(i), 10)
	}
	stop.Store(true)
	users.Wait()
}
