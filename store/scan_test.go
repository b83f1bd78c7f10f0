package store_test

import (
	"fmt"
	"math"
	"math/bits"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store"
)

// scanAll runs a full iteration and returns the number of visits per key. Before each step it calls
// next to get the store to scan; next may also modify that store.
func scanAll(tb testing.TB, next func() *store.Store, count int) map[string]int {
	tb.Helper()
	visited := map[string]int{}
	for cursor := uint64(0); ; {
		next().View(1, 0, func(r *store.Reader) {
			cursor = r.Scan(cursor, count, func(e *store.Entry) { visited[e.Key()]++ })
		})
		if cursor == 0 {
			return visited
		}
		if cursor >= 1<<44 {
			tb.Fatalf("cursor %d exceeds 44 bits", cursor)
		}
	}
}

func setKeys(s *store.Store, from, to int) {
	s.Update(1, 0, func(tx *store.Tx) {
		tx.Begin(0)
		for i := from; i < to; i++ {
			tx.Set(fmt.Appendf(nil, "key:%d", i), store.StringValue([]byte("v")), 0)
		}
	})
}

func deleteKeys(s *store.Store, from, to int) {
	s.Update(1, 0, func(tx *store.Tx) {
		tx.Begin(0)
		for i := from; i < to; i++ {
			tx.Delete(fmt.Appendf(nil, "key:%d", i))
		}
	})
}

// A key that exists throughout an iteration is visited exactly once, even while the keyspace grows
// and shrinks many times over.
func TestScanVisitsKeysOnceDuringResizes(t *testing.T) {
	testkit.SkipIfRace(t)
	const permanent, growth = 500, 40_000
	for _, count := range []int{1, 7, 100} {
		s := filled(t, permanent)
		rnd := rand.New(rand.NewPCG(1, uint64(count)))
		grown := permanent
		visited := scanAll(t, func() *store.Store {
			switch rnd.IntN(4) {
			case 0:
				to := min(growth, grown*2)
				setKeys(s, grown, to)
				grown = to
			case 1:
				to := max(permanent, grown/3)
				deleteKeys(s, to, grown)
				grown = to
			}
			if err := s.CheckInvariants(); err != nil {
				t.Fatal(err)
			}
			return s
		}, count)
		for i := range permanent {
			if key := fmt.Sprintf("key:%d", i); visited[key] != 1 {
				t.Fatalf("count %d: %s visited %d times", count, key, visited[key])
			}
		}
	}
}

// A cursor from one node works on a node with different table sizes, as it must after a failover.
func TestScanCursorWorksOnAnotherStore(t *testing.T) {
	const shared = 300
	small, big := filled(t, shared), filled(t, 30_000)
	deleteKeys(big, 20_000, 30_000)
	turn := 0
	visited := scanAll(t, func() *store.Store {
		turn++
		return []*store.Store{small, big}[turn%2]
	}, 10)
	for i := range shared {
		if key := fmt.Sprintf("key:%d", i); visited[key] != 1 {
			t.Errorf("%s visited %d times", key, visited[key])
		}
	}
}

// The results of Scan and Random depend only on the keys, not on the history of changes.
func TestIterationDoesNotDependOnHistory(t *testing.T) {
	straight, detour := filled(t, 1000), filled(t, 0)
	setKeys(detour, 0, 20_000)
	deleteKeys(detour, 5000, 20_000)
	for i := 4999; i >= 1000; i-- {
		deleteKeys(detour, i, i+1)
	}
	walk := func(s *store.Store) (trace []string) {
		s.Update(1, 0, func(tx *store.Tx) {
			for cursor, done := uint64(0), false; !done; done = cursor == 0 {
				cursor = tx.Scan(cursor, 3, func(e *store.Entry) { trace = append(trace, e.Key()) })
				trace = append(trace, fmt.Sprint(cursor))
			}
			for range 500 {
				trace = append(trace, tx.Random(tx.Random64()).Key())
			}
		})
		return trace
	}
	if a, b := walk(straight), walk(detour); !slices.Equal(a, b) {
		t.Error("stores with the same keys iterate differently")
	}
}

// Scan never visits more entries than requested, whether the table is large or nearly empty.
func TestScanRespectsCount(t *testing.T) {
	for _, keys := range []int{1, 10, 300, 20_000} {
		s := filled(t, keys)
		s.View(1, 0, func(r *store.Reader) {
			for _, count := range []int{1, 10, 100} {
				visited := 0
				cursor := r.Scan(0, count, func(*store.Entry) { visited++ })
				if want := min(count, keys); visited != want || (cursor == 0) != (keys <= count) {
					t.Errorf("%d keys, count %d: visited %d, cursor %d", keys, count, visited, cursor)
				}
			}
			if visited := 0; r.Scan(1<<44, 10, func(*store.Entry) { visited++ }) != 0 || visited != 0 {
				t.Error("a cursor past the end visited keys")
			}
			if r.Scan(^uint64(0), 10, func(*store.Entry) {}) != 0 {
				t.Error("an out-of-range cursor did not end the iteration")
			}
		})
	}
}

// The Scan callback may remove the current key and the next one, and it may call Scan recursively.
// Scan skips only the removed keys.
func TestScanCallbackMayModifyStore(t *testing.T) {
	s := filled(t, 5000)
	s.Update(1, 0, func(tx *store.Tx) {
		tx.Begin(0)
		var order, want, visited []string
		tx.Scan(0, 5000, func(e *store.Entry) { order = append(order, e.Key()) })
		next := map[string]string{}
		for i := 0; i < len(order); i += 2 {
			want = append(want, order[i])
			next[order[i]] = order[i+1]
		}
		tx.Scan(0, 5000, func(e *store.Entry) {
			visited = append(visited, e.Key())
			inner := 0
			tx.Scan(0, 10, func(*store.Entry) { inner++ })
			if minimum := min(10, tx.Len()); inner != minimum {
				t.Fatalf("inner scan visited %d, want %d", inner, minimum)
			}
			tx.Delete([]byte(e.Key()))
			tx.Delete([]byte(next[e.Key()]))
		})
		if !slices.Equal(visited, want) || tx.Len() != 0 {
			t.Errorf("visited %d keys, want %d; %d left", len(visited), len(want), tx.Len())
		}
	})
}

// Random selects every key about equally often.
func TestRandomIsUniform(t *testing.T) {
	for _, keys := range []int{1, 2, 5, 64, 6000} {
		s := filled(t, keys)
		rnd := rand.New(rand.NewPCG(3, 4))
		chosen := map[string]int{}
		s.View(1, 0, func(r *store.Reader) {
			for range 50 * keys {
				chosen[r.Random(rnd.Uint64()).Key()]++
			}
		})
		minimum := 50 * keys
		for i := range keys {
			minimum = min(minimum, chosen[fmt.Sprintf("key:%d", i)])
		}
		if limit := 50 - 6*bits.Len(uint(keys)); minimum < max(limit, 10) {
			t.Errorf("%d keys: one key was chosen only %d times, want about 50", keys, minimum)
		}
	}
}

// Random finds the only live key among expired ones and returns nil if no key is live.
func TestRandomSkipsExpiredKeys(t *testing.T) {
	s := store.New(1)
	s.Update(1, 0, func(tx *store.Tx) {
		tx.Begin(0)
		for i := range 300 {
			tx.Set(fmt.Appendf(nil, "expired:%d", i), store.StringValue(nil), 10)
		}
		tx.Set([]byte("live"), store.StringValue(nil), 0)
	})
	rnd := rand.New(rand.NewPCG(5, 6))
	for range 50 {
		expired := s.View(10, 0, func(r *store.Reader) {
			if e := r.Random(rnd.Uint64()); e == nil || e.Key() != "live" {
				t.Fatal("Random did not find the live key")
			}
		})
		if len(expired) > 1024 {
			t.Fatalf("%d expired keys reported", len(expired))
		}
	}
	s.Update(10, 0, func(tx *store.Tx) {
		tx.Begin(0)
		tx.Delete([]byte("live"))
		if e := tx.Random(1); e != nil {
			t.Errorf("Random returned the expired key %q", e.Key())
		}
	})
}

// The average TTL is correct even for the largest expire times.
func TestAverageTTLDoesNotOverflow(t *testing.T) {
	s := store.New(1)
	const never = math.MaxInt64
	command(s, func(tx *store.Tx) {
		for i := range 200 {
			tx.Set(fmt.Append(nil, i), text("v"), never)
		}
	})
	const now = 5000
	if got := s.Stats(now).Databases[0].AverageTTL; got < never-now-64 || got > never-now {
		t.Errorf("all TTLs are %d, but the average is %d", int64(never-now), got)
	}
}

// P4: a view at the committed time hides exactly the keys that had expired by the last update, and
// finds a live key among any number of them.
func TestCommittedViewDuringMassExpiry(t *testing.T) {
	s := store.New(1)
	s.Update(1, 0, func(tx *store.Tx) {
		tx.Begin(0)
		for i := range 50_000 {
			tx.Set(fmt.Appendf(nil, "expired:%d", i), store.StringValue(nil), 10)
		}
		tx.Set([]byte("live"), store.StringValue(nil), 11)
	})
	s.Update(10, 0, func(*store.Tx) {})

	s.View(store.CommittedTime, 0, func(r *store.Reader) {
		if e := r.Random(1); e == nil || e.Key() != "live" {
			t.Error("Random did not find the live key")
		}
	})
}
