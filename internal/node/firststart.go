package node

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/ha/registry"
)

// loneNode is the id of a node that was given none and is not to meet any others.
const loneNode = "n1"

// drawnHost is the maximum length of the host name in a generated id. The end is kept, because the
// pods of a StatefulSet differ there.
const drawnHost = 40

// nodeID is the id of the node that the directives describe. One that was given no id has the one in
// its directory, or else a new one: the name of the machine, and the beginning of the run id. A node
// that has lost its directory so gets another id.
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
	host, _ := os.Hostname() // an id needs none
	return drawnID(host, run), nil
}

var errRedisClusterFiles = errors.New("cluster-enabled is set, but nothing names the other " +
	"nodes: Holdfast does not read nodes.conf, so each node of a Redis Cluster would start a " +
	"separate writable cluster. Holdfast keeps all slots in one shard. Set peers and node-id on " +
	"every node, or node-id on the first node and replicaof on the others; a single node needs " +
	"only node-id. Then import the data of each old primary with \"holdfast import --from-file\"")

// fixedNodeID returns the id that the directives or the data directory determine, or "" if the node
// must generate one. It changes nothing.
func fixedNodeID(c *config.Config) (string, error) {
	switch id := cmp.Or(c.NodeID, cluster.StoredID(c.Dir)); {
	case id != "" || len(c.Join) > 0 || c.ReplicaOf != "" || together(c):
		return id, nil
	case c.ClusterEnabled:
		return "", errRedisClusterFiles
	}
	return loneNode, nil
}

func drawnID(host, run string) string {
	host, _, _ = strings.Cut(host, ".")
	host = strings.Map(func(r rune) rune {
		if r == '-' || r >= '0' && r <= '9' || r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' {
			return r
		}
		return -1
	}, host)
	return cmp.Or(host[max(0, len(host)-drawnHost):], "node") + "-" + run[:8]
}

// together reports whether an empty node must not form a cluster alone. Its sentinel.conf says that
// several machines watch a master that others reach: if this is the first master, and it has lost
// its disk, the others still have the data.
func together(c *config.Config) bool {
	host, _, err := net.SplitHostPort(c.Monitor.Addr)
	return err == nil && len(c.Peers) == 0 && len(c.Join) == 0 && c.ReplicaOf == "" && c.Monitor.Quorum >= 2 && !registry.IsLocalHost(host)
}

// raftAnnounce is where the other nodes reach this one, as far as the directives say it. If they do
// not, package cluster learns it from connections.
func raftAnnounce(c *config.Config) string {
	switch {
	case c.RaftAnnounce != "":
		return c.RaftAnnounce
	case len(c.Join) > 0:
		return c.AnnouncedRaft()
	case len(c.Peers) == 0 && c.ReplicaAnnounceIP != "":
		return net.JoinHostPort(c.ReplicaAnnounceIP, strconv.Itoa(c.RaftPort))
	}
	return ""
}

// foreignFiles are the files that Redis has left in the data directory, the one that was written last
// first. A node keeps its own beside them.
func foreignFiles(s *config.Settings) (found []string) {
	dir := s.Config().Dir
	for _, directive := range []string{"dbfilename", "appendfilename", "appenddirname"} {
		for _, set := range s.Get(directive) {
			name := filepath.Base(set.Value)
			if _, err := os.Stat(filepath.Join(dir, name)); err == nil && set.Value != "" {
				found = append(found, name)
			}
		}
	}
	slices.SortStableFunc(found, func(a, b string) int {
		return written(filepath.Join(dir, b)).Compare(written(filepath.Join(dir, a)))
	})
	return found
}

// written is when a file, or the newest one of a directory, was written.
func written(path string) (last time.Time) {
	inside, _ := filepath.Glob(filepath.Join(path, "*")) // the pattern is right unless the path has brackets
	for _, path := range append(inside, path) {
		if info, err := os.Stat(path); err == nil && info.ModTime().After(last) {
			last = info.ModTime()
		}
	}
	return last
}

// importCommand is the command that writes the keys of a file of Redis in the data directory to this
// node's cluster.
func importCommand(c *config.Config, file string) string {
	path := filepath.Join(c.Dir, file)
	if abs, err := filepath.Abs(path); err == nil {
		path = abs
	}
	return "holdfast import --from-file " + path + ownServer(c)
}

// followCommand is the command by which this node's cluster takes over from a running Redis.
func followCommand(c *config.Config, redis string) string {
	return "holdfast import start --from " + redis + ownServer(c)
}

// ownServer are the flags that name this node to "holdfast import".
func ownServer(c *config.Config) string {
	port, secure := c.Port, ""
	if port == 0 {
		port, secure = c.TLS.Port, " --tls"
	}
	return " --server " + net.JoinHostPort(c.LocalHost(), strconv.Itoa(port)) + secure
}
