package raftlog

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	wal "github.com/hashicorp/raft-wal"
	"go.etcd.io/bbolt"

	"github.com/holdfast/holdfast/internal/consensus/walfs"
	"github.com/holdfast/holdfast/internal/security/seal"
)

// The kinds of stores for the log.
const (
	WAL  = "wal"
	Bolt = "boltdb"
)

// Store is a log on disk.
type Store interface {
	raft.LogStore
	io.Closer
}

// OpenStore opens the log in raft's directory, or makes it. The files of a write-ahead log get
// segmentBytes each. The entries are encrypted with key, which OpenKey has returned.
func OpenStore(kind, dir string, segmentBytes int, key *seal.Key, log hclog.Logger) (Store, error) {
	disk, err := openDisk(kind, dir, segmentBytes, log)
	if err != nil {
		return nil, err
	}
	return checked(disk, key), nil
}

// checked is a log on disk that checks what is read, and encrypts it if key is not nil.
func checked(disk Store, key *seal.Key) Store {
	if key != nil {
		return &sealedLog{diskLog: diskLog{disk}, key: key.For(forEntries)}
	}
	return signedLog{diskLog{disk}}
}

func openDisk(kind, dir string, segmentBytes int, log hclog.Logger) (Store, error) {
	if kind == Bolt {
		return openBolt(filepath.Join(dir, boltFile))
	}
	path := filepath.Join(dir, walDir)
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, err
	}
	return openWAL(path, segmentBytes, log)
}

// walStore is a write-ahead log with the file system under it.
type walStore struct {
	*wal.WAL
	files    *walfs.FS
	segments *segments
}

func openWAL(path string, segmentBytes int, log hclog.Logger) (Store, error) {
	files, err := walfs.New(path)
	if err != nil {
		return nil, err
	}
	if lacks := files.Lacks(); lacks != "" {
		log.Warn("the log is slower than it could be: the kernel, a sandbox or the file system refuses calls", "refused", lacks)
	}
	segments, list := newSegments(path, files), &segmentList{}
	w, err := wal.Open(path, wal.WithLogger(log), wal.WithSegmentSize(segmentBytes),
		wal.WithSegmentFiler(segments), wal.WithMetaStore(watchedList{list, &segments.failed}))
	if err != nil {
		return nil, errors.Join(err, list.Close(), files.Close())
	}
	return &walStore{w, files, segments}, nil
}

// StoreLog appends one entry.
func (s *walStore) StoreLog(entry *raft.Log) error { return s.StoreLogs([]*raft.Log{entry}) }

// StoreLogs appends entries. It is not called concurrently.
func (s *walStore) StoreLogs(entries []*raft.Log) error {
	defer s.segments.entries.done()
	return s.cause(s.WAL.StoreLogs(s.segments.entries.take(entries)))
}

// cause is why there is no next segment, if err says only that the last one is full.
func (s *walStore) cause(err error) error {
	if first := s.segments.failed.err.Load(); errors.Is(err, wal.ErrSealed) && first != nil {
		return fmt.Errorf("the next segment cannot be made: %w", *first)
	}
	return err
}

// Close closes the log.
func (s *walStore) Close() error { return errors.Join(s.WAL.Close(), s.files.Close()) }

// openBolt opens a bolt file. A new one gets its name when it is complete, because bolt cannot
// open a file whose making was interrupted.
func openBolt(path string) (*raftboltdb.BoltStore, error) {
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return boltAt(path)
	}
	unfinished := path + unfinishedSuffix
	made, err := boltAt(unfinished)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(made.Close(), os.Rename(unfinished, path)); err != nil {
		return nil, err
	}
	return boltAt(path)
}

// boltAt opens or makes a bolt file.
func boltAt(path string) (*raftboltdb.BoltStore, error) {
	if err := checkBolt(path); err != nil {
		return nil, err
	}
	return raftboltdb.New(raftboltdb.Options{
		Path:                    path,
		BoltOptions:             boltOptions(),
		MsgpackUseNewTimeFormat: true,
	})
}

// boltOptions do without the list of free pages, which would be written with every commit. bolt
// finds free pages again when it opens the file.
func boltOptions() *bbolt.Options {
	return &bbolt.Options{NoFreelistSync: true, FreelistType: bbolt.FreelistMapType, Timeout: time.Second}
}
