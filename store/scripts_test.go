package store_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/store"
)

func useScripts(s *store.Store, names ...string) {
	s.Update(1, 1, func(tx *store.Tx) {
		tx.Begin(0)
		for _, name := range names {
			tx.UseScript(name, "return '"+name+"'")
		}
	})
}

func scriptsOf(s *store.Store) (all *store.Scripts) {
	s.View(1, 0, func(r *store.Reader) { all = r.Scripts() })
	return all
}

func number(i int) string { return fmt.Sprintf("%040d", i) }

// The 500 most recent EVAL scripts are retained, and a script in regular use is never evicted.
func TestRecentScriptsAreRetained(t *testing.T) {
	s := store.New(1)
	for i := range 2000 {
		useScripts(s, number(i))
		if i%100 == 0 {
			useScripts(s, "hot")
		}
	}
	known := scriptsOf(s)
	if n := known.Len(store.ScriptRecent); n != store.MaxRecentScripts {
		t.Errorf("%d scripts retained", n)
	}
	for name, want := range map[string]bool{"hot": true, number(1999): true, number(1600): true, number(1400): false, number(0): false} {
		if _, found := known.Get(store.ScriptRecent, name); found != want {
			t.Errorf("script %s: cached = %v, want %v", name, found, want)
		}
	}
}

// The memory used by stored scripts is bounded, regardless of their number and size.
func TestScriptMemoryIsLimited(t *testing.T) {
	s := store.New(1)
	const large = store.MaxScriptBytes / 4
	s.Update(1, 1, func(tx *store.Tx) {
		for i := range 10 {
			text := strings.Repeat("x", large)
			if fits := tx.PutScript(store.ScriptLoaded, number(i), text); fits != (i < 3) {
				t.Errorf("PutScript(script %d) = %v, want true only for the first three", i, fits)
			}
			tx.UseScript(number(i), text)
		}
		tx.UseScript("too large", strings.Repeat("x", store.MaxScriptBytes))
	})
	known := scriptsOf(s)
	if loaded, recent := known.Len(store.ScriptLoaded), known.Len(store.ScriptRecent); loaded != 3 || recent != 3 {
		t.Errorf("%d loaded and %d recent scripts", loaded, recent)
	}
	if _, found := known.Get(store.ScriptRecent, number(9)); !found {
		t.Error("the most recent script is missing")
	}
}

// Every change to the scripts can be undone. A store loaded with the same scripts has the same
// digest as the original, even after both have run more scripts.
func TestScriptsAreUndoneAndRestored(t *testing.T) {
	s := store.New(1)
	useScripts(s, "a", "b")
	before := s.Digest()
	s.Update(1, 1, func(tx *store.Tx) {
		tx.Begin(0)
		tx.PutScript(store.ScriptLibrary, "lib", "code")
		tx.PutScript(store.ScriptFunction, "f", "lib")
		tx.UseScript("c", "return 'c'")
		if tx.DropLibrary("none") || !tx.DropLibrary("lib") {
			t.Error("DropLibrary misreports whether the library existed")
		}
		tx.DropScripts(store.ScriptRecent)
		tx.Undo()
	})
	if s.Digest() != before {
		t.Error("the digest changed despite Undo")
	}
	s.Update(1, 1, func(tx *store.Tx) {
		tx.PutScript(store.ScriptLibrary, "lib", "code")
		tx.PutScript(store.ScriptLoaded, "b", "return 1")
	})
	frozen := s.Freeze()
	defer frozen.Release()
	if found, err := frozen.Recompute(func() error { return nil }); err != nil || found != s.Digest() {
		t.Errorf("recomputed digest %x, want %x: %v", found, s.Digest(), err)
	}
	built := store.New(1)
	built.LoadSystem(frozen.System())
	if err := built.LoadScripts(slices.Collect(frozen.System().Scripts.Each())); err != nil {
		t.Fatal(err)
	}
	for _, x := range []*store.Store{s, built} {
		useScripts(x, "c", "a")
	}
	if s.Digest() != built.Digest() {
		t.Error("the restored store diverged from the original")
	}
}
