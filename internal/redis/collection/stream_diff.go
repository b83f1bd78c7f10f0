package collection

import "bytes"

// StreamDiff is the difference between two versions of a stream, except for their StreamState and
// their consumer timestamps. Its names alias the streams.
type StreamDiff struct {
	Trimmed bool       // the entries that precede the new version's first entry were removed
	Deleted []StreamID // the other removed entries, in order
	Added   int        // number of new entries, all of which follow the old version's last ID

	Groups        []Group // new and changed groups
	RemovedGroups [][]byte

	// The remaining fields are ordered by group, and omit the items of removed groups and
	// consumers.

	Consumers, RemovedConsumers []InGroup[[]byte]       // names of new and removed consumers
	Pending                     []InGroup[PendingEntry] // new and changed pending entries
	Acknowledged                []InGroup[StreamID]     // removed pending entries
}

// InGroup is an item that belongs to a consumer group.
type InGroup[T any] struct {
	Group []byte
	Item  T
}

// StreamChanges compares an old and a new version of a stream. Both must have the same seed, and
// before must be a sharing handle. The cost does not depend on the number of trimmed entries. ok is
// false if the new version's entries cannot result from removing and appending entries, and may
// also be false if the versions are unrelated.
func StreamChanges(before, after *Stream) (d StreamDiff, ok bool) {
	if !bytes.HasPrefix(after.templates(), before.templates()) { // equal records could differ in meaning
		return d, false
	}
	trimmed := before.len
	if after.len > 0 {
		trimmed, _ = before.Search(after.FirstID())
	}
	rest := StreamOf(before.Body(), before.t.seed)
	rest.Delete(0, trimmed)
	rest.Body() // completes the deletion
	d.Trimmed, ok = trimmed > 0, true
	differences(&rest.t, &after.t, rest.t.compareElements, func(old, now []byte) {
		either := now
		if now == nil {
			either = old
		}
		key, value := splitRecord(either)
		if key[0] >= tagState {
			d.addRecord(after, key, value, old != nil, now != nil)
			return
		}
		switch id, _ := decodeID(key); {
		case now == nil:
			d.Deleted = append(d.Deleted, id)
		case before.state.LastID.Less(id):
			d.Added++
		default:
			ok = false
		}
	})
	return d, ok
}

// addRecord adds a record other than an entry. existed and exists report whether the old and the
// new version contain it.
func (d *StreamDiff) addRecord(after *Stream, key, value []byte, existed, exists bool) {
	switch tag := key[0]; {
	case tag == tagGroup && exists:
		d.Groups = append(d.Groups, groupOf(key[2:], value))
	case tag == tagGroup:
		d.RemovedGroups = append(d.RemovedGroups, key[2:])
	case tag == tagConsumer && existed != exists:
		group, name := first(key[1:])
		if c := (InGroup[[]byte]{group, name[1:]}); exists {
			d.Consumers = append(d.Consumers, c)
		} else if _, found := after.Group(group); found {
			d.RemovedConsumers = append(d.RemovedConsumers, c)
		}
	case tag == tagPending:
		group, rest := first(key[1:])
		id, _ := decodeID(rest[1:])
		if p := pendingOf(id, value); exists {
			d.Pending = append(d.Pending, InGroup[PendingEntry]{group, p})
		} else if after.hasOwnerOf(group, p) {
			d.Acknowledged = append(d.Acknowledged, InGroup[StreamID]{group, id})
		}
	}
}

// hasOwnerOf reports whether the consumer of p exists, or its group if p is released.
func (s *Stream) hasOwnerOf(group []byte, p PendingEntry) (found bool) {
	if p.IsReleased() {
		_, found = s.Group(group)
	} else {
		_, found = s.Consumer(group, p.Consumer)
	}
	return found
}
