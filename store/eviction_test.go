package store_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/store"
)

const evictNow = 1_700_000_000_000

// limited returns a store with the given maxmemory-policy and maxmemory.
func limited(policy string, maxMemory int64) *store.Store {
	s := store.New(3)
	limit(s, policy, maxMemory)
	return s
}

func limit(s *store.Store, policy string, maxMemory int64) {
	s.Update(evictNow, 1, func(tx *store.Tx) {
		tx.ChangeSystem(func(sys *store.System) { sys.Settings.Policy, sys.Settings.MaxMemory = policy, maxMemory })
	})
}

// write sets a key in database db at the given time. An expire time of 0 means no TTL.
func write(s *store.Store, now int64, db int, key string, expireTime int64) {
	s.Update(now, 1, func(tx *store.Tx) {
		tx.Begin(db)
		tx.Set([]byte(key), text("v"), expireTime)
	})
}

// evict chooses and evicts keys until it has freed need bytes. It returns the names of the evicted
// keys, each prefixed with its database index.
func evict(s *store.Store, now, need int64, samples int) (names []string) {
	chosen, _ := store.NewEvictor(s, 7).Choose(now, need, math.MaxInt, samples)
	events := s.Update(now, 1, func(tx *store.Tx) {
		tx.Begin(0)
		for _, key := range chosen {
			tx.Evict(key)
		}
	})
	for _, e := range events {
		if e.Class == store.ClassEvicted && e.Name == "evicted" {
			names = append(names, fmt.Sprint(e.DB, " ", e.Key))
		}
	}
	return names
}

// Each policy evicts the keys that it targets. Only a minority of the keys are good candidates, but
// with enough samples, nearly all evicted keys come from that group.
func TestPoliciesEvictTheirTargetKeys(t *testing.T) {
	const keys, hour = 2000, 3_600_000
	for _, policy := range []string{"allkeys-lru", "allkeys-lfu", "allkeys-random", "volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl"} {
		s := limited(policy, 1)
		for i := range keys {
			// The "good" keys are old, rarely used, and about to expire. Half of all keys have a
			// TTL.
			name, at, ttl := "other", int64(evictNow), int64(2*hour)
			if i%10 < 2 {
				name, at, ttl = "good", evictNow-hour, hour/2
			}
			expireTime := int64(0)
			if i%2 == 0 {
				name, expireTime = name+"-volatile", evictNow+ttl
			}
			write(s, at, i%2, fmt.Sprint(name, i), expireTime)
		}
		s.View(evictNow+2000, 0, func(r *store.Reader) {
			for i := range 2 {
				r.Select(i)
				r.Scan(0, keys, func(e *store.Entry) {
					if strings.HasPrefix(e.Key(), "other") {
						r.Find([]byte(e.Key()))
					}
				})
			}
		})
		got := evict(s, evictNow+3000, 50*200, 40)
		good := 0
		for _, name := range got {
			if strings.Contains(name, "good") {
				good++
			}
			if strings.HasPrefix(policy, "volatile") != strings.Contains(name, "volatile") && strings.HasPrefix(policy, "volatile") {
				t.Errorf("%s evicted %s", policy, name)
			}
		}
		if len(got) < 40 || !strings.HasSuffix(policy, "random") && good < len(got)*9/10 {
			t.Errorf("%s evicted %d keys, of which %d are good candidates", policy, len(got), good)
		}
	}
}

// The evictor finds the few keys with a TTL among many keys without one. A hash that has only field
// TTLs does not count as a key with a TTL.
func TestEvictorFindsRareVolatileKeys(t *testing.T) {
	s := limited("volatile-lru", 1)
	for i := range 5000 {
		write(s, evictNow, 0, fmt.Sprint("permanent", i), 0)
	}
	for i := range 200 {
		s.Update(evictNow, 1, func(tx *store.Tx) {
			tx.Begin(0)
			h := tx.Hash(nil)
			h.Set(collection.Field{Name: []byte("f"), ExpireTime: evictNow + 1000})
			tx.Set(fmt.Append(nil, "hash", i), store.CollectionValue(store.TypeHash, h.Body()), 0)
		})
	}
	want := []string{"0 a", "0 b", "0 c"}
	for _, name := range want {
		write(s, evictNow, 0, name[2:], evictNow+100_000)
	}
	got := evict(s, evictNow, math.MaxInt64, 5)
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("evicted %v, want %v", got, want)
	}
	if s.Pressure() != store.OutOfMemory {
		t.Error("keys without a TTL are considered evictable")
	}
}

// A key that was accessed after being sampled is no longer treated as least recently used.
func TestKeysAccessedAfterSamplingAreNotEvicted(t *testing.T) {
	const keys, hour = 12, 3_600_000
	s := limited("allkeys-lru", 1)
	for i := range keys {
		write(s, evictNow-hour, 0, fmt.Sprint("old", i), 0)
	}
	evictor := store.NewEvictor(s, 1)
	evictor.Choose(evictNow, 1, 1, 64) // puts all the old keys in the candidate pool
	for i := range 1000 {
		write(s, evictNow, 0, fmt.Sprint("new", i), 0)
	}
	s.View(evictNow+hour, 0, func(r *store.Reader) {
		for i := range keys {
			r.Find(fmt.Append(nil, "old", i))
		}
	})
	chosen, _ := evictor.Choose(evictNow+hour, 1, 1, 64)
	s.Update(evictNow+hour, 1, func(tx *store.Tx) { tx.Evict(chosen[0]) })
	s.View(evictNow+hour, 0, func(r *store.Reader) {
		for i := range keys {
			if name := fmt.Sprint("old", i); get(r, name) != "v" {
				t.Errorf("%s was evicted despite a recent access", name)
			}
		}
	})
}

// A key that is written after being chosen is not evicted.
func TestChangedKeysAreNotEvicted(t *testing.T) {
	s := limited("allkeys-lru", 1)
	write(s, evictNow, 0, "a", 0)
	write(s, evictNow, 0, "b", 0)
	chosen, size := store.NewEvictor(s, 1).Choose(evictNow, math.MaxInt64, 10, 5)
	if len(chosen) != 2 || size != s.Used() {
		t.Fatalf("chose %d keys of %d bytes, want all %d bytes", len(chosen), size, s.Used())
	}
	write(s, evictNow, 0, "a", 0)
	s.Update(evictNow, 1, func(tx *store.Tx) {
		tx.Begin(0)
		for _, key := range chosen {
			tx.Evict(key)
		}
	})
	s.View(evictNow, 0, func(r *store.Reader) {
		if get(r, "a") != "v" || get(r, "b") != "<none>" {
			t.Errorf("remaining keys: a=%s, b=%s", get(r, "a"), get(r, "b"))
		}
	})
}

// Pressure tracks the dataset size and the policy through every kind of change.
func TestPressureTracksDatasetSize(t *testing.T) {
	s := store.New(2)
	want := func(what string, p store.Pressure) {
		t.Helper()
		if got := s.Pressure(); got != p {
			t.Errorf("%s: pressure %d, want %d", what, got, p)
		}
		if got := s.Stats(1).UsedBytes; got != s.Used() {
			t.Errorf("%s: Used = %d, want %d", what, s.Used(), got)
		}
	}
	write(s, evictNow, 1, "a", 0)
	want("without a limit", store.NoPressure)
	limit(s, "", s.Used()-1)
	want("with noeviction", store.OutOfMemory)
	limit(s, "volatile-lru", s.Used()-1)
	want("without expiring keys", store.OutOfMemory)
	write(s, evictNow, 1, "b", evictNow+1000)
	want("with an expiring key", store.MustEvict)
	limit(s, "allkeys-lru", s.Used()-1)
	want("with allkeys-lru", store.MustEvict)
	s.Update(evictNow, 1, func(tx *store.Tx) {
		tx.Begin(1)
		tx.FlushAll()
		tx.Undo()
	})
	want("after FLUSHALL was undone", store.MustEvict)
	s.Update(evictNow, 1, func(tx *store.Tx) { tx.FlushAll() })
	want("after FLUSHALL", store.NoPressure)

	s.SetCeiling(100)
	if s.AboveCeiling() {
		t.Error("an empty store is above the ceiling")
	}
	write(s, evictNow, 0, "c", 0)
	if !s.AboveCeiling() {
		t.Errorf("AboveCeiling is false with %d bytes in use", s.Used())
	}
	s.SetCeiling(math.MaxInt64)
	if s.AboveCeiling() {
		t.Error("AboveCeiling is true with the maximum ceiling")
	}
}

// The LFU counter grows logarithmically with the number of seconds in which a key is accessed, and
// decays while the key is idle.
func TestLFUCounterGrowsAndDecays(t *testing.T) {
	s := store.New(1)
	write(s, evictNow, 0, "k", 0)
	frequency := func(now int64) (n int) {
		s.View(now, 0, func(r *store.Reader) { n = r.Frequency(r.Peek([]byte("k"))) })
		return n
	}
	use := func(from, to, step int64) {
		for now := from; now < to; now += step {
			s.View(now, 0, func(r *store.Reader) { r.Find([]byte("k")) })
		}
	}
	if n := frequency(evictNow); n != 5 {
		t.Errorf("new key: frequency %d, want 5", n)
	}
	use(evictNow, evictNow+900, 1)
	if n := frequency(evictNow); n != 5 {
		t.Errorf("after many accesses in one second: frequency %d, want 5", n)
	}
	s.SetLFUParams(1, 1)
	use(evictNow+1000, evictNow+50_000, 1000)
	busy := frequency(evictNow + 50_000)
	if busy < 9 || busy > 30 {
		t.Errorf("after 49 seconds of accesses: frequency %d, want 9 to 30", busy)
	}
	if n := frequency(evictNow + 50_000 + 3*60_000); n != busy-3 {
		t.Errorf("three minutes later: frequency %d, was %d", n, busy)
	}
	s.SetLFUParams(0, 0)
	if n := frequency(evictNow + 50_000 + 3*60_000); n != busy {
		t.Errorf("without decay: frequency %d, want %d", n, busy)
	}
	use(evictNow+60_000, evictNow+70_000, 1000)
	if n := frequency(evictNow); n != busy+10 {
		t.Errorf("with log factor 0, ten accesses raised the frequency from %d to %d", busy, n)
	}
}
