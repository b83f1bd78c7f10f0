package rdb

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/decimal"
)

// A stream value consists of its nodes, its state and its consumer groups; see layouts. A node is a
// base ID followed by a listpack:
//
//	header   live entries, deleted entries, name count, names, 0
//	entry    flags, ID as two differences from the base ID, fields, number of preceding items
//
// The fields are either the values for the header's names, or a count followed by names and values.
// A group lists its pending entries, and each of its consumers then lists the IDs that it owns.
// The IDs that have no consumer come last.

// Flags of an entry in a node.
const (
	entryDeleted   = 1
	entrySameNames = 2
)

// rawIDSize is the size of an ID that is stored as two big-endian integers.
const rawIDSize = 16

// ErrStreamName is returned for a valid stream with a group or consumer name that is too long for
// Holdfast. Its text is a noun phrase, which callers include in their own messages.
var ErrStreamName = fmt.Errorf("stream with a group or consumer name longer than %d bytes", collection.MaxStreamName)

// The costs of loading a stream, in nominal nanoseconds. Each also exceeds the bytes allocated.
const (
	itemWork   = 80   // per item of a node
	byteWork   = 4    // per byte stored
	entryWork  = 700  // per entry stored
	recordWork = 2000 // per record of a group, consumer or pending entry
)

// LoadStream adds the stream in the payload to s, whose last ID must be less than the IDs of the
// payload's entries. The payload's state, groups, consumers and pending entries replace those
// already in s, except that the last ID never decreases. Idempotent producers are dropped.
//
// LoadStream calls spend with the cost of each step, in nominal nanoseconds, before taking it. It
// returns ErrTooLarge if decompression would exceed the budget or an entry's fields exceed maxEntry
// bytes. It may also return ErrFormat, ErrStreamName, or an error from spend. s must not be used
// after an error.
func (r *Reader) LoadStream(s *collection.Stream, maxEntry int64, spend func(work int64) error) error {
	l := streamLoader{Reader: r, to: s, maxEntry: maxEntry, spend: spend}
	return l.load(false, false)
}

// streamLoader validates a stream value and adds it to a collection.Stream.
type streamLoader struct {
	*Reader
	to       *collection.Stream
	maxEntry int64 // size limit for the fields of an entry, in bytes
	spend    func(work int64) error
	// cut, if not nil, is called with the cost of each record before it is added. It may replace
	// *to with an empty stream, and reports whether it did.
	cut func(work int64) bool

	lastID        collection.StreamID // of the last entry
	entries       uint64
	names, fields [][]byte // buffers for a node's header and for an entry

	// context is what the next record belongs to. Each field is nil until it has been read.
	context struct {
		state    *collection.StreamState
		group    *collection.Group
		consumer *collection.Consumer
	}
}

// load reads the payload. continued and more are as in Record.
func (l *streamLoader) load(continued, more bool) error {
	for n := l.count(); n > 0 && !l.failed(); n-- {
		l.readNode()
	}
	if !more && !l.failed() {
		l.readState(continued)
		l.eachName(l.readGroup)
		l.skipProducers()
	}
	l.require(len(l.in.b) == 0)
	l.failed()
	return l.err
}

func (l *streamLoader) require(valid bool) { l.in.bad = l.in.bad || !valid }

// fail stops the loader with err, unless err is nil or the loader has already failed.
func (l *streamLoader) fail(err error) {
	if !l.failed() {
		l.err = err
	}
}

// charge reports whether the loader may take a step with the given cost.
func (l *streamLoader) charge(work int64) bool {
	if !l.failed() {
		l.err = l.spend(work)
	}
	return l.err == nil
}

// beginRecord reports whether the loader may add a record with the given cost.
func (l *streamLoader) beginRecord(work int64) bool {
	if !l.failed() && l.cut != nil && l.cut(work) {
		if l.context.state != nil {
			l.to.SetState(*l.context.state)
		}
		if l.context.group != nil {
			l.to.SetGroup(*l.context.group)
		}
		if l.context.consumer != nil {
			l.to.SetConsumer(l.context.group.Name, *l.context.consumer)
		}
	}
	return l.charge(work)
}

// item reads the next item of a node.
func (l *streamLoader) item(node *cursor) []byte {
	if !l.charge(itemWork) {
		return nil
	}
	text := node.listPackEntry()
	l.require(!node.bad)
	return text
}

func (l *streamLoader) number(node *cursor) int64 {
	n, ok := decimal.Parse(l.item(node))
	l.require(ok)
	return n
}

func (l *streamLoader) readNode() {
	base := cursor{b: l.readString()}
	baseID := base.rawID()
	packed := l.readString()
	l.require(!base.bad && len(base.b) == 0 && isFramed(packed, listPackHead))
	if l.failed() {
		return
	}
	node := &cursor{b: packed[listPackHead : len(packed)-1]}
	live, deleted := l.number(node), l.number(node)
	l.names = l.names[:0]
	for n := l.number(node); n != 0 && !l.failed(); n-- {
		l.names = append(l.names, l.item(node))
	}
	l.require(l.number(node) == 0)
	for len(node.b) > 0 && !l.failed() {
		flags := l.number(node)
		id := collection.StreamID{Ms: baseID.Ms + uint64(l.number(node)), Seq: baseID.Seq + uint64(l.number(node))}
		size := l.readFields(node, flags&entrySameNames != 0)
		if flags&entryDeleted != 0 {
			deleted--
			continue
		}
		live--
		l.addEntry(id, size)
	}
	l.require(live == 0 && deleted == 0)
}

// readFields reads the rest of an entry into l.fields and returns the size of the fields.
func (l *streamLoader) readFields(node *cursor, sameNames bool) (size int64) {
	n, items := int64(len(l.names)), int64(3+len(l.names))
	if !sameNames {
		n = l.number(node)
		items = 4 + 2*n
	}
	l.fields = l.fields[:0]
	for i := int64(0); i < n && !l.failed(); i++ {
		var name []byte
		if sameNames {
			name = l.names[i]
		} else {
			name = l.item(node)
		}
		value := l.item(node)
		l.fields = append(l.fields, name, value)
		size += int64(len(name) + len(value))
	}
	l.require(l.number(node) == items)
	return size
}

func (l *streamLoader) addEntry(id collection.StreamID, size int64) {
	l.require(l.lastID.Less(id))
	if !l.beginRecord(entryWork + byteWork*size) {
		return
	}
	if size > l.maxEntry {
		l.err = ErrTooLarge
		return
	}
	l.require(l.to.Append(id, l.fields))
	l.lastID = id
	l.entries++
}

func (l *streamLoader) readState(continued bool) {
	length := l.in.length()
	state := collection.StreamState{LastID: l.in.id(), EntriesAdded: int64(length)}
	if l.code >= codeStream2 {
		l.in.id() // the first ID, which is redundant
		state.MaxDeletedID, state.EntriesAdded = l.in.id(), int64(min(l.in.length(), math.MaxInt64))
	}
	l.require(length == l.entries || continued && length > l.entries)
	l.require(state.EntriesAdded >= 0 && uint64(state.EntriesAdded) >= length && !state.LastID.Less(l.lastID))
	// The state of a part that precedes the last one describes only the entries of that part.
	state.EntriesAdded = max(state.EntriesAdded, int64(l.to.Len()))
	if last := l.to.State().LastID; state.LastID.Less(last) {
		state.LastID = last
	}
	l.require(l.to.SetState(state))
	l.context.state = &state
}

// eachName reads a list of groups or consumers. It reads the name of each, and calls read for the
// rest. Redis writes the names in ascending order, and requiring that rules out duplicates.
func (l *streamLoader) eachName(read func(name []byte)) {
	var last []byte
	for i := range l.count() {
		name := l.readString()
		l.require(i == 0 || bytes.Compare(last, name) < 0)
		if len(name) > collection.MaxStreamName {
			l.fail(ErrStreamName)
		}
		if l.failed() {
			return
		}
		read(name)
		last = name
	}
}

func (l *streamLoader) readGroup(name []byte) {
	g := collection.Group{Name: name, LastID: l.in.id(), EntriesRead: -1}
	if l.code >= codeStream2 {
		g.EntriesRead = max(-1, int64(l.in.length()))
	}
	l.context.group, l.context.consumer = nil, nil
	if !l.beginRecord(recordWork + byteWork*int64(len(name))) {
		return
	}
	l.context.group = &g
	l.to.SetGroup(g)
	pending := l.readPending()
	l.eachName(func(name []byte) { l.readConsumer(name, pending) })
	if l.context.consumer = nil; l.code >= codeStream5 {
		l.readOwned(pending, recordWork+byteWork*int64(len(name)))
	}
	l.require(!slices.ContainsFunc(pending, func(d delivery) bool { return !d.owned }))
}

// delivery is a pending entry whose consumer may not have been read yet.
type delivery struct {
	id          collection.StreamID
	time, count int64
	owned       bool
}

// readPending reads the pending entries of a group, which are in the order of their IDs.
func (l *streamLoader) readPending() []delivery {
	const minSize = rawIDSize + 8 + 1
	n := l.count()
	if l.require(n <= len(l.in.b)/minSize); !l.charge(itemWork * int64(n)) {
		return nil
	}
	pending := make([]delivery, n)
	for i := range pending {
		pending[i] = delivery{id: l.in.rawID(), time: max(0, int64(l.in.uint64())), count: int64(min(l.in.length(), math.MaxInt64))}
		l.require(i == 0 || pending[i-1].id.Less(pending[i].id))
	}
	return pending
}

func (l *streamLoader) readConsumer(name []byte, pending []delivery) {
	c := collection.Consumer{Name: name, SeenTime: max(0, int64(l.in.uint64()))}
	c.ActiveTime = c.SeenTime // as in Redis, if the payload lacks it
	if l.code >= codeStream3 {
		c.ActiveTime = max(-1, int64(l.in.uint64()))
	}
	work := recordWork + byteWork*int64(len(l.context.group.Name)+len(name))
	l.context.consumer = nil
	if !l.beginRecord(work) {
		return
	}
	l.context.consumer = &c
	l.to.SetConsumer(l.context.group.Name, c)
	l.readOwned(pending, work)
}

// readOwned reads the IDs of the current consumer's pending entries or, if there is no current
// consumer, the IDs of the released entries. work is the cost of a record.
func (l *streamLoader) readOwned(pending []delivery, work int64) {
	for range l.count() {
		id := l.in.rawID()
		i, found := slices.BinarySearchFunc(pending, id, func(d delivery, id collection.StreamID) int { return d.id.Compare(id) })
		if l.require(found && !pending[i].owned); !l.beginRecord(2 * work) { // it is also indexed by consumer
			return
		}
		d := &pending[i]
		d.owned = true
		p := collection.PendingEntry{ID: id, DeliveryTime: collection.Released, DeliveryCount: d.count}
		if c := l.context.consumer; c != nil {
			p.Consumer, p.DeliveryTime = c.Name, d.time
		}
		l.to.SetPending(l.context.group.Name, p)
	}
}

// skipProducers skips the state that Redis 8.6 keeps to deduplicate XADD IDMP commands.
func (l *streamLoader) skipProducers() {
	if l.code < codeStream4 {
		return
	}
	l.in.length() // the retention time
	l.in.length() // the number of messages to remember
	for n := l.count(); n > 0 && l.charge(itemWork); n-- {
		l.readString()
		for n := l.count(); n > 0 && l.charge(itemWork); n-- {
			l.readString()
			l.in.id()
		}
	}
	l.in.length() // two counters
	l.in.length()
}

// id reads an ID that is stored as two lengths.
func (c *cursor) id() collection.StreamID {
	return collection.StreamID{Ms: c.length(), Seq: c.length()}
}

func (c *cursor) rawID() collection.StreamID {
	b := c.take(rawIDSize)
	if b == nil {
		return collection.StreamID{}
	}
	return collection.StreamID{Ms: binary.BigEndian.Uint64(b), Seq: binary.BigEndian.Uint64(b[8:])}
}

// partWork limits the cost of each command that streamCommands produces.
const partWork = byteWork * maxBytes

// streamCommands implements Commands for a stream. No Redis command can add a pending entry whose
// stream entry was deleted, so all parts after the first use Holdfast's RESTORE APPEND.
func (r *Record) streamCommands(in *Reader, maxSize int64, do func(args [][]byte) error) error {
	part, work, started := collection.StreamOf(collection.Body{}, 0), int64(0), r.Continued
	flush := func() error {
		mode := "REPLACE"
		if started {
			mode = "APPEND"
		}
		payload := streamPayload(&part, codeStream3, activeTimeVersion, 0)
		part, work, started = collection.StreamOf(collection.Body{}, 0), 0, true
		return do(r.restore(payload, mode))
	}
	l := streamLoader{Reader: in, to: &part, maxEntry: maxSize}
	l.spend = func(n int64) error {
		work += n
		in.budget = maxSize // the budget is per node, because nodes are not retained
		if len(l.names)+len(l.fields) > maxEntryItems {
			return ErrTooLarge
		}
		return nil
	}
	first := true // a part has at least one record
	l.cut = func(next int64) bool {
		if first || work+next <= partWork {
			first = false
			return false
		}
		l.fail(flush())
		return true
	}
	if err := l.load(r.Continued, r.More); err != nil {
		return err
	}
	return flush()
}

// maxEntryItems bounds the memory for decoding one entry. RESTORE would exceed its work limit with
// half as many names and values.
const maxEntryItems = 4 << 20
