package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/holdfast/holdfast/internal/sys/durable"
)

// Leave makes the data directory of a node that does not run like a new one, so that the node can
// join another cluster. The node must be alone in its cluster, whose data is lost. After a crash the
// next start completes this.
func Leave(path string) error {
	d, err := openDirectory(path)
	if err != nil {
		return err
	}
	id, err := d.stored()
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = nil
	case err != nil:
	case id.Stage != StageEmpty && (id.Joined > 0 || len(id.Peers) > 1):
		err = errors.New("the node belongs to a cluster of several nodes")
	default:
		err = d.writeIdentity(Identity{Format: formatVersion, NodeID: id.NodeID, Stage: StageEmpty, LogStore: id.LogStore, Left: true})
		if err == nil {
			err = d.forget()
		}
	}
	return errors.Join(err, d.release())
}

// forget removes what a cluster has left in the directory. The mark that asks for it goes last.
func (d *directory) forget() error {
	for _, name := range []string{raftDir, secretFile, identityFile} {
		if err := os.RemoveAll(filepath.Join(d.path, name)); err != nil {
			return err
		}
		if err := durable.Sync(d.path); err != nil {
			return err
		}
	}
	return nil
}
