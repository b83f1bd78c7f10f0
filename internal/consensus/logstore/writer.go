package logstore

import (
	"sync"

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
