package raftlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"

	"github.com/holdfast/holdfast/internal/security/seal"
	"github.com/holdfast/holdfast/internal/sys/durable"
)

// The stable file is a single record that is overwritten in place, so a change costs one fdatasync.
// The record is smaller than a disk sector, which is written atomically. If a device tears it
// anyway, the checksum fails and the node refuses to start: falling back to an older copy could let
// it vote twice in a term.
//
//	term, vote term, lease promise   8 bytes each, big-endian
//	candidate                        maxCandidate bytes, padded with zeros
//	CRC-32C                          4 bytes
//
// With encryption at rest, the record is sealed instead of checksummed.
const (
	maxCandidate   = 128
	hardStateBytes = 3*8 + maxCandidate
)

// hardState is what a node must remember across a crash to vote safely.
type hardState struct {
	term    uint64
	vote    vote
	promise uint64 // see Stable.LeasePromise
}

type vote struct {
	term      uint64
	candidate string
}

// recordFile is the open stable file. It is not safe for concurrent use. The zero value has no file
// and discards what is stored.
type recordFile struct {
	*os.File
	key *seal.Key // nil for plaintext
}

// openRecordFile opens the file at path. A missing file is created with an empty hardState.
func openRecordFile(path string, key *seal.Key) (recordFile, error) {
	f := recordFile{key: key}
	_, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		err = durable.WriteFile(path, f.encode(hardState{}))
	}
	if err == nil {
		f.File, err = os.OpenFile(path, os.O_RDWR, 0) //nolint:gosec // in the data directory
	}
	return f, err
}

func (f recordFile) encode(h hardState) []byte {
	b := make([]byte, hardStateBytes)
	binary.BigEndian.PutUint64(b, h.term)
	binary.BigEndian.PutUint64(b[8:], h.vote.term)
	binary.BigEndian.PutUint64(b[16:], h.promise)
	copy(b[24:], h.vote.candidate)
	if f.key != nil {
		return f.key.Seal(nil, b, []byte(stableFile))
	}
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

func (f recordFile) load() (hardState, error) {
	const sectorSize = 512 // the record fits in one sector
	b, err := io.ReadAll(io.NewSectionReader(f, 0, sectorSize))
	if err != nil {
		return hardState{}, err
	}
	switch end := len(b) - crc32.Size; {
	case f.key != nil:
		b, err = f.key.Open(b, []byte(stableFile))
	case end < 0 || binary.BigEndian.Uint32(b[end:]) != crc32.Checksum(b[:end], castagnoli):
		err = errors.New("checksum mismatch")
	default:
		b = b[:end]
	}
	if err == nil && len(b) != hardStateBytes {
		err = errors.New("wrong record size")
	}
	if err != nil {
		return hardState{}, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return hardState{
		term:    binary.BigEndian.Uint64(b),
		vote:    vote{binary.BigEndian.Uint64(b[8:]), string(bytes.TrimRight(b[24:], "\x00"))},
		promise: binary.BigEndian.Uint64(b[16:]),
	}, nil
}

func (f recordFile) store(h hardState) error {
	if f.File == nil {
		return nil
	}
	if _, err := f.WriteAt(f.encode(h), 0); err != nil {
		return err
	}
	return os.NewSyscallError("fdatasync", durable.Datasync(f.File))
}

// Close closes the file, if there is one.
func (f recordFile) Close() error {
	if f.File == nil {
		return nil
	}
	return f.File.Close()
}
