package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/holdfast/holdfast/internal/sys/durable"
)

// Leave resets a stopped node's data directory so that the node can join another cluster. The node
// must be its cluster's only member, and that cluster's data is lost. If Leave is interrupted, the
// node completes it at the next start.
func Leave(path string) error {
	return reset(path, func(id, _ *Identity) error {
		if id.Stage != StageEmpty && (id.JoinIndex > 0 || len(id.Peers) > 1) {
			return errors.New("the node belongs to a cluster with other members")
		}
		return nil
	})
}

// Discard is like Leave for a node whose removal the leader has confirmed. The node remembers its
// cluster and the given members, so that it rejoins them instead of bootstrapping another cluster.
func Discard(path string, members []Peer) error {
	return reset(path, func(id, next *Identity) error {
		next.FormerCluster, next.Peers = id.ClusterID, members
		return nil
	})
}

// reset empties a directory, unless prepare returns an error. prepare may add to the next identity.
func reset(path string, prepare func(id, next *Identity) error) error {
	d, err := openDirectory(path)
	if err != nil {
		return err
	}
	id, err := d.loadIdentity()
	if errors.Is(err, fs.ErrNotExist) {
		return d.release()
	}
	next := Identity{Format: formatVersion, NodeID: id.NodeID, Stage: StageEmpty, LogStore: id.LogStore, Left: true}
	if err == nil {
		err = prepare(&id, &next)
	}
	if err == nil {
		err = d.writeIdentity(next)
	}
	if err == nil {
		err = d.clear(next)
	}
	return errors.Join(err, d.release())
}

// clear removes all cluster state. It changes the identity, which carries the Left marker, last.
func (d *directory) clear(id Identity) error {
	for _, name := range []string{raftDir, secretFile, LineageFile} {
		if err := d.remove(name); err != nil {
			return err
		}
	}

	if id.FormerCluster == "" {
		return d.remove(identityFile)
	}
	id.Left = false
	return d.writeIdentity(id)
}

// remove durably deletes a file or subdirectory if it exists.
func (d *directory) remove(name string) error {
	if err := os.RemoveAll(filepath.Join(d.path, name)); err != nil {
		return err
	}
	return durable.Sync(d.path)
}
