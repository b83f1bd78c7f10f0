package raftlog

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/security/seal"
)

// sealedLog is a store that encrypts each entry. Index, term and type stay readable but are
// authenticated. Entries are encrypted instead of whole files, because a file's last block is
// rewritten repeatedly.
type sealedLog struct {
	diskLog
	key *seal.Key
	buf []byte // reused by StoreLogs, which is not called concurrently
}

// sealedMark takes the place of the checksum in an encrypted entry.
const sealedMark = "\x01"

// maxIdleBuffer is the largest buffer retained between appends.
const maxIdleBuffer = 1 << 20

// StoreLog appends an entry.
func (l *sealedLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs encrypts and appends entries without modifying them.
func (l *sealedLog) StoreLogs(entries []*raft.Log) error {
	size := int(dataSize(entries)) + len(entries)*seal.Overhead
	if cap(l.buf) < size {
		l.buf = make([]byte, 0, size)
	}
	buf := l.buf[:0]
	sealed, list := make([]raft.Log, len(entries)), make([]*raft.Log, len(entries))
	for i, e := range entries {
		head, from := encodeHeader(e), len(buf)
		buf = l.key.Seal(buf, e.Data, head[:])
		sealed[i] = raft.Log{
			Index: e.Index, Term: e.Term, Type: e.Type, AppendedAt: e.AppendedAt,
			Data: buf[from:], Extensions: []byte(sealedMark),
		}
		list[i] = &sealed[i]
	}
	if cap(l.buf) > maxIdleBuffer {
		l.buf = nil
	}
	return l.Store.StoreLogs(list)
}

// GetLog reads and decrypts an entry, then recomputes its checksum for replication.
func (l *sealedLog) GetLog(index uint64, into *raft.Log) error {
	if err := l.read(index, into); err != nil {
		return err
	}
	if string(into.Extensions) != sealedMark {
		return fmt.Errorf("%w: entry (term %d) is not encrypted", ErrCorrupt, into.Term)
	}
	head := encodeHeader(into)
	plain, err := l.key.Open(into.Data, head[:])
	if err != nil {
		return fmt.Errorf("%w: entry (term %d): %w", ErrCorrupt, into.Term, err)
	}
	into.Data, into.Extensions = plain, nil
	Sign([]*raft.Log{into})
	return nil
}
