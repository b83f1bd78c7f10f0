package node

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/ha/registry"
)

// DefaultID is the ID of a standalone node without a node-id directive.
const DefaultID = "n1"

// maxHostInID is the maximum length of the host name in a generated ID. Longer names are truncated
// at the front because a StatefulSet's pod names differ only at the end.
const maxHostInID = 40

// nodeID returns the configured or stored node ID. If there is none, it generates one from the host
// name and the run ID, so a node that loses its data directory gets a new ID.
func nodeID(c *config.Config) (string, error) {
	if id, err := fixedNodeID(c); id != "" || err != nil {
		return id, err
	}
	if err := os.MkdirAll(c.Dir, 0o700); err != nil {
		return "", fmt.Errorf("data directory: %w", err)
	}
	run, err := registry.RunID(c.Dir)
	if err != nil {
		return "", err
	}
	host, _ := os.Hostname() // on failure, generateID uses "node" as the host name
	return generateID(host, run), nil
}

var errRedisClusterFiles = errors.New(`"cluster-enabled" is set, but no peers are configured. ` +
	"Holdfast does not read nodes.conf, so each former Redis Cluster node would start a " +
	`separate writable cluster. Start with one shard for all slots. Set "peers" on ` +
	`every node, or set "node-id" on the first node and "replicaof" on the others. A single node needs ` +
	`only "node-id". Then import each old primary's data with "holdfast import --from-file"`)

// fixedNodeID returns the ID determined by the directives or the data directory, or "" if the node
// must generate one. It has no side effects.
func fixedNodeID(c *config.Config) (string, error) {
	if c.Ephemeral {
		return cmp.Or(c.NodeID, DefaultID), checkNotDurable(c)
	}
	switch id := cmp.Or(c.NodeID, datadir.StoredID(c.Dir)); {
	case c.NodeID == "" && len(c.Peers) > 0:
		return registry.FindNodeID(c, id)
	case id != "" || len(c.Join) > 0 || c.ReplicaOf != "" || needsPeerToBootstrap(c):
		return id, nil
	case c.ClusterEnabled:
		return "", errRedisClusterFiles
	}
	return DefaultID, nil
}

func generateID(host, run string) string {
	host, _, _ = strings.Cut(host, ".")
	host = strings.Map(func(r rune) rune {
		if r == '-' || r >= '0' && r <= '9' || r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' {
			return r
		}
		return -1
	}, host)
	return cmp.Or(host[max(0, len(host)-maxHostInID):], "node") + "-" + run[:8]
}

// needsPeerToBootstrap reports whether an empty node must wait for a peer before it bootstraps a
// cluster. That is the case if sentinel.conf monitors a non-local address with a quorum of at least
// two. This node could then be the original master restarting after a disk loss, and the other
// nodes may still have the data.
func needsPeerToBootstrap(c *config.Config) bool {
	host, _, err := net.SplitHostPort(c.Monitor.Addr)
	return err == nil && len(c.Peers) == 0 && len(c.Join) == 0 && c.ReplicaOf == "" && c.Monitor.Quorum >= 2 && !registry.IsLocalHost(host)
}

// raftAnnounce returns the configured Raft address to advertise. If it returns "", package peernet
// learns the address from connections.
func raftAnnounce(c *config.Config) string {
	switch {
	case c.RaftAnnounce != "":
		return c.RaftAnnounce
	case len(c.Join) > 0:
		return c.AdvertisedRaft()
	case len(c.Peers) == 0 && c.ReplicaAnnounceIP != "":
		return net.JoinHostPort(c.ReplicaAnnounceIP, strconv.Itoa(c.RaftPort))
	}
	return ""
}

// logRedisFiles explains how to import the files that Redis left in the data directory, if any.
func logRedisFiles(log *slog.Logger, s *config.Settings) {
	if files := findRedisFiles(s); len(files) > 0 {
		log.Info("ignoring Redis data files in the data directory; "+
			"to import their keys, run: "+importCommand(s.Config(), files[0]), "dir", s.Config().Dir, "files", files)
	}
}

// findRedisFiles returns the files that Redis left in the data directory, newest first.
func findRedisFiles(s *config.Settings) (found []string) {
	dir := s.Config().DataDir()
	if dir == "" {
		return nil
	}
	for _, directive := range []string{"dbfilename", "appendfilename", "appenddirname"} {
		for _, set := range s.Get(directive) {
			name := filepath.Base(set.Value)
			if _, err := os.Stat(filepath.Join(dir, name)); err == nil && set.Value != "" {
				found = append(found, name)
			}
		}
	}
	slices.SortStableFunc(found, func(a, b string) int {
		return lastModified(filepath.Join(dir, b)).Compare(lastModified(filepath.Join(dir, a)))
	})
	return found
}

// lastModified returns the modification time of a file, or of the newest file in a directory.
func lastModified(path string) (last time.Time) {
	inside, _ := filepath.Glob(filepath.Join(path, "*")) // fails only if path contains brackets
	for _, path := range append(inside, path) {
		if info, err := os.Stat(path); err == nil && info.ModTime().After(last) {
			last = info.ModTime()
		}
	}
	return last
}

// importCommand returns the command line that imports a Redis file from the data directory.
func importCommand(c *config.Config, file string) string {
	path := filepath.Join(c.Dir, file)
	if abs, err := filepath.Abs(path); err == nil {
		path = abs
	}
	return "holdfast import --from-file " + path + serverFlags(c)
}

func followCommand(c *config.Config, redis string) string {
	return "holdfast import start --from " + redis + serverFlags(c)
}

func serverFlags(c *config.Config) string {
	port, secure := c.Port, ""
	if port == 0 {
		port, secure = c.TLS.Port, " --tls"
	}
	return " --server " + net.JoinHostPort(c.LocalHost(), strconv.Itoa(port)) + secure
}
