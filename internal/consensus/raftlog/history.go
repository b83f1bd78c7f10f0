package raftlog

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/security/seal"
)

// History gives read-only access to the snapshots and log of a stopped node. The stores write to
// their directory when they are opened, so History opens them in a temporary directory instead.
// That directory holds symlinks to the immutable files and a copy of the tail segment. A History is
// not safe for concurrent use.
type History struct {
	snapshots   *Snapshots
	log         Store
	first, last uint64 // range of usable entries; see findRange
	tmpDir      string
}

// OpenHistory opens the Raft directory dir, whose log store is of the given kind. master is the
// master key, or nil if the files are not encrypted. The caller must call Close.
func OpenHistory(d Driver, kind, dir string, master *seal.Key, log hclog.Logger) (*History, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	tmpDir, err := os.MkdirTemp("", "holdfast-history-")
	if err != nil {
		return nil, err
	}
	h := &History{tmpDir: tmpDir}
	if err := h.open(d, kind, dir, master, log); err != nil {
		return nil, errors.Join(err, h.Close())
	}
	return h, nil
}

func (h *History) open(d Driver, kind, dir string, master *seal.Key, log hclog.Logger) error {
	if _, found, err := DetectFiles(dir); err != nil || !found {
		return errors.Join(err, fmt.Errorf("%s contains no Raft log", dir))
	}
	if err := h.link(dir); err != nil {
		return err
	}
	key, err := OpenKey(h.tmpDir, master)
	if err != nil {
		return err
	}
	if h.snapshots, err = OpenSnapshots(h.tmpDir, key, log); err != nil {
		return err
	}
	list, err := h.snapshots.List()
	if err != nil {
		return err
	}
	needed := uint64(0)
	if len(list) > 0 {
		needed = list[0].Index + 1
	}
	disk, err := d.OpenReadOnly(kind, dir, h.tmpDir, needed, log)
	if err != nil {
		return fmt.Errorf("log: %w", err)
	}
	h.log = WithIntegrity(disk, key)
	return h.findRange(list)
}

// findRange sets the range of entries that can be replayed to reach the newest state. The range is
// empty if the node stopped while installing a snapshot from the leader, because the log then ends
// before the snapshot or conflicts with it.
func (h *History) findRange(list []*raft.SnapshotMeta) (err error) {
	if h.first, err = h.log.FirstIndex(); err != nil {
		return err
	}
	if h.last, err = h.log.LastIndex(); err != nil || len(list) == 0 {
		return err
	}
	newest := list[0]
	continues := h.last >= newest.Index
	if continues && h.first <= newest.Index {
		var e raft.Log
		if err := h.log.GetLog(newest.Index, &e); err != nil {
			return fmt.Errorf("read log entry %d: %w", newest.Index, err)
		}
		continues = e.Term == newest.Term
	}
	if !continues {
		h.first, h.last = newest.Index+1, newest.Index
	}
	return nil
}

func (h *History) link(dir string) error {
	if _, err := os.Lstat(filepath.Join(dir, keyFile)); err == nil {
		if err := os.Symlink(filepath.Join(dir, keyFile), filepath.Join(h.tmpDir, keyFile)); err != nil {
			return err
		}
	}
	files, err := fs.Glob(os.DirFS(filepath.Join(dir, snapshotDir)), "*/*")
	for _, file := range files {
		name := filepath.Dir(file)
		if !snapshotName.MatchString(name) || strings.HasSuffix(name, UnfinishedSuffix) {
			continue
		}
		to := filepath.Join(h.tmpDir, snapshotDir)
		err = errors.Join(err, os.MkdirAll(filepath.Join(to, name), 0o700), os.Symlink(filepath.Join(dir, snapshotDir, file), filepath.Join(to, file)))
	}
	return err
}

// Snapshots returns the snapshot store, for listing and opening snapshots.
func (h *History) Snapshots() *Snapshots { return h.snapshots }

// First returns the index of the oldest entry that can be replayed to reach the newest state, or 0
// if there are neither entries nor snapshots.
func (h *History) First() uint64 { return h.first }

// Last returns the index of the last log entry, or 0 if the log is empty.
func (h *History) Last() (uint64, error) { return h.log.LastIndex() }

// Entry reads an entry. It returns raft.ErrLogNotFound if the log does not contain it.
func (h *History) Entry(index uint64, into *raft.Log) error { return readEntry(h.log, index, into) }

func readEntry(disk Store, index uint64, into *raft.Log) error {
	err := disk.GetLog(index, into)
	if isNotFound(err) {
		return raft.ErrLogNotFound
	}
	if err != nil {
		return fmt.Errorf("read log entry %d: %w", index, err)
	}
	return nil
}

// Each calls fn for each entry in order, starting at the given index, and stops at the first error.
func (h *History) Each(first uint64, fn func(e *raft.Log) error) error {
	for i := first; i <= h.last; i++ {
		e := new(raft.Log)
		if err := h.Entry(i, e); err != nil {
			return err
		}
		if err := fn(e); err != nil {
			return err
		}
	}
	return nil
}

// Close closes the stores and removes the temporary directory.
func (h *History) Close() error {
	var err error
	if h.log != nil {
		err = h.log.Close()
	}
	return errors.Join(err, os.RemoveAll(h.tmpDir))
}
