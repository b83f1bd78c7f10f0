package datadir

import (
	"errors"
	"math"
	"syscall"
)

// Volume describes the file system that holds the data directory.
type Volume struct {
	Size, Free       int64 // bytes; Free is the space available to unprivileged users
	Files, FreeFiles int64 // inodes; both 0 if unlimited
}

func volumeOf(dir string) (Volume, error) {
	var st syscall.Statfs_t // the simulator cannot intercept package unix
	if err := syscall.Statfs(dir, &st); err != nil {
		return Volume{}, err
	}
	if st.Blocks == 0 {
		return Volume{}, errors.New("the file system does not report its size")
	}
	block := int64(st.Bsize) //nolint:unconvert // uint32 on macOS
	return Volume{
		Size: int64(st.Blocks) * block, Free: int64(st.Bavail) * block,
		Files: int64(st.Files), FreeFiles: int64(st.Ffree),
	}, nil
}

// These constants limit several sizes to a fraction (1/n) of the volume: a log segment, the log
// between snapshots, the trailing log for slow followers, and the low-space threshold. On volumes
// of 4 GiB or more, the defaults are within these limits.
const (
	segmentShare   = 64
	logShare       = 8
	trailShare     = 32
	thresholdShare = 8

	segmentBytes = 32 << 20 // the default size of a log segment
	minSegment   = 4 << 20
	minThreshold = 64 << 20 // holds two entries of the default maximum size
)

func segmentSize(v Volume, err error) int {
	if err != nil {
		return segmentBytes
	}
	return int(min(max(v.Size/segmentShare, minSegment), segmentBytes))
}

func (v *Volume) limitSpace(s *SpaceConfig) {
	if v.Size == 0 {
		return
	}
	s.Threshold = min(s.Threshold, max(v.Size/thresholdShare, minThreshold))
	s.Reserve = min(s.Reserve, s.Threshold/2)
}

// LimitLog lowers the snapshot threshold and the trailing log size, in bytes, to fit this volume.
func (v *Volume) LimitLog(snapshot, trailing int64) (int64, int64) {
	if v.Size == 0 {
		return snapshot, trailing
	}
	return min(snapshot, max(v.Size/logShare, minSegment)), min(trailing, max(v.Size/trailShare, minSegment))
}

// lowInodes is the low-space threshold for free inodes. On small file systems, an eighth of all
// inodes is used instead.
const lowInodes = 256

// inodeBytes converts the free inodes to an equivalent number of free bytes, which is unlimited if
// inodes are plentiful.
func (v *Volume) inodeBytes(threshold int64) int64 {
	few := min(lowInodes, max(v.Files/thresholdShare, 1))
	if v.Files <= 0 || v.FreeFiles > 4*few {
		return math.MaxInt64
	}
	return v.FreeFiles * threshold / few
}

// Log retention must leave some space free: retentionThresholds times the low-space threshold or
// 1/retentionShare of the volume, whichever is larger. The second amount is capped at
// maxRetentionHeadroom bytes.
const (
	retentionThresholds  = 4
	retentionShare       = 4
	maxRetentionHeadroom = 16 << 30
)

func (v *Volume) allowsRetention(free, threshold int64) bool {
	return free >= max(retentionThresholds*threshold, min(v.Size/retentionShare, maxRetentionHeadroom))
}
