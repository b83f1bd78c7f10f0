package datadir

import (
	"errors"
	"math"

	"golang.org/x/sys/unix"
)

// Volume is the size and the free space of the file system of the data directory.
type Volume struct {
	Size, Free       int64 // bytes; Free is what a process without privileges may still write
	Files, FreeFiles int64 // inodes; both 0 where there is no limit
}

func volumeOf(dir string) (Volume, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return Volume{}, err
	}
	if st.Blocks == 0 {
		return Volume{}, errors.New("the file system does not say how large it is")
	}
	block := int64(st.Bsize) //nolint:unconvert // uint32 on macOS
	return Volume{
		Size: int64(st.Blocks) * block, Free: int64(st.Bavail) * block,
		Files: int64(st.Files), FreeFiles: int64(st.Ffree),
	}, nil
}

// The largest shares of a volume for one file of the log, for the log between two snapshots, for
// the part that is kept for slow followers, and for the mark. From 4 GiB on they do not limit the
// default settings.
const (
	segmentShare = 64
	logShare     = 8
	trailShare   = 32
	markShare    = 8

	// segmentBytes is the usual size of the log's files. The first file of a new log is written
	// slowly, because it was not prepared (see walfs). Half of raft-wal's size ends that sooner,
	// and a prepared file takes half the space.
	segmentBytes = 32 << 20
	minSegment   = 4 << 20
	minMark      = 64 << 20 // two entries of the largest size fit in it
)

// sizeSegments is the size of the log's files on a volume. It takes the results of volumeOf.
func sizeSegments(v Volume, err error) int {
	if err != nil {
		return segmentBytes
	}
	return int(min(max(v.Size/segmentShare, minSegment), segmentBytes))
}

// fit lowers the marks and the limits of the log on a small volume.
func (v *Volume) fit(s *SpaceConfig) {
	if v.Size == 0 {
		return
	}
	s.Mark = min(s.Mark, max(v.Size/markShare, minMark))
	s.Reserve = min(s.Reserve, s.Mark/2)
}

// LimitLog lowers the snapshot threshold and the trailing log size, in bytes, to fit this volume.
func (v *Volume) LimitLog(snapshot, trailing int64) (int64, int64) {
	if v.Size == 0 {
		return snapshot, trailing
	}
	return min(snapshot, max(v.Size/logShare, minSegment)), min(trailing, max(v.Size/trailShare, minSegment))
}

// fewFiles free inodes count as much as the mark; on a small file system an eighth of all inodes
// does.
const fewFiles = 256

// filesLeft is how many bytes the free inodes count for, without limit if there are many.
func (v *Volume) filesLeft(mark int64) int64 {
	few := min(fewFiles, max(v.Files/markShare, 1))
	if v.Files <= 0 || v.FreeFiles > 4*few {
		return math.MaxInt64
	}
	return v.FreeFiles * mark / few
}

// The past of the log leaves so many marks free, and so large a part of the volume, or so many bytes of a large one.
const (
	roomyMarks = 4
	roomyShare = 4
	roomyMost  = 16 << 30
)

// roomy reports whether the past of the log may grow while room bytes are free.
func (v *Volume) roomy(room, mark int64) bool {
	return room >= max(roomyMarks*mark, min(v.Size/roomyShare, roomyMost))
}
