//go:build faults

package store_test

import (
	"math/rand/v2"
	"testing"

	"github.com/holdfast/holdfast/store"
)

// After a bit flip, reads return the corrupt value. The incremental digest is unchanged, but
// recomputing it or rebuilding the store exposes the corruption. Values returned earlier are
// unaffected.
func TestFlipIsDetectedOnlyByRecomputing(t *testing.T) {
	s := filled(t, 10)
	var before []byte
	s.View(1, 0, func(r *store.Reader) { before = r.Find([]byte("key:3")).Value().Bytes() })
	digest := s.Digest()
	if !s.Flip(0, []byte("key:3")) || s.Flip(0, []byte("absent")) {
		t.Fatal("Flip misreports whether the key exists")
	}
	s.View(1, 0, func(r *store.Reader) {
		if got := get(r, "key:3"); got == "value:3" || len(got) != len("value:3") {
			t.Errorf("the flipped value is %q", got)
		}
	})
	if string(before) != "value:3" {
		t.Errorf("a value that was returned before became %q", before)
	}
	audited := s.Freeze()
	if found, err := audited.Recompute(neverStop); err != nil || found == digest || audited.Digest() != digest {
		t.Errorf("recomputed %x, %v; incremental %x", found, err, audited.Digest())
	}
	audited.Release()
	view := s.Freeze()
	defer view.Release()
	if s.Digest() != digest || rebuild(t, view, 2, rand.New(rand.NewPCG(1, 2))).Digest() == digest {
		t.Error("the flip must change the rebuilt store's digest but not the incremental digest")
	}
}
