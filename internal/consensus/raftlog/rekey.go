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

// Rekeying says how the files in raft's directory are to be encrypted from now on. The node does
// not run.
type Rekeying struct {
	Dir          string // raft's directory
	SegmentBytes int    // see OpenStore
	Log          hclog.Logger

	// Lean leaves out what the node keeps for the past only. All files are written anew, beside the old
	// ones, and there may be no space for that.
	Lean bool

	Old *seal.Key // the present master key, nil if it is not known
	New *seal.Key // the next master key, nil for plain text
}

// Rekeyed is what Rekey has done.
type Rekeyed int

// What Rekey can do.
const (
	Unchanged Rekeyed = iota // everything was as it should be
	Wrapped                  // the key of the files is encrypted with another master key
	Encrypted                // the files were in plain text
	Decrypted                // the files are in plain text now
)

// String says it to people.
func (r Rekeyed) String() string {
	return [...]string{
		"Nothing was changed: the files are as the configuration says.",
		"The files have another key now.",
		"The files are encrypted now.",
		"The files are in plain text now.",
	}[r]
}

// Rekey encrypts or decrypts the files, or changes the master key. After a crash the files are as
// they were or as they should be; CompleteRekey must be called before they are used.
func Rekey(r Rekeying) (Rekeyed, error) {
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
		return Unchanged, errors.New("the files are encrypted with another key: name its file with --old-key")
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

// Suffixes of raft's directory while the files are rewritten.
const (
	rewrittenSuffix = ".rewritten" // the new files, complete when the other directory exists
	replacedSuffix  = ".replaced"  // the old files
)

// rewrite writes all files anew, and puts the new directory in the place of the old one. So nothing
// that was written in plain text is left, as it would be in unused parts of the files.
func (r *Rekeying) rewrite(from, to *seal.Key) error {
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
		err = errors.Join(durable.SameOwner(fresh, r.Dir), durable.SyncTree(fresh), durable.Sync(filepath.Dir(r.Dir)))
	}
	if err != nil {
		return errors.Join(err, os.RemoveAll(fresh))
	}
	if err := os.Rename(r.Dir, r.Dir+replacedSuffix); err != nil {
		return err
	}
	return CompleteRekey(r.Dir)
}

// CompleteRekey completes what a killed process has begun in Rekey, or takes it back.
func CompleteRekey(dir string) error {
	fresh, old := dir+rewrittenSuffix, dir+replacedSuffix
	if isThere(old) && !isThere(dir) {
		next := fresh
		if !isThere(fresh) { // a crash of the machine can only lose both changes of names
			next = old
		}
		if err := errors.Join(durable.Sync(filepath.Dir(dir)), os.Rename(next, dir)); err != nil {
			return err
		}
	}
	if isThere(old) {
		if err := errors.Join(durable.Sync(filepath.Dir(dir)), os.RemoveAll(old)); err != nil {
			return err
		}
	}
	return os.RemoveAll(fresh)
}

func isThere(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// copyStable copies the term and the vote.
func copyStable(fresh, dir string, to, from *seal.Key) (err error) {
	if !isThere(filepath.Join(dir, stableFile)) {
		return nil
	}
	returned := func(error) {} // failures are returned too
	old, err := OpenStable(dir, from, returned)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, old.Close()) }()
	next, err := OpenStable(fresh, to, returned)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, next.Close()) }()
	return next.update(func(h *hardState) { *h = old.state() })
}

// copyLog copies the entries of the log, if there is one.
func (r *Rekeying) copyLog(fresh string, from, to *seal.Key) (err error) {
	if _, log, err := Found(r.Dir); err != nil || !log {
		return err
	}
	kind := WAL
	if isThere(filepath.Join(r.Dir, boltFile)) {
		kind = Bolt
	}
	old, err := OpenStore(kind, r.Dir, r.SegmentBytes, from, r.Log)
	if err != nil {
		return fmt.Errorf("log: %w", err)
	}
	defer func() { err = errors.Join(err, old.Close()) }()
	disk, err := OpenStore(kind, fresh, r.SegmentBytes, to, r.Log)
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
	return copyStore(disk, old, needed)
}

// copyStore appends to one log the entries of another one from index needed on.
func copyStore(to, from Store, needed uint64) error {
	first, err := from.FirstIndex()
	if err != nil {
		return err
	}
	last, err := from.LastIndex()
	if err != nil || last == 0 {
		return err
	}
	const beside = 256 // what an entry counts for beside its data
	var batch []*raft.Log
	size := 0
	for i := max(first, min(needed, last)); i <= last; i++ {
		e := new(raft.Log)
		if err := from.GetLog(i, e); err != nil {
			return fmt.Errorf("read entry %d of the log: %w", i, err)
		}
		batch = append(batch, e)
		if size += len(e.Data) + beside; size < copyBytes && i < last {
			continue
		}
		if err := to.StoreLogs(batch); err != nil {
			return fmt.Errorf("write entries up to %d: %w", i, err)
		}
		batch, size = nil, 0
	}
	return nil
}

// copySnapshots copies the snapshots under new names.
func (r *Rekeying) copySnapshots(fresh string, from, to *seal.Key) error {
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
	for _, m := range slices.Backward(list) { // the latest one comes last
		if err := copySnapshot(snaps, old, m.ID); err != nil {
			return fmt.Errorf("snapshot %s: %w", m.ID, err)
		}
	}
	return nil
}

func copySnapshot(to, from *Snapshots, id string) (err error) {
	m, text, err := from.Open(id)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, text.Close()) }()
	_, trans := raft.NewInmemTransport("") // it encodes addresses as the one between nodes does
	sink, err := to.Create(m.Version, m.Index, m.Term, m.Configuration, m.ConfigurationIndex, trans)
	if err != nil {
		return err
	}
	if _, err := io.Copy(sink, text); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}
