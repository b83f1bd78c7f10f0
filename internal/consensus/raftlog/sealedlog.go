package raftlog

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/security/seal"
)

// sealedLog is a log on disk whose entries are encrypted. Index, term and type stay readable, but
// they cannot be changed either. The frames of the files stay as they are, because their last block
// is written again and again.
type sealedLog struct {
	diskLog
	key *seal.Key
	buf []byte // for StoreLogs, which is not called concurrently
}

// sealedMark replaces the checksum of an encrypted entry.
const sealedMark = "\x01"

// keptBuffer limits what is kept in memory between two appends.
const keptBuffer = 1 << 20

// StoreLog appends an entry.
func (l *sealedLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs appends entries, and leaves them as they are.
func (l *sealedLog) StoreLogs(entries []*raft.Log) error {
	size := int(bytesOf(entries)) + len(entries)*seal.Overhead
	if cap(l.buf) < size {
		l.buf = make([]byte, 0, size)
	}
	buf := l.buf[:0]
	sealed, list := make([]raft.Log, len(entries)), make([]*raft.Log, len(entries))
	for i, e := range entries {
		head, from := headOf(e), len(buf)
		buf = l.key.Seal(buf, e.Data, head[:])
		sealed[i] = raft.Log{
			Index: e.Index, Term: e.Term, Type: e.Type, AppendedAt: e.AppendedAt,
			Data: buf[from:], Extensions: []byte(sealedMark),
		}
		list[i] = &sealed[i]
	}
	if cap(l.buf) > keptBuffer {
		l.buf = nil
	}
	return l.Store.StoreLogs(list)
}

// GetLog reads an entry. Its checksum, for the other nodes, is computed anew.
func (l *sealedLog) GetLog(index uint64, into *raft.Log) error {
	if err := l.read(index, into); err != nil {
		return err
	}
	if string(into.Extensions) != sealedMark {
		return fmt.Errorf("%w: the entry (term %d) is not encrypted", ErrDamaged, into.Term)
	}
	head := headOf(into)
	plain, err := l.key.Open(into.Data, head[:])
	if err != nil {
		return fmt.Errorf("%w: the entry (term %d): %w", ErrDamaged, into.Term, err)
	}
	into.Data, into.Extensions = plain, nil
	Sign([]*raft.Log{into})
	return nil
}
