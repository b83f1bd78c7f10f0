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

// The log on disk can begin before the log that raft sees. The entries before are hidden from raft:
// it has a snapshot that replaces them, and a follower that lacks them gets that snapshot, which is
// faster. They are kept because any state of the past can be made again from an old snapshot and the
// entries behind it. See docs/adr/0046-the-past.md.

// hide hides the entries up to last from raft, and removes those that the past does not need.
func (l *Log) hide(last uint64) error {
	l.hidden.Store(max(last, l.hidden.Load()))
	return l.Trim()
}

// Hide hides the entries up to last from raft. It is called before raft starts.
func (l *Log) Hide(last uint64) { l.hidden.Store(last) }

// Trim removes the hidden entries that are not needed any more: all before Config.Oldest. It may be
// called at any time.
func (l *Log) Trim() error {
	last := l.hidden.Load()
	if l.cfg.Oldest != nil {
		last = min(last, l.cfg.Oldest()-1)
	}
	first, err := l.disk.FirstIndex()
	if err != nil {
		return l.fail(fmt.Errorf("look for the first entry of the log: %w", err))
	}
	if first == 0 || first > last {
		return nil
	}
	for n := l.cfg.AtOnce; n > 0 && last-first >= n; first += n {
		if err := l.remove(first, first+n-1); err != nil {
			return err
		}
	}
	return l.remove(first, last)
}

// ForgetLost removes from the list of a write-ahead log the segments that are gone or damaged, and those
// before them, if all their entries come before the one that is needed. It returns how many there were.
// Their files are large and old, so somebody may have removed them to free space. The log could not be
// opened then, although it needs them for the past only. dir is raft's directory, and no log is open in it.
func ForgetLost(dir string, needed uint64) (lost int, err error) {
	dir = filepath.Join(dir, walDir)
	if !isThere(dir) {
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
		r, bad := filer.Open(s)
		if bad == nil {
			err = errors.Join(err, r.Close())
		} else if errors.Is(bad, fs.ErrNotExist) || errors.Is(bad, types.ErrCorrupt) {
			lost = i + 1
		}
	}
	if lost == 0 || err != nil {
		return 0, err
	}
	state.Segments = state.Segments[lost:]
	return lost, list.CommitState(state)
}

// Past reads an entry for a backup, also one that is hidden from raft. If the log does not have it any
// more, the error is raft.ErrLogNotFound. An error does not stop the node. The data must not be changed.
func (l *Log) Past(index uint64, into *raft.Log) error {
	if l.cache.get(index, into) {
		return Check(into, index)
	}
	if err := l.Await(index); err != nil {
		return err
	}
	err := entryOf(l.disk, index, into)
	if first, bad := l.disk.FirstIndex(); err != nil && bad == nil && index < first {
		return raft.ErrLogNotFound // removed during the read, see read
	}
	return err
}

// Segments is how many files a write-ahead log has in raft's directory.
func Segments(dir string) int {
	names, _ := fs.Glob(os.DirFS(filepath.Join(dir, walDir)), "*.wal") // the pattern is right
	return len(names)
}

// BoltSize is the size of bolt's file in raft's directory, 0 if there is none. It never gets smaller.
func BoltSize(dir string) int64 {
	info, err := os.Stat(filepath.Join(dir, boltFile))
	if err != nil {
		return 0
	}
	return info.Size()
}
