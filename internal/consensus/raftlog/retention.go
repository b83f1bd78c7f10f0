package raftlog

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/holdfast/holdfast/internal/consensus/walfs"
)

// The log on disk can start earlier than the log that Raft sees. Raft does not need the earlier
// entries, because a snapshot covers them and is a faster way to bring a lagging follower up to
// date. They are retained for point-in-time recovery, which rebuilds any earlier state from an old
// snapshot and the entries after it. See docs/adr/0046-point-in-time-recovery.md.

// hide is like Hide but also removes the entries outside the retention window.
func (l *Log) hide(last uint64) error {
	l.hidden.Store(max(last, l.hidden.Load()))
	return l.Trim()
}

// Hide hides the entries up to the given index from Raft. It must be called before Raft starts.
func (l *Log) Hide(last uint64) { l.hidden.Store(last) }

// Trim removes the hidden entries that precede the index returned by Config.Oldest. It may be
// called at any time.
func (l *Log) Trim() error {
	last := l.hidden.Load()
	if l.cfg.Oldest != nil {
		last = min(last, l.cfg.Oldest()-1)
	}
	first, err := l.disk.FirstIndex()
	if err != nil {
		return l.fail(fmt.Errorf("read first log index: %w", err))
	}
	if first == 0 || first > last {
		return nil
	}
	for n := l.cfg.TrimBatch; n > 0 && last-first >= n; first += n {
		if err := l.remove(first, first+n-1); err != nil {
			return err
		}
	}
	return l.remove(first, last)
}

// DropLostSegments removes missing or corrupt WAL segments, and all earlier ones, from the segment
// list, provided that they end before index needed. It returns the number of segments removed. dir
// is the Raft directory, and the log must not be open.
//
// An operator may have deleted old segments to free space. Only point-in-time recovery needs them,
// but the log cannot be opened while they are listed.
func DropLostSegments(dir string, needed uint64) (lost int, err error) {
	dir = filepath.Join(dir, walDir)
	if !exists(dir) {
		return 0, nil
	}
	files, err := walfs.New(dir)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, files.Close()) }()
	var list segmentList
	state, err := list.Load(dir)
	defer func() { err = errors.Join(err, list.Close()) }()
	if err != nil {
		return 0, err
	}
	filer := segment.NewFiler(dir, files)
	for i, s := range state.Segments {
		if s.SealTime.IsZero() || s.MaxIndex >= needed {
			break
		}
		r, otherErr := filer.Open(s)
		if otherErr == nil {
			err = errors.Join(err, r.Close())
		} else if errors.Is(otherErr, fs.ErrNotExist) || errors.Is(otherErr, types.ErrCorrupt) {
			lost = i + 1
		}
	}
	if lost == 0 || err != nil {
		return 0, err
	}
	state.Segments = state.Segments[lost:]
	return lost, list.CommitState(state)
}

// ReadRetained reads an entry for a backup, even if it is hidden from Raft. It returns
// raft.ErrLogNotFound if the entry has been removed. Errors do not stop the node. The caller must
// not modify the data.
func (l *Log) ReadRetained(index uint64, into *raft.Log) error {
	if l.cache.get(index, into) {
		return Check(into, index)
	}
	if err := l.Await(index); err != nil {
		return err
	}
	err := readEntry(l.disk, index, into)
	if first, otherErr := l.disk.FirstIndex(); err != nil && otherErr == nil && index < first {
		return raft.ErrLogNotFound // removed during the read; see Log.read
	}
	return err
}

// Segments returns the number of WAL segment files in the Raft directory.
func Segments(dir string) int {
	names, _ := fs.Glob(os.DirFS(filepath.Join(dir, walDir)), "*.wal") // the pattern is valid
	return len(names)
}

// BoltSize returns the size of the bbolt log file in the Raft directory, or 0 if there is none. The
// file never shrinks.
func BoltSize(dir string) int64 {
	info, err := os.Stat(filepath.Join(dir, boltFile))
	if err != nil {
		return 0
	}
	return info.Size()
}
