package tracking

import (
	"maps"
	"slices"
	"strings"
)

// Change is one changed key. The database does not matter: as in Redis, clients get the names of
// keys only.
type Change struct {
	Key string
	// Origin is the connection that changed the key; 0 if it is none of this table's, or if the
	// key has expired.
	Origin int64
}

// Changed sends a message to each reader of the keys, and to the connections that have their
// prefixes broadcast. Call it after the changes were made, in their order, from one goroutine at
// a time.
func (t *Table) Changed(changes []Change) {
	var over overflows
	t.mu.Lock()
	for i := range changes {
		t.invalidateLocked(changes[i].Key, changes[i].Origin, &over)
	}
	if len(t.mu.prefixes.members) > 0 {
		t.broadcastLocked(changes, &over)
	}
	t.mu.Unlock()
	over.notify()
}

// Stale sends connection id a message that the keys may have changed. It invalidates a reply that
// was made before the connection tracked.
func (t *Table) Stale(id int64, keys []string) {
	var over overflows
	t.mu.Lock()
	if c := t.mu.clients[id]; c != nil {
		for i := range keys {
			t.sendLocked(c, about(keys[i:i+1]), &over)
		}
	}
	t.mu.Unlock()
	over.notify()
}

// Flushed sends every tracking connection a message that any key may have changed.
func (t *Table) Flushed() {
	var over overflows
	t.mu.Lock()
	for _, c := range t.mu.clients {
		t.sendLocked(c, Message{All: true}, &over)
	}
	t.clearLocked()
	t.mu.Unlock()
	over.notify()
}

// invalidateLocked removes a key from the table and sends a message to its readers. A connection
// with NoLoop that changed the key itself gets none and stays a reader: its cache holds what it
// wrote, which the next change makes stale.
func (t *Table) invalidateLocked(key string, origin int64, over *overflows) {
	r := t.mu.keys[key]
	if r == nil {
		return
	}
	keep := false
	m := about([]string{key})
	r.each(func(id int64) bool {
		c := t.mu.clients[id]
		switch {
		case c == nil || c.options.Broadcast:
		case c.options.NoLoop && id == origin:
			keep = true
		default:
			t.sendLocked(c, m, over)
		}
		return true
	})
	t.mu.items -= r.len()
	t.mu.bytes -= keyOverhead + int64(len(key)) + itemOverhead*int64(r.len())
	delete(t.mu.keys, key)
	if keep {
		t.readLocked(origin, []byte(key))
	}
}

// broadcastLocked sends one message per prefix with the names of the changed keys, sorted and
// without repetition. The state machine waits meanwhile, and there may be very many keys and
// connections: so they share one list, except those with NoLoop that have changed keys themselves.
func (t *Table) broadcastLocked(changes []Change, over *overflows) {
	changes = settled(changes)
	keys, origins := make([]string, len(changes)), map[int64]bool{}
	type group struct{ from, to int } // of keys
	groups := map[string]group{}
	for i, ch := range changes {
		keys[i], origins[ch.Origin] = ch.Key, true
		t.mu.prefixes.of(ch.Key, func(prefix string) {
			g, begun := groups[prefix]
			if !begun {
				g.from = i
			}
			groups[prefix] = group{g.from, i + 1}
		})
	}
	for _, prefix := range slices.Sorted(maps.Keys(groups)) {
		g := groups[prefix]
		all := about(keys[g.from:g.to])
		for id, c := range t.mu.prefixes.members[prefix] {
			m := all
			if c.options.NoLoop && origins[id] {
				m = about(others(changes[g.from:g.to], id))
			}
			if len(m.Keys) > 0 {
				t.sendLocked(c, m, over)
			}
		}
	}
}

// settled are the changes in the order of their keys, one for each. Origin is 0 if several
// connections have changed the key.
func settled(changes []Change) []Change {
	list := slices.Clone(changes)
	slices.SortFunc(list, func(a, b Change) int { return strings.Compare(a.Key, b.Key) })
	kept := list[:0]
	for _, ch := range list {
		last := len(kept) - 1
		switch {
		case last < 0 || kept[last].Key != ch.Key:
			kept = append(kept, ch)
		case kept[last].Origin != ch.Origin:
			kept[last].Origin = 0
		}
	}
	return kept
}

// others are the keys that connection id has not changed alone.
func others(changes []Change, id int64) (keys []string) {
	for i := range changes {
		if changes[i].Origin != id {
			keys = append(keys, changes[i].Key)
		}
	}
	return keys
}

// sendLocked queues a message for c, or for the connection that c redirects its messages to. If
// that one is gone, c gets a message about it.
func (t *Table) sendLocked(c *tracked, m Message, over *overflows) {
	to := c.id
	if c.options.Redirect != 0 {
		to, m.Redirected = c.options.Redirect, true
	}
	inbox := t.mu.inboxes[to]
	if inbox == nil && m.Redirected {
		c.broken = true
		m = Message{Lost: c.options.Redirect}
		inbox = t.mu.inboxes[c.id]
	}
	if inbox != nil && !inbox.enqueueLocked(m) {
		over.add(inbox)
	}
}
