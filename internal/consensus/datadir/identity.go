package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/sys/durable"
)

// Names inside the data directory.
const (
	lockFile     = "lock"
	identityFile = "node.json"
	raftDir      = "raft"
)

// Files that other packages keep in the data directory.
const (
	RunIDFile       = "run-id"
	ApplyMarkerFile = "apply-marker"
	SkippedFile     = "skipped.json"
)

// Peer is the ID and address of a node.
type Peer struct {
	ID   string
	Addr string // host:port of the Raft port; host names are resolved on every dial
}

// formatVersion is the format of the data directory. A directory with another version is refused.
const formatVersion = 2

// Stage is how far a node has come in forming a cluster. It only rises.
type Stage string

// The stages, as stored in node.json.
const (
	StageEmpty  Stage = "empty"  // knows no cluster
	StageReady  Stage = "ready"  // has stored the list of peers and the cluster id, but raft has never run
	StageFormed Stage = "formed" // raft's first configuration is durable

	// StageJoining replaces the last two stages in a node that is added to an existing cluster: its
	// log may still be empty, and it has never counted for a majority.
	StageJoining Stage = "joining"
)

// Identity is what identityFile holds.
type Identity struct {
	Format    int    `json:"format"`
	NodeID    string `json:"node_id"`
	ClusterID string `json:"cluster_id,omitempty"` // from StageReady on
	Stage     Stage  `json:"stage"`
	Peers     []Peer `json:"peers,omitempty"` // the list that was agreed on, from StageReady on; later the members, if no list is set
	LogStore  string `json:"log_store"`

	// Claim is the cluster in which this empty node's id was a member, as the leader has said. The
	// node may ask to be added again. Peers may be members to ask.
	Claim string `json:"claim,omitempty"`
	// Joined is the index of the configuration that has added this node, 0 for a node that has
	// formed the cluster. Peers are the members at that index or later.
	Joined uint64 `json:"joined,omitempty"`
	// Seeking says that the node was added and has had no vote since. It asks for one.
	Seeking bool `json:"seeking,omitempty"`
	// Together says that this node has formed its cluster for two nodes or more, and that it serves
	// nobody before a second one has a vote. See founding.go.
	Together bool `json:"together,omitempty"`
	// Promoted says that the node bootstrapped its cluster on request (Place.Bootstrap), so it
	// starts although its configuration still tells it to join one.
	Promoted bool `json:"promoted,omitempty"`
	// Rival is the cluster whose master has found this node in the place of a member, after this node
	// had formed a cluster of its own. See formation.yields.
	Rival string `json:"rival,omitempty"`
	// Left says that the node has left a cluster in which it was alone. See Leave.
	Left bool `json:"left,omitempty"`
	// Begun is the term in which "holdfast recover" has made this node a cluster of its own, from
	// entry Joined on. It is set until the node's log says so too.
	Begun uint64 `json:"begun,omitempty"`
	// Former are the other voters of the cluster that the node was in before "holdfast recover". The
	// node asks them whether they go on without it, before it serves. See mistaken.go.
	Former []Peer `json:"former,omitempty"`
}

// HasCluster reports whether the node belongs to a cluster. Only then raft may run.
func (id *Identity) HasCluster() bool {
	return id.Stage == StageFormed || id.Stage == StageJoining
}

// directory is a data directory that this process holds alone.
type directory struct {
	path string
	lock *os.File
}

// openDirectory makes the data directory if it is missing and locks it. What a killed process has
// written for raft is synced before anybody reads it, because raft answers for the entries and the
// vote that it finds.
func openDirectory(path string) (*directory, error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	f, err := os.OpenFile(filepath.Join(path, lockFile), os.O_CREATE|os.O_RDWR, 0o600) //nolint:gosec // the directory we were given
	if err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		_ = f.Close() // the reason to fail is the lock
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, fmt.Errorf("data directory %s is in use by another process", path)
		}
		return nil, fmt.Errorf("lock data directory %s: %w", path, err)
	}
	d := &directory{path: path, lock: f}
	if err := d.complete(); err != nil {
		return nil, errors.Join(fmt.Errorf("data directory: %w", err), d.release())
	}
	return d, nil
}

// complete ends or removes what a killed process has begun, and syncs the rest.
func (d *directory) complete() error {
	if id, err := d.stored(); err == nil && id.Left {
		if err := d.forget(); err != nil {
			return err
		}
	}
	if err := raftlog.CompleteRekey(d.raft()); err != nil {
		return err
	}
	return errors.Join(
		os.MkdirAll(d.raft(), 0o700),
		os.RemoveAll(filepath.Join(d.path, identityFile+".tmp")),
		raftlog.Clean(d.raft()),
		durable.SyncTree(d.raft()))
}

// ownFiles are the names of what a node makes in its data directory. The last three belong to
// packages node and applyguard.
var ownFiles = map[string]bool{
	lockFile: true, identityFile: true, secretFile: true, raftDir: true, reserveFile: true, shortageFile: true,
	RunIDFile: true, ApplyMarkerFile: true, SkippedFile: true,
}

// restrict takes all permissions of the group and of others from the node's files, which a copy
// of the directory may have. It leaves other files in the directory alone, and with them the
// directory.
func (d *directory) restrict() (changed bool, err error) {
	entries, err := os.ReadDir(d.path)
	alone := true
	for _, e := range entries {
		if !ownFiles[e.Name()] {
			alone = false
			continue
		}
		found, bad := durable.Restrict(filepath.Join(d.path, e.Name()))
		changed, err = changed || found, errors.Join(err, bad)
	}
	if !alone || err != nil {
		return changed, err
	}
	found, err := durable.Restrict(d.path)
	return changed || found, err
}

func (d *directory) release() error { return d.lock.Close() }

func (d *directory) raft() string { return filepath.Join(d.path, raftDir) }

// readIdentity reads to which node and cluster the directory belongs, and refuses one that is not
// this node's. A new directory gives an identity at StageEmpty that is not stored yet.
func (d *directory) readIdentity(c *Options) (Identity, error) {
	id, err := d.stored()
	if errors.Is(err, fs.ErrNotExist) {
		return Identity{Format: formatVersion, NodeID: c.NodeID, Stage: StageEmpty, LogStore: c.LogStore}, nil
	}
	if err != nil {
		return Identity{}, err
	}
	return id, id.check(filepath.Join(d.path, identityFile), c)
}

// stored is the identity as it was written. In a new directory the error is fs.ErrNotExist.
func (d *directory) stored() (id Identity, err error) {
	err = raftlog.ReadObject(filepath.Join(d.path, identityFile), formatVersion, &id)
	return id, err
}

// StoredID is the id of the node to which a data directory belongs, "" if there is none that can be
// read. Open says what is wrong then.
func StoredID(dir string) string {
	id, err := (&directory{path: dir}).stored()
	if err != nil || id.Left {
		return ""
	}
	return id.NodeID
}

func (id *Identity) check(path string, c *Options) error {
	joins := c.Join || c.Discover && !id.Promoted
	switch {
	case id.NodeID != c.NodeID:
		return fmt.Errorf("%s belongs to node %s, not to %s", path, id.NodeID, c.NodeID)
	case id.LogStore != c.LogStore:
		return fmt.Errorf("%s: the log is kept in %s and cannot be opened as %s", path, id.LogStore, c.LogStore)
	case id.Stage != StageEmpty && id.Stage != StageReady && !id.HasCluster(),
		(id.Stage == StageEmpty) != (id.ClusterID == ""):
		return fmt.Errorf("%s is damaged: stage %q with cluster id %q", path, id.Stage, id.ClusterID)
	case id.Stage == StageReady && joins:
		return fmt.Errorf("%s: this node has begun to form a cluster of its own; to join another one empty the directory", path)
	case id.Stage == StageFormed && id.Joined == 0 && len(id.Peers) == 1 && joins:
		return fmt.Errorf("%s belongs to a cluster of one node, which has data of its own: nothing was changed; "+
			"to keep that data, start the node without join and replicaof; to join another cluster, empty the directory", path)
	case id.Stage == StageReady && (c.listed() || len(id.Peers) > 1) && !slices.Equal(id.Peers, c.Peers):
		return fmt.Errorf("%s: formation was begun with another list of peers; restore it; or, if no node has served yet, empty the directories of all", path)
	}
	return nil
}

// writeIdentity stores id. After a crash either the old or the new one is there.
func (d *directory) writeIdentity(id Identity) error {
	if err := raftlog.WriteObject(filepath.Join(d.path, identityFile), id); err != nil {
		return fmt.Errorf("store identity: %w", err)
	}
	return nil
}
