package store_test

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/store"
)

func text(s string) store.Value { return store.StringValue([]byte(s)) }

// get returns the value of a key, or "<none>".
func get(r *store.Reader, key string) string {
	e := r.Peek([]byte(key))
	if e == nil {
		return "<none>"
	}
	return string(e.Value().Bytes())
}

// command runs fn as one command at timestamp 1000 in database 0.
func command(s *store.Store, fn func(tx *store.Tx)) []store.Event {
	return s.Update(1000, 1, func(tx *store.Tx) {
		tx.Begin(0)
		fn(tx)
	})
}

// Appending to one of two keys that share a value does not affect the other.
func TestAppendDoesNotAffectCopies(t *testing.T) {
	s := store.New(1)
	command(s, func(tx *store.Tx) {
		src := tx.Set([]byte("src"), text("a"), 0)
		tx.Append(src, []byte(strings.Repeat("b", 100))) // src now has spare capacity
		dst := tx.Set([]byte("dst"), src.Value(), 0)
		tx.Append(src, []byte("S"))
		tx.Append(dst, []byte("D"))
		tx.Append(src, []byte("s"))
		tx.Append(dst, []byte("d"))
		want := "a" + strings.Repeat("b", 100)
		if got := get(&tx.Reader, "src"); got != want+"Ss" {
			t.Errorf("src ends in %q", got[len(want):])
		}
		if got := get(&tx.Reader, "dst"); got != want+"Dd" {
			t.Errorf("dst ends in %q", got[len(want):])
		}
	})
}

// Bytes obtained from a reader or a frozen view never change, even if appends are undone and
// redone.
func TestReturnedBytesAreImmutable(t *testing.T) {
	s := store.New(1)
	rnd := rand.New(rand.NewPCG(1, 1))
	command(s, func(tx *store.Tx) { tx.Set([]byte("k"), text(""), 0) })
	type kept struct{ bytes, copy []byte }
	var all []kept
	keep := func(b []byte) { all = append(all, kept{b, bytes.Clone(b)}) }
	for i := range 400 {
		command(s, func(tx *store.Tx) {
			e := tx.Find([]byte("k"))
			tx.Append(e, fmt.Appendf(nil, "<%d>", i))
			keep(e.Value().Bytes())
			if rnd.IntN(3) == 0 {
				tx.Undo()
				tx.Append(e, fmt.Appendf(nil, "[%d]", i))
			}
			keep(e.Value().Bytes())
		})
		if i%50 == 0 {
			view := s.Freeze()
			err := view.Each(0, func(rec store.Record) error {
				keep(rec.Value.Bytes())
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
			view.Release()
		}
	}
	for i, k := range all {
		if !bytes.Equal(k.bytes, k.copy) {
			t.Fatalf("retained value %d was %q, is %q", i, k.copy, k.bytes)
		}
		if cap(k.bytes) != len(k.bytes) {
			t.Fatalf("retained value %d has spare capacity", i)
		}
	}
}

// Append does not write into the spare capacity of a value that was passed to Set.
func TestAppendDoesNotOverwriteCallersBuffer(t *testing.T) {
	s := store.New(1)
	buf := []byte("valueREST")
	command(s, func(tx *store.Tx) {
		e := tx.Set([]byte("k"), store.StringValue(buf[:5]), 0)
		tx.Append(e, []byte("xxxx"))
	})
	if string(buf) != "valueREST" {
		t.Errorf("the buffer became %q", buf)
	}
}

// Set with an expire time in the past removes the key without an event.
func TestSetWithPastExpireTimeRemovesKey(t *testing.T) {
	s := store.New(1)
	for _, expireTime := range []int64{1000, 999, 1, -5} {
		command(s, func(tx *store.Tx) { tx.Set([]byte("k"), text("v"), 0) })
		events := command(s, func(tx *store.Tx) {
			if e := tx.Set([]byte("k"), text("w"), expireTime); e != nil {
				t.Errorf("expire time %d: Set returned an entry", expireTime)
			}
			if got := get(&tx.Reader, "k"); got != "<none>" {
				t.Errorf("expire time %d: key is %q", expireTime, got)
			}
		})
		if len(events) != 0 {
			t.Errorf("expire time %d: events %v", expireTime, events)
		}
	}
}

// KeepTTL preserves the expire time of an existing key. A new key gets no TTL.
func TestSetWithKeepTTL(t *testing.T) {
	s := store.New(1)
	command(s, func(tx *store.Tx) {
		tx.Set([]byte("old"), text("v"), 5000)
		if got := tx.Set([]byte("old"), text("w"), store.KeepTTL).ExpireTime(); got != 5000 {
			t.Errorf("old key: expire time %d, want 5000", got)
		}
		if got := tx.Set([]byte("new"), text("w"), store.KeepTTL).ExpireTime(); got != 0 {
			t.Errorf("new key: expire time %d, want 0", got)
		}
	})
}

// Any access inside Update, even before the first command, removes an expired key and records the
// event.
func TestExpiredKeyIsRemovedOnAccess(t *testing.T) {
	touches := map[string]func(tx *store.Tx){
		"Find":    func(tx *store.Tx) { tx.Find([]byte("k")) },
		"Peek":    func(tx *store.Tx) { tx.Peek([]byte("k")) },
		"Version": func(tx *store.Tx) { tx.Version([]byte("k")) },
		"Delete":  func(tx *store.Tx) { tx.Delete([]byte("k")) },
		"Set":     func(tx *store.Tx) { tx.Set([]byte("k"), text("w"), store.KeepTTL) },
		"Scan":    func(tx *store.Tx) { tx.Scan(0, 10, func(*store.Entry) {}) },
		"Random":  func(tx *store.Tx) { tx.Random(9) },
		"Expire":  func(tx *store.Tx) { tx.Expire(store.ExpiredKey{Key: "k", ExpireTime: 2000}) },
	}
	for name, touch := range touches {
		s := store.New(1)
		command(s, func(tx *store.Tx) { tx.Set([]byte("k"), text("v"), 2000) })
		var watched uint64
		s.View(1999, 0, func(r *store.Reader) { watched = r.Version([]byte("k")) })
		events := s.Update(2000, 0, touch)
		if len(events) != 1 || events[0] != (store.Event{Class: store.ClassExpired, Name: "expired", Key: "k"}) {
			t.Errorf("%s: events %v", name, events)
		}
		s.View(1, 0, func(r *store.Reader) {
			if got := r.Version([]byte("k")); got == watched {
				t.Errorf("%s: the version is still %d", name, got)
			}
			if e := r.Peek([]byte("k")); e != nil && e.ExpireTime() != 0 {
				t.Errorf("%s: the expired key still exists", name)
			}
		})
	}
}

// Expire removes a key only if its expire time is unchanged and has passed, regardless of the
// selected database.
func TestExpireChecksExpireTime(t *testing.T) {
	s := store.New(2)
	s.Update(1, 0, func(tx *store.Tx) {
		tx.Begin(1)
		tx.Set([]byte("k"), text("v"), 100)
	})
	tests := []struct {
		name      string
		timestamp int64
		key       store.ExpiredKey
		want      bool
	}{
		{"another database", 100, store.ExpiredKey{DB: 0, Key: "k", ExpireTime: 100}, false},
		{"another expire time", 100, store.ExpiredKey{DB: 1, Key: "k", ExpireTime: 99}, false},
		{"another key", 100, store.ExpiredKey{DB: 1, Key: "l", ExpireTime: 100}, false},
		{"expired", 100, store.ExpiredKey{DB: 1, Key: "k", ExpireTime: 100}, true},
		{"already removed", 100, store.ExpiredKey{DB: 1, Key: "k", ExpireTime: 100}, false},
	}
	for _, tt := range tests {
		var got bool
		events := s.Update(tt.timestamp, 0, func(tx *store.Tx) {
			tx.Begin(0)
			got = tx.Expire(tt.key)
		})
		if got != tt.want || len(events) != map[bool]int{true: 1, false: 0}[tt.want] {
			t.Errorf("%s: Expire = %v, events %v", tt.name, got, events)
		}
	}
	s.Update(200, 0, func(tx *store.Tx) {
		tx.Begin(0)
		tx.Set([]byte("later"), text("v"), 300)
		if tx.Expire(store.ExpiredKey{DB: 0, Key: "later", ExpireTime: 300}) {
			t.Error("Expire removed a key before its expire time")
		}
	})
}

func TestTimestampNeverDecreases(t *testing.T) {
	s := store.New(1)
	s.Update(2000, 0, func(*store.Tx) {})
	s.Update(1500, 0, func(tx *store.Tx) {
		if tx.Now() != 2000 || tx.System().Timestamp != 2000 {
			t.Errorf("Now() = %d, Timestamp = %d, want 2000", tx.Now(), tx.System().Timestamp)
		}
	})
}

// After a panic, Update undoes only the current command, releases the lock, and propagates the
// panic.
func TestPanicUndoesTheCommand(t *testing.T) {
	s := store.New(1)
	var digest uint64
	func() {
		defer func() {
			if recover() == nil {
				t.Error("the panic was swallowed")
			}
		}()
		s.Update(1000, 0, func(tx *store.Tx) {
			tx.Begin(0)
			tx.Set([]byte("first"), text("v"), 0)
			tx.Begin(0)
			tx.Set([]byte("second"), text("v"), 0)
			panic("broken command")
		})
	}()
	command(s, func(tx *store.Tx) {
		if got := get(&tx.Reader, "first") + get(&tx.Reader, "second"); got != "v<none>" {
			t.Errorf("values after the panic are %q, want only the first key set", got)
		}
	})
	digest = s.Digest()
	twin := store.New(1)
	command(twin, func(tx *store.Tx) { tx.Set([]byte("first"), text("v"), 0) })
	command(twin, func(*store.Tx) {})
	if digest != twin.Digest() {
		t.Error("the undone command affected the digest")
	}
}

// P7: a huge command's event buffer is freed immediately, and the keys in a small buffer are
// released by the next command.
func TestEventsAreFreed(t *testing.T) {
	s := store.New(1)
	for _, n := range []int{10, 20_000, 500, 0} {
		command(s, func(tx *store.Tx) {
			for range n {
				tx.Notify(store.ClassString, "set", []byte("k"))
			}
		})
		if capacity := len(s.EventBuffer()); capacity > 1024 {
			t.Errorf("after %d events the buffer capacity is %d", n, capacity)
		}
	}
	for _, e := range s.EventBuffer() {
		if e != (store.Event{}) {
			t.Fatalf("%+v is retained", e)
		}
	}
}

// After Undo the store behaves as if the command had never run.
func TestUndoLeavesNoTrace(t *testing.T) {
	run := func(undone bool) (digest uint64, used int64, events []store.Event, random uint64) {
		s := filled(t, 200)
		events = s.Update(1000, 7, func(tx *store.Tx) {
			tx.Begin(0)
			tx.Set([]byte("key:1"), text("changed"), 5000)
			tx.Notify(store.ClassString, "set", []byte("key:1"))
			if undone {
				tx.Begin(1)
				changeEverything(tx)
				tx.Undo()
			}
			tx.Begin(0)
			tx.Delete([]byte("key:2"))
			random = tx.Random64()
		})
		if expired := s.Expired(nil, 5000, 10); len(expired) != 1 {
			t.Errorf("undone %v: expired %v", undone, expired)
		}
		return s.Digest(), s.Stats(0).UsedBytes, events, random
	}
	d1, u1, e1, r1 := run(false)
	d2, u2, e2, r2 := run(true)
	if d1 != d2 || u1 != u2 || len(e1) != len(e2) || r1 != r2 {
		t.Errorf("results differ without and with an undone command: digests %x %x, bytes %d %d, events %v %v, random numbers %d %d", d1, d2, u1, u2, e1, e2, r1, r2)
	}
}

// changeEverything makes one change of each kind.
func changeEverything(tx *store.Tx) {
	tx.Random64()
	tx.Set([]byte("new"), text("v"), 2000)
	tx.Select(0)
	tx.Append(tx.Find([]byte("key:3")), []byte("more"))
	tx.SetExpireTime(tx.Find([]byte("key:1")), 1001)
	tx.SetExpireTime(tx.Find([]byte("key:4")), 1001)
	tx.Delete([]byte("key:1"))
	tx.Set([]byte("key:1"), text("again"), 0)
	tx.Notify(store.ClassGeneric, "del", []byte("key:1"))
	tx.Swap(0, 1)
	tx.Delete([]byte("new"))
	tx.Flush(1)
	tx.ChangeSystem(func(s *store.System) {
		s.ClusterID = "other"
		s.Members["n1"] = store.Member{ID: "n1"}
		s.Ops += 100
	})
	tx.FlushAll()
	tx.ChangeSystem(func(s *store.System) { s.HashSeed = [2]uint64{9, 9} })
	tx.Set([]byte("under another seed"), text("v"), 0)
}

// A copy of the system state is unaffected by later changes.
func TestSystemCopiesAreStable(t *testing.T) {
	s := store.New(1)
	add := func(id string) {
		command(s, func(tx *store.Tx) {
			tx.ChangeSystem(func(sys *store.System) { sys.Members[id] = store.Member{ID: id} })
		})
	}
	add("n1")
	var before store.System
	s.View(1, 0, func(r *store.Reader) { before = r.System() })
	view := s.Freeze()
	defer view.Release()
	add("n2")
	if len(before.Members) != 1 || len(view.System().Members) != 1 {
		t.Errorf("copies have %v and %v", before.Members, view.System().Members)
	}
	s.View(1, 0, func(r *store.Reader) {
		if got := r.System().Members; !maps.Equal(got, map[string]store.Member{"n1": {ID: "n1"}, "n2": {ID: "n2"}}) {
			t.Errorf("members %v", got)
		}
	})
}

// ChangeSystem cannot decrease the timestamp or the operation counter.
func TestChangeSystemKeepsCountersMonotonic(t *testing.T) {
	s := store.New(1)
	command(s, func(tx *store.Tx) {
		tx.Begin(0)
		tx.ChangeSystem(func(sys *store.System) { sys.Timestamp, sys.Ops = 0, 0 })
		if sys := tx.System(); sys.Timestamp != 1000 || sys.Ops != 2 {
			t.Errorf("timestamp %d, operations %d, want 1000 and 2", sys.Timestamp, sys.Ops)
		}
	})
}

// The hash seed can change only while there are no keys. WATCH still works after a change.
func TestHashSeedChangesOnlyWhileEmpty(t *testing.T) {
	s := store.New(1)
	seed := func(n uint64) (got [2]uint64) {
		command(s, func(tx *store.Tx) {
			tx.ChangeSystem(func(sys *store.System) { sys.HashSeed = [2]uint64{n, n} })
			got = tx.System().HashSeed
		})
		return got
	}
	command(s, func(tx *store.Tx) { tx.Set([]byte("k"), text("v"), 0) })
	if got := seed(1); got != [2]uint64{} {
		t.Errorf("the seed changed to %v although the store has a key", got)
	}
	command(s, func(tx *store.Tx) { tx.Delete([]byte("k")) })
	version := func() (v uint64) {
		s.View(1, 0, func(r *store.Reader) { v = r.Version([]byte("k")) })
		return v
	}
	removed := version()
	if got := seed(2); got != [2]uint64{2, 2} {
		t.Errorf("the seed of the empty store is %v, want [2 2]", got)
	}
	if got := version(); got < removed {
		t.Errorf("the version of a removed key went from %d back to %d", removed, got)
	}
}

// The results of Random64 depend only on the log entry's seed.
func TestRandom64IsDeterministic(t *testing.T) {
	generate := func(seed uint64) (a, b uint64) {
		store.New(1).Update(1, seed, func(tx *store.Tx) { a, b = tx.Random64(), tx.Random64() })
		return a, b
	}
	a1, b1 := generate(5)
	a2, b2 := generate(5)
	a3, _ := generate(6)
	if a1 != a2 || b1 != b2 || a1 == b1 || a1 == a3 {
		t.Errorf("seed 5 gave %d, %d and then %d, %d; seed 6 gave %d", a1, b1, a2, b2, a3)
	}
}

// Find records an access at most once per second and never moves the access time backward. Peek
// does not record an access.
func TestAccessIsRecorded(t *testing.T) {
	s := store.New(1)
	command(s, func(tx *store.Tx) { tx.Set([]byte("k"), text("v"), 0) })
	digest := s.Digest()
	read := func(now int64, find bool) (accessed int64) {
		s.View(now, 0, func(r *store.Reader) {
			if e := r.Peek([]byte("k")); find {
				e = r.Find([]byte("k"))
				accessed = e.AccessTime()
			} else {
				accessed = e.AccessTime()
			}
		})
		return accessed
	}
	for _, tt := range []struct {
		now  int64
		find bool
		want int64
	}{{2500, false, 1000}, {1999, true, 1000}, {2000, true, 2000}, {1200, true, 2000}} {
		if got := read(tt.now, tt.find); got != tt.want {
			t.Errorf("at %d, Find %v: accessed %d, want %d", tt.now, tt.find, got, tt.want)
		}
	}
	if s.Digest() != digest {
		t.Error("an access changed the digest")
	}
}

// Expired rotates among the databases, so one with many expired keys does not starve the others.
func TestExpiredIsFairAcrossDatabases(t *testing.T) {
	s := store.New(4)
	s.Update(1, 0, func(tx *store.Tx) {
		for db := range 4 {
			tx.Begin(db)
			for i := range 1000 {
				tx.Set(fmt.Appendf(nil, "k%d", i), text("v"), 50)
			}
		}
	})
	found := map[int]int{}
	var expired []store.ExpiredKey
	for range 16 {
		expired = s.Expired(expired[:0], 50, 100)
		if len(expired) > 100 {
			t.Fatalf("got %d expired keys, want at most 100", len(expired))
		}
		for _, v := range expired {
			found[v.DB]++
		}
		s.Update(50, 0, func(tx *store.Tx) {
			tx.Begin(0)
			for _, v := range expired {
				tx.Expire(v)
			}
		})
	}
	for db := range 4 {
		if found[db] != 400 {
			t.Errorf("database %d: got %d of the 1600 expired keys, want 400", db, found[db])
		}
	}
}

// P4: one call finds an expired key, however many other keys expire shortly afterward.
func TestExpiredNeedsNoCatchingUp(t *testing.T) {
	const timestamp = 1_700_000_000_000
	s := store.New(2)
	s.LoadSystem(store.System{Timestamp: timestamp})
	for i := range 20_000 {
		s.LoadRecord(store.Record{DB: 1, Key: fmt.Sprint("k", i), Value: text("v"), ExpireTime: timestamp + 620_000 - int64(i)})
	}
	if expired := s.Expired(nil, timestamp+600_001, 500); len(expired) != 1 || expired[0].Key != "k19999" {
		t.Errorf("Expired returned %v, want k19999", expired)
	}
	if expired := s.Expired(nil, timestamp+610_000, 500); len(expired) != 500 {
		t.Errorf("Expired returned %d keys, want 500", len(expired))
	}
}

// A View reports at most 1024 expired keys.
func TestViewLimitsReportedExpiredKeys(t *testing.T) {
	s := store.New(1)
	command(s, func(tx *store.Tx) {
		for i := range 5000 {
			tx.Set(fmt.Appendf(nil, "k%d", i), text("v"), 2000)
		}
	})
	expired := s.View(2000, 0, func(r *store.Reader) {
		r.Scan(0, 10_000, func(*store.Entry) { t.Error("Scan visited an expired key") })
	})
	if len(expired) != 1024 {
		t.Errorf("%d expired keys, want 1024", len(expired))
	}
}
