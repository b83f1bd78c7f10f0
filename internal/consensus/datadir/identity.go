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

const (
	lockFile     = "lock"
	identityFile = "node.json"
	raftDir      = "raft"
)

// Files that other packages store in the data directory.
const (
	RunIDFile       = "run-id"
	ApplyMarkerFile = "apply-marker"
	SkippedFile     = "skipped.json"
	LineageFile     = "lineage.json"
)

// Peer is the ID and address of a node.
type Peer struct {
	ID   string
	Addr string // host:port of the Raft port; host names are resolved on every dial
}

// formatVersion is the version of the data directory format. Directories with any other version are
// rejected.
const formatVersion = 2

// Stage is a node's progress in bootstrapping or joining a cluster. It only ever advances.
type Stage string

// The stages, as stored in node.json.
const (
	StageEmpty  Stage = "empty"  // no cluster
	StageReady  Stage = "ready"  // peers and cluster ID are stored; Raft has never run
	StageFormed Stage = "formed" // the first Raft configuration is durable

	// StageJoining precedes StageFormed on a node that is added to an existing cluster. Its log may
	// still be empty, and it has never counted toward a quorum.
	StageJoining Stage = "joining"
)

// Identity is the content of node.json.
type Identity struct {
	Format    int    `json:"format"`
	NodeID    string `json:"node_id"`
	ClusterID string `json:"cluster_id,omitempty"` // set in StageReady and later stages
	Stage     Stage  `json:"stage"`
	// Peers lists the nodes that bootstrapped the cluster. If there is no static peer list, this
	// field is updated to follow the membership.
	Peers    []Peer `json:"peers,omitempty"`
	LogStore string `json:"log_store"`

	// FormerCluster is the cluster whose leader has recognized this empty node as a former member.
	// The node may ask to rejoin it, and Peers may list members to contact.
	FormerCluster string `json:"claim,omitempty"`
	// JoinIndex is the index of the configuration that added this node, or 0 if the node
	// bootstrapped the cluster. Peers holds the members as of that index or later.
	JoinIndex uint64 `json:"joined,omitempty"`
	// AwaitsSecond is set until a cluster that was bootstrapped for two or more nodes has its
	// second voter. The cluster serves no clients until then.
	AwaitsSecond bool `json:"together,omitempty"`
	// Promoted is set if the node was told to bootstrap its own cluster. It allows the node to
	// start even though it is still configured to join another cluster.
	Promoted bool `json:"promoted,omitempty"`
	// Rival is the cluster whose master found this node at a member's address after this node had
	// bootstrapped its own cluster.
	Rival string `json:"rival,omitempty"`
	// Left is set while Leave or Discard is clearing the directory.
	Left bool `json:"left,omitempty"`
	// RecoveryTerm is the term of the single-node configuration that Recover writes at JoinIndex.
	// It is cleared once the log contains that configuration.
	RecoveryTerm uint64 `json:"begun,omitempty"`
	// FormerVoters lists the other voters that the cluster had before Recover was called. Before it
	// serves clients, the node checks that they no longer have a quorum.
	FormerVoters []Peer `json:"former,omitempty"`
}

// HasCluster reports whether the node belongs to a cluster. Raft must not run otherwise.
func (id *Identity) HasCluster() bool {
	return id.Stage == StageFormed || id.Stage == StageJoining
}

// directory is a data directory that this process has locked exclusively. A nil directory discards
// the identity and the secrets that are written to it.
type directory struct {
	path string
	lock *os.File
}

// openDirectory creates the data directory if necessary and locks it. It syncs any files that a
// killed process left unsynced, because Raft assumes that the entries and the vote it reads at
// startup are durable.
func openDirectory(path string) (*directory, error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	f, err := os.OpenFile(filepath.Join(path, lockFile), os.O_CREATE|os.O_RDWR, 0o600) //nolint:gosec // the configured directory
	if err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		_ = f.Close() // the lock error matters more
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, fmt.Errorf("data directory %s is in use by another process", path)
		}
		return nil, fmt.Errorf("lock data directory %s: %w", path, err)
	}
	d := &directory{path: path, lock: f}
	if err := d.cleanUp(); err != nil {
		return nil, errors.Join(fmt.Errorf("data directory: %w", err), d.release())
	}
	return d, nil
}

// cleanUp completes or discards a killed process's unfinished work and syncs the remaining files.
func (d *directory) cleanUp() error {
	if id, err := d.loadIdentity(); err == nil && id.Left {
		if err := d.clear(id); err != nil {
			return err
		}
	}
	if err := raftlog.CompleteRekey(d.raftPath()); err != nil {
		return err
	}
	return errors.Join(
		os.MkdirAll(d.raftPath(), 0o700),
		os.RemoveAll(filepath.Join(d.path, identityFile+".tmp")),
		os.RemoveAll(filepath.Join(d.path, LineageFile+".tmp")),
		raftlog.Clean(d.raftPath()),
		durable.SyncTree(d.raftPath()))
}

// ownFiles lists everything that a node creates in its data directory.
var ownFiles = map[string]bool{
	lockFile: true, identityFile: true, secretFile: true, raftDir: true, reserveFile: true, lowSpaceFile: true,
	RunIDFile: true, ApplyMarkerFile: true, SkippedFile: true, LineageFile: true,
}

// restrict removes group and other permissions from the node's files, which may have gained them
// when they were copied. It does not change unrelated files, and it changes the directory itself
// only if there are no unrelated files in it.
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

func (d *directory) release() error { return unlockAndClose(d.lock) }

// unlockAndClose releases a file's lock and closes the file. Closing alone is not enough: a child
// process that has been forked but has not yet called exec would keep the lock.
func unlockAndClose(f *os.File) error {
	return errors.Join(unix.Flock(int(f.Fd()), unix.LOCK_UN), f.Close())
}

func (d *directory) raftPath() string { return filepath.Join(d.path, raftDir) }

// readIdentity reads the identity and validates it against c. For a new directory it returns an
// unsaved identity at StageEmpty.
func (d *directory) readIdentity(c *Options) (Identity, error) {
	id, err := d.loadIdentity()
	if errors.Is(err, fs.ErrNotExist) {
		return Identity{Format: formatVersion, NodeID: c.NodeID, Stage: StageEmpty, LogStore: c.LogStore}, nil
	}
	if err != nil {
		return Identity{}, err
	}
	return id, id.check(filepath.Join(d.path, identityFile), c)
}

// loadIdentity reads the identity without validating it. A missing file yields fs.ErrNotExist.
func (d *directory) loadIdentity() (id Identity, err error) {
	err = raftlog.ReadObject(filepath.Join(d.path, identityFile), formatVersion, &id)
	return id, err
}

// StoredID returns the ID of the node that owns a data directory, or "" if the ID cannot be read.
// Read errors are left for Open to report.
func StoredID(dir string) string {
	id, err := (&directory{path: dir}).loadIdentity()
	if err != nil || id.Left && id.FormerCluster == "" {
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
		return fmt.Errorf("%s: the data directory uses log store %s, but %s is configured", path, id.LogStore, c.LogStore)
	case id.Stage != StageEmpty && id.Stage != StageReady && !id.HasCluster(),
		(id.Stage == StageEmpty) != (id.ClusterID == ""):
		return fmt.Errorf("%s is corrupt: stage %q with cluster ID %q", path, id.Stage, id.ClusterID)
	case id.Stage == StageReady && joins:
		return fmt.Errorf("%s: this node has started to bootstrap its own cluster; empty the data directory to join another one", path)
	case id.Stage == StageFormed && id.JoinIndex == 0 && len(id.Peers) == 1 && joins:
		return fmt.Errorf("%s belongs to a single-node cluster that has its own data, so the node cannot join another cluster. "+
			"To keep that data, start the node without \"join\" or \"replicaof\". To discard it and join, empty the directory", path)
	case id.Stage == StageReady && (c.listed() || len(id.Peers) > 1) && !slices.Equal(id.Peers, c.Peers):
		return fmt.Errorf("%s: bootstrap was started with a different peer list. Restore that list, or empty all data directories if no node has served clients yet", path)
	}
	return nil
}

func (d *directory) writeIdentity(id Identity) error {
	if d == nil {
		return nil
	}
	if err := raftlog.WriteObject(filepath.Join(d.path, identityFile), id); err != nil {
		return fmt.Errorf("store identity: %w", err)
	}
	return nil
}
