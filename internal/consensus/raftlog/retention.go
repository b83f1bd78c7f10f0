package raftlog

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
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
	names, _ := fs.Glob(os.DirFS(filepath.Join(dir, WALDir)), "*.wal") // the pattern is valid
	return len(names)
}

// BoltSize returns the size of the bbolt log file in the Raft directory, or 0 if there is none. The
// file never shrinks.
func BoltSize(dir string) int64 {
	info, err := os.Stat(filepath.Join(dir, BoltFile))
	if err != nil {
		return 0
	}
	return info.Size()
}
