//go:build race || poison

package slab_test

import (
	"bytes"
	"testing"
)

func TestFreeOverwritesSlot(t *testing.T) {
	a := newArena(t)
	o := alloc(a, 100, 7)
	stale := a.Bytes(o.ref)
	if a.Free(o.ref); bytes.IndexByte(stale, 7) >= 0 {
		t.Errorf("a freed slot holds %x", stale)
	}
}
