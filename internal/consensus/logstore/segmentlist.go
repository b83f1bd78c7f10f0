package logstore

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/types"
	"go.etcd.io/bbolt"

	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/sys/durable"
)

// segmentList is a raft-wal MetaStore that adds a checksum to the default file format. The checksum
// matters because raft-wal deletes any segment that is missing from the list.
type segmentList struct{ db *bbolt.DB }

var _ types.MetaStore = (*segmentList)(nil)

// Load opens or creates the segment list in dir.
func (l *segmentList) Load(dir string) (state types.PersistentState, err error) {
	err = raftlog.RecoverCorrupt(func() (err error) { state, err = l.load(dir); return err })
	return state, err
}

func (l *segmentList) load(dir string) (state types.PersistentState, err error) {
	path := filepath.Join(dir, metadb.FileName)
	if err := checkBolt(path); err != nil {
		return state, err
	}
	var first metadb.BoltMetaDB // creates the file crash-safely
	_, err = first.Load(dir)
	if err = errors.Join(err, first.Close()); err != nil {
		return state, err
	}
	if _, err := durable.Restrict(path); err != nil {
		return state, err
	}
	if l.db, err = bbolt.Open(path, 0o600, boltOptions()); err != nil {
		return state, err
	}
	err = l.db.View(func(tx *bbolt.Tx) error {
		data := tx.Bucket([]byte(metadb.MetaBucket)).Get([]byte(metadb.MetaKey))
		if data == nil {
			return nil
		}
		return errors.Join(raftlog.CheckObject(data), json.Unmarshal(data, &state))
	})
	if err != nil {
		return state, fmt.Errorf("%s: %w", path, err)
	}
	return state, nil
}

// CommitState replaces the list.
func (l *segmentList) CommitState(state types.PersistentState) error {
	data, err := json.Marshal(state)
	if err != nil {
		return err
	}
	return l.db.Update(func(tx *bbolt.Tx) error {
		return tx.Bucket([]byte(metadb.MetaBucket)).Put([]byte(metadb.MetaKey), raftlog.SignObject(data))
	})
}

// errNoStable is returned by the stable store methods, because Stable holds the term and vote.
var errNoStable = errors.New("the segment list does not implement a stable store")

// GetStable always fails.
func (*segmentList) GetStable([]byte) ([]byte, error) { return nil, errNoStable }

// SetStable always fails.
func (*segmentList) SetStable(_, _ []byte) error { return errNoStable }

// Close closes the file.
func (l *segmentList) Close() error {
	if l.db == nil {
		return nil
	}
	return l.db.Close()
}
