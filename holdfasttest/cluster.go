package holdfasttest

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/node"
)

// A Cluster is a group of in-memory nodes that replicate with Raft.
//
// The methods that disrupt the cluster return once it has settled. If a majority of the nodes can
// still reach each other, they then have a master that accepts writes, and their Sentinel ports
// report it. The remaining nodes reject writes and report no master.
type Cluster struct {
	t          testing.TB
	masterName string
	nodes      []*Node
	links      links
	time       shiftedClock
}

// A Node is a member of a [Cluster].
type Node struct {
	id                   string
	data, sentinel, raft *port          // raft is nil in a single-node cluster
	instance             *node.Instance // nil until the node has started
}

// Addr returns the host:port address of the node's data port.
func (n *Node) Addr() string { return n.data.Addr().String() }

// SentinelAddr returns the host:port address of the node's Sentinel port.
func (n *Node) SentinelAddr() string { return n.sentinel.Addr().String() }

// StartCluster starts an empty cluster of the given size and returns once it accepts writes. The
// directives apply to all nodes, as described for [Start].
func StartCluster(t testing.TB, size int, directives ...string) *Cluster {
	t.Helper()
	c := &Cluster{t: t}
	t.Cleanup(c.close)
	c.check("start", c.start(size, directives))
	c.settle("start")
	return c
}

func (c *Cluster) start(size int, directives []string) error {
	if size < 1 {
		return fmt.Errorf("invalid cluster size %d: must be at least 1", size)
	}
	cfg, err := config.Load(config.Sources{
		Lines:    slices.Concat([]string{"bind 127.0.0.1"}, directives, []string{"ephemeral yes"}),
		ReadFile: os.ReadFile, Glob: filepath.Glob,
	})
	if err != nil {
		return err
	}
	c.masterName = cfg.MasterNames[0]
	var peers []datadir.Peer
	for i := range size {
		n := &Node{id: fmt.Sprint("n", i+1)}
		c.nodes = append(c.nodes, n)
		if err := n.listen(size > 1); err != nil {
			return err
		}
		if n.raft != nil {
			peers = append(peers, datadir.Peer{ID: n.id, Addr: n.raft.Addr().String()})
		}
	}
	secret := rand.Text() // never revealed, so no other node can connect
	for _, n := range c.nodes {
		cfg.NodeID = n.id
		args := node.Config{
			Directives: cfg, Harness: &node.Harness{Time: &c.time},
			Data: node.Listeners(n.data), Sentinel: node.Listeners(n.sentinel), Metrics: node.Disabled(),
		}
		if n.raft != nil {
			args.Raft = append(args.Raft, n.raft)
			args.Harness.Peers, args.Harness.Secret, args.Harness.Dial = peers, secret, c.links.dialer(n.raftAddr())
		}
		if n.instance, err = node.Open(args); err != nil {
			return err
		}
	}
	return nil
}

// close stops all nodes and releases their ports.
func (c *Cluster) close() {
	errs := make(chan error)
	for _, n := range c.nodes {
		go func() { errs <- n.kill() }()
	}
	var err error
	for range c.nodes {
		err = errors.Join(err, <-errs)
	}
	for _, n := range c.nodes {
		for _, p := range n.ports() {
			p.release()
		}
	}
	if err != nil {
		c.t.Errorf("holdfasttest: a node failed: %v", err)
	}
}

// check fails the test if err is not nil.
func (c *Cluster) check(op string, err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatalf("holdfasttest: %s: %v", op, err)
	}
}

// checkMembers fails the test unless all nodes belong to c.
func (c *Cluster) checkMembers(op string, nodes ...*Node) {
	c.t.Helper()
	for _, n := range nodes {
		if !slices.Contains(c.nodes, n) {
			c.check(op, errors.New("the node is nil or belongs to another cluster"))
		}
	}
}

// MasterName returns the name by which Sentinel clients look up the master. It is "mymaster" unless
// the master-name directive is set.
func (c *Cluster) MasterName() string { return c.masterName }

// Nodes returns a new slice of all nodes, including killed ones. The order never changes.
func (c *Cluster) Nodes() []*Node { return slices.Clone(c.nodes) }

// SentinelAddrs returns the addresses of the Sentinel ports, in the order of [Cluster.Nodes].
func (c *Cluster) SentinelAddrs() []string {
	addrs := make([]string, len(c.nodes))
	for i, n := range c.nodes {
		addrs[i] = n.SentinelAddr()
	}
	return addrs
}

// Master returns the current master, waiting for an election if necessary. It returns nil if the
// cluster has no quorum.
func (c *Cluster) Master() *Node {
	c.t.Helper()
	return c.settle("Master")
}

// Failover moves the master role to another node gracefully, as the FAILOVER command does. The old
// master closes its client connections and becomes a replica. Failover fails the test if there is
// no master or no replica to promote.
func (c *Cluster) Failover() {
	c.t.Helper()
	old := c.settle("Failover")
	if old == nil || len(c.nodes) == 1 {
		c.check("Failover", errors.New("the cluster needs a master and at least one replica"))
	}
	c.check("Failover", poll(func(ctx context.Context) error {
		master, err := c.settled(ctx)
		if err != nil || master != old {
			return err
		}
		if err := old.instance.HandOver(ctx); err != nil {
			return err
		}
		return errors.New("the new master has not taken over")
	}))
}

// Kill stops a node abruptly, as if its process had crashed. The node does not hand over the master
// role, and its ports reset all current and future connections. It loses its data and cannot be
// restarted, but it still counts toward the size of the cluster. Killing a node twice has no
// effect.
func (c *Cluster) Kill(n *Node) {
	c.t.Helper()
	c.checkMembers("Kill", n)
	c.links.remove(n.raftAddr())
	c.check("Kill", n.kill())
	c.settle("Kill")
}

// Partition splits the network between the nodes in two: the given nodes form one side and
// the remaining nodes the other. Clients can still reach every node. The partition replaces any
// previous one and lasts until [Cluster.Heal] is called.
func (c *Cluster) Partition(nodes ...*Node) {
	c.t.Helper()
	c.checkMembers("Partition", nodes...)
	side := map[string]bool{}
	for _, n := range nodes {
		side[n.raftAddr()] = true
	}
	c.links.split(side)
	c.settle("Partition")
}

// Heal ends the partition, if there is one. When Heal returns, the reconnected nodes have the
// writes that they missed, provided that there is a master.
func (c *Cluster) Heal() {
	c.t.Helper()
	c.links.split(nil)
	c.settle("Heal")
}

// maxShift keeps cluster time, which is counted in nanoseconds since 1970, from overflowing.
const maxShift = 100 * 365 * 24 * time.Hour

// FastForward advances cluster time by d, after which time keeps running at its normal rate. When
// FastForward returns, TTLs and the TIME command reflect the new time, and the expired keys have
// been removed from the master and from the replicas that can reach it. Elections, leases, idle
// timeouts and the timeouts of blocking commands use real time and are not affected.
//
// d must not be negative, and all calls together must not exceed 100 years.
func (c *Cluster) FastForward(d time.Duration) {
	c.t.Helper()
	if d < 0 || d > maxShift-c.time.shift() {
		c.check("FastForward", fmt.Errorf("invalid duration %v: time can only advance, by at most 100 years in total", d))
	}
	var target int64
	if master := c.settle("FastForward"); master != nil {
		target = master.instance.State().Time + d.Milliseconds()
	}
	c.time.advance(d)
	c.check("FastForward", poll(func(ctx context.Context) error {
		master, err := c.settled(ctx)
		if master == nil {
			return err
		}
		// Cluster time has a resolution of 1 ms, and a replica's estimate may lag slightly.
		for _, n := range c.reachable(master) {
			if n.instance.State().Time <= target {
				return fmt.Errorf("%s has not reached the new time", n.id)
			}
		}
		return master.instance.ExpireAll(ctx)
	}))
	c.settle("FastForward")
}
