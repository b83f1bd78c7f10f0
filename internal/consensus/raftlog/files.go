package raftlog

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// Names in raft's directory. Another kind of store for the log may have other names.
const (
	stableFile  = "stable.db"
	snapshotDir = "snapshots" // raft's name
	boltFile    = "log.db"
	walDir      = "wal"
	keyFile     = "key.json" // only if the files are encrypted

	unfinishedSuffix = ".tmp"
)

// leftovers match what a killed process can leave and nobody reads any more, beside unfinished
// snapshots. Package walfs removes the segment that was being prepared.
var leftovers = []string{
	"*" + unfinishedSuffix, // bolt's file and the stable file
	snapshotDir + "/*/*" + unfinishedSuffix,
	walDir + "/" + copyDir,
}

// Clean removes what a killed process has left in raft's directory.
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

// Found reports which files there are in raft's directory: those with the term and vote, and those
// with the log, of whichever kind.
func Found(dir string) (vote, log bool, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		switch e.Name() {
		case stableFile:
			vote = true
		case snapshotDir, keyFile:
		default: // an empty directory is where a log was
			log = log || !e.IsDir() || !isEmpty(filepath.Join(dir, e.Name()))
		}
	}
	return vote, log, err
}

func isEmpty(path string) bool {
	entries, err := os.ReadDir(path)
	return err == nil && len(entries) == 0
}
