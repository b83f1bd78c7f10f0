package logstore

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/consensus/walfs"
)

// OpenReadOnly implements raftlog.Driver.
func (d Driver) OpenReadOnly(kind, dir, tmpDir string, needed uint64, log hclog.Logger) (raftlog.Store, error) {
	if kind == raftlog.Bolt {
		options := boltOptions()
		options.ReadOnly = true
		return boltAt(filepath.Join(dir, raftlog.BoltFile), options)
	}
	from, to := filepath.Join(dir, raftlog.WALDir), filepath.Join(tmpDir, raftlog.WALDir)
	if err := linkSegments(from, to); err != nil {
		return nil, err
	}
	disk, err := openWAL(to, copyBytes, log)
	if err == nil {
		return disk, nil
	}
	if lost, otherErr := d.DropLostSegments(tmpDir, needed); lost == 0 || otherErr != nil {
		return nil, errors.Join(err, otherErr)
	}
	return openWAL(to, copyBytes, log)
}

// linkSegments symlinks the sealed segments. It copies the segment list and the tail segment
// instead, because the store may modify them.
func linkSegments(from, to string) error {
	err := errors.Join(os.Mkdir(to, 0o700), copyFile(filepath.Join(to, metadb.FileName), filepath.Join(from, metadb.FileName)))
	if err != nil {
		return err
	}
	var list segmentList
	state, err := list.Load(to)
	if err = errors.Join(err, list.Close()); err != nil {
		return err
	}
	for _, s := range state.Segments {
		name := segment.FileName(s)
		if s.SealTime.IsZero() {
			err = copyFile(filepath.Join(to, name), filepath.Join(from, name))
		} else {
			err = os.Symlink(filepath.Join(from, name), filepath.Join(to, name))
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // the tail is listed before it is created
			return err
		}
	}
	return nil
}

func copyFile(to, from string) error {
	data, err := os.ReadFile(from) //nolint:gosec // a file of a few MiB in the data directory
	if err != nil {
		return err
	}
	return os.WriteFile(to, data, 0o600) //nolint:gosec // in the private temporary directory
}

// DropLostSegments implements raftlog.Driver.
//
// An operator may have deleted old segments to free space. Only point-in-time recovery needs them,
// but the log cannot be opened while they are listed.
func (Driver) DropLostSegments(dir string, needed uint64) (lost int, err error) {
	dir = filepath.Join(dir, raftlog.WALDir)
	if _, err := os.Lstat(dir); errors.Is(err, fs.ErrNotExist) {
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
