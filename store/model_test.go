package store_test

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store"
)

// pair holds a Store and its model. Both receive the same random commands.
type pair struct {
	t      *testing.T
	rnd    *rand.Rand
	store  *store.Store
	model  *model
	now    int64
	keys   int // number of distinct key names
	frozen []frozenPair
	watch  []watched
}

// frozenPair is a view and a copy of the model taken at the same time.
type frozenPair struct {
	view  *store.Frozen
	model *model
}

func newPair(t *testing.T, seed uint64, keys int) *pair {
	t.Helper()
	p := &pair{
		t: t, rnd: rand.New(rand.NewPCG(seed, uint64(keys))), store: store.New(modelDBs),
		model: newModel(), now: 1_700_000_000_000, keys: keys,
	}
	p.store.Update(p.now, 0, func(tx *store.Tx) {
		tx.ChangeSystem(func(s *store.System) { s.HashSeed = [2]uint64{seed, 77} })
	})
	return p
}

// randomKey returns a key name. Some are around the length at which keys move to the Go heap.
func (p *pair) randomKey() string {
	n := p.rnd.IntN(p.keys)
	if n%8 == 2 {
		return fmt.Sprintf("%0*d", 1020+n%7, n)
	}
	return fmt.Sprintf("key:%d", n)
}

// randomString returns a value. Some are empty, and some are around the size at which values move
// to the Go heap.
func (p *pair) randomString() string {
	switch p.rnd.IntN(8) {
	case 0:
		return ""
	case 1, 2, 3:
		return fmt.Sprintf("%0*d", store.MaxCopied-4+p.rnd.IntN(6), p.rnd.Uint32())
	}
	return fmt.Sprint("value", p.rnd.Uint32())
}

func (p *pair) randomExpireTime() int64 {
	switch p.rnd.IntN(6) {
	case 0, 1:
		return 0
	case 2:
		return store.KeepTTL
	case 3:
		return p.now - p.rnd.Int64N(3)
	case 4:
		return p.now + 1 + p.rnd.Int64N(50)
	default:
		return p.now + 1 + p.rnd.Int64N(1_000_000)
	}
}

// run applies a few commands to the store and the model in one Update, undoing some of them.
func (p *pair) run() {
	p.t.Helper()
	p.now += p.rnd.Int64N(20)
	p.model.events = nil
	events := p.store.Update(p.now, p.rnd.Uint64(), func(tx *store.Tx) {
		for range 1 + p.rnd.IntN(5) {
			before := p.model.clone()
			db := p.rnd.IntN(modelDBs)
			tx.Begin(db)
			p.model.ops++
			p.steps(tx, db, 0)
			if got := tx.System().Ops; got != p.model.ops {
				p.t.Fatalf("operation counter %d, want %d", got, p.model.ops)
			}
			if p.rnd.IntN(3) == 0 {
				tx.Undo()
				p.model = before
			}
		}
	})
	order := func(a, b store.Event) int {
		return cmp.Or(cmp.Compare(a.DB, b.DB), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Key, b.Key))
	}
	slices.SortFunc(events, order)
	slices.SortFunc(p.model.events, order)
	if !slices.Equal(events, p.model.events) {
		p.t.Fatalf("events %v, want %v", events, p.model.events)
	}
}

// steps performs a few steps, rolling some of them back to a savepoint.
func (p *pair) steps(tx *store.Tx, db, depth int) {
	for range 1 + p.rnd.IntN(4) {
		if depth == 3 || p.rnd.IntN(5) > 0 {
			p.step(tx, db)
			continue
		}
		before, savepoint := p.model.clone(), tx.Savepoint()
		p.steps(tx, db, depth+1)
		if p.rnd.IntN(2) == 0 {
			tx.UndoTo(savepoint)
			p.model = before
		}
	}
}

func (p *pair) step(tx *store.Tx, db int) {
	key := p.randomKey()
	switch p.rnd.IntN(40) {
	case 0:
		tx.Flush(db)
		p.flush(db)
	case 1:
		if p.rnd.IntN(4) == 0 {
			tx.FlushAll()
			for db := range modelDBs {
				p.flush(db)
			}
		}
	case 2:
		a, b := p.rnd.IntN(modelDBs), p.rnd.IntN(modelDBs)
		tx.Swap(a, b)
		p.swap(a, b)
	case 3:
		tx.Notify(store.ClassGeneric, "noted", []byte(key))
		p.model.events = append(p.model.events, store.Event{Class: store.ClassGeneric, Name: "noted", DB: db, Key: key})
	case 4:
		id := fmt.Sprint(p.rnd.IntN(3))
		member := store.Member{ID: id, DataPort: p.rnd.IntN(1000)}
		tx.ChangeSystem(func(s *store.System) { s.Members[id] = member })
		p.model.members[id] = member
	case 5:
		p.scan(tx, db)
	case 6:
		if e := tx.Random(p.rnd.Uint64()); e != nil {
			if _, ok := p.model.dbs[db][e.Key()]; !ok {
				p.t.Fatalf("Random returned the missing key %q", e.Key())
			}
		}
		for name := range maps.Clone(p.model.dbs[db]) { // remove the remaining expired keys
			tx.Peek([]byte(name))
			p.model.touch(db, name, p.now)
		}
	case 7, 8, 9:
		p.expire(tx, p.rnd.IntN(modelDBs), key)
	case 10, 11, 12, 13, 14, 15:
		_, want := p.model.touch(db, key, p.now)
		p.model.remove(db, key)
		if got := tx.Delete([]byte(key)); got != want {
			p.t.Fatalf("Delete(%s) = %v, want %v", key, got, want)
		}
	case 16, 17, 18, 19, 20, 21, 22:
		p.change(tx, db, key)
	case 23, 24, 25:
		tx.BeginNested(db)
		p.model.ops++
	case 26:
		p.move(tx, db, key)
	default:
		p.set(tx, db, key)
	}
}

func (p *pair) move(tx *store.Tx, db int, key string) {
	e := tx.Peek([]byte(key))
	k, live := p.model.touch(db, key, p.now)
	if !live {
		return
	}
	toDB, to := p.rnd.IntN(modelDBs), p.randomKey()
	tx.Move(e, toDB, []byte(to))
	p.model.remove(db, key)
	p.model.touch(toDB, to, p.now)
	p.model.put(toDB, to, k)
}

func (p *pair) flush(db int) {
	for key := range p.model.dbs[db] {
		p.model.changes[db][key]++
	}
	p.model.dbs[db] = map[string]modelKey{}
	p.flushed("flush", db)
}

// flushed adds a ClassFlushed event for database db to the model.
func (p *pair) flushed(name string, db int) {
	p.model.events = append(p.model.events, store.Event{Class: store.ClassFlushed, Name: name, DB: db})
}

func (p *pair) swap(a, b int) {
	if a != b {
		m := p.model
		m.dbs[a], m.dbs[b] = m.dbs[b], m.dbs[a]
		m.epochs[a]++
		m.epochs[b]++
		p.flushed("swap", a)
		p.flushed("swap", b)
	}
}

// scan checks that Scan visits every live key once and removes the expired ones.
func (p *pair) scan(tx *store.Tx, db int) {
	visited := map[string]bool{}
	for cursor := uint64(0); ; {
		cursor = tx.Scan(cursor, 1+p.rnd.IntN(5), func(e *store.Entry) {
			if visited[e.Key()] {
				p.t.Fatalf("Scan visited %q twice", e.Key())
			}
			visited[e.Key()] = true
		})
		if cursor == 0 {
			break
		}
	}
	for key := range maps.Clone(p.model.dbs[db]) {
		if _, live := p.model.touch(db, key, p.now); live != visited[key] {
			p.t.Fatalf("Scan visited %q: %v, want %v", key, visited[key], live)
		}
	}
}

func (p *pair) expire(tx *store.Tx, db int, key string) {
	k, ok := p.model.dbs[db][key]
	v := store.ExpiredKey{DB: db, Key: key, ExpireTime: k.nextExpiry()}
	if p.rnd.IntN(4) == 0 {
		v.ExpireTime--
	}
	want := ok && k.nextExpiry() != 0 && k.nextExpiry() == v.ExpireTime && k.nextExpiry() <= p.now
	if got := tx.Expire(v); got != want {
		p.t.Fatalf("Expire(%v) = %v, want %v", v, got, want)
	}
	if want {
		p.model.touch(db, key, p.now)
	}
}

func (p *pair) change(tx *store.Tx, db int, key string) {
	e := tx.Find([]byte(key))
	k, live := p.model.touch(db, key, p.now)
	if (e != nil) != live {
		p.t.Fatalf("Find(%s): found = %v, want %v", key, e != nil, live)
	}
	if e == nil {
		return
	}
	switch {
	case p.rnd.IntN(2) == 0:
		k.expireTime = max(p.randomExpireTime(), 0)
		tx.SetExpireTime(e, k.expireTime)
	case k.typ == store.TypeString && p.rnd.IntN(3) > 0:
		k.value = p.editString(tx, e, key, k.value)
	case k.typ == store.TypeString:
		suffix := fmt.Sprint(p.rnd.IntN(1000))
		tx.Append(e, []byte(suffix))
		k.value += suffix
	default:
		sys := tx.System()
		b := newBuilder(k.typ, e.Value().Body(), sys.ValueSeed())
		k.elements = p.changeElements(b, k.elements)
		tx.Replace(e, b.value())
		if len(k.elements) == 0 {
			p.model.remove(db, key)
			return
		}
	}
	p.model.put(db, key, k)
}

// editString overwrites or extends a string several times, and returns the new value. A value that
// was read in between must not change.
func (p *pair) editString(tx *store.Tx, e *store.Entry, key, value string) string {
	for range 1 + p.rnd.IntN(3) {
		var read []byte
		if p.rnd.IntN(4) == 0 {
			read = e.Value().Bytes()
		}
		want := []byte(value)
		want = append(want, make([]byte, []int{0, 0, 1, 5000}[p.rnd.IntN(4)]+max(1-len(want), 0))...)
		s := tx.EditString(e, len(want))
		for range 1 + p.rnd.IntN(3) {
			text := fmt.Sprint(p.rnd.Uint64())
			from := p.rnd.IntN(len(want))
			s.Change(from, from+copy(want[from:], text), func(b []byte) { copy(b, text) })
		}
		if s.Store([]byte(key)); read != nil && string(read) != value {
			p.t.Fatalf("editing %s changed a value that had been read", key)
		}
		value = string(want)
	}
	return value
}

func (p *pair) set(tx *store.Tx, db int, key string) {
	k, expireTime := modelKey{typ: store.TypeString, value: p.randomString()}, p.randomExpireTime()
	v := store.StringValue([]byte(k.value))
	if typ := store.TypeString + store.Type(p.rnd.IntN(8)); typ > store.TypeString && typ <= store.TypeSortedSet {
		sys := tx.System()
		b := newBuilder(typ, collection.Body{}, sys.ValueSeed())
		name, el := randomElement(p.rnd, typ, p.now)
		if typ == store.TypeList {
			name = position(0)
		}
		b.put(name, el)
		k, v = modelKey{typ: typ, elements: elements{name: el}}, b.value()
	}
	old, live := p.model.touch(db, key, p.now)
	e := tx.Set([]byte(key), v, expireTime)
	switch {
	case expireTime == store.KeepTTL && live:
		expireTime = old.expireTime
	case expireTime == store.KeepTTL:
		expireTime = 0
	case expireTime != 0 && expireTime <= p.now:
		if e != nil {
			p.t.Fatal("Set with a past expire time returned an entry")
		}
		p.model.remove(db, key)
		return
	}
	k.expireTime = expireTime
	p.model.put(db, key, k)
	if e.Key() != key || !k.matches(e.Value()) || e.ExpireTime() != expireTime || e.Version() != p.model.ops {
		p.t.Fatalf("Set returned %q %v %d %d", e.Key(), e.Value(), e.ExpireTime(), e.Version())
	}
}

// check compares all observable state with the model.
func (p *pair) check() {
	p.t.Helper()
	if err := p.store.CheckInvariants(); err != nil {
		p.t.Fatal(err)
	}
	stats := p.store.Stats(p.now)
	var bytesUsed int64
	for db := range modelDBs {
		want := p.model.dbs[db]
		expiring := 0
		for _, k := range want {
			if k.expireTime != 0 {
				expiring++
			}
		}
		if got := stats.Databases[db]; got.Keys != len(want) || got.Expiring != expiring {
			p.t.Fatalf("database %d has %+v, want %d keys, %d expiring", db, got, len(want), expiring)
		}
		p.store.View(0, db, func(r *store.Reader) { // nothing has expired at time 0
			for key, k := range want {
				e := r.Peek([]byte(key))
				if e == nil || !k.matches(e.Value()) || e.ExpireTime() != k.expireTime {
					p.t.Fatalf("key %q differs from the model, want %+v", key, k)
				}
				bytesUsed += e.Size()
			}
		})
		p.checkHidden(db)
	}
	if stats.UsedBytes != bytesUsed {
		p.t.Fatalf("UsedBytes = %d, the sizes add up to %d", stats.UsedBytes, bytesUsed)
	}
	p.checkExpired()
	p.checkWatched()
}

// checkHidden checks that readers hide and report expired keys.
func (p *pair) checkHidden(db int) {
	key := p.randomKey()
	k, ok := p.model.dbs[db][key]
	isExpired := ok && k.nextExpiry() != 0 && k.nextExpiry() <= p.now
	left, live := k.at(p.now)
	expired := p.store.View(p.now, db, func(r *store.Reader) {
		e := r.Find([]byte(key))
		if found := e != nil; found != (ok && live) || found && !left.matches(e.Value()) {
			p.t.Fatalf("Find(%s) found %v, exists %v, expired %v", key, found, ok, isExpired)
		}
	})
	if isExpired != slices.Equal(expired, []store.ExpiredKey{{DB: db, Key: key, ExpireTime: k.nextExpiry()}}) {
		p.t.Fatalf("reported expired keys %v; key expired: %v", expired, isExpired)
	}
}

func (p *pair) checkExpired() {
	expired := p.store.Expired(nil, p.now, 1<<20)
	want := 0
	for _, keys := range p.model.dbs {
		for _, k := range keys {
			if expiry := k.nextExpiry(); expiry != 0 && expiry <= p.now {
				want++
			}
		}
	}
	if len(expired) != want {
		p.t.Fatalf("Expired returned %d, want %d", len(expired), want)
	}
	for _, v := range expired {
		if k, ok := p.model.dbs[v.DB][v.Key]; !ok || k.nextExpiry() != v.ExpireTime || k.nextExpiry() > p.now {
			p.t.Fatalf("Expired returned %v, the model has %v", v, k)
		}
	}
}

// checkView reads a frozen view while modifying the store.
func (p *pair) checkView(f frozenPair) {
	p.t.Helper()
	defer f.view.Release()
	for db := range modelDBs {
		left := maps.Clone(f.model.dbs[db])
		if got := f.view.Len(db); got != len(left) {
			p.t.Fatalf("frozen Len(%d) = %d, want %d", db, got, len(left))
		}
		err := f.view.Each(db, func(rec store.Record) error {
			k, ok := left[rec.Key]
			if _, live := k.at(p.now); !ok || rec.DB != db || !k.matches(rec.Value) || rec.ExpireTime != k.expireTime || rec.Live(p.now) != live {
				p.t.Fatalf("frozen record %+v, want %+v, %v", rec, k, ok)
			}
			delete(left, rec.Key)
			if p.rnd.IntN(10) == 0 {
				p.run()
			}
			return nil
		})
		if err != nil || len(left) != 0 {
			p.t.Fatalf("Each returned %v and missed %v", err, left)
		}
	}
	if got := f.view.System(); got.Ops != f.model.ops || !maps.Equal(got.Members, f.model.members) {
		p.t.Fatalf("frozen system %+v, want operation %d, members %v", got, f.model.ops, f.model.members)
	}
}

// A Store matches a map-based model after any sequence of commands, undos, delayed reads of frozen
// views, compactions and restores.
func TestStoreMatchesModel(t *testing.T) {
	testkit.SkipIfRace(t)
	for _, keys := range []int{1, 3, 40, 1000} {
		for seed := range uint64(4) {
			t.Run(fmt.Sprintf("keys=%d,seed=%d", keys, seed), func(t *testing.T) {
				p := newPair(t, seed, keys)
				for i := range 1000 {
					p.run()
					if i%5 == 0 {
						p.check()
					}
					switch p.rnd.IntN(60) {
					case 0:
						p.frozen = append(p.frozen, frozenPair{p.store.Freeze(), p.model.clone()})
					case 1:
						if n := len(p.frozen); n > 0 {
							i := p.rnd.IntN(n)
							f := p.frozen[i]
							p.frozen = slices.Delete(p.frozen, i, i+1)
							p.checkView(f)
						}
					case 2:
						p.restore()
					case 3, 4, 5, 6:
						p.store.ForceCompaction()
					default:
						p.store.Compact()
					}
				}
				for _, f := range p.frozen {
					p.checkView(f)
				}
				p.check()
				if p.store.Close(); p.store.Retired() != 0 {
					t.Errorf("%d keyspaces hold memory after Close", p.store.Retired())
				}
			})
		}
	}
}

// flushBoth flushes the store and a copy rebuilt from a view, and checks that their digests match.
func (p *pair) flushBoth() {
	p.t.Helper()
	view := p.store.Freeze()
	defer view.Release()
	built := rebuild(p.t, view, modelDBs, p.rnd)
	for _, s := range []*store.Store{p.store, built} {
		s.Update(p.now, 0, func(tx *store.Tx) { tx.FlushAll() })
	}
	if live, loaded := p.store.Digest(), built.Digest(); live != loaded {
		p.t.Fatalf("digests after a flush: live %x, loaded %x", live, loaded)
	}
}

// restore replaces the store with a copy rebuilt from a view. The copy must have the same digest.
func (p *pair) restore() {
	p.t.Helper()
	view := p.store.Freeze()
	built := rebuild(p.t, view, modelDBs, p.rnd)
	if live, frozen, loaded := p.store.Digest(), view.Digest(), built.Digest(); live != frozen || live != loaded {
		p.t.Fatalf("digests: live %x, frozen %x, loaded %x", live, frozen, loaded)
	}
	p.flushBoth()
	p.store.Replace(built)
	view.Release()
}

// filled returns a store with the keys key:0 to key:n-1 in database 0.
func filled(tb testing.TB, n int) *store.Store {
	tb.Helper()
	s := store.New(2)
	s.Update(1, 0, func(tx *store.Tx) {
		tx.ChangeSystem(func(sys *store.System) { sys.HashSeed = [2]uint64{1, 2} })
		for i := range n {
			tx.Begin(0)
			tx.Set(fmt.Appendf(nil, "key:%d", i), store.StringValue(fmt.Appendf(nil, "value:%d", i)), 0)
		}
	})
	return s
}
