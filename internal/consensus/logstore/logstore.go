// Package logstore keeps the Raft log on disk, in raft-wal or bbolt. It treats entries as opaque;
// package raftlog adds their checksums.
package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/segment"
	"go.etcd.io/bbolt"

	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/consensus/walfs"
)

// Driver implements raftlog.Driver.
type Driver struct{}

var _ raftlog.Driver = Driver{}

// Open implements raftlog.Driver.
func (Driver) Open(kind, dir string, segmentBytes int, log hclog.Logger) (raftlog.Store, error) {
	if kind == raftlog.Bolt {
		return openBolt(filepath.Join(dir, raftlog.BoltFile))
	}
	path := filepath.Join(dir, raftlog.WALDir)
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, err
	}
	return openWAL(path, segmentBytes, log)
}

type walStore struct {
	*wal.WAL
	files    *walfs.FS
	segments *segments
}

func openWAL(path string, segmentBytes int, log hclog.Logger) (raftlog.Store, error) {
	files, err := walfs.New(path)
	if err != nil {
		return nil, err
	}
	if missing := files.Unavailable(); missing != "" {
		log.Warn("WAL is using slower I/O because the kernel, sandbox or file system lacks a feature", "unavailable", missing)
	}
	segments, list := &segments{Filer: segment.NewFiler(path, files), dir: path}, &segmentList{}
	w, err := wal.Open(path, wal.WithLogger(log), wal.WithSegmentSize(segmentBytes),
		wal.WithSegmentFiler(segments), wal.WithMetaStore(watchedList{list, &segments.failed}))
	if err != nil {
		return nil, errors.Join(err, list.Close(), files.Close())
	}
	return &walStore{w, files, segments}, nil
}

// StoreLog appends one entry.
func (s *walStore) StoreLog(entry *raft.Log) error { return s.StoreLogs([]*raft.Log{entry}) }

// StoreLogs appends entries. It must not be called concurrently.
func (s *walStore) StoreLogs(entries []*raft.Log) error {
	defer s.segments.entries.done()
	return s.cause(s.WAL.StoreLogs(s.segments.entries.stage(entries)))
}

// cause replaces ErrSealed with the underlying error if the next segment could not be created.
func (s *walStore) cause(err error) error {
	if first := s.segments.failed.err.Load(); errors.Is(err, wal.ErrSealed) && first != nil {
		return fmt.Errorf("create next WAL segment: %w", *first)
	}
	return err
}

// Close closes the log.
func (s *walStore) Close() error { return errors.Join(s.WAL.Close(), s.files.Close()) }

// openBolt opens or creates a bbolt file. A new file is initialized under a temporary name, because
// bbolt cannot open a file whose creation was interrupted.
func openBolt(path string) (*raftboltdb.BoltStore, error) {
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return boltAt(path, boltOptions())
	}
	unfinished := path + raftlog.UnfinishedSuffix
	created, err := boltAt(unfinished, boltOptions())
	if err != nil {
		return nil, err
	}
	if err := errors.Join(created.Close(), os.Rename(unfinished, path)); err != nil {
		return nil, err
	}
	return boltAt(path, boltOptions())
}

func boltAt(path string, options *bbolt.Options) (*raftboltdb.BoltStore, error) {
	if err := checkBolt(path); err != nil {
		return nil, err
	}
	return raftboltdb.New(raftboltdb.Options{
		Path:                    path,
		BoltOptions:             options,
		MsgpackUseNewTimeFormat: true,
	})
}

// boltOptions returns options that stop bbolt from writing the freelist on every commit. Instead,
// bbolt rebuilds the freelist when it opens the file.
func boltOptions() *bbolt.Options {
	return &bbolt.Options{NoFreelistSync: true, FreelistType: bbolt.FreelistMapType, Timeout: time.Second}
}
