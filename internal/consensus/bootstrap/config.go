package bootstrap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
)

// Config says how an empty node finds its cluster.
type Config struct {
	Peers []datadir.Peer // static list of initial members, including this node, sorted by ID; may be empty
	Join  []string       // Raft addresses of a cluster to join; mutually exclusive with Peers
	// Discover locates the cluster to join, as an alternative to Join. It may be nil.
	Discover func(ctx context.Context) (JoinTarget, error)
	Together bool // wait for other empty nodes before bootstrapping; see solo.go
	// Size is the number of empty nodes, including this one, that Together waits for. The default
	// is 3 and the minimum 2.
	Size        int
	ReadReplica bool // never become a voter; requires Join or Discover
	// MasterNames are the names by which clients know the cluster. A node joins only a master with
	// which it has a name in common, so that names can be added or dropped node by node.
	MasterNames []string
}

const maxNodes = 32

// JoinTarget is the result of Config.Discover.
type JoinTarget struct {
	Addrs   []string // Raft addresses of the cluster
	Cluster string   // cluster ID; "" if there is none yet or it is unknown
	Wait    string   // status to show until the node is added; "" for the default
	// Bootstrap is set if this node was told to start a new cluster instead of joining one. The
	// node then behaves as if Config.Together were set.
	Bootstrap bool
}

// Check validates the configuration of the node with the given ID.
func (c *Config) Check(id string) error {
	switch {
	case c.joins():
		return c.checkJoin()
	case len(c.Peers) == 0:
		return nil
	}
	return c.checkPeers(id)
}

// NeedsPeers reports whether the configuration involves other nodes.
func (c *Config) NeedsPeers() bool { return c.listed() || c.joins() || c.Together }

func (c *Config) checkJoin() error {
	for _, addr := range c.Join {
		if !peerconn.ValidAddr(addr) {
			return fmt.Errorf(`address %q in "join" is not in host:port format`, addr)
		}
	}
	if len(c.Peers) > 0 {
		return errors.New(`"peers" and "join" are mutually exclusive: use "peers" to bootstrap a new cluster or "join" to add the node to an existing one`)
	}
	return nil
}

func (c *Config) checkPeers(id string) error {
	if len(c.Peers) > maxNodes {
		return fmt.Errorf("too many peers: %d, maximum %d", len(c.Peers), maxNodes)
	}
	seen := map[string]bool{}
	for _, p := range c.Peers {
		switch {
		case !peerconn.ValidID(p.ID):
			return fmt.Errorf("invalid peer ID %q: must be 1 to %d letters, digits, dots, underscores or hyphens", p.ID, peerconn.MaxNodeID)
		case seen[p.ID]:
			return fmt.Errorf("peer %s is listed twice", p.ID)
		case !peerconn.ValidAddr(p.Addr):
			return fmt.Errorf("peer %s: address %q is not in host:port format", p.ID, p.Addr)
		}
		seen[p.ID] = true
	}
	full := state{stage: datadir.StageReady, cluster: strings.Repeat("c", peerconn.MaxClusterID), peers: c.Peers}
	switch {
	case len(full.encode()) > peerconn.MaxFrame:
		return errors.New("the peer list is too long to send to other nodes: use shorter node IDs or host names")
	case !seen[id]:
		return fmt.Errorf("node ID %s is not in the peer list", id)
	}
	return nil
}

// listed reports whether the initial members are configured statically.
func (c *Config) listed() bool { return len(c.Peers) > 1 }

func (c *Config) size() int { return max(2, cmp.Or(c.Size, 3)) }

func (c *Config) joins() bool { return len(c.Join) > 0 || c.Discover != nil }
