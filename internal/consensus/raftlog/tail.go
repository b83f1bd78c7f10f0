package raftlog

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/holdfast/holdfast/internal/consensus/walfs"
)

// When raft-wal cannot read the end of its newest segment, it takes that for a write that was
// interrupted, and drops it. One changed byte would so remove all acknowledged entries behind it.
// Therefore the writes in the segment are checked first. Only the last one can have been
// interrupted. A disk writes whole sectors, and the file was full of zeros before, so at least one
// whole sector of that write is zero.

const (
	walHeader  = 32  // bytes before the first frame of a segment
	frameAlign = 8   // frames begin at multiples of it; their headers have this size too
	sectorSize = 512 // the smallest that disks have
)

// checkTail refuses the newest segment of the log if it is damaged. The remains of an interrupted
// write are overwritten with zeros.
func (s *segments) checkTail(info types.SegmentInfo) error {
	path := filepath.Join(s.dir, segment.FileName(info))
	data, err := os.ReadFile(path) //nolint:gosec // in our own directory
	if errors.Is(err, fs.ErrNotExist) {
		return nil // raft-wal makes it
	}
	if err != nil {
		return err
	}
	good := 0
	for end, ok := nextCommit(data, 0); ok; end, ok = nextCommit(data, end) {
		good = end
	}
	rest := data[good:]
	rest = rest[:walfs.Written(rest)]
	if len(rest) == 0 {
		return nil
	}
	if !interrupted(data, good, good+len(rest)) || commitBehind(data, good) {
		return fmt.Errorf("%w in %s behind byte %d", ErrDamaged, path, good)
	}
	return clearRange(path, int64(good), len(rest))
}

// nextCommit finds the end of the write that begins at from, 0 if there is none, and reports
// whether its checksum matches.
func nextCommit(data []byte, from int) (end int, ok bool) {
	at := cmp.Or(from, walHeader)
	for at+frameAlign <= len(data) {
		field := binary.LittleEndian.Uint32(data[at+4:])
		switch data[at] {
		case segment.FrameCommit:
			return at + frameAlign, at > from && crc32.Checksum(data[from:at], castagnoli) == field
		case segment.FrameEntry, segment.FrameIndex:
			at += frameAlign + (int(field)+frameAlign-1)/frameAlign*frameAlign
		default:
			return 0, false
		}
	}
	return 0, false
}

// interrupted reports whether a sector, or the end, of the write between two places is missing.
func interrupted(data []byte, from, to int) bool {
	to = (to + frameAlign - 1) / frameAlign * frameAlign
	if to > len(data) || data[to-frameAlign] != segment.FrameCommit {
		return true
	}
	for at := from; at < to; {
		end := min((at/sectorSize+1)*sectorSize, to)
		if len(bytes.TrimRight(data[at:end], "\x00")) == 0 {
			return true
		}
		at = end
	}
	return false
}

// commitBehind reports whether a later write was completed; then the one at from was completed
// too. Part of a value can look like the end of a write, so the work is limited.
func commitBehind(data []byte, from int) bool {
	for at, left := from, 1<<30; at+frameAlign <= len(data) && left > 0; at += frameAlign {
		if data[at] != segment.FrameCommit {
			continue
		}
		end, ok := nextCommit(data, at+frameAlign)
		if ok {
			return true
		}
		left -= max(0, end-at)
	}
	return false
}

func clearRange(path string, at int64, size int) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0) //nolint:gosec // in our own directory
	if err != nil {
		return err
	}
	_, err = f.WriteAt(make([]byte, size), at)
	return errors.Join(err, f.Sync(), f.Close())
}
