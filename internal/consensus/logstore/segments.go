package logstore

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/consensus/walfs"
	"github.com/holdfast/holdfast/internal/sys/durable"
)

// segments manages the WAL's segment files and works around a bug in raft-wal v0.4.2, which seals a
// full segment before creating the next one. If the process is killed in between, or during the
// sealing write, the log reopens with a sealed tail and rejects all appends.
type segments struct {
	*segment.Filer
	dir     string
	failed  firstError // first failure to create the next segment
	entries encoder
	newest  *writer // the segment most recently opened for appending, if any
}

type firstError struct{ err atomic.Pointer[error] }

func (f *firstError) note(err error) error {
	if err != nil {
		f.err.CompareAndSwap(nil, &err)
	}
	return err
}

// Create creates a segment and records any error for walStore.cause. Otherwise the error would be
// lost, because raft-wal only logs it and then rejects the next append with ErrSealed.
func (s *segments) Create(info types.SegmentInfo) (types.SegmentWriter, error) {
	if s.newest != nil {
		s.newest.reopenIfSealed(s.Filer)
	}
	w, err := s.Filer.Create(info)
	if err != nil {
		return nil, s.failed.note(err)
	}
	return s.wrap(w, info), nil
}

func (s *segments) wrap(w types.SegmentWriter, info types.SegmentInfo) *writer {
	s.newest = &writer{SegmentWriter: w, info: info, entries: &s.entries}
	return s.newest
}

// watchedList records failures to update the segment list. That update is the first step in
// creating a segment.
type watchedList struct {
	types.MetaStore
	failed *firstError
}

// CommitState stores the list.
func (m watchedList) CommitState(state types.PersistentState) error {
	return m.failed.note(m.MetaStore.CommitState(state))
}

// copyBytes is the batch size for copying a tail segment.
const copyBytes = 1 << 20

func (s *segments) copies() string { return filepath.Join(s.dir, raftlog.WALCopyDir) }

// RecoverTail opens the newest segment for appending. If the segment is sealed, RecoverTail
// replaces it with an unsealed copy. The next append seals the copy, and raft-wal then creates the
// next segment as usual.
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
		return s.wrap(w, info), nil
	}
	if err = errors.Join(err, w.Close()); err == nil {
		err = s.unseal(info)
	}
	if err != nil {
		return nil, fmt.Errorf("unseal segment starting at entry %d: %w", info.BaseIndex, err)
	}
	if w, err = s.Filer.RecoverTail(info); err != nil {
		return nil, err
	}
	return s.wrap(w, info), nil
}

// unseal atomically replaces a sealed segment with an unsealed copy.
func (s *segments) unseal(info types.SegmentInfo) (err error) {
	path := filepath.Join(s.dir, segment.FileName(info))
	old, err := os.Stat(path)
	if err != nil {
		return err
	}
	// Include truncated entries, so that offsets stay the same.
	info.MinIndex = info.BaseIndex
	// Make the limit large enough that the copy does not get sealed.
	info.SizeLimit = uint32(old.Size()) + copyBytes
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
