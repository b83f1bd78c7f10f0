package store_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"

	"github.com/holdfast/holdfast/store"
)

const (
	benchValue = 512
	benchTTL   = 30 * 60_000
)

// benchKeys returns the number of keys to benchmark with: STORE_BENCH_KEYS, or 100,000 by default.
// Ten million keys need about 8 GB.
func benchKeys(b *testing.B) int {
	b.Helper()
	n, err := strconv.Atoi(os.Getenv("STORE_BENCH_KEYS"))
	if err != nil {
		return 100_000
	}
	return n
}

func benchKey(dst []byte, i int) []byte { return fmt.Appendf(dst[:0], "session:%016x", i) }

// sessions returns a store with n keys that have 512-byte values and TTLs.
func sessions(tb testing.TB, n int) *store.Store {
	tb.Helper()
	s := store.New(16)
	s.LoadSystem(store.System{HashSeed: [2]uint64{1, 2}, Timestamp: 1, Ops: 1})
	for i := range n {
		s.LoadRecord(store.Record{
			Key: string(benchKey(nil, i)), Value: store.StringValue(make([]byte, benchValue)),
			ExpireTime: benchTTL + int64(i), Version: 1,
		})
	}
	return s
}

// onKeys runs op on random keys of a populated store.
func onKeys(b *testing.B, op func(s *store.Store, key []byte)) {
	b.Helper()
	n := benchKeys(b)
	s := sessions(b, n)
	rnd := rand.New(rand.NewPCG(1, 2))
	key := make([]byte, 0, 64)
	b.ReportAllocs()
	for b.Loop() {
		key = benchKey(key, rnd.IntN(n))
		op(s, key)
	}
}

// updateKeys runs op on random keys of a populated store, with one Update per call.
func updateKeys(b *testing.B, op func(tx *store.Tx, key []byte)) {
	b.Helper()
	onKeys(b, func(s *store.Store, key []byte) {
		s.Update(1, 0, func(tx *store.Tx) {
			tx.Begin(0)
			op(tx, key)
		})
	})
}

// BenchmarkSet measures overwriting a value, which is how every web request updates its session.
// The new value is the only allocation.
func BenchmarkSet(b *testing.B) {
	updateKeys(b, func(tx *store.Tx, key []byte) {
		tx.Set(key, store.StringValue(make([]byte, benchValue)), benchTTL*2)
	})
}

// BenchmarkSetExpireTime measures the EXPIRE that extends a sliding session.
func BenchmarkSetExpireTime(b *testing.B) {
	updateKeys(b, func(tx *store.Tx, key []byte) { tx.SetExpireTime(tx.Find(key), benchTTL*2) })
}

func BenchmarkAppend(b *testing.B) {
	updateKeys(b, func(tx *store.Tx, key []byte) { tx.Append(tx.Find(key), []byte("more")) })
}

// BenchmarkGet reads one key per View.
func BenchmarkGet(b *testing.B) {
	onKeys(b, func(s *store.Store, key []byte) {
		s.View(1, 0, func(r *store.Reader) {
			if r.Find(key) == nil {
				b.Fatal("a key is missing")
			}
		})
	})
}

// BenchmarkScan measures one SCAN call with COUNT 10. The time must not depend on the number of
// keys.
func BenchmarkScan(b *testing.B) {
	for _, n := range []int{100, 10_000, benchKeys(b)} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			s := sessions(b, n)
			cursor := uint64(0)
			b.ReportAllocs()
			for b.Loop() {
				s.View(1, 0, func(r *store.Reader) { cursor = r.Scan(cursor, 10, func(*store.Entry) {}) })
			}
		})
	}
}

// BenchmarkRandom measures RANDOMKEY. The time must not depend on the number of keys.
func BenchmarkRandom(b *testing.B) {
	for _, n := range []int{100, 10_000, benchKeys(b)} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			s := sessions(b, n)
			rnd := rand.New(rand.NewPCG(1, 2))
			b.ReportAllocs()
			for b.Loop() {
				s.View(1, 0, func(r *store.Reader) { r.Random(rnd.Uint64()) })
			}
		})
	}
}

// BenchmarkLoad measures restoring one record.
func BenchmarkLoad(b *testing.B) {
	s := sessions(b, 0)
	key := make([]byte, 0, 64)
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		key = benchKey(key, i)
		s.LoadRecord(store.Record{Key: string(key), Value: store.StringValue(make([]byte, benchValue)), ExpireTime: benchTTL, Version: 1})
	}
}

// Overwriting a key allocates only the value, and changing its expire time does not allocate.
func TestOverwritingAllocatesNothing(t *testing.T) {
	s := sessions(t, 1000)
	key, value := benchKey(nil, 7), store.StringValue(make([]byte, benchValue))
	changes := map[string]func(tx *store.Tx){
		"Set":           func(tx *store.Tx) { tx.Set(key, value, benchTTL*2) },
		"SetExpireTime": func(tx *store.Tx) { tx.SetExpireTime(tx.Find(key), benchTTL*3) },
		"Undo":          func(tx *store.Tx) { tx.Set(key, value, 0); tx.Undo() },
	}
	for name, change := range changes {
		run := func(tx *store.Tx) {
			tx.Begin(0)
			change(tx)
		}
		if n := testing.AllocsPerRun(100, func() { s.Update(1, 0, run) }); n != 0 {
			t.Errorf("%s: %v allocations, want 0", name, n)
		}
	}
	find := func(r *store.Reader) { r.Find(key) }
	// Allow for the occasional allocation after a GC has emptied the reader pool.
	if n := testing.AllocsPerRun(100, func() { s.View(1, 0, find) }); n > 0.5 {
		t.Errorf("View: %v allocations, want 0", n)
	}
}

func TestEmptyDatabasesAreCheap(t *testing.T) {
	before := liveBytes(store.New(1))
	s := store.New(16)
	if grown := liveBytes(s) - before; grown > 16_384 {
		t.Errorf("16 empty databases use %d bytes", grown)
	}
	s.Stats(1)
}
