package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/holdfast/holdfast/internal/consensus/walfs"
	"github.com/holdfast/holdfast/internal/sys/durable"
)

// segments are the files of the write-ahead log. They correct a mistake of raft-wal v0.4.2. It
// seals a full segment first, and makes the next one a moment later. If the process is killed in
// between, or during the write that seals, the log is opened with a sealed tail and refuses every
// append from then on.
type segments struct {
	*segment.Filer
	dir     string
	failed  firstError // to make the successor
	entries encoder    // of those that are appended
}

// firstError keeps the first of several errors.
type firstError struct{ err atomic.Pointer[error] }

func (f *firstError) note(err error) error {
	if err != nil {
		f.err.CompareAndSwap(nil, &err)
	}
	return err
}

// Create makes a new segment. If that fails raft-wal only logs it, and refuses the next append
// because the segment is sealed: see walStore.cause.
func (s *segments) Create(info types.SegmentInfo) (types.SegmentWriter, error) {
	w, err := s.Filer.Create(info)
	return tail{w, &s.entries}, s.failed.note(err)
}

// watchedList is the list of segments, which is written before a new one is made.
type watchedList struct {
	types.MetaStore
	failed *firstError
}

// CommitState stores the list.
func (m watchedList) CommitState(state types.PersistentState) error {
	return m.failed.note(m.MetaStore.CommitState(state))
}

// Where a tail is copied to, and how much is written at once.
const (
	copyDir   = "unsealed"
	copyBytes = 1 << 20
)

func newSegments(dir string, files types.VFS) *segments {
	return &segments{Filer: segment.NewFiler(dir, files), dir: dir}
}

func (s *segments) copies() string { return filepath.Join(s.dir, copyDir) }

// RecoverTail opens the newest segment for appends. If it is sealed, its entries are copied to a
// new file of the same name without the seal. The next append seals that file, and the next
// segment is made as usual.
func (s *segments) RecoverTail(info types.SegmentInfo) (types.SegmentWriter, error) {
	if err := s.checkTail(info); err != nil {
		return nil, err
	}
	w, err := s.Filer.RecoverTail(info)
	if err != nil {
		return nil, err
	}
	sealed, _, err := w.Sealed()
	if err == nil && !sealed {
		return tail{w, &s.entries}, nil
	}
	if err = errors.Join(err, w.Close()); err == nil {
		err = s.unseal(info)
	}
	if err != nil {
		return nil, fmt.Errorf("sealed segment from entry %d: %w", info.BaseIndex, err)
	}
	w, err = s.Filer.RecoverTail(info)
	return tail{w, &s.entries}, err
}

// unseal replaces a segment by one with the same entries. A crash leaves the old file or the new
// one.
func (s *segments) unseal(info types.SegmentInfo) (err error) {
	path := filepath.Join(s.dir, segment.FileName(info))
	old, err := os.Stat(path)
	if err != nil {
		return err
	}
	info.MinIndex = info.BaseIndex                  // truncated entries keep their place
	info.SizeLimit = uint32(old.Size()) + copyBytes // so large that it is not sealed
	if err := errors.Join(os.RemoveAll(s.copies()), os.Mkdir(s.copies(), 0o700)); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(s.copies())) }()
	if err := s.copyTail(info); err != nil {
		return err
	}
	copied := filepath.Join(s.copies(), segment.FileName(info))
	if err := durable.Sync(copied); err != nil {
		return err
	}
	if err := os.Rename(copied, path); err != nil {
		return err
	}
	return durable.Sync(s.dir)
}

// copyTail writes the entries of a segment to a file in copyDir.
func (s *segments) copyTail(info types.SegmentInfo) (err error) {
	from, err := s.Filer.RecoverTail(info)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, from.Close()) }()
	files, err := walfs.New(s.copies())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, files.Close()) }()
	to, err := segment.NewFiler(s.copies(), files).Create(info)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, to.Close()) }()
	return copyEntries(to, from, info.BaseIndex)
}

// copyEntries appends to one segment the entries of another one from index first on.
func copyEntries(to, from types.SegmentWriter, first uint64) error {
	var batch []types.LogEntry
	size := 0
	for i, last := first, from.LastIndex(); i <= last; i++ {
		raw, err := from.GetLog(i)
		if err != nil {
			return fmt.Errorf("entry %d: %w", i, err)
		}
		batch = append(batch, types.LogEntry{Index: i, Data: bytes.Clone(raw.Bs)})
		size += len(raw.Bs)
		if err := raw.Close(); err != nil {
			return err
		}
		if size < copyBytes && i < last {
			continue
		}
		if err := to.Append(batch); err != nil {
			return err
		}
		batch, size = nil, 0
	}
	return nil
}
