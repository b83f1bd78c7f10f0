package store_test

import (
	"fmt"
	"maps"
	"slices"

	"github.com/holdfast/holdfast/store"
)

const modelDBs = 3

// model behaves like a Store but uses plain maps.
type model struct {
	dbs [modelDBs]map[string]modelKey
	// changes counts the modifications to each key that has ever existed, and epochs counts those
	// that affect a whole database. Reader.Unchanged must detect both kinds.
	changes [modelDBs]map[string]int
	epochs  [modelDBs]int
	members map[string]store.Member
	ops     uint64
	events  []store.Event
}

func newModel() *model {
	m := &model{members: map[string]store.Member{}}
	for db := range m.dbs {
		m.dbs[db], m.changes[db] = map[string]modelKey{}, map[string]int{}
	}
	return m
}

func (m *model) clone() *model {
	c := *m
	for db := range m.dbs {
		c.dbs[db], c.changes[db] = maps.Clone(m.dbs[db]), maps.Clone(m.changes[db])
	}
	c.members, c.events = maps.Clone(m.members), slices.Clone(m.events)
	return &c
}

func (m *model) put(db int, key string, k modelKey) {
	m.dbs[db][key] = k
	m.changes[db][key]++
}

func (m *model) remove(db int, key string) bool {
	_, ok := m.dbs[db][key]
	if ok {
		delete(m.dbs[db], key)
		m.changes[db][key]++
	}
	return ok
}

// touch models a lookup inside Update, which removes an expired key or expired fields and records
// the events.
func (m *model) touch(db int, key string, now int64) (modelKey, bool) {
	k, ok := m.dbs[db][key]
	if ok && k.expireTime != 0 && k.expireTime <= now {
		m.remove(db, key)
		m.events = append(m.events, store.Event{Class: store.ClassExpired, Name: "expired", DB: db, Key: key})
		return modelKey{}, false
	}
	if earliest := k.elements.nextExpiry(); earliest == 0 || earliest > now {
		return k, ok
	}
	left, live := k.at(now)
	expired := len(k.elements) - len(left.elements)
	m.events = append(m.events, store.Event{Class: store.ClassHash, Name: "hexpired", DB: db, Key: key, Number: uint64(expired)})
	if live {
		m.put(db, key, left)
		return left, true
	}
	m.remove(db, key)
	m.events = append(m.events, store.Event{Class: store.ClassGeneric, Name: "del", DB: db, Key: key})
	return modelKey{}, false
}

// changeMark returns a token that changes whenever the key or its database does.
func (m *model) changeMark(db int, key string) string {
	return fmt.Sprint(m.changes[db][key], m.epochs[db])
}
