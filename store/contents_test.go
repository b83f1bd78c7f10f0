package store_test

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/store"
)

// element models an element of a collection. The name of a list item is its zero-padded index.
type element struct {
	text       string // field value, list item, or score
	expireTime int64  // hash fields only
}

// elements models a collection as a map keyed by element name. It is copied on write.
type elements map[string]element

func (m elements) sortedNames() []string { return slices.Sorted(maps.Keys(m)) }

// nextExpiry returns the earliest expire time of an element, or 0 if there is none.
func (m elements) nextExpiry() (earliest int64) {
	for _, el := range m {
		if el.expireTime != 0 && (earliest == 0 || el.expireTime < earliest) {
			earliest = el.expireTime
		}
	}
	return earliest
}

// withoutExpired returns the elements that are still live at the given time.
func (m elements) withoutExpired(now int64) elements {
	left := maps.Clone(m)
	maps.DeleteFunc(left, func(_ string, el element) bool { return el.expireTime != 0 && el.expireTime <= now })
	return left
}

type modelKey struct {
	typ        store.Type
	value      string   // contents of a string key
	elements   elements // contents of a collection key
	expireTime int64
}

// nextExpiry returns the earliest expire time of the key or its fields, or 0 if there is none.
func (k *modelKey) nextExpiry() int64 {
	if earliest := k.elements.nextExpiry(); earliest != 0 && (k.expireTime == 0 || earliest < k.expireTime) {
		return earliest
	}
	return k.expireTime
}

// at returns the key as a reader would see it at the given time, and reports whether it exists.
func (k modelKey) at(now int64) (modelKey, bool) {
	k.elements = k.elements.withoutExpired(now)
	return k, (k.expireTime == 0 || k.expireTime > now) && (k.typ == store.TypeString || len(k.elements) > 0)
}

// matches reports whether v has the same contents as the key.
func (k *modelKey) matches(v store.Value) bool {
	text, m := contentsOf(v)
	return v.Type() == k.typ && text == k.value && maps.Equal(m, k.elements)
}

// contentsOf reads a value element by element.
func contentsOf(v store.Value) (string, elements) {
	m := elements{}
	switch b := v.Body(); v.Type() {
	case store.TypeHash:
		h := collection.HashOf(b, 0)
		for f := range h.All() {
			m[string(f.Name)] = element{string(f.Value), f.ExpireTime}
		}
	case store.TypeList:
		l := collection.ListOf(b, 0)
		for item := range l.From(0) {
			m[position(len(m))] = element{text: string(item)}
		}
	case store.TypeSet:
		s := collection.SetOf(b, 0)
		for name := range s.All() {
			m[string(name)] = element{}
		}
	case store.TypeSortedSet:
		z := collection.SortedSetOf(b, 0)
		for member := range z.From(0) {
			m[string(member.Name)] = element{text: fmt.Sprint(member.Score)}
		}
	default:
		return string(v.Bytes()), nil
	}
	return "", m
}

func position(i int) string { return fmt.Sprintf("%08d", i) }

// builder modifies a collection of any type.
type builder struct {
	typ    store.Type
	hash   collection.Hash
	list   collection.List
	set    collection.Set
	sorted collection.SortedSet
}

func newBuilder(typ store.Type, b collection.Body, seed uint64) *builder {
	return &builder{
		typ: typ, hash: collection.HashOf(b, seed), list: collection.ListOf(b, seed),
		set: collection.SetOf(b, seed), sorted: collection.SortedSetOf(b, seed),
	}
}

// put adds or replaces an element.
func (b *builder) put(name string, el element) {
	switch b.typ {
	case store.TypeHash:
		b.hash.Set(collection.Field{Name: []byte(name), Value: []byte(el.text), ExpireTime: el.expireTime})
	case store.TypeList:
		if i, _ := strconv.Atoi(name); i < b.list.Len() {
			b.list.Set(i, []byte(el.text))
		} else {
			b.list.Insert(i, []byte(el.text))
		}
	case store.TypeSet:
		b.set.Add([]byte(name))
	default:
		score, _ := strconv.ParseFloat(el.text, 64)
		b.sorted.Set(collection.Member{Name: []byte(name), Score: score})
	}
}

// drop removes the named element, or the last item of a list.
func (b *builder) drop(name string) {
	switch b.typ {
	case store.TypeHash:
		b.hash.Delete([]byte(name))
	case store.TypeList:
		b.list.Delete(b.list.Len()-1, b.list.Len())
	case store.TypeSet:
		b.set.Delete([]byte(name))
	default:
		b.sorted.Delete([]byte(name))
	}
}

func (b *builder) value() store.Value {
	switch b.typ {
	case store.TypeHash:
		return store.CollectionValue(b.typ, b.hash.Body())
	case store.TypeList:
		return store.CollectionValue(b.typ, b.list.Body())
	case store.TypeSet:
		return store.CollectionValue(b.typ, b.set.Body())
	default:
		return store.CollectionValue(b.typ, b.sorted.Body())
	}
}

// rebuilt returns a value with the same contents as v, built in a different order unless the order
// is part of the contents.
func rebuilt(v store.Value, seed uint64, rnd *rand.Rand) store.Value {
	text, m := contentsOf(v)
	if m == nil {
		return store.StringValue([]byte(text))
	}
	b := newBuilder(v.Type(), collection.Body{}, seed)
	names := m.sortedNames()
	if v.Type() == store.TypeHash { // the model's hashes are small
		h := collection.HashOf(v.Body(), seed)
		for i := range names {
			names[i] = string(h.At(i).Name)
		}
	} else if v.Type() != store.TypeList {
		rnd.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	}
	for _, name := range names {
		b.put(name, m[name])
	}
	return b.value()
}

// rebuild loads a frozen view's records into a new store, in random order.
func rebuild(tb testing.TB, view *store.Frozen, databases int, rnd *rand.Rand) *store.Store {
	tb.Helper()
	built := store.New(databases)
	sys := view.System()
	built.LoadSystem(sys)
	var records []store.Record
	for db := range databases {
		err := view.Each(db, func(rec store.Record) error {
			records = append(records, rec)
			return nil
		})
		if err != nil {
			tb.Fatal(err)
		}
	}
	rnd.Shuffle(len(records), func(i, j int) { records[i], records[j] = records[j], records[i] })
	for _, rec := range records {
		rec.Value = rebuilt(rec.Value, sys.ValueSeed(), rnd)
		built.LoadRecord(rec)
	}
	for db := range databases {
		built.LoadDBMeta(db, view.DBMeta(db))
	}
	return built
}

func randomElement(rnd *rand.Rand, typ store.Type, now int64) (name string, el element) {
	name = fmt.Sprint("e", rnd.IntN(150))
	switch typ {
	case store.TypeHash:
		el.text = string(bytes.Repeat([]byte{'v'}, rnd.IntN(40)))
		if rnd.IntN(8) == 0 {
			el.expireTime = now + 1 + rnd.Int64N(100)
		}
	case store.TypeList:
		el.text = fmt.Sprint(rnd.Uint32())
	case store.TypeSortedSet:
		el.text = fmt.Sprint(rnd.IntN(10))
	default: // a set member has only a name
	}
	return name, el
}

// changeElements applies the same random changes to a collection and to its model.
func (p *pair) changeElements(b *builder, m elements) elements {
	m = maps.Clone(m)
	if m == nil {
		m = elements{}
	}
	several := []int{1, 5, 100}[p.rnd.IntN(3)] // 100 elements need a multi-block tree
	adds := p.rnd.IntN(3) > 0
	for range several {
		name, el := randomElement(p.rnd, b.typ, p.now)
		if b.typ == store.TypeList {
			name = position(len(m))
		}
		if adds {
			b.put(name, el)
			m[name] = el
			continue
		}
		if names := m.sortedNames(); len(names) > 0 {
			name = names[len(names)-1]
			b.drop(name)
			delete(m, name)
		}
	}
	return m
}

// UndoTo restores the exact state at a savepoint, even if savepoints are nested or the databases or
// system state have changed.
func TestUndoToRestoresSavepoint(t *testing.T) {
	s := filled(t, 200)
	state := func(tx *store.Tx) string {
		var members []string
		for id := range tx.System().Members {
			members = append(members, id)
		}
		slices.Sort(members)
		return fmt.Sprint(tx.System().Ops, tx.System().ClusterID, members, tx.Len(), tx.Peek([]byte("key:1")) != nil, tx.Peek([]byte("key:2")) != nil)
	}
	events := command(s, func(tx *store.Tx) {
		tx.Notify(store.ClassGeneric, "first", []byte("k"))
		first, want := tx.Savepoint(), state(tx)
		tx.Delete([]byte("key:1"))
		tx.ChangeSystem(func(s *store.System) { s.Members["a"] = store.Member{ID: "a"} })
		second, later := tx.Savepoint(), state(tx)
		for range 3 {
			tx.ChangeSystem(func(s *store.System) { s.Members["b"], s.ClusterID = store.Member{ID: "b"}, "other" })
			tx.Delete([]byte("key:2"))
			tx.FlushAll()
			tx.Swap(0, 1)
			tx.Set([]byte("key:1"), text("again"), 0)
			tx.Notify(store.ClassGeneric, "second", []byte("k"))
			tx.UndoTo(second)
			if got := state(tx); got != later {
				t.Fatalf("after undoing to the second savepoint: %s, want %s", got, later)
			}
		}
		number := tx.Random64()
		tx.UndoTo(first)
		if got := state(tx); got != want || tx.Random64() != number {
			t.Fatalf("after undoing to the first savepoint: %s, want %s", got, want)
		}
	})
	if len(events) != 1 {
		t.Errorf("events %v, want only the first", events)
	}
	if err := s.CheckInvariants(); err != nil {
		t.Error(err)
	}
}

// P7: the expired fields of a large hash are filtered out only once, no matter how many reads
// happen before the fields are removed.
func TestExpiredFieldsAreFilteredOnce(t *testing.T) {
	const fields = 10_000
	s := store.New(1)
	set := func(last int64) {
		command(s, func(tx *store.Tx) {
			h := tx.Hash(nil)
			for i := range fields {
				h.Set(collection.Field{Name: fmt.Append(nil, i), Value: []byte("v"), ExpireTime: 1000 + int64(i%2)*last})
			}
			tx.Set([]byte("k"), store.CollectionValue(store.TypeHash, h.Body()), 0)
		})
	}
	read := func(now int64) (left int, work int64) {
		s.View(now, 0, func(r *store.Reader) {
			if e := r.Find([]byte("k")); e != nil {
				left = e.Value().Len()
			}
			work = r.Work()
		})
		return left, work
	}
	set(1000)
	for _, c := range []struct {
		now  int64
		left int
		work bool
	}{{999, fields, false}, {1000, fields / 2, true}, {1001, fields / 2, false}, {2000, 0, true}, {2001, 0, false}, {1500, fields / 2, true}} {
		if left, work := read(c.now); left != c.left || work > 0 != c.work {
			t.Errorf("at time %d: read %d fields and was charged %d units of work, want %d fields", c.now, left, work, c.left)
		}
	}
	set(5000)
	if left, _ := read(2000); left != fields/2 {
		t.Errorf("read %d fields after the hash changed, want half of them", left)
	}
}
