package store_test

import (
	"fmt"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/store"
)

// Watching an absent key is not affected by the removal of older keys in the same shard. The key
// counts as changed if it was created in the meantime, even if it was later removed.
func TestWatchOfAbsentKeyIgnoresOlderKeys(t *testing.T) {
	const older = 20_000
	name := []byte("absent")
	tests := []struct {
		what  string
		since func(tx *store.Tx)
		want  bool
	}{
		{"nothing", func(*store.Tx) {}, true},
		{"older keys are removed", func(tx *store.Tx) {
			for i := range older {
				tx.Delete(fmt.Append(nil, i))
			}
		}, true},
		{"the database is flushed", func(tx *store.Tx) { tx.Flush(0) }, true},
		{"all are flushed, twice", func(tx *store.Tx) { tx.FlushAll(); tx.FlushAll() }, true},
		{"created", func(tx *store.Tx) { tx.Set(name, text("v"), 0) }, false},
		{"created and removed", func(tx *store.Tx) { tx.Set(name, text("v"), 0); tx.Delete(name) }, false},
		{"created and flushed", func(tx *store.Tx) { tx.Set(name, text("v"), 0); tx.FlushAll(); tx.FlushAll() }, false},
		{"created, removed and flushed", func(tx *store.Tx) { tx.Set(name, text("v"), 0); tx.Delete(name); tx.Flush(0) }, false},
		{"created and databases swapped", func(tx *store.Tx) { tx.Set(name, text("v"), 0); tx.Swap(0, 1) }, false},
		{"created, undone and flushed", func(tx *store.Tx) {
			tx.Begin(0)
			tx.Set(name, text("v"), 0)
			tx.Undo()
			tx.Flush(0)
		}, true},
	}
	for _, tt := range tests {
		s := store.New(2)
		command(s, func(tx *store.Tx) {
			for i := range older {
				tx.Set(fmt.Append(nil, i), text("v"), 0)
			}
		})
		var version uint64
		s.View(1, 0, func(r *store.Reader) { version = r.Version(name) })
		command(s, tt.since)
		s.View(1, 0, func(r *store.Reader) {
			if got := r.Unchanged(name, version); got != tt.want {
				t.Errorf("%s: Unchanged = %v, want %v", tt.what, got, tt.want)
			}
		})
	}
}

// P4: a watched hash changes when a field expires, not only when the field is removed. Replicas and
// local reads do not wait for the removal.
func TestWatchSeesExpiredFieldsBeforeTheirRemoval(t *testing.T) {
	s, key := store.New(1), []byte("k")
	command(s, func(tx *store.Tx) {
		h := tx.Hash(nil)
		for _, expireTime := range []int64{0, 1000, 2000} {
			h.Set(collection.Field{Name: fmt.Append(nil, expireTime), ExpireTime: expireTime})
		}
		tx.Set(key, store.CollectionValue(store.TypeHash, h.Body()), 0)
	})
	for _, tt := range []struct {
		watch, exec int64
		want        bool
	}{{500, 900, true}, {500, 1500, false}, {1500, 1900, true}, {1500, 2500, false}} {
		var version uint64
		s.View(tt.watch, 0, func(r *store.Reader) { version = r.Version(key) })
		s.View(tt.exec, 0, func(r *store.Reader) {
			if got := r.Unchanged(key, version); got != tt.want {
				t.Errorf("from %d to %d ms: Unchanged = %v, want %v", tt.watch, tt.exec, got, tt.want)
			}
		})
	}
}

// watched holds the version that WATCH recorded for a key, and the key's changeMark at that time.
type watched struct {
	db      int
	key     string
	version uint64
	mark    string
}

// checkWatched checks that Unchanged detects every change to a watched key. It then starts watching
// another key.
func (p *pair) checkWatched() {
	for _, w := range p.watch {
		changed, unchanged := p.model.changeMark(w.db, w.key) != w.mark, false
		p.store.View(0, w.db, func(r *store.Reader) { unchanged = r.Unchanged([]byte(w.key), w.version) })
		if changed && unchanged {
			p.t.Fatalf("key %q changed since version %x, but Unchanged returned true", w.key, w.version)
		}
	}
	if len(p.watch) > 20 {
		p.watch = p.watch[10:]
	}
	db, key := p.rnd.IntN(modelDBs), p.randomKey()
	var version uint64
	p.store.View(0, db, func(r *store.Reader) { version = r.Version([]byte(key)) })
	p.watch = append(p.watch, watched{db, key, version, p.model.changeMark(db, key)})
}
