package slab_test

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/holdfast/holdfast/internal/sys/slab"
)

const slabSize = 128 << 10

func newArena(t *testing.T) *slab.Arena {
	t.Helper()
	a := new(slab.Arena)
	t.Cleanup(func() { release(a) })
	return a
}

func release(a *slab.Arena) {
	for a.Release() {
	}
}

func trim(a *slab.Arena) {
	for a.Trim() {
	}
}

// object is an allocated slot that is filled with one byte.
type object struct {
	ref  slab.Ref
	size int
	fill byte
}

func alloc(a *slab.Arena, size int, fill byte) object {
	o := object{ref: a.Alloc(size), size: size, fill: fill}
	copy(a.Bytes(o.ref), bytes.Repeat([]byte{fill}, size))
	return o
}

func check(t *testing.T, a *slab.Arena, objects []object) {
	t.Helper()
	var allocated int64
	for _, o := range objects {
		slot := a.Bytes(o.ref)
		if allocated += int64(len(slot)); bytes.Count(slot[:o.size], []byte{o.fill}) != o.size {
			t.Fatalf("slot %x of %d bytes was overwritten", o.ref, o.size)
		}
	}
	if u := a.Usage(); u.Allocated != allocated || u.Active < allocated || u.Resident < u.Active {
		t.Fatalf("usage is %+v with %d bytes allocated", u, allocated)
	}
}

// Slots keep their contents while others are allocated, freed, moved and trimmed, and a completed
// compaction leaves less than one slab of free slots per size.
func TestArenaMatchesModel(t *testing.T) {
	sizes := []int{1, 33, 100, 512, 3000, slab.MaxSize}
	a, rnd := newArena(t), rand.New(rand.NewPCG(1, 2))
	var objects []object
	churn := func(steps, allocPercent int) {
		for range steps {
			if len(objects) == 0 || rnd.IntN(100) < allocPercent {
				objects = append(objects, alloc(a, sizes[rnd.IntN(len(sizes))], byte(rnd.Uint32())))
				continue
			}
			i, last := rnd.IntN(len(objects)), len(objects)-1
			a.Free(objects[i].ref)
			objects[i], objects = objects[last], objects[:last]
		}
	}
	for round := range 10 {
		churn(20_000, 80)
		churn(15_000, 15)
		before, reclaimable := a.Usage().Active, a.Reclaimable()
		a.Drain()
		if round%2 == 0 {
			churn(2000, 50)
		}
		for i, o := range objects {
			if a.Draining(o.ref) {
				objects[i].ref = a.Move(o.ref)
			}
		}
		trim(a)
		check(t, a, objects)
		u := a.Usage()
		if round%2 == 1 && (reclaimable == 0 || u.Resident > before-reclaimable+int64(len(sizes))*slabSize || a.Reclaimable() != 0) {
			t.Fatalf("usage is %+v after reclaiming %d of %d bytes, and %d more are reclaimable", u, reclaimable, before, a.Reclaimable())
		}
	}
	churn(len(objects), 0)
	if trim(a); a.Usage() != (slab.Usage{}) {
		t.Errorf("an empty arena uses %+v", a.Usage())
	}
}

// Rounding, including the unused end of the slab, wastes at most a sixth of any larger size.
func TestEverySizeFitsWithLittleWaste(t *testing.T) {
	a := newArena(t)
	for size := 1; size <= slab.MaxSize; size++ {
		ref := a.Alloc(size)
		got := len(a.Bytes(ref))
		if share := slabSize / (slabSize / got); got < size || got%8 != 0 || share > max(size+size/6, size+8, 32) {
			t.Fatalf("a request for %d bytes got %d, and uses %d of its slab", size, got, share)
		}
		a.Free(ref)
	}
}

func TestFreedSlotCannotBeUsed(t *testing.T) {
	a := newArena(t)
	alloc(a, 100, 1)
	inUsedSlab, inReleasedSlab := a.Alloc(100), a.Alloc(1000)
	a.Free(inUsedSlab)
	a.Free(inReleasedSlab)
	trim(a)
	for _, ref := range []slab.Ref{inUsedSlab, inReleasedSlab, 0} {
		for name, use := range map[string]func(){
			"Bytes":  func() { a.Bytes(ref) },
			"Header": func() { slab.Header[uint64](a, ref) },
			"Free":   func() { a.Free(ref) },
			"Move":   func() { a.Move(ref) },
		} {
			if !panics(use) {
				t.Errorf("%s(%x) did not panic", name, ref)
			}
		}
	}
	if !panics(func() { slab.Header[[33]byte](a, a.Alloc(1)) }) {
		t.Error("Header returned more than the slot")
	}
}

func panics(fn func()) (did bool) {
	defer func() { did = recover() != nil }()
	fn()
	return false
}
