package collection

import (
	"bytes"
	"iter"
	"slices"

	"github.com/holdfast/holdfast/internal/redis/effects"
	"github.com/holdfast/holdfast/internal/sys/codec"
)

// MaxStreamName is the maximum length in bytes of the name of a consumer group or consumer. Each
// pending entry stores both names. The methods of Stream leave it to the caller to check the limit.
const MaxStreamName = 512

// Group is a consumer group of a stream.
type Group struct {
	Name   []byte
	LastID StreamID // the entries after this ID have not been delivered
	// EntriesRead is the number of entries that were ever added up to LastID, or -1 if unknown.
	EntriesRead int64
}

// Consumer is a member of a consumer group. Times are in Unix milliseconds.
type Consumer struct {
	Name       []byte
	SeenTime   int64 // when the consumer last tried to read or claim entries
	ActiveTime int64 // when it last succeeded, or -1 if never
}

// PendingEntry records that an entry was delivered to a consumer and has not been acknowledged. The
// entry itself may have been deleted since.
type PendingEntry struct {
	ID            StreamID
	Consumer      []byte
	DeliveryTime  int64 // of the last delivery, in Unix milliseconds, or Released
	DeliveryCount int64
}

// Released is the DeliveryTime of a pending entry that has no consumer and is waiting to be
// claimed.
const Released = -1

// IsReleased reports whether the entry has no consumer. Its Consumer must then be empty.
func (p PendingEntry) IsReleased() bool { return p.DeliveryTime == Released }

// indexKey returns the key under which the entry is indexed by consumer.
func (p PendingEntry) indexKey(b *keyBuffer, group []byte) []byte {
	if p.IsReleased() {
		return p.ID.encode(b.scope(tagReleased, group))
	}
	return p.ID.encode(b.scope(tagOwned, group, p.Consumer))
}

// The methods that modify groups, consumers and pending entries accept names that alias the stream.

func groupOf(name, value []byte) Group {
	g := Group{Name: name}
	g.EntriesRead, value = decodeInt(value)
	g.LastID, _ = decodeID(value)
	return g
}

// Group returns the group with the given name. The result aliases name, not the stream.
func (s *Stream) Group(name []byte) (g Group, found bool) {
	var b keyBuffer
	_, value, found := s.t.find(append(b.scope(tagGroup), name...))
	if !found {
		return Group{}, false
	}
	g = groupOf(nil, value)
	g.Name = name
	return g, true
}

// GroupCount returns the number of groups.
func (s *Stream) GroupCount() int { return s.t.scopeLen(new(keyBuffer).scope(tagGroup)) }

// Groups iterates over the groups in the order of their names.
func (s *Stream) Groups() iter.Seq[Group] {
	return func(yield func(Group) bool) {
		for name, value := range s.t.records(new(keyBuffer).scope(tagGroup), nil) {
			if !yield(groupOf(name, value)) {
				return
			}
		}
	}
}

// SetGroup adds or updates a group and reports whether it is new.
func (s *Stream) SetGroup(g Group) (added bool) {
	recordGroup(s, g)
	var b keyBuffer
	value := g.LastID.encode(appendInt(make([]byte, 0, 8+maxIDSize), g.EntriesRead))
	return s.t.put(append(b.scope(tagGroup), g.Name...), value)
}

// DeleteGroup removes a group with its consumers and pending entries, and reports whether it
// existed. It takes O(log n) time.
func (s *Stream) DeleteGroup(name []byte) bool {
	var b keyBuffer
	name = slices.Clone(name)
	if !s.t.delete(append(b.scope(tagGroup), name...)) {
		return false
	}
	s.t.record(effects.XGroupDestroy, name)
	s.t.deleteScope(b.scope(tagConsumer, name))
	s.t.deleteScope(b.scope(tagPending, name))
	s.t.deleteScope(b.scope(tagReleased, name))
	// The index has a scope for each consumer. They all sort before the next group's name.
	prefix := b.scope(tagOwned, name)
	from := s.t.position(prefix)
	if to := s.t.position(append(prefix[:len(prefix)-1], 0xff, 0xff)); from < to {
		s.t.splice(from, to, nil)
	}
	return true
}

func consumerOf(name, value []byte) Consumer {
	c := Consumer{Name: name}
	c.SeenTime, value = decodeInt(value)
	c.ActiveTime, _ = decodeInt(value)
	return c
}

// Consumer returns the consumer with the given name. The result aliases name, not the stream.
func (s *Stream) Consumer(group, name []byte) (c Consumer, found bool) {
	var b keyBuffer
	_, value, found := s.t.find(append(b.scope(tagConsumer, group), name...))
	if !found {
		return Consumer{}, false
	}
	c = consumerOf(nil, value)
	c.Name = name
	return c, true
}

// ConsumerCount returns the number of consumers in a group.
func (s *Stream) ConsumerCount(group []byte) int {
	return s.t.scopeLen(new(keyBuffer).scope(tagConsumer, group))
}

// Consumers iterates over the consumers of a group in the order of their names.
func (s *Stream) Consumers(group []byte) iter.Seq[Consumer] {
	return func(yield func(Consumer) bool) {
		for name, value := range s.t.records(new(keyBuffer).scope(tagConsumer, group), nil) {
			if !yield(consumerOf(name, value)) {
				return
			}
		}
	}
}

// SetConsumer adds or updates a consumer and reports whether it is new. The group must exist.
func (s *Stream) SetConsumer(group []byte, c Consumer) (added bool) {
	recordConsumer(s, group, c.Name)
	var b keyBuffer
	value := appendInt(appendInt(make([]byte, 0, 16), c.SeenTime), c.ActiveTime)
	return s.t.put(append(b.scope(tagConsumer, group), c.Name...), value)
}

// DeleteConsumer removes a consumer with its pending entries, and reports whether it existed. It
// takes O(log n) time for each pending entry.
func (s *Stream) DeleteConsumer(group, name []byte) bool {
	var b keyBuffer
	group, name = slices.Clone(group), slices.Clone(name)
	if !s.t.delete(append(b.scope(tagConsumer, group), name...)) {
		return false
	}
	s.t.record(effects.XGroupDelConsumer, group, name)
	for _, id := range slices.Collect(s.OwnedFrom(group, name, StreamID{})) {
		s.t.delete(id.encode(b.scope(tagPending, group)))
	}
	s.t.deleteScope(b.scope(tagOwned, group, name))
	return true
}

func pendingOf(id StreamID, value []byte) PendingEntry {
	p := PendingEntry{ID: id}
	p.DeliveryTime, value = decodeInt(value)
	p.DeliveryCount, p.Consumer = decodeInt(value)
	return p
}

// Pending returns a group's pending entry with the given ID.
func (s *Stream) Pending(group []byte, id StreamID) (p PendingEntry, found bool) {
	var b keyBuffer
	_, value, found := s.t.find(id.encode(b.scope(tagPending, group)))
	if !found {
		return PendingEntry{}, false
	}
	return pendingOf(id, value), true
}

// PendingCount returns the number of a group's pending entries.
func (s *Stream) PendingCount(group []byte) int {
	return s.t.scopeLen(new(keyBuffer).scope(tagPending, group))
}

// PendingFrom iterates in order over a group's pending entries whose IDs are at least from.
func (s *Stream) PendingFrom(group []byte, from StreamID) iter.Seq[PendingEntry] {
	return func(yield func(PendingEntry) bool) {
		for key, value := range s.t.records(new(keyBuffer).scope(tagPending, group), from.encode(nil)) {
			if id, _ := decodeID(key); !yield(pendingOf(id, value)) {
				return
			}
		}
	}
}

// PendingRange returns the least and greatest ID of a group's pending entries. There must be at
// least one.
func (s *Stream) PendingRange(group []byte) (least, greatest StreamID) {
	scope := new(keyBuffer).scope(tagPending, group)
	least, _ = decodeID(records.name(s.t.at(s.t.position(scope)))[len(scope):])
	greatest, _ = decodeID(records.name(s.t.at(s.t.scopeEnd(scope) - 1))[len(scope):])
	return least, greatest
}

// OwnedCount returns the number of a consumer's pending entries.
func (s *Stream) OwnedCount(group, consumer []byte) int {
	return s.t.scopeLen(new(keyBuffer).scope(tagOwned, group, consumer))
}

// Owners iterates over the names of the consumers that have pending entries, with the number of
// those entries. The order is unspecified. It takes O(log n) time per consumer.
func (s *Stream) Owners(group []byte) iter.Seq2[[]byte, int] {
	return func(yield func([]byte, int) bool) {
		var b, owner keyBuffer
		prefix := b.scope(tagOwned, group)
		prefix = prefix[:len(prefix)-1]
		for from := s.t.position(prefix); from < s.t.root.n; {
			rest, inGroup := bytes.CutPrefix(records.name(s.t.at(from)), prefix)
			if !inGroup {
				return
			}
			name := (&codec.Reader{Rest: rest}).Bytes()
			to := s.t.scopeEnd(owner.scope(tagOwned, group, name))
			if !yield(name, to-from) {
				return
			}
			from = to
		}
	}
}

// OwnedFrom iterates in order over the IDs of a consumer's pending entries that are at least from.
func (s *Stream) OwnedFrom(group, consumer []byte, from StreamID) iter.Seq[StreamID] {
	return func(yield func(StreamID) bool) {
		for key := range s.t.records(new(keyBuffer).scope(tagOwned, group, consumer), from.encode(nil)) {
			if id, _ := decodeID(key); !yield(id) {
				return
			}
		}
	}
}

// ReleasedCount returns the number of a group's pending entries that have no consumer.
func (s *Stream) ReleasedCount(group []byte) int {
	return s.t.scopeLen(new(keyBuffer).scope(tagReleased, group))
}

// HasReleased reports whether any group has a pending entry without a consumer.
func (s *Stream) HasReleased() bool { return s.t.position([]byte{tagReleased}) < s.t.root.n }

// SetPending adds or updates a pending entry and reports whether it is new. The group must exist,
// and so must the consumer unless the entry is released.
func (s *Stream) SetPending(group []byte, p PendingEntry) (added bool) {
	recordPending(s, group, p)
	var b, owner, former, v keyBuffer
	key := p.ID.encode(b.scope(tagPending, group))
	value := append(appendInt(appendInt(v[:0], p.DeliveryTime), p.DeliveryCount), p.Consumer...)
	owned := p.indexKey(&owner, group)
	position, old, found := s.t.find(key)
	var formerly []byte
	if found {
		formerly = pendingOf(p.ID, old).indexKey(&former, group)
	}
	s.t.putAt(position, found, key, value)
	if string(owned) != string(formerly) {
		if found {
			s.t.delete(formerly)
		}
		s.t.put(owned, nil)
	}
	return !found
}

// DeletePending removes a pending entry and reports whether it existed.
func (s *Stream) DeletePending(group []byte, id StreamID) bool {
	var b, owner keyBuffer
	position, value, found := s.t.find(id.encode(b.scope(tagPending, group)))
	if found {
		if s.t.edit.recording {
			s.t.record(effects.XAck, group, idArg(id))
		}
		owned := pendingOf(id, value).indexKey(&owner, group)
		s.t.splice(position, position+1, nil)
		s.t.delete(owned)
	}
	return found
}
