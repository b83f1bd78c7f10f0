package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"runtime/debug"
	"syscall"

	"github.com/hashicorp/raft"
)

// Every entry of the log has a checksum in raft.Log.Extensions, which raft sends and stores with
// the entry. The leader computes it when it appends the entry. A follower checks it before it
// stores the entry, and every node checks it whenever it reads the entry. So an entry is not
// applied, sent or served if a byte of it has changed in memory, on the network or on a disk.

// sumSize is how many bytes a checksum takes.
const sumSize = 4

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// ErrDamaged says that data are not what was written. docs/runbook.md has a section with this name.
var ErrDamaged = errors.New("damaged data")

// headOf is everything in an entry beside its data that raft and the state machine use.
func headOf(e *raft.Log) (head [17]byte) {
	binary.BigEndian.PutUint64(head[:], e.Index)
	binary.BigEndian.PutUint64(head[8:], e.Term)
	head[16] = byte(e.Type)
	return head
}

// sumOf is the checksum of an entry.
func sumOf(e *raft.Log) uint32 {
	head := headOf(e)
	return crc32.Update(crc32.Checksum(head[:], castagnoli), castagnoli, e.Data)
}

// Check compares an entry, which was read or received as the one at index, with its checksum.
func Check(e *raft.Log, index uint64) error {
	switch {
	case e.Index != index:
		return fmt.Errorf("%w: entry %d is in its place", ErrDamaged, e.Index)
	case string(e.Extensions) == sealedMark:
		return fmt.Errorf("%w: the entry (term %d) is encrypted, but there is no %s", ErrDamaged, e.Term, keyFile)
	case len(e.Extensions) != sumSize || binary.BigEndian.Uint32(e.Extensions) != sumOf(e):
		return fmt.Errorf("%w: the checksum of the entry (term %d) does not match", ErrDamaged, e.Term)
	}
	return nil
}

// checkSigned checks an entry that is to be appended. The leader's own have no checksum yet.
func checkSigned(e *raft.Log) error {
	if len(e.Extensions) == 0 {
		return nil
	}
	return Check(e, e.Index)
}

// Sign computes the checksums of entries that have none.
func Sign(entries []*raft.Log) {
	var sums []byte
	for _, e := range entries {
		if len(e.Extensions) > 0 {
			continue
		}
		if sums == nil {
			sums = make([]byte, 0, sumSize*len(entries))
		}
		sums = binary.BigEndian.AppendUint32(sums, sumOf(e))
		e.Extensions = sums[len(sums)-sumSize:]
	}
}

// diskLog is a log on disk, with the errors that its users expect.
type diskLog struct{ Store }

// IsMonotonic reports whether the store refuses gaps.
func (l diskLog) IsMonotonic() bool {
	m, ok := l.Store.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

// read reads an entry as it is stored. One that cannot be decoded, or has another index, is
// damaged, unless the system could not read it.
func (l diskLog) read(index uint64, into *raft.Log) error {
	err := guarded(func() error { return l.GetLog(index, into) })
	var refused syscall.Errno
	switch {
	case err == nil && into.Index != index:
		return fmt.Errorf("%w: entry %d is in its place", ErrDamaged, into.Index)
	case err == nil, isNotFound(err), errors.Is(err, ErrDamaged), errors.As(err, &refused):
		return err
	}
	return fmt.Errorf("%w: %w", ErrDamaged, err)
}

// signedLog is a log on disk in which every entry has a checksum, and which checks what is read.
type signedLog struct{ diskLog }

var _, _ raft.MonotonicLogStore = signedLog{}, (*sealedLog)(nil)

// StoreLog appends an entry.
func (l signedLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs appends entries.
func (l signedLog) StoreLogs(entries []*raft.Log) error {
	Sign(entries)
	return l.Store.StoreLogs(entries)
}

// GetLog reads an entry.
func (l signedLog) GetLog(index uint64, into *raft.Log) error {
	if err := l.read(index, into); err != nil {
		return err
	}
	return Check(into, index)
}

// isNotFound reports whether an error of a store says that it lacks an entry.
func isNotFound(err error) bool {
	return errors.Is(err, raft.ErrLogNotFound) || err != nil && err.Error() == raft.ErrLogNotFound.Error()
}

// guarded calls f, which reads bolt files. If a file is damaged bolt panics, or reads beyond its
// end; guarded returns that as an error.
func guarded(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %v", ErrDamaged, p)
		}
	}()
	return f()
}
