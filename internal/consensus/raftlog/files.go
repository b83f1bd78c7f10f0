package raftlog

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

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
// other than unfinished snapshots.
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
