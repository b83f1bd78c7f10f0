package raftlog

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/security/seal"
)

// Log store kinds.
const (
	WAL  = "wal"
	Bolt = "boltdb"
)

// MaxEntry is the size of the largest command that every store can hold. raft-wal cannot read
// entries over 64 MiB.
const MaxEntry = 60 << 20

// Store is an on-disk log store.
type Store interface {
	raft.LogStore
	io.Closer
}

// A Driver opens on-disk log stores. Package logstore implements it, so that a program whose logs
// are all in memory does not link the storage libraries. In all methods, dir is the Raft directory.
type Driver interface {
	// Open opens or creates the log. segmentBytes is the size of each WAL segment.
	Open(kind, dir string, segmentBytes int, log hclog.Logger) (Store, error)
	// OpenReadOnly opens the log without modifying dir. It may create files in tmpDir. Segments
	// that end before index needed may be missing.
	OpenReadOnly(kind, dir, tmpDir string, needed uint64, log hclog.Logger) (Store, error)
	// DropLostSegments removes missing or corrupt WAL segments, and all earlier ones, from the
	// segment list, provided that they end before index needed. It returns the number of segments
	// removed. The log must not be open.
	DropLostSegments(dir string, needed uint64) (lost int, err error)
}

// WithIntegrity wraps a store so that entries are checksummed, or encrypted if key, the data key
// from OpenKey, is not nil.
func WithIntegrity(disk Store, key *seal.Key) Store {
	if key != nil {
		return &sealedLog{diskLog: diskLog{disk}, key: key.For(forEntries)}
	}
	return signedLog{diskLog{disk}}
}

// File names in the Raft directory. Other kinds of log store may add their own.
const (
	stableFile  = "stable.db"
	snapshotDir = "snapshots" // chosen by hashicorp/raft
	keyFile     = "key.json"  // exists only with encryption at rest

	BoltFile         = "log.db"
	WALDir           = "wal"
	WALCopyDir       = "unsealed" // below WALDir, while a tail segment is copied
	UnfinishedSuffix = ".tmp"     // marks a file that Clean removes
)

// leftovers holds glob patterns for the temporary files that a killed process can leave behind,
// other than unfinished snapshots. Package walfs removes its own preallocated segment.
var leftovers = []string{
	"*" + UnfinishedSuffix, // temporary copies of the bbolt and stable files
	snapshotDir + "/*/*" + UnfinishedSuffix,
	WALDir + "/" + WALCopyDir,
}

// Clean removes the temporary files that a killed process left in the Raft directory.
func Clean(dir string) error {
	errs := []error{removeUnfinished(filepath.Join(dir, snapshotDir), nil, os.RemoveAll)}
	for _, pattern := range leftovers {
		names, err := fs.Glob(os.DirFS(dir), pattern)
		errs = append(errs, err)
		for _, name := range names {
			errs = append(errs, os.RemoveAll(filepath.Join(dir, name)))
		}
	}
	return errors.Join(errs...)
}

// DetectFiles reports whether the Raft directory has a stable store and a log of any kind.
func DetectFiles(dir string) (vote, log bool, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		switch e.Name() {
		case stableFile:
			vote = true
		case snapshotDir, keyFile:
		default: // an empty directory does not count as a log
			log = log || !e.IsDir() || !isEmpty(filepath.Join(dir, e.Name()))
		}
	}
	return vote, log, err
}

func isEmpty(path string) bool {
	entries, err := os.ReadDir(path)
	return err == nil && len(entries) == 0
}
