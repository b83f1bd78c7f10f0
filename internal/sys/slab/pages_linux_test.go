//go:build !portable && !race && !poison

package slab_test

import (
	"errors"
	"os"
	"runtime"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/holdfast/holdfast/internal/sys/slab"
	"github.com/holdfast/holdfast/internal/testkit"
)

// pageState asks the kernel about the page that contains an address.
func pageState(t *testing.T, address uintptr) string {
	t.Helper()
	var resident byte
	page := address &^ uintptr(os.Getpagesize()-1)
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, page, 1, uintptr(unsafe.Pointer(&resident)))
	switch {
	case errors.Is(errno, unix.ENOMEM):
		return "unmapped"
	case errno != 0:
		t.Fatal(errno)
	case resident&1 == 0:
		return "released"
	}
	return "resident"
}

func addressOf(a *slab.Arena, o object) uintptr { return uintptr(unsafe.Pointer(&a.Bytes(o.ref)[0])) }

func offHeap() int64 {
	now, _ := slab.OffHeap()
	return now
}

func TestMemoryGoesBackToTheKernel(t *testing.T) {
	a := newArena(t)
	var objects []object
	for range 2000 {
		objects = append(objects, alloc(a, slab.MaxSize, 1))
	}
	address := addressOf(a, objects[0])
	expect := func(state string) {
		t.Helper()
		if got := pageState(t, address); got != state || offHeap() != a.Usage().Resident {
			t.Fatalf("the page is %s, want %s; %d bytes are off the heap, usage is %+v", got, state, offHeap(), a.Usage())
		}
	}
	expect("resident")
	for _, o := range objects[:1000] {
		a.Free(o.ref)
	}
	trim(a)
	expect("released")
	release(a)
	expect("unmapped")
}

func TestUnreachableArenaIsReleased(t *testing.T) {
	if alloc(new(slab.Arena), 100, 1); offHeap() == 0 {
		t.Fatal("no memory is off the heap")
	}
	testkit.Eventually(t, time.Minute, "the arena's memory is released", func() error {
		if runtime.GC(); offHeap() != 0 {
			return errors.New("memory is still off the heap")
		}
		return nil
	})
}

// A size class with few objects counts as the pages that the kernel has backed, not as a slab.
func TestOnlyUsedPagesAreCounted(t *testing.T) {
	a, resident := newArena(t), map[uintptr]bool{}
	for size := 32; size <= slab.MaxSize; size += size / 8 {
		o := alloc(a, size, 1)
		clear(a.Bytes(o.ref))
		pageSize := uintptr(os.Getpagesize())
		for at := range slabSize / pageSize {
			if page := (addressOf(a, o)/pageSize + at) * pageSize; pageState(t, page) == "resident" {
				resident[page] = true
			}
		}
	}
	if want := int64(len(resident) * os.Getpagesize()); a.Usage().Resident != want || offHeap() != want {
		t.Errorf("usage is %+v with %d bytes off the heap, but %d are resident", a.Usage(), offHeap(), want)
	}
}
