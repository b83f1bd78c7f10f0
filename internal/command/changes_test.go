package command_test

import (
	"fmt"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/dice"
	"github.com/holdfast/holdfast/store"
)

// content is the client-visible state of a key, excluding its idle time.
type content struct {
	typ        store.Type
	hash       uint64
	expireTime int64
}

// allKeys returns the contents of every key in s, as a map keyed by "database/name".
func allKeys(s *store.Store) map[string]content {
	all := map[string]content{}
	for db := range limits.Databases {
		s.View(0, db, func(r *store.Reader) {
			for cursor := uint64(0); ; {
				cursor = r.Scan(cursor, 100, func(e *store.Entry) {
					b := e.Value().Body()
					all[fmt.Sprint(db, "/", e.Key())] = content{e.Value().Type(), b.Hash(0), e.ExpireTime()}
				})
				if cursor == 0 {
					return
				}
			}
		})
	}
	return all
}

// Every change produces an event for the key or a flush event for its database, so an event
// consumer misses nothing.
func TestEveryChangeHasAnEvent(t *testing.T) {
	const steps = 30_000
	d := dice.New(testkit.Seed(t)).All()
	m := newMemory(t, 2)
	before := allKeys(m.store)
	for range steps {
		args := d.Command()
		spec, err := m.table.Lookup(byteArgs(args))
		if err != nil || args[0] == "SELECT" || spec.Do.Check(byteArgs(args)) != nil || spec.Do.Route != command.RouteWrite {
			continue
		}
		m.now += d.Int64N(100_000_000)
		reported, flushed := map[string]bool{}, map[int]bool{}
		for _, e := range m.store.Update(m.now, 7, func(tx *store.Tx) {
			tx.Begin(d.IntN(3))
			spec.Do.Apply(tx, byteArgs(args))
		}) {
			reported[fmt.Sprint(e.DB, "/", e.Key)] = e.Class != store.ClassFlushed
			flushed[e.DB] = flushed[e.DB] || e.Class == store.ClassFlushed
		}
		after := allKeys(m.store)
		for _, one := range []map[string]content{before, after} {
			for key := range one {
				var db int
				if _, err := fmt.Sscanf(key, "%d/", &db); err != nil {
					t.Fatal(err)
				}
				if before[key] != after[key] && !reported[key] && !flushed[db] {
					t.Fatalf("%q changes %s from %+v to %+v without an event", args, key, before[key], after[key])
				}
			}
		}
		before = after
	}
}
