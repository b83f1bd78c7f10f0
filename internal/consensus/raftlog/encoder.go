package raftlog

import (
	"bytes"
	"fmt"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/types"
)

// encoder encodes entries for the write-ahead log. raft-wal v0.4.2 would encode each one into new
// memory, which is garbage a moment later: as much as all the data. So raft-wal gets the numbers of the
// entries only, and the newest segment gets the whole ones from memory that is used again. It is for
// one append at a time.
type encoder struct {
	codec wal.BinaryCodec
	whole []*raft.Log // of the append under way
	bare  []*raft.Log // with their numbers
	buf   bytes.Buffer
}

// maxHead is more than an encoded entry takes beside its data and extensions.
const maxHead = 64

// take keeps entries for the append that follows, and returns what raft-wal gets instead.
func (e *encoder) take(entries []*raft.Log) []*raft.Log {
	e.whole = entries
	for len(e.bare) < len(entries) {
		e.bare = append(e.bare, new(raft.Log))
	}
	for i, x := range entries {
		e.bare[i].Index = x.Index
	}
	return e.bare[:len(entries)]
}

// encode fills in the entries that were taken. They stay valid until done.
func (e *encoder) encode(list []types.LogEntry) error {
	if len(list) != len(e.whole) { // bare entries must never be written
		return fmt.Errorf("raft-wal appends %d entries instead of %d", len(list), len(e.whole))
	}
	size := 0
	for _, x := range e.whole {
		size += len(x.Data) + len(x.Extensions) + maxHead
	}
	e.buf.Grow(size)
	for i, x := range e.whole {
		from := e.buf.Len()
		if err := e.codec.Encode(x, &e.buf); err != nil {
			return err
		}
		list[i].Data = e.buf.Bytes()[from:]
	}
	return nil
}

// done forgets the entries.
func (e *encoder) done() {
	e.whole = nil
	if e.buf.Reset(); e.buf.Cap() > keptBuffer {
		*e = encoder{} // many small entries make bare large, too
	}
}

// tail is the newest segment.
type tail struct {
	types.SegmentWriter
	entries *encoder
}

// Append writes the entries that the encoder has taken. list has their numbers.
func (t tail) Append(list []types.LogEntry) error {
	if err := t.entries.encode(list); err != nil {
		return err
	}
	return t.SegmentWriter.Append(list)
}
