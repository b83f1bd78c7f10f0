package logstore

import (
	"bytes"
	"fmt"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/types"
)

// encoder encodes WAL entries into a reusable buffer. raft-wal v0.4.2 would allocate a buffer per
// entry, creating as much garbage as there is data. To avoid that, raft-wal is given stubs that
// hold only the index, and the tail segment substitutes the real encodings. An encoder supports one
// append at a time.
type encoder struct {
	codec  wal.BinaryCodec
	staged []*raft.Log // entries of the append in progress
	stubs  []*raft.Log // index-only placeholders
	buf    bytes.Buffer
}

// maxEntryOverhead is an upper bound on an entry's encoded size excluding data and extensions.
const maxEntryOverhead = 64

// maxIdleBuffer is the largest buffer retained between appends.
const maxIdleBuffer = 1 << 20

// stage saves entries for the next append and returns the stubs to pass to raft-wal.
func (e *encoder) stage(entries []*raft.Log) []*raft.Log {
	e.staged = entries
	for len(e.stubs) < len(entries) {
		e.stubs = append(e.stubs, new(raft.Log))
	}
	for i, x := range entries {
		e.stubs[i].Index = x.Index
	}
	return e.stubs[:len(entries)]
}

// encode replaces the stubs in list with the encodings of the staged entries. The encodings stay
// valid until encoder.done is called.
func (e *encoder) encode(list []types.LogEntry) error {
	if len(list) != len(e.staged) { // stubs must never reach the disk
		return fmt.Errorf("raft-wal appended %d entries, want %d", len(list), len(e.staged))
	}
	size := 0
	for _, x := range e.staged {
		size += len(x.Data) + len(x.Extensions) + maxEntryOverhead
	}
	e.buf.Grow(size)
	for i, x := range e.staged {
		from := e.buf.Len()
		if err := e.codec.Encode(x, &e.buf); err != nil {
			return err
		}
		list[i].Data = e.buf.Bytes()[from:]
	}
	return nil
}

func (e *encoder) done() {
	e.staged = nil
	if e.buf.Reset(); e.buf.Cap() > maxIdleBuffer {
		*e = encoder{} // also frees the stubs, which accumulate when there are many small entries
	}
}
