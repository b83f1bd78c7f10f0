package logstore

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

	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/consensus/walfs"
)

// If raft-wal cannot parse the end of its newest segment, it assumes a torn write and discards
// everything from that point on, so one flipped byte could drop all later acknowledged entries. The
// segment is therefore verified first. Only the last write can be torn, and because disks write
// whole sectors and the file was zero-filled, a torn write contains at least one all-zero sector.

const (
	walHeader  = 32  // bytes before the first frame of a segment
	frameAlign = 8   // frame alignment, and also the size of a frame header
	sectorSize = 512 // smallest sector size of any disk
)

// checkTail zeroes any torn write at the end of the newest segment. It returns an error if the
// segment is corrupt.
func (s *segments) checkTail(info types.SegmentInfo) error {
	path := filepath.Join(s.dir, segment.FileName(info))
	data, err := os.ReadFile(path) //nolint:gosec // in the data directory
	if errors.Is(err, fs.ErrNotExist) {
		return nil // raft-wal will create it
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
	if !isTorn(data, good, good+len(rest)) || hasLaterCommit(data, good) {
		return fmt.Errorf("%w in %s after byte %d", raftlog.ErrCorrupt, path, good)
	}
	return clearRange(path, int64(good), len(rest))
}

// nextCommit returns the end offset of the write that starts at the given offset, or 0 if there is
// no such write. ok reports whether the write's checksum matches.
func nextCommit(data []byte, from int) (end int, ok bool) {
	at := cmp.Or(from, walHeader)
	for at+frameAlign <= len(data) {
		field := binary.LittleEndian.Uint32(data[at+4:])
		switch data[at] {
		case segment.FrameCommit:
			return at + frameAlign, at > from && crc32.Checksum(data[from:at], crc32.MakeTable(crc32.Castagnoli)) == field
		case segment.FrameEntry, segment.FrameIndex:
			at += frameAlign + (int(field)+frameAlign-1)/frameAlign*frameAlign
		default:
			return 0, false
		}
	}
	return 0, false
}

// isTorn reports whether the write in data[from:to] is missing a sector or its commit frame. It
// compares the frame's type together with its three reserved zero bytes, because the type alone is
// common in entry data. If a torn write ends in entry data that matches all four bytes, it cannot
// be distinguished from a complete write with a corrupt length, and is reported as not torn.
func isTorn(data []byte, from, to int) bool {
	to = (to + frameAlign - 1) / frameAlign * frameAlign
	if to > len(data) || binary.LittleEndian.Uint32(data[to-frameAlign:]) != uint32(segment.FrameCommit) {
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

// hasLaterCommit reports whether a complete write follows the write at offset from, which proves
// that the earlier write also completed. The amount of scanning is capped, because user data can
// resemble commit frames.
func hasLaterCommit(data []byte, from int) bool {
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
	f, err := os.OpenFile(path, os.O_WRONLY, 0) //nolint:gosec // in the data directory
	if err != nil {
		return err
	}
	_, err = f.WriteAt(make([]byte, size), at)
	return errors.Join(err, f.Sync(), f.Close())
}
