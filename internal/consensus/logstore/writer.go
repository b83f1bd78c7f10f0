package logstore

import (
	"bytes"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// writer wraps a segment that was opened for appending. raft-wal reads through the writer for as
// long as the segment is retained, so a sealed segment is reopened read-only to release its write
// buffers.
//
// Append, Sealed, ForceSeal and Close need no lock, because raft-wal never calls them while it
// creates the next segment.
type writer struct {
	types.SegmentWriter // replaced by reopenIfSealed

	info    types.SegmentInfo
	entries *encoder
	mu      sync.RWMutex // guards SegmentWriter in GetLog and LastIndex
}

// Append writes the staged entries in place of the stubs in list.
func (w *writer) Append(list []types.LogEntry) error {
	if err := w.entries.encode(list); err != nil {
		return err
	}
	return w.SegmentWriter.Append(list)
}

// GetLog returns an encoded entry. It is safe for concurrent use.
func (w *writer) GetLog(index uint64) (*types.PooledBuffer, error) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	return w.SegmentWriter.GetLog(index)
}

// LastIndex returns the index of the last entry, or 0. It is safe for concurrent use.
func (w *writer) LastIndex() uint64 {
	w.mu.RLock()
	defer w.mu.RUnlock()
	return w.SegmentWriter.LastIndex()
}

// reopenIfSealed reopens a sealed segment read-only. Errors are ignored: the segment remains
// readable through the original writer, at the cost of some memory.
func (w *writer) reopenIfSealed(files *segment.Filer) {
	sealed, indexStart, err := w.Sealed()
	if err != nil || !sealed {
		return
	}
	info := w.info
	info.IndexStart, info.MaxIndex = indexStart, w.LastIndex()
	r, err := files.Open(info)
	if err != nil {
		return
	}
	w.mu.Lock()
	old := w.SegmentWriter
	w.SegmentWriter = readOnly{r, indexStart, info.MaxIndex}
	w.mu.Unlock()
	_ = old.Close()
}

// readOnly presents a sealed segment as a types.SegmentWriter that rejects appends.
type readOnly struct {
	types.SegmentReader
	indexStart, last uint64
}

func (readOnly) Append([]types.LogEntry) error   { return types.ErrSealed }
func (r readOnly) Sealed() (bool, uint64, error) { return true, r.indexStart, nil }
func (r readOnly) ForceSeal() (uint64, error)    { return r.indexStart, nil }
func (r readOnly) LastIndex() uint64             { return r.last }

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
