package raftlog

import (
	"io"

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
