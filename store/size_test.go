package store_test

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/sys/slab"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store"
)

// liveBytes returns the size of the heap and of the slots of s after two garbage collections, which
// also empty all sync.Pools.
func liveBytes(s *store.Store) int64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	if offHeap, _ := slab.OffHeap(); offHeap == 0 {
		return int64(m.HeapAlloc)
	}
	return int64(m.HeapAlloc) + s.Stats(0).Slabs.Allocated
}

// A key's header fills one cache line. One more byte would cost 8 bytes per key.
func TestHeaderSize(t *testing.T) {
	if store.HeaderSize != 64 {
		t.Errorf("a header has %d bytes, want 64", store.HeaderSize)
	}
}

// The accounted size is within 10% of the memory growth for typical session keys and values, with
// and without TTLs.
func TestSizeTracksMemoryGrowth(t *testing.T) {
	testkit.SkipIfRace(t)
	for _, tt := range []struct{ keys, value int }{{100_000, 10}, {100_000, 100}, {150_000, 100}, {60_000, 512}} {
		for _, expireTime := range []int64{0, 1_000_000} {
			s := store.New(1)
			before := liveBytes(s)
			for i := range tt.keys {
				s.Update(1, 0, func(tx *store.Tx) {
					tx.Begin(0)
					tx.Set(fmt.Appendf(nil, "session:%08x:%016x", i, i*i), store.StringValue(make([]byte, tt.value)), expireTime)
				})
			}
			grown, accounted := liveBytes(s)-before, s.Stats(1).UsedBytes
			t.Logf("%d keys, value %d, expire time %d: accounted/actual %.3f, %.1f bytes per key unaccounted",
				tt.keys, tt.value, expireTime, float64(accounted)/float64(grown), float64(grown-accounted)/float64(tt.keys))
			if accounted < grown*9/10 || accounted > grown*11/10 {
				t.Errorf("accounted %d bytes, memory grew by %d", accounted, grown)
			}
			s.Close()
		}
	}
}

// For collections built one element at a time, the accounted size is within 10% of the memory
// growth.
func TestCollectionSizeTracksMemoryGrowth(t *testing.T) {
	if testing.Short() {
		t.Skip("performs a million writes")
	}
	rnd := rand.New(rand.NewPCG(1, 2))
	for typ := store.TypeHash; typ <= store.TypeSortedSet; typ++ {
		for _, n := range []int{10, 1000, 10_000} {
			s := filled(t, 1) // preallocates the tables
			before, empty := liveBytes(s), s.Stats(1).UsedBytes
			keys := 20_000 / n
			for range 2 * n * keys {
				s.Update(1, 0, func(tx *store.Tx) {
					tx.Begin(0)
					key, i := fmt.Appendf(nil, "user:%016x", rnd.IntN(keys)), rnd.IntN(n)
					var b *builder
					if e := tx.Find(key); e != nil {
						b = newBuilder(typ, e.Value().Body(), 0)
					} else {
						b = newBuilder(typ, collection.Body{}, 0)
					}
					name := fmt.Sprintf("%032x", i)
					if typ == store.TypeList {
						name = position(min(i, b.list.Len()))
					}
					b.put(name, element{text: fmt.Sprint(rnd.Int32())})
					tx.Set(key, b.value(), 0)
				})
			}
			grown, accounted := liveBytes(s)-before, s.Stats(1).UsedBytes-empty
			t.Logf("%s of %d elements: accounted/actual %.3f", typ, n, float64(accounted)/float64(grown))
			if accounted < grown*9/10 || accounted > grown*11/10 {
				t.Errorf("accounted %d bytes, memory grew by %d", accounted, grown)
			}
			s.Close()
		}
	}
}
