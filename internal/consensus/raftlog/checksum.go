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

// Every log entry carries a checksum in raft.Log.Extensions, which Raft replicates and stores with
// the entry. The leader computes it on append, a follower verifies it before storing the entry, and
// every node verifies it on each read. An entry that was corrupted in memory, on the network or on
// disk is therefore never applied, replicated or served.

const sumSize = 4

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// ErrCorrupt means that stored data failed verification. See "Data corruption" in docs/runbook.md.
var ErrCorrupt = errors.New("corrupt data")

// encodeHeader encodes the entry's index, term and type, which the checksum also covers.
func encodeHeader(e *raft.Log) (head [17]byte) {
	binary.BigEndian.PutUint64(head[:], e.Index)
	binary.BigEndian.PutUint64(head[8:], e.Term)
	head[16] = byte(e.Type)
	return head
}

func checksum(e *raft.Log) uint32 {
	head := encodeHeader(e)
	return crc32.Update(crc32.Checksum(head[:], castagnoli), castagnoli, e.Data)
}

// Check verifies that e has the expected index and a valid checksum.
func Check(e *raft.Log, index uint64) error {
	switch {
	case e.Index != index:
		return fmt.Errorf("%w: found entry %d instead", ErrCorrupt, e.Index)
	case string(e.Extensions) == sealedMark:
		return fmt.Errorf("%w: entry (term %d) is encrypted, but %s is missing", ErrCorrupt, e.Term, keyFile)
	case len(e.Extensions) != sumSize || binary.BigEndian.Uint32(e.Extensions) != checksum(e):
		return fmt.Errorf("%w: checksum mismatch in entry (term %d)", ErrCorrupt, e.Term)
	}
	return nil
}

// checkSigned verifies an entry's checksum, if it has one. A leader's new entries are unsigned.
func checkSigned(e *raft.Log) error {
	if len(e.Extensions) == 0 {
		return nil
	}
	return Check(e, e.Index)
}

// Sign adds a checksum to each entry that lacks one.
func Sign(entries []*raft.Log) {
	var sums []byte
	for _, e := range entries {
		if len(e.Extensions) > 0 {
			continue
		}
		if sums == nil {
			sums = make([]byte, 0, sumSize*len(entries))
		}
		sums = binary.BigEndian.AppendUint32(sums, checksum(e))
		e.Extensions = sums[len(sums)-sumSize:]
	}
}

// diskLog wraps a store and classifies its read errors.
type diskLog struct{ Store }

// IsMonotonic reports whether the store disallows gaps.
func (l diskLog) IsMonotonic() bool {
	m, ok := l.Store.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

// read reads an entry without verifying its checksum. A decoding failure or a wrong index is
// reported as ErrCorrupt. System call errors are returned unchanged.
func (l diskLog) read(index uint64, into *raft.Log) error {
	err := RecoverCorrupt(func() error { return l.GetLog(index, into) })
	var errno syscall.Errno
	switch {
	case err == nil && into.Index != index:
		return fmt.Errorf("%w: found entry %d instead", ErrCorrupt, into.Index)
	case err == nil, isNotFound(err), errors.Is(err, ErrCorrupt), errors.As(err, &errno):
		return err
	}
	return fmt.Errorf("%w: %w", ErrCorrupt, err)
}

// signedLog is a store that checksums entries on write and verifies them on read.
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

func isNotFound(err error) bool {
	return errors.Is(err, raft.ErrLogNotFound) || err != nil && err.Error() == raft.ErrLogNotFound.Error()
}

// RecoverCorrupt calls f, which reads bbolt files. On a corrupt file bbolt panics or reads out of
// bounds; RecoverCorrupt converts both into an error.
func RecoverCorrupt(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %v", ErrCorrupt, p)
		}
	}()
	return f()
}
