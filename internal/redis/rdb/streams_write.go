package rdb

import (
	"encoding/binary"
	"iter"
	"math"

	"github.com/holdfast/holdfast/internal/redis/collection"
)

// StreamPayload returns the payload for a stream. sizeHint is its approximate size in bytes. The
// payload omits the active times of consumers, so that Redis 7.0 can read it, unless the stream
// has released entries, which require Redis 8.8.
func StreamPayload(s *collection.Stream, sizeHint int) []byte {
	return streamPayload(s, codeStream2, librariesVersion, sizeHint)
}

func streamPayload(s *collection.Stream, code byte, version uint16, sizeHint int) []byte {
	w := streamWriter{Writer: &Writer{b: make([]byte, 0, sizeHint), version: version}, code: codeFor(s, code), flush: func() {}}
	w.b = append(w.b, w.code)
	w.write(s)
	return w.Payload()
}

// codeFor returns the preferred type code if it can represent s, or else one that can.
func codeFor(s *collection.Stream, preferred byte) byte {
	if s.HasReleased() {
		return codeStream5
	}
	return preferred
}

// Stream writes a key that holds a stream. expireTime is 0 if the key has no TTL. Reading it
// requires Redis 7.0 or later, which accepts the type code in a file of any version. A stream with
// released entries requires Redis 8.8.
func (f *File) Stream(key []byte, expireTime int64, s *collection.Stream) {
	w := streamWriter{Writer: &f.w, code: codeFor(s, codeStream2), flush: func() { f.flush(flushSize) }}
	if f.w.version >= activeTimeVersion {
		w.code = max(w.code, codeStream3)
	}
	f.writeExpireTime(expireTime)
	f.w.b = append(f.w.b, w.code)
	f.writeString(key)
	w.write(s)
}

// streamWriter encodes a stream value. The result depends only on the stream's logical contents.
type streamWriter struct {
	*Writer
	code  byte
	flush func() // called at intervals; it may empty the Writer's buffer
	node  listPack
	names [][]byte // in the header of the node
}

// Limits on a node, which match Redis's defaults. A larger entry gets a node of its own.
const (
	nodeEntries = 100
	nodeBytes   = 4096
)

// nodes iterates over the stream's entries in batches that fit in a node.
func nodes(s *collection.Stream) iter.Seq[[]collection.StreamEntry] {
	return func(yield func([]collection.StreamEntry) bool) {
		batch, size := make([]collection.StreamEntry, 0, min(s.Len(), nodeEntries)), 0
		for e := range s.From(0) {
			if len(batch) == nodeEntries || len(batch) > 0 && size+e.Size() > nodeBytes {
				if !yield(batch) {
					return
				}
				batch, size = batch[:0], 0
			}
			batch, size = append(batch, e), size+e.Size()
		}
		if len(batch) > 0 {
			yield(batch)
		}
	}
}

func (w *streamWriter) write(s *collection.Stream) {
	n := uint64(0)
	for range nodes(s) {
		n++
	}
	w.length(n)
	for entries := range nodes(s) {
		w.writeNode(entries)
		w.flush()
	}
	state := s.State()
	w.length(uint64(s.Len()))
	w.id(state.LastID)
	w.id(s.FirstID())
	w.id(state.MaxDeletedID)
	w.length(uint64(state.EntriesAdded))
	w.length(uint64(s.GroupCount()))
	for g := range s.Groups() {
		w.writeGroup(s, g)
	}
	if w.code >= codeStream4 {
		// Redis's default limits for idempotent producers, of which there are none.
		for _, n := range []uint64{100, 100, 0, 0, 0} {
			w.length(n)
		}
	}
}

func (w *streamWriter) writeNode(entries []collection.StreamEntry) {
	base, node := entries[0].ID, &w.node
	w.names = w.names[:0]
	for name := range entries[0].Fields() {
		w.names = append(w.names, name)
	}
	node.reset()
	node.addInts(int64(len(entries)), 0, int64(len(w.names)))
	for _, name := range w.names {
		node.addString(name)
	}
	node.addInts(0)
	for i := range entries {
		e := &entries[i]
		ms, seq, same := int64(e.ID.Ms-base.Ms), int64(e.ID.Seq-base.Seq), hasNames(e, w.names)
		before := node.count
		if same {
			node.addInts(entrySameNames, ms, seq)
		} else {
			node.addInts(0, ms, seq, int64(e.Len()))
		}
		for name, value := range e.Fields() {
			if !same {
				node.addString(name)
			}
			node.addString(value)
		}
		node.addInts(int64(node.count - before))
	}
	w.length(rawIDSize)
	w.rawID(base)
	w.writeString(node.finish())
}

func hasNames(e *collection.StreamEntry, names [][]byte) bool {
	for name := range e.Fields() {
		if len(names) == 0 || string(names[0]) != string(name) {
			return false
		}
		names = names[1:]
	}
	return len(names) == 0
}

func (w *streamWriter) writeGroup(s *collection.Stream, g collection.Group) {
	w.writeString(g.Name)
	w.id(g.LastID)
	w.length(uint64(g.EntriesRead))
	w.length(uint64(s.PendingCount(g.Name)))
	for p := range s.PendingFrom(g.Name, collection.StreamID{}) {
		w.rawID(p.ID)
		w.time(max(p.DeliveryTime, 0))
		w.length(uint64(p.DeliveryCount))
		w.flush()
	}
	w.length(uint64(s.ConsumerCount(g.Name)))
	for c := range s.Consumers(g.Name) {
		w.writeString(c.Name)
		if w.time(c.SeenTime); w.code >= codeStream3 {
			w.time(c.ActiveTime)
		}
		w.length(uint64(s.OwnedCount(g.Name, c.Name)))
		for id := range s.OwnedFrom(g.Name, c.Name, collection.StreamID{}) {
			w.rawID(id)
			w.flush()
		}
		w.flush()
	}
	if w.code >= codeStream5 {
		w.writeReleased(s, g.Name)
	}
	w.flush()
}

func (w *streamWriter) writeReleased(s *collection.Stream, group []byte) {
	w.length(uint64(s.ReleasedCount(group)))
	for p := range s.PendingFrom(group, collection.StreamID{}) {
		if p.IsReleased() {
			w.rawID(p.ID)
			w.flush()
		}
	}
}

func (w *Writer) id(id collection.StreamID) {
	w.length(id.Ms)
	w.length(id.Seq)
}

func (w *Writer) rawID(id collection.StreamID) {
	w.b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(w.b, id.Ms), id.Seq)
}

func (w *Writer) time(milli int64) { w.b = binary.LittleEndian.AppendUint64(w.b, uint64(milli)) }

// listPack builds a listpack; see Reader.listPack. reset must be called first.
type listPack struct {
	b     []byte
	count int
}

func (p *listPack) reset() { p.b, p.count = append(p.b[:0], make([]byte, listPackHead)...), 0 }

func (p *listPack) addInts(numbers ...int64) {
	for _, n := range numbers {
		start := len(p.b)
		switch {
		case n >= 0 && n < 1<<7:
			p.b = append(p.b, byte(n))
		case n >= -1<<12 && n < 1<<12:
			p.b = append(p.b, 0xc0|byte(n>>8)&0x1f, byte(n))
		case n == int64(int32(n)):
			p.b = binary.LittleEndian.AppendUint32(append(p.b, 0xf3), uint32(n))
		default:
			p.b = binary.LittleEndian.AppendUint64(append(p.b, 0xf4), uint64(n))
		}
		p.endEntry(start)
	}
}

func (p *listPack) addString(text []byte) {
	start := len(p.b)
	switch n := len(text); {
	case n < 1<<6:
		p.b = append(p.b, 0x80|byte(n))
	case n < 1<<12:
		p.b = append(p.b, 0xe0|byte(n>>8), byte(n))
	default:
		p.b = binary.LittleEndian.AppendUint32(append(p.b, 0xf0), uint32(n))
	}
	p.b = append(p.b, text...)
	p.endEntry(start)
}

// endEntry appends the trailer of the entry that begins at start, as Redis 7 would.
func (p *listPack) endEntry(start int) {
	n := len(p.b) - start
	size, padded := backLength(n)
	if padded {
		size++
	}
	p.b = append(p.b, byte(n>>(7*(size-1))))
	for ; size > 1; size-- {
		p.b = append(p.b, 0x80|byte(n>>(7*(size-2))))
	}
	p.count++
}

// finish returns the listpack, which is valid until the next reset.
func (p *listPack) finish() []byte {
	p.b = append(p.b, 0xff)
	binary.LittleEndian.PutUint32(p.b, uint32(len(p.b)))
	binary.LittleEndian.PutUint16(p.b[4:], uint16(min(p.count, math.MaxUint16)))
	return p.b
}
