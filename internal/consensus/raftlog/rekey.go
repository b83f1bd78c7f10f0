package raftlog

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/security/seal"
	"github.com/holdfast/holdfast/internal/sys/durable"
)

// RekeyOptions describes how to change the encryption of a stopped node's Raft directory.
type RekeyOptions struct {
	Driver       Driver
	Dir          string // the Raft directory
	SegmentBytes int    // see Driver.Open
	Log          hclog.Logger

	// Lean omits the data that is retained only for point-in-time recovery. This saves space during
	// the rewrite, when the old and new files exist side by side.
	Lean bool

	Old *seal.Key // current master key; nil if unknown
	New *seal.Key // new master key; nil to decrypt the files
}

// RekeyResult describes the change that Rekey made.
type RekeyResult int

// Results of Rekey.
const (
	Unchanged RekeyResult = iota // the files already matched the configuration
	Wrapped                      // the data key was rewrapped with a new master key
	Encrypted                    // plaintext files were encrypted
	Decrypted                    // encrypted files were decrypted
)

// String returns a message for the operator.
func (r RekeyResult) String() string {
	return [...]string{
		"Nothing to do: the data files already match the configuration.",
		"The master key has been changed.",
		"The data files are now encrypted.",
		"The data files are now unencrypted.",
	}[r]
}

// Rekey encrypts or decrypts the files, or rotates the master key. The change is atomic, but after
// a crash CompleteRekey must be called before the files are used.
func Rekey(r RekeyOptions) (RekeyResult, error) {
	w, err := readKey(r.Dir)
	switch {
	case err != nil:
		return Unchanged, err
	case w == nil && r.New == nil:
		return Unchanged, nil
	case w == nil:
		return Encrypted, r.rewrite(nil, seal.NewKey())
	}
	if r.New != nil {
		if _, err := w.open(r.Dir, r.New); err == nil {
			return Unchanged, nil
		}
	}
	if r.Old == nil {
		return Unchanged, errors.New("the data files are encrypted with a different key: pass its key file with --old-key")
	}
	key, err := w.open(r.Dir, r.Old)
	switch {
	case err != nil:
		return Unchanged, fmt.Errorf("--old-key: %w", err)
	case r.New != nil:
		return Wrapped, writeKey(r.Dir, r.New, key)
	}
	return Decrypted, r.rewrite(key, nil)
}

// Suffixes appended to the Raft directory's name during a rewrite.
const (
	rewrittenSuffix = ".rewritten" // new files; complete once the .replaced directory exists
	replacedSuffix  = ".replaced"  // old files
)

// rewrite copies all data into a new directory and swaps it in. Rewriting in place could leave
// plaintext in unused parts of the files.
func (r *RekeyOptions) rewrite(from, to *seal.Key) error {
	fresh := r.Dir + rewrittenSuffix
	err := errors.Join(os.RemoveAll(fresh), os.Mkdir(fresh, 0o700))
	if err == nil && to != nil {
		err = writeKey(fresh, r.New, to)
	}
	if err == nil {
		err = copyStable(fresh, r.Dir, to, from)
	}
	if err == nil {
		err = r.copyLog(fresh, from, to)
	}
	if err == nil {
		err = r.copySnapshots(fresh, from, to)
	}
	if err == nil {
		err = errors.Join(durable.CopyOwner(fresh, r.Dir), durable.SyncTree(fresh), durable.Sync(filepath.Dir(r.Dir)))
	}
	if err != nil {
		return errors.Join(err, os.RemoveAll(fresh))
	}
	if err := os.Rename(r.Dir, r.Dir+replacedSuffix); err != nil {
		return err
	}
	return CompleteRekey(r.Dir)
}

// CompleteRekey finishes or rolls back a Rekey that was interrupted by a crash.
func CompleteRekey(dir string) error {
	fresh, old := dir+rewrittenSuffix, dir+replacedSuffix
	if exists(old) && !exists(dir) {
		next := fresh
		if !exists(fresh) { // fall back to the old files; a crash should not cause this
			next = old
		}
		if err := errors.Join(durable.Sync(filepath.Dir(dir)), os.Rename(next, dir)); err != nil {
			return err
		}
	}
	if exists(old) {
		if err := errors.Join(durable.Sync(filepath.Dir(dir)), os.RemoveAll(old)); err != nil {
			return err
		}
	}
	return os.RemoveAll(fresh)
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

func copyStable(fresh, dir string, to, from *seal.Key) (err error) {
	if !exists(filepath.Join(dir, stableFile)) {
		return nil
	}
	ignore := func(error) {} // the methods return the same errors
	old, err := OpenStable(dir, from, ignore)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, old.Close()) }()
	next, err := OpenStable(fresh, to, ignore)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, next.Close()) }()
	return next.update(func(h *hardState) { *h = old.state() })
}

func (r *RekeyOptions) copyLog(fresh string, from, to *seal.Key) (err error) {
	if _, log, err := DetectFiles(r.Dir); err != nil || !log {
		return err
	}
	kind := WAL
	if exists(filepath.Join(r.Dir, BoltFile)) {
		kind = Bolt
	}
	old, err := r.Driver.Open(kind, r.Dir, r.SegmentBytes, r.Log)
	if err != nil {
		return fmt.Errorf("log: %w", err)
	}
	defer func() { err = errors.Join(err, old.Close()) }()
	disk, err := r.Driver.Open(kind, fresh, r.SegmentBytes, r.Log)
	if err != nil {
		return fmt.Errorf("new log: %w", err)
	}
	defer func() { err = errors.Join(err, disk.Close()) }()
	needed := uint64(0)
	if r.Lean {
		snaps, err := OpenSnapshots(r.Dir, from, r.Log)
		if err != nil {
			return err
		}
		if list, err := snaps.List(); err == nil && len(list) > 0 {
			needed = list[min(MinSnapshots, len(list))-1].Index + 1
		}
	}
	return copyStore(WithIntegrity(disk, to), WithIntegrity(old, from), needed)
}

// copyStore copies log entries from one store to another, skipping those below the needed index.
func copyStore(to, from Store, needed uint64) error {
	first, err := from.FirstIndex()
	if err != nil {
		return err
	}
	last, err := from.LastIndex()
	if err != nil || last == 0 {
		return err
	}
	const batchBytes = 1 << 20
	const overhead = 256 // estimated memory per entry, excluding its data
	var batch []*raft.Log
	size := 0
	for i := max(first, min(needed, last)); i <= last; i++ {
		e := new(raft.Log)
		if err := from.GetLog(i, e); err != nil {
			return fmt.Errorf("read log entry %d: %w", i, err)
		}
		batch = append(batch, e)
		if size += len(e.Data) + overhead; size < batchBytes && i < last {
			continue
		}
		if err := to.StoreLogs(batch); err != nil {
			return fmt.Errorf("write entries up to %d: %w", i, err)
		}
		batch, size = nil, 0
	}
	return nil
}

// copySnapshots copies the snapshots, which get new IDs.
func (r *RekeyOptions) copySnapshots(fresh string, from, to *seal.Key) error {
	old, err := OpenSnapshots(r.Dir, from, r.Log)
	if err != nil {
		return err
	}
	snaps, err := OpenSnapshots(fresh, to, r.Log)
	if err != nil {
		return err
	}
	snaps.Keep = func(list []*raft.SnapshotMeta) int { return len(list) }
	list, err := old.List()
	if err != nil {
		return fmt.Errorf("snapshots: %w", err)
	}
	if r.Lean {
		list = list[:min(MinSnapshots, len(list))]
	}
	for _, m := range slices.Backward(list) { // oldest first
		if err := copySnapshot(snaps, old, m.ID); err != nil {
			return fmt.Errorf("snapshot %s: %w", m.ID, err)
		}
	}
	return nil
}

func copySnapshot(to, from *Snapshots, id string) (err error) {
	m, data, err := from.Open(id)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, data.Close()) }()
	// Raft uses the transport only to encode addresses, and the in-memory transport encodes them
	// the same way as the real one.
	_, trans := raft.NewInmemTransport("")
	sink, err := to.Create(m.Version, m.Index, m.Term, m.Configuration, m.ConfigurationIndex, trans)
	if err != nil {
		return err
	}
	if _, err := io.Copy(sink, data); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}
