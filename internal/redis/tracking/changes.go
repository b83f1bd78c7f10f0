package tracking

import (
	"maps"
	"slices"
	"strings"
)

// Change identifies a modified key. It has no database number because, as in Redis, invalidation
// messages contain only key names.
type Change struct {
	Key string
	// Origin is the ID of the connection that modified the key. It is 0 if the key expired or the
	// connection is not on this server.
	Origin int64
}

// Changed sends invalidations to the keys' readers and to broadcast clients with a matching prefix.
// It must be called after the changes have been applied, in the order in which they were applied,
// and from one goroutine at a time.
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

// Stale sends the given connection an invalidation for each key. It is used for replies that were
// computed before the connection enabled tracking.
func (t *Table) Stale(id int64, keys []string) {
	var over overflows
	t.mu.Lock()
	if c := t.mu.clients[id]; c != nil {
		for i := range keys {
			t.sendLocked(c, newMessage(keys[i:i+1]), &over)
		}
	}
	t.mu.Unlock()
	over.notify()
}

// Flushed invalidates all keys for every tracking connection.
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

// invalidateLocked removes a key from the table and notifies its readers. A NoLoop connection that
// made the change is not notified. That connection remains a reader, because it caches the value it
// wrote and must be notified of the next change.
func (t *Table) invalidateLocked(key string, origin int64, over *overflows) {
	r := t.mu.keys[key]
	if r == nil {
		return
	}
	keep := false
	m := newMessage([]string{key})
	r.each(func(id int64) {
		c := t.mu.clients[id]
		switch {
		case c == nil || c.options.Broadcast:
		case c.options.NoLoop && id == origin:
			keep = true
		default:
			t.sendLocked(c, m, over)
		}
	})
	t.mu.items -= r.len()
	t.mu.bytes -= keyOverhead + int64(len(key)) + itemOverhead*int64(r.len())
	delete(t.mu.keys, key)
	if keep {
		t.readLocked(origin, []byte(key))
	}
}

// broadcastLocked sends one message per prefix, with the changed keys sorted and deduplicated.
// Because it blocks the state machine and may involve many keys and connections, all connections
// share one key slice. Only a NoLoop connection that made some of the changes gets a separate
// slice.
func (t *Table) broadcastLocked(changes []Change, over *overflows) {
	changes = coalesce(changes)
	keys, origins := make([]string, len(changes)), map[int64]bool{}
	type group struct{ from, to int } // index range within the keys slice
	groups := map[string]group{}
	for i, ch := range changes {
		keys[i], origins[ch.Origin] = ch.Key, true
		t.mu.prefixes.match(ch.Key, func(prefix string) {
			g, seen := groups[prefix]
			if !seen {
				g.from = i
			}
			groups[prefix] = group{g.from, i + 1}
		})
	}
	for _, prefix := range slices.Sorted(maps.Keys(groups)) {
		g := groups[prefix]
		all := newMessage(keys[g.from:g.to])
		for id, c := range t.mu.prefixes.members[prefix] {
			m := all
			if c.options.NoLoop && origins[id] {
				m = newMessage(changedByOthers(changes[g.from:g.to], id))
			}
			if len(m.Keys) > 0 {
				t.sendLocked(c, m, over)
			}
		}
	}
}

// coalesce returns one change per key, sorted by key. If several connections changed a key, the
// Origin of its change is 0.
func coalesce(changes []Change) []Change {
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

// changedByOthers returns the changed keys, omitting those that were changed only by the given
// connection.
func changedByOthers(changes []Change, id int64) (keys []string) {
	for i := range changes {
		if changes[i].Origin != id {
			keys = append(keys, changes[i].Key)
		}
	}
	return keys
}

// sendLocked queues a message for c or its redirect target. If the target is gone, c is notified
// that the redirection is broken.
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
