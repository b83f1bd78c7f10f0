package collection

import (
	"cmp"
	"encoding/binary"
	"iter"
	"slices"

	"github.com/holdfast/holdfast/internal/sys/codec"
)

// Stream is a sequence of entries in the order of their IDs, together with its consumer groups. It
// provides storage only; the caller implements the semantics of the stream commands. The zero
// Stream must not be used.
//
// The Len of a stream's Body is the number of internal records. It is positive even if the stream
// has no entries.
type Stream struct {
	t     tree
	len   int      // number of entries
	top   StreamID // ID of the last entry, or 0-0 if there is none
	state StreamState
	// replayed is the state in which the recorded commands leave a replica.
	replayed StreamState

	record    stateRecord // as stored in the tree
	hasRecord bool        // false until a new stream's Body method is called
}

// stateRecord is a StreamState without the parts that follow from the entries, so appending an
// entry usually leaves it unchanged.
type stateRecord struct {
	removed      int64    // entries added minus entries present
	lastID       StreamID // 0-0 if it is the ID of the last entry
	maxDeletedID StreamID
}

// StreamState is the metadata of a stream, which also accounts for removed entries.
type StreamState struct {
	LastID       StreamID // not less than the ID of any entry
	MaxDeletedID StreamID // greatest ID that was deleted individually, as opposed to trimmed
	EntriesAdded int64
}

// StreamOf returns a handle to the stream stored in b.
func StreamOf(b Body, seed uint64) Stream {
	s := Stream{t: open(b, records, seed)}
	var value []byte
	if s.len, value, s.hasRecord = s.t.find([]byte{tagState}); !s.hasRecord {
		return s
	}
	r := &s.record
	r.removed, value = decodeInt(value)
	r.lastID, value = decodeID(value)
	r.maxDeletedID, _ = decodeID(value)
	s.findTop()
	s.state = StreamState{LastID: cmp.Or(r.lastID, s.top), MaxDeletedID: r.maxDeletedID, EntriesAdded: r.removed + int64(s.len)}
	s.replayed = s.state
	return s
}

func (s *Stream) findTop() {
	if s.top = (StreamID{}); s.len > 0 {
		s.top = s.IDAt(s.len - 1)
	}
}

// Body completes the pending changes and returns the result.
func (s *Stream) Body() Body {
	recordState(s)
	r := stateRecord{removed: s.state.EntriesAdded - int64(s.len), maxDeletedID: s.state.MaxDeletedID}
	if s.state.LastID != s.top {
		r.lastID = s.state.LastID
	}
	if r != s.record || !s.hasRecord {
		value := appendInt(make([]byte, 0, 8+2*maxIDSize), r.removed)
		s.t.putAt(s.len, s.hasRecord, []byte{tagState}, r.maxDeletedID.encode(r.lastID.encode(value)))
		s.record, s.hasRecord = r, true
	}
	return s.t.body()
}

// State returns the stream's state.
func (s *Stream) State() StreamState { return s.state }

// SetState sets the stream's state. It returns false and changes nothing if the last ID is less
// than the ID of an entry, or if the stream has more entries than were added.
func (s *Stream) SetState(state StreamState) bool {
	if state.EntriesAdded < int64(s.len) || state.LastID.Less(s.top) {
		return false
	}
	s.state = state
	return true
}

// Len returns the number of entries.
func (s *Stream) Len() int { return s.len }

// Search returns the index of the first entry whose ID is at least id, or Len() if there is none.
// found reports whether that entry has the given ID.
func (s *Stream) Search(id StreamID) (i int, found bool) {
	i, _, found = s.t.find(id.encode(make([]byte, 0, maxIDSize)))
	return i, found
}

// SearchAfter returns the index of the first entry whose ID is greater than id, or Len() if there
// is none.
func (s *Stream) SearchAfter(id StreamID) int {
	if !id.Less(s.top) {
		return s.len
	}
	i, found := s.Search(id)
	if found {
		i++
	}
	return i
}

// IDAt returns the ID of the entry at index i, where 0 <= i < Len().
func (s *Stream) IDAt(i int) StreamID {
	id, _ := decodeID(records.name(s.t.at(i)))
	return id
}

// StoredSize returns the size in bytes of the entries in [from, to), without the field names that
// they share. It takes O(log n) time and does not depend on block boundaries.
func (s *Stream) StoredSize(from, to int) int { return s.t.bytesBefore(to) - s.t.bytesBefore(from) }

// FirstID returns the ID of the first entry, or 0-0 if there is none.
func (s *Stream) FirstID() StreamID {
	if s.len == 0 {
		return StreamID{}
	}
	return s.IDAt(0)
}

// At returns the entry at index i, where 0 <= i < Len().
func (s *Stream) At(i int) StreamEntry { return entryOf(s.t.at(i), s.templates()) }

// From iterates forward over the entries from index i.
func (s *Stream) From(i int) iter.Seq[StreamEntry] {
	return func(yield func(StreamEntry) bool) {
		templates, left := s.templates(), s.len-i
		s.t.root.forward(i, func(elem []byte) bool {
			left--
			return left >= 0 && yield(entryOf(elem, templates))
		})
	}
}

// Back iterates backward over the entries from index i, where i < Len().
func (s *Stream) Back(i int) iter.Seq[StreamEntry] {
	return func(yield func(StreamEntry) bool) {
		if templates := s.templates(); i >= 0 {
			s.t.root.backward(i, func(elem []byte) bool { return yield(entryOf(elem, templates)) })
		}
	}
}

// Append adds an entry with copies of the given fields, which are alternating names and values. It
// makes id the last ID and counts the entry as added. It returns false and changes nothing unless
// id is greater than the last ID and there is at least one field.
func (s *Stream) Append(id StreamID, fields [][]byte) bool {
	if !s.state.LastID.Less(id) || len(fields) == 0 || len(fields)%2 != 0 {
		return false
	}
	recordAppend(s, id, fields)
	template := s.addTemplate(fields, 2)
	from, step, size := 0, 1, 1+binary.MaxVarintLen32
	if template != 0 {
		from, step = 1, 2
	}
	for i := from; i < len(fields); i += step {
		size += (&element{fields[i]}).packedSize()
	}
	var buf [512]byte
	value := append(slices.Grow(buf[:0], size), template)
	if template == 0 {
		value = binary.AppendUvarint(value, uint64(len(fields)/2))
	}
	for i := from; i < len(fields); i += step {
		value = codec.AppendBytes(value, fields[i])
	}
	s.t.putAt(s.len, false, id.encode(make([]byte, 0, maxIDSize)), value)
	s.len++
	// The counter saturates, because XSETID can set it to any value.
	s.top, s.state.LastID, s.state.EntriesAdded = id, id, max(s.state.EntriesAdded+1, s.state.EntriesAdded)
	return true
}

// Delete removes the entries in [from, to) and leaves the state unchanged. It takes O(log n) time
// regardless of how many it removes.
func (s *Stream) Delete(from, to int) {
	if from < to {
		recordDelete(s, from, to)
		s.t.splice(from, to, nil)
		if s.len -= to - from; from == s.len {
			s.findTop()
		}
	}
}

// Most streams reuse a few lists of field names. A stream therefore stores the first lists that it
// sees as templates, and an entry that matches a template stores only its values. Templates are
// never changed or removed.
const (
	maxTemplates     = 32
	maxTemplateSize  = 512  // in bytes
	maxTemplateBytes = 2048 // for all templates of a stream
)

// templates returns the stream's templates as a block, each of whose elements is a block of names.
func (s *Stream) templates() []byte {
	position := s.len
	if s.hasRecord {
		position++
	}
	if position < s.t.root.n {
		if key, value := splitRecord(s.t.at(position)); key[0] == tagTemplates {
			return value
		}
	}
	return nil
}

// Templates iterates over the lists of field names that the stream stores only once. They affect
// its Size and Hash, but nothing else. To reproduce both, pass each list to AddTemplate before
// appending the entries to a new stream.
func (s *Stream) Templates() iter.Seq[[][]byte] {
	return func(yield func([][]byte) bool) {
		for template := range elementsOf(s.templates()) {
			if !yield(slices.Collect(elementsOf(template))) {
				return
			}
		}
	}
}

// AddTemplate adds a list of field names as a template, and reports whether there was room for it.
func (s *Stream) AddTemplate(names [][]byte) bool {
	s.t.stopRecording()
	return len(names) > 0 && s.addTemplate(names, 1) != 0
}

// addTemplate returns the number of the template that consists of every step-th string, and adds
// the template if necessary. Numbers start at 1. The result is 0 if there is no room.
func (s *Stream) addTemplate(strings [][]byte, step int) (number byte) {
	names := make([]byte, 0, 256)
	for i := 0; i < len(strings); i += step {
		if len(names)+len(strings[i]) >= maxTemplateSize {
			return 0
		}
		names = codec.AppendBytes(names, strings[i])
	}
	all := s.templates()
	for template := range elementsOf(all) {
		if number++; string(template) == string(names) {
			return number
		}
	}
	if number == maxTemplates || len(all)+len(names)+binary.MaxVarintLen16 > maxTemplateBytes {
		return 0
	}
	s.t.put([]byte{tagTemplates}, codec.AppendBytes(slices.Clone(all), names))
	return number + 1
}

func elementsOf(block []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for rest := block; len(rest) > 0; {
			var elem []byte
			if elem, rest = first(rest); !yield(elem) {
				return
			}
		}
	}
}

// StreamEntry is an entry of a stream. Like a slice returned by a handle, it aliases the stream.
type StreamEntry struct {
	ID StreamID
	// data is a block of values if the entry has a template, and of names and values otherwise.
	template, data []byte
	fields         int // number of fields, unless the entry has a template
}

func entryOf(elem, templates []byte) StreamEntry {
	key, value := splitRecord(elem)
	e := StreamEntry{data: value[1:]}
	e.ID, _ = decodeID(key)
	if value[0] == 0 {
		n, size := binary.Uvarint(e.data)
		e.fields, e.data = int(n), e.data[size:]
	}
	for range value[0] {
		e.template, templates = first(templates)
	}
	return e
}

// Size returns the total size in bytes of the entry's names and values, including a length prefix
// for each. It takes constant time.
func (e *StreamEntry) Size() int { return len(e.template) + len(e.data) }

// TemplateSize returns the part of Size that the entry shares with others.
func (e *StreamEntry) TemplateSize() int { return len(e.template) }

// Len returns the number of fields. It takes constant time, apart from reading a template.
func (e *StreamEntry) Len() int {
	n := e.fields
	for at := 0; at < len(e.template); at = after(e.template, at) {
		n++
	}
	return n
}

// Fields iterates over the names and values of the fields, in the order in which they were given.
func (e *StreamEntry) Fields() iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		for names, data := e.template, e.data; len(data) > 0; {
			var name, value []byte
			if e.template == nil {
				name, data = first(data)
			} else {
				name, names = first(names)
			}
			if value, data = first(data); !yield(name, value) {
				return
			}
		}
	}
}

// Retain returns an equal entry that no later change to the stream affects; see the function
// Retain.
func (e *StreamEntry) Retain() StreamEntry {
	if len(e.data) > MaxRetainCopy {
		return StreamEntry{ID: e.ID, template: slices.Clone(e.template), data: e.data, fields: e.fields}
	}
	both := slices.Concat(e.template, e.data)
	retained := StreamEntry{ID: e.ID, data: both[len(e.template):], fields: e.fields}
	if e.template != nil {
		retained.template = both[:len(e.template)]
	}
	return retained
}
