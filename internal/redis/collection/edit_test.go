package collection

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"slices"
	"syscall"
	"testing"
	"unsafe"

	"github.com/holdfast/holdfast/internal/testkit"
)

// version is a Body together with its model: a twin that has had the same changes applied through
// sharing handles, which never modify it.
type version struct{ body, model Body }

// editModel edits one collection at random, as a store would.
type editModel struct {
	t     *testing.T
	rnd   *rand.Rand
	kind  kind
	limit int // approximate number of elements

	log        Log
	now        version
	savepoints []modelSavepoint
	shared     []version
	unreadable []byte
}

type modelSavepoint struct {
	Savepoint
	version
}

// P6: edits have the same results as changes to an immutable copy. A rollback restores the exact
// contents and hash even after a panic in the middle of a change, and a shared Body never changes.
func TestEditsMatchModel(t *testing.T) {
	unreadable, err := syscall.Mmap(-1, 0, 4096, syscall.PROT_NONE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = syscall.Munmap(unreadable) }()
	for name, k := range map[string]kind{"list": items, "hash": fields, "set": members, "sorted set": scored} {
		t.Run(name, func(t *testing.T) {
			defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
			m := &editModel{t: t, rnd: testkit.Rand(t), kind: k, unreadable: unreadable[:10]}
			m.commit()
			for _, m.limit = range []int{70, 3, 300, 3000, 100, 1500, MaxSmallFields} {
				for range len(phases()) * 150 {
					m.step()
				}
				m.verify("the current version", m.now)
			}
			for _, v := range m.shared {
				m.verify("a shared version", v)
			}
		})
	}
}

func (m *editModel) step() {
	switch op := m.rnd.IntN(100); {
	case op < 15:
		m.commit()
	case op < 20:
		m.savepoints = append(m.savepoints, modelSavepoint{m.log.Savepoint(), m.now})
	case op < 23:
		m.now.body.Tree.Share()
		m.shared = append(m.shared, m.now)
	case op < 26:
		m.rollback()
	case op < 28:
		m.interrupt()
		m.rollback()
	case op == 28: // a long script
		for range 200 {
			m.edit(1)
		}
	default:
		m.edit(1 + m.rnd.IntN(3))
	}
}

func (m *editModel) commit() {
	m.log.Reset()
	m.savepoints = []modelSavepoint{{m.log.Savepoint(), m.now}}
}

func (m *editModel) rollback() {
	m.savepoints = m.savepoints[:1+m.rnd.IntN(len(m.savepoints))]
	p := m.savepoints[len(m.savepoints)-1]
	m.log.Rollback(p.Savepoint)
	m.now = p.version
	m.verify("the restored version", m.now)
}

// edit applies the same random changes to the Body and to its model.
func (m *editModel) edit(changes int) {
	b, private := m.now.body, m.rnd.IntN(2) == 0
	if private {
		b.Block = slices.Clone(b.Block)
	}
	n := m.rnd.Uint64()
	m.now = version{
		body:  m.change(b.Edit(&m.log, private), rand.New(rand.NewPCG(n, 0)), changes),
		model: m.change(m.now.model, rand.New(rand.NewPCG(n, 0)), changes),
	}
	if b, want := m.now.body, m.now.model; b.Len != want.Len || b.Hash(seed) != want.Hash(seed) || b.NextExpiry() != want.NextExpiry() {
		m.t.Fatalf("after an edit: %d elements with hash %x, want %d with %x", b.Len, b.Hash(seed), want.Len, want.Hash(seed))
	}
	if m.log.Unfinished() {
		m.t.Fatal("the log reports an unfinished edit")
	}
}

func (m *editModel) change(b Body, rnd *rand.Rand, changes int) Body {
	change, body := m.open(b, rnd)
	for range changes {
		names := make([][]byte, 1)
		if rnd.IntN(30) == 0 {
			names = make([][]byte, 1+rnd.IntN(60))
		}
		for i := range names {
			names[i] = fmt.Append(nil, rnd.IntN(2*m.limit))
			if rnd.IntN(200) == 0 {
				names[i] = append(names[i], make([]byte, 2*size(rnd))...)
			}
		}
		change(names, rnd.IntN(3) == 0 || b.Len > m.limit)
	}
	return body()
}

// open returns functions that change a handle and that return its Body.
func (m *editModel) open(b Body, rnd *rand.Rand) (change func(names [][]byte, remove bool), body func() Body) {
	switch m.kind {
	case items:
		l := ListOf(b, seed)
		return func(names [][]byte, remove bool) { changeList(&l, rnd, names, remove) }, l.Body
	case fields:
		h := HashOf(b, seed)
		return func(names [][]byte, remove bool) { changeHash(&h, rnd, names, remove) }, h.Body
	case members:
		s := SetOf(b, seed)
		return func(names [][]byte, remove bool) {
			switch {
			case !remove:
				s.AddAll(names)
			case s.DeleteAll(names) == 0 && s.Len() > 0:
				s.DeleteAt(rnd.IntN(s.Len()))
			}
		}, s.Body
	default:
		z := SortedSetOf(b, seed)
		return func(names [][]byte, remove bool) { changeSortedSet(&z, rnd, names, remove) }, z.Body
	}
}

func changeList(l *List, rnd *rand.Rand, names [][]byte, remove bool) {
	at := []int{0, l.Len(), rnd.IntN(l.Len() + 1)}[rnd.IntN(3)]
	switch op := rnd.IntN(20); {
	case remove && op == 0:
		l.deleteFunc(at, func(item []byte) (remove, more bool) { return item[0] == '7', rnd.IntN(100) > 0 })
	case remove:
		at = max(min(at, l.Len()-len(names)), 0)
		l.Delete(at, min(at+len(names), l.Len()))
	case op < 3 && at < l.Len():
		l.Set(at, names[0])
	case op < 5 && at < l.Len():
		l.Insert(at, l.At(at))
	default:
		for _, name := range names {
			l.Insert(at, name)
		}
	}
}

func changeHash(h *Hash, rnd *rand.Rand, names [][]byte, remove bool) {
	switch op := rnd.IntN(20); {
	case remove && op == 0:
		h.Expire(rnd.Int64N(100))
	case remove:
		if h.DeleteAll(names) == 0 && h.Len() > 0 {
			h.Delete(h.At(rnd.IntN(h.Len())).Name)
		}
	case op < 3 && h.Len() > 0:
		h.Set(Field{Name: names[0], Value: h.At(rnd.IntN(h.Len())).Value})
	case len(names) > 1:
		h.SetAll(names[:len(names)&^1])
	default:
		h.Set(Field{Name: names[0], Value: make([]byte, size(rnd)), ExpireTime: max(rnd.Int64N(2000)-1000, 0)})
	}
}

func changeSortedSet(z *SortedSet, rnd *rand.Rand, names [][]byte, remove bool) {
	switch at := rnd.IntN(z.Len() + 1); {
	case remove:
		if z.DeleteAll(names) == 0 {
			z.DeleteRange(at, min(at+len(names), z.Len()))
		}
	case at < z.Len() && rnd.IntN(10) == 0:
		z.Set(Member{z.At(at).Name, float64(rnd.IntN(100))})
	default:
		all := make([]Member, len(names))
		for i, name := range names {
			all[i] = Member{name, float64(rnd.IntN(100))}
		}
		z.SetAll(all, func(_, _ float64, _ bool) bool { return true })
	}
}

// interrupt makes a few changes and then abandons the edit. For a list or a hash, a last change
// panics when it copies the new element, which is after it has made room in the block.
func (m *editModel) interrupt() {
	b := m.now.body.Edit(&m.log, false)
	var last func()
	switch m.kind {
	case items:
		l := ListOf(b, seed)
		changeList(&l, m.rnd, [][]byte{{'1'}}, false)
		last = func() { l.Insert(m.rnd.IntN(l.Len()+1), m.unreadable) }
	case fields:
		h := HashOf(b, seed)
		last = func() { h.Set(Field{Name: fmt.Append(nil, m.rnd.IntN(m.limit)), Value: m.unreadable}) }
	default:
		change, _ := m.open(b, m.rnd)
		for range 5 {
			change([][]byte{fmt.Append(nil, m.rnd.IntN(m.limit))}, m.rnd.IntN(2) == 0)
		}
		return
	}
	defer func() {
		if _, ok := recover().(interface{ Addr() uintptr }); !ok {
			m.t.Fatal("the change did not fault")
		}
	}()
	last()
}

func (m *editModel) verify(what string, v version) {
	m.t.Helper()
	if m.kind == fields {
		checkHash(m.t, what, v.body)
	} else {
		check(m.t, what, v.body)
	}
	if got, want := contents(v.body), contents(v.model); !bytes.Equal(got, want) || v.body.Hash(seed) != v.model.Hash(seed) {
		m.t.Fatalf("%s differs from its model: %d bytes, want %d", what, len(got), len(want))
	}
	if tr := v.body.Tree; tr != nil {
		(&tree{kind: m.kind, seed: seed}).checkKeys(m.t, &tr.elements)
		if m.kind == scored {
			(&tree{kind: named, seed: seed}).checkKeys(m.t, &tr.named)
		}
	}
}

// contents returns the concatenated blocks of a collection and of its name index.
func contents(b Body) []byte {
	all := slices.Clone(b.Block)
	if b.Tree != nil {
		for _, s := range []*subtree{&b.Tree.elements, &b.Tree.named} {
			s.blocks(func(block []byte, _ int) { all = append(all, block...) })
		}
	}
	return all
}

// checkKeys verifies the sort keys and expire times below s, and returns the first sort key.
func (t *tree) checkKeys(tb testing.TB, s *subtree) uint64 {
	tb.Helper()
	if s.node == nil {
		if want := t.earliest(s.block); s.expiry != want {
			tb.Fatalf("a block has expire time %d, want %d", s.expiry, want)
		}
		elem, _ := first(s.block)
		return t.sortKey(elem)
	}
	for i := range s.node.children {
		if child := &s.node.children[i]; child.sortKey != t.checkKeys(tb, child) {
			tb.Fatalf("child %d has the wrong sort key", i)
		}
	}
	return s.node.children[0].sortKey
}

// numberedSet returns a sorted set of n members, and the members' names.
func numberedSet(n int) (Body, [][]byte) {
	scores := map[string]float64{}
	for i := range n {
		scores[fmt.Sprintf("element:%012d", i)] = float64(i)
	}
	var names [][]byte
	z := SortedSetOf(Body{}, seed)
	for _, name := range slices.Sorted(maps.Keys(scores)) {
		names = append(names, []byte(name))
		z.Set(Member{[]byte(name), scores[name]})
	}
	return z.Body(), names
}

// An edit allocates little, however the log is used, and borrowing does not change that.
func TestEditsDoNotCopyBlocks(t *testing.T) {
	const rounds, limit = 5000, 1500 // copying the paths would take about 12 KB
	for _, perSavepoint := range []int{1, 100, 3 * rounds} {
		body, names := numberedSet(10_000)
		rnd := testkit.Rand(t)
		var log Log
		var before, after runtime.MemStats
		for i := range 2 * rounds {
			if i == rounds {
				runtime.ReadMemStats(&before)
			}
			if i%perSavepoint == 0 {
				log.Reset()
			}
			name := names[rnd.IntN(len(names))]
			borrowed := SortedSetOf(body.Borrow(), seed)
			score, _ := borrowed.Score(name)
			z := SortedSetOf(body.Edit(&log, false), seed)
			z.Set(Member{name, score + float64(rnd.IntN(1000))})
			body = z.Body()
		}
		if runtime.ReadMemStats(&after); after.TotalAlloc-before.TotalAlloc > rounds*limit {
			t.Errorf("%d edits per savepoint: %d bytes per edit", perSavepoint, (after.TotalAlloc-before.TotalAlloc)/rounds)
		}
	}
}

// P7: the log stays within its limit however many edits follow a savepoint, and still undoes them.
func TestFullLogRollsBack(t *testing.T) {
	const n = 30_000
	want, names := numberedSet(n)
	rnd := testkit.Rand(t)
	var log Log
	edit := func(b Body, score func(i int) int) Body {
		for i, name := range names {
			z := SortedSetOf(b.Edit(&log, false), seed)
			z.Set(Member{name, float64(score(i))})
			b = z.Body()
		}
		return b
	}
	start := edit(edit(want, func(i int) int { return i + 1 }), func(i int) int { return i })
	log.Reset()
	p := log.Savepoint()
	edit(start, func(int) int { return rnd.IntN(n) })
	if held := log.size(); !log.full() || held > maxLogBytes+2*maxBytes {
		t.Errorf("the log holds %d bytes, want about %d", held, maxLogBytes)
	}
	log.Rollback(p)
	(&editModel{t: t, kind: scored}).verify("the restored version", version{start, want})
}

// A single block is immutable, even if it is what remains of a tree that is then rolled back.
func TestRollbackSparesTheLastBlock(t *testing.T) {
	var log Log
	l := ListOf(Body{}.Edit(&log, false), seed)
	l.Fill(slices.Values(slices.Repeat([][]byte{[]byte("old")}, 2*maxElements)))
	b := l.Body()
	p := log.Savepoint()
	l = ListOf(b.Edit(&log, false), seed)
	l.Set(0, []byte("new"))
	l.Delete(maxElements, l.Len())
	b = l.Body()
	log.Rollback(p)
	if l = ListOf(b, seed); string(l.At(0)) != "new" {
		t.Errorf("the first item is %q after the rollback", l.At(0))
	}
}

func TestPrivateBlockIsChangedInPlace(t *testing.T) {
	l := ListOf(Body{}, seed)
	l.Insert(0, []byte("a"))
	b := l.Body()
	b.Block = append(make([]byte, 0, 100), b.Block...)
	for _, private := range []bool{false, true} {
		l = ListOf(b.Edit(new(Log), private), seed)
		l.Insert(1, []byte("b"))
		if inPlace := &l.Body().Block[0] == &b.Block[0]; inPlace != private {
			t.Errorf("privateBlock is %v, but in place is %v", private, inPlace)
		}
	}
}

// Retain does not copy a large element, so no change may overwrite one.
func TestRetainedElementsDoNotChange(t *testing.T) {
	for _, n := range []int{1, maxBytes, MaxRetainCopy, MaxRetainCopy + 1} {
		for _, others := range []int{0, 100} {
			l := ListOf(Body{}.Edit(new(Log), false), seed)
			for range others {
				l.Insert(0, []byte("other"))
			}
			want := bytes.Repeat([]byte{'a'}, n)
			l.Insert(0, want)
			got := Retain(l.At(0))
			if l.Set(0, bytes.Repeat([]byte{'b'}, n)); !bytes.Equal(got, want) {
				t.Errorf("a retained item of %d bytes among %d others was overwritten", n, others)
			}
		}
	}
}

// Misusing a handle panics instead of corrupting a shared tree.
func TestMisuseOfHandlesPanics(t *testing.T) {
	for name, misuse := range map[string]func(b Body, log *Log){
		"Body of a borrowed handle": func(b Body, _ *Log) {
			z := SortedSetOf(b.Borrow(), seed)
			z.Body()
		},
		"Share during an edit": func(b Body, log *Log) {
			z := SortedSetOf(b.Edit(log, false), seed)
			b.Tree.Share()
			z.Body()
		},
	} {
		var log Log
		b, _ := numberedSet(100)
		z := SortedSetOf(b.Edit(&log, false), seed)
		b = z.Body()
		func() {
			defer func() {
				if recover() == nil {
					t.Errorf("%s did not panic", name)
				}
			}()
			misuse(b, &log)
		}()
	}
}

func TestLogAccountsForItsRecords(t *testing.T) {
	if size := unsafe.Sizeof(savedSlot{}); size > slotBytes {
		t.Errorf("a savedSlot has %d bytes, but slotBytes is %d", size, slotBytes)
	}
}

func BenchmarkSortedSetEdit(b *testing.B) {
	for _, n := range []int{1000, 100_000, 1_000_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			body, names := numberedSet(n)
			rnd := rand.New(rand.NewPCG(1, 2))
			var log Log
			b.ReportAllocs()
			for b.Loop() {
				log.Reset()
				z := SortedSetOf(body.Edit(&log, false), seed)
				z.Set(Member{names[rnd.IntN(n)], float64(rnd.IntN(n))})
				body = z.Body()
			}
		})
	}
}
