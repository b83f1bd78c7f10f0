package importer

import (
	"cmp"
	"errors"

	"github.com/holdfast/holdfast/internal/migrate/psyncclient"
	"github.com/holdfast/holdfast/store"
)

// errGap: the keys here and those that the copy has left out do not fit together.
var errGap = errors.New("some keys are missing that have not changed: all are copied again")

// deleteStale removes the keys that the source does not have. The copy has none of them, so their
// versions are up to before. If one is missing that the copy has left out, nothing is removed.
func (c *copier) deleteStale(before uint64, link *psyncclient.Link) error {
	if link.Omitted() > 0 {
		left := 0
		_ = c.m.older(before, func(db int, key string) error { // fn never fails
			if link.Unchanged(db, key) {
				left++
			}
			return nil
		})
		if left != link.Omitted() {
			return cmp.Or(c.m.change(c.ctx, func(now *store.Import) error { now.Standby.Mark = ""; return nil }), errGap)
		}
	}
	err := c.m.older(before, func(db int, key string) error {
		if link.Unchanged(db, key) {
			return nil
		}
		return c.put(db, [][]byte{[]byte("DEL"), []byte(key)})
	})
	if err != nil {
		return err
	}
	return c.flush()
}

// older calls fn with all keys whose versions are up to before.
func (m *Importer) older(before uint64, fn func(db int, key string) error) error {
	view := m.cfg.Store.Freeze()
	defer view.Release()
	for db := range view.System().Settings.Databases {
		err := view.Each(db, func(rec store.Record) error {
			if rec.Version > before {
				return nil
			}
			return fn(db, rec.Key)
		})
		if err != nil {
			return err
		}
	}
	return nil
}
