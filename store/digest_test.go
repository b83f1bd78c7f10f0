package store_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/store"
)

// base returns the system state used by these tests.
func base() store.System {
	return store.System{
		ClusterID: "c", HashSeed: [2]uint64{3, 4}, Timestamp: 1000, Ops: 500,
		Settings: store.Settings{Databases: 2, MaxEntryBytes: 32, MaxBulkBytes: 16},
		Members:  map[string]store.Member{"n1": {ID: "n1", DataPort: 1}, "n2": {ID: "n2"}},
	}
}

// loaded returns a store loaded with the base state, some records and database metadata. If edit is
// not nil, it can modify them before they are loaded.
func loaded(edit func(sys *store.System, records []store.Record, metas []store.DBMeta)) *store.Store {
	sys := base()
	records := []store.Record{
		{DB: 0, Key: "a", Value: text("1"), ExpireTime: 5000, Version: 7},
		{DB: 1, Key: "a", Value: text("2"), Version: 8},
		{DB: 0, Key: "b", Value: text(""), Version: 9},
	}
	metas := []store.DBMeta{{Epoch: 3, Removals: []uint64{0, 5}}, {Epoch: 0}}
	if edit != nil {
		edit(&sys, records, metas)
	}
	s := store.New(2)
	s.LoadSystem(sys)
	for i, rec := range records {
		if rec.DB >= 0 {
			s.LoadRecord(rec)
		}
		if i < len(metas) {
			s.LoadDBMeta(i, metas[i])
		}
	}
	return s
}

// Changing any part of the logical state changes the digest.
func TestDigestCoversAllState(t *testing.T) {
	type edit = func(sys *store.System, rs []store.Record, metas []store.DBMeta)
	edits := map[string]edit{
		"value":       func(_ *store.System, rs []store.Record, _ []store.DBMeta) { rs[0].Value = text("x") },
		"key":         func(_ *store.System, rs []store.Record, _ []store.DBMeta) { rs[0].Key = "c" },
		"expire time": func(_ *store.System, rs []store.Record, _ []store.DBMeta) { rs[0].ExpireTime++ },
		"no TTL":      func(_ *store.System, rs []store.Record, _ []store.DBMeta) { rs[0].ExpireTime = 0 },
		"version":     func(_ *store.System, rs []store.Record, _ []store.DBMeta) { rs[0].Version++ },
		"missing":     func(_ *store.System, rs []store.Record, _ []store.DBMeta) { rs[2].DB = -1 },
		"database":    func(_ *store.System, rs []store.Record, _ []store.DBMeta) { rs[2].DB = 1 },
		"swapped":     func(_ *store.System, rs []store.Record, _ []store.DBMeta) { rs[0].DB, rs[1].DB, rs[2].DB = 1, 0, 1 },
		"exchanged": func(_ *store.System, rs []store.Record, _ []store.DBMeta) {
			rs[0].Value, rs[2].Value = rs[2].Value, rs[0].Value
		},
		"epoch":         func(_ *store.System, _ []store.Record, sd []store.DBMeta) { sd[0].Epoch++ },
		"removal":       func(_ *store.System, _ []store.Record, sd []store.DBMeta) { sd[0].Removals[1]++ },
		"bucket":        func(_ *store.System, _ []store.Record, sd []store.DBMeta) { sd[0].Removals = []uint64{5} },
		"cluster":       func(s *store.System, _ []store.Record, _ []store.DBMeta) { s.ClusterID = "d" },
		"seed":          func(s *store.System, _ []store.Record, _ []store.DBMeta) { s.HashSeed[1]++ },
		"timestamp":     func(s *store.System, _ []store.Record, _ []store.DBMeta) { s.Timestamp++ },
		"operations":    func(s *store.System, _ []store.Record, _ []store.DBMeta) { s.Ops++ },
		"databases":     func(s *store.System, _ []store.Record, _ []store.DBMeta) { s.Settings.Databases++ },
		"entry size":    func(s *store.System, _ []store.Record, _ []store.DBMeta) { s.Settings.MaxEntryBytes++ },
		"script time":   func(s *store.System, _ []store.Record, _ []store.DBMeta) { s.Settings.WorkLimitMilli++ },
		"script memory": func(s *store.System, _ []store.Record, _ []store.DBMeta) { s.Settings.ScriptMemoryBytes++ },
		"bulk size":     func(s *store.System, _ []store.Record, _ []store.DBMeta) { s.Settings.MaxBulkBytes++ },
		"apply level":   func(s *store.System, _ []store.Record, _ []store.DBMeta) { s.Level = 2 },
		"health": func(s *store.System, _ []store.Record, _ []store.DBMeta) {
			s.Health = map[string]store.Health{"n1": {}}
		},
		"health of another node": func(s *store.System, _ []store.Record, _ []store.DBMeta) {
			s.Health = map[string]store.Health{"n2": {}}
		},
		"down": func(s *store.System, _ []store.Record, _ []store.DBMeta) {
			s.Health = map[string]store.Health{"n1": {Down: true}}
		},
		"deposed": func(s *store.System, _ []store.Record, _ []store.DBMeta) {
			s.Health = map[string]store.Health{"n1": {Deposed: true}}
		},
		"process": func(s *store.System, _ []store.Record, _ []store.DBMeta) {
			s.Health = map[string]store.Health{"n1": {Process: 1}}
		},
		"member": func(s *store.System, _ []store.Record, _ []store.DBMeta) { delete(s.Members, "n1") },
		"run id": func(s *store.System, _ []store.Record, _ []store.DBMeta) {
			s.Members["n2"] = store.Member{ID: "n2", RunID: "r"}
		},
		"host": func(s *store.System, _ []store.Record, _ []store.DBMeta) {
			s.Members["n2"] = store.Member{ID: "n2", DataHost: "r"}
		},
		"port": func(s *store.System, _ []store.Record, _ []store.DBMeta) {
			s.Members["n2"] = store.Member{ID: "n2", SentinelPort: 1}
		},
		"sentinel": func(s *store.System, _ []store.Record, _ []store.DBMeta) {
			s.Members["n2"] = store.Member{ID: "n2", SentinelHost: "r"}
		},
		"release": func(s *store.System, _ []store.Record, _ []store.DBMeta) {
			s.Members["n2"] = store.Member{ID: "n2", Version: "r"}
		},
		"level": func(s *store.System, _ []store.Record, _ []store.DBMeta) {
			s.Members["n2"] = store.Member{ID: "n2", Level: 1}
		},
	}
	seen := map[uint64]string{loaded(nil).Digest(): "nothing"}
	for name, edit := range edits {
		digest := loaded(edit).Digest()
		if other, taken := seen[digest]; taken {
			t.Errorf("the digest does not distinguish %q and %q", name, other)
		}
		seen[digest] = name
	}
	if again := loaded(nil).Digest(); seen[again] != "nothing" {
		t.Error("equal stores have different digests")
	}
}

// A string has the same checksum whether it was set in one step or built by appending. The test
// uses sizes around block boundaries.
func TestDigestIsIndependentOfAppendHistory(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	for _, size := range []int{0, 1, 4095, 4096, 4097, 8192, 20_000} {
		whole := make([]byte, size)
		for i := range whole {
			whole[i] = byte(rnd.Uint32())
		}
		straight, appended := loaded(nil), loaded(nil)
		command(straight, func(tx *store.Tx) { tx.Set([]byte("k"), store.StringValue(whole), 0) })
		command(appended, func(tx *store.Tx) {
			e := tx.Set([]byte("k"), text(""), 0)
			for at := 0; at < size; {
				n := min(size-at, 1+rnd.IntN(5000))
				tx.Append(e, whole[at:at+n])
				at += n
			}
			tx.Append(e, nil)
		})
		if straight.Digest() != appended.Digest() {
			t.Errorf("size %d: the digests differ", size)
		}
	}
}

func TestDigestDependsOnBlockOrder(t *testing.T) {
	a, b := strings.Repeat("a", 4096), strings.Repeat("b", 4096)
	ab, ba := loaded(nil), loaded(nil)
	command(ab, func(tx *store.Tx) { tx.Set([]byte("k"), text(a+b), 0) })
	command(ba, func(tx *store.Tx) { tx.Set([]byte("k"), text(b+a), 0) })
	if ab.Digest() == ba.Digest() {
		t.Error("swapping two blocks does not change the digest")
	}
}

// Two stores that apply the same changes stay equal, regardless of interleaved reads and of the
// order in which their keys were loaded.
func TestReplicasWithSameChangesStayEqual(t *testing.T) {
	for seed := range uint64(3) {
		a, b := newPair(t, seed, 50), newPair(t, seed, 50)
		for i := range 300 {
			a.run()
			b.run()
			if i%7 == 0 {
				b.checkExpired() // advances the TTL index without consuming random numbers
				b.store.View(b.now, 0, func(r *store.Reader) { r.Scan(0, 100, func(e *store.Entry) { r.Find([]byte(e.Key())) }) })
			}
			if i%50 == 0 {
				view := b.store.Freeze()
				b.store.Replace(rebuild(t, view, modelDBs, rand.New(rand.NewPCG(seed, 5))))
				view.Release()
			}
			if x, y := a.store.Digest(), b.store.Digest(); x != y {
				t.Fatalf("seed %d, step %d: digests %x and %x", seed, i, x, y)
			}
		}
	}
}

// If two records have the same key, the one loaded last wins.
func TestLoadRecordReplaces(t *testing.T) {
	s := store.New(1)
	s.LoadRecord(store.Record{Key: "k", Value: text("old"), ExpireTime: 5, Version: 1})
	s.LoadRecord(store.Record{Key: "k", Value: text("new"), Version: 2})
	twin := store.New(1)
	twin.LoadRecord(store.Record{Key: "k", Value: text("new"), Version: 2})
	if s.Digest() != twin.Digest() || fmt.Sprint(s.Stats(0)) != fmt.Sprint(twin.Stats(0)) {
		t.Errorf("stats %+v, want %+v", s.Stats(0), twin.Stats(0))
	}
}

func neverStop() error { return nil }

// The recomputed digest equals the incremental one after any changes, even if the store is modified
// after the freeze.
func TestRecomputedDigestMatchesIncremental(t *testing.T) {
	rnd := rand.New(rand.NewPCG(5, 6))
	s := store.New(3)
	sys := base()
	sys.Settings.Databases = 3
	s.LoadSystem(sys)
	for round := range 40 {
		for range rnd.IntN(200) {
			key := []byte(fmt.Sprint("k", rnd.IntN(300)))
			command(s, func(tx *store.Tx) {
				switch rnd.IntN(6) {
				case 0:
					tx.Delete(key)
				case 1:
					if e := tx.Peek(key); e != nil {
						tx.Append(e, []byte(strings.Repeat("x", rnd.IntN(9000))))
					}
				default:
					tx.Set(key, text(fmt.Sprint(rnd.Uint64())), int64(rnd.IntN(2))*100_000)
				}
			})
		}
		switch rnd.IntN(8) {
		case 0:
			command(s, func(tx *store.Tx) { tx.Swap(0, 2) })
		case 1:
			command(s, func(tx *store.Tx) { tx.FlushAll() })
		}
		view, want := s.Freeze(), s.Digest()
		setKeys(s, 0, 50)
		got, err := view.Recompute(neverStop)
		view.Release()
		if err != nil || got != want || view.Digest() != want {
			t.Fatalf("round %d: recomputed %x, %v; store digest %x, view digest %x", round, got, err, want, view.Digest())
		}
	}
}

// Recompute stops when its callback returns an error. A view can be read only once.
func TestRecomputeStopsOnError(t *testing.T) {
	view := filled(t, 20_000).Freeze()
	defer view.Release()
	calls := 0
	stop := errors.New("enough")
	if _, err := view.Recompute(func() error { calls++; return stop }); !errors.Is(err, stop) || calls != 1 {
		t.Errorf("callback ran %d times, error %v", calls, err)
	}
	if _, err := view.Recompute(neverStop); err == nil {
		t.Error("a view was read twice")
	}
}
