package testkit

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// MasterName is the master name that nodes advertise to Sentinel clients.
const MasterName = "mymaster"

// bootstrapTimeout is how long the first election may take on a busy machine.
const bootstrapTimeout = 30 * time.Second

// nodesPerBlock is the number of nodes that fit in a port block.
const nodesPerBlock = 4

// ClusterOptions configures a Cluster. The zero value describes three nodes on 127.0.0.1.
type ClusterOptions struct {
	Size int      // number of nodes (default 3); a single node has no peers
	Tags []string // build tags for the binary
	Path string   // prebuilt binary to use instead of building one
	Args []string // extra flags for every node
	Host string   // loopback address to listen on (default 127.0.0.1)
	// Network, if set, runs node i on host i of the network and overrides Host.
	Network *Network
	// Names are host names that peers and clients use instead of IP addresses. If set, nodes listen
	// on all interfaces.
	Names []string
	// JoinByReplicaof starts nodes without a peer list: the first node bootstraps the cluster and
	// the others join it with replicaof. Nodes then generate their IDs, so Node.ID is only a label
	// for messages.
	JoinByReplicaof bool
	// OnDisk puts the data directories on a disk. Otherwise a test uses MemoryDir, so that a busy
	// disk causes no election. Benchmarks always use a disk.
	OnDisk bool
	// NodeArgs, if not nil, returns extra flags for node i.
	NodeArgs func(i int) []string
}

// Cluster is a set of holdfast processes on loopback or on a Network. Unless documented otherwise,
// its methods must be called from the test goroutine.
type Cluster struct {
	Nodes []*Node

	tb     testing.TB
	secret string
	blocks []int // first port of each of the cluster's port blocks
	opts   ClusterOptions
}

// Node is one process of a cluster. Its ports and data directory are preserved across restarts.
type Node struct {
	*Process
	ID                                        string
	DataDir                                   string
	host                                      string
	machine                                   *Host // nil for the local machine
	Port, SentinelPort, RaftPort, MetricsPort int
}

// Addr returns the address of the data port.
func (n *Node) Addr() string { return hostPort(n.host, n.Port) }

// SentinelAddr returns the address of the Sentinel port.
func (n *Node) SentinelAddr() string { return hostPort(n.host, n.SentinelPort) }

// MetricsURL returns the base URL of the metrics port, without a trailing slash.
func (n *Node) MetricsURL() string { return "http://" + hostPort(n.host, n.MetricsPort) }

// StartCluster starts a cluster and waits until it is healthy. The nodes are killed during test
// cleanup.
func StartCluster(tb testing.TB, opts ClusterOptions) *Cluster {
	tb.Helper()
	c := NewCluster(tb, opts)
	for _, n := range c.Nodes {
		n.Start()
	}
	c.WaitHealthy(bootstrapTimeout)
	return c
}

// NewCluster prepares a cluster without starting it.
func NewCluster(tb testing.TB, opts ClusterOptions) *Cluster {
	tb.Helper()
	if opts.Size == 0 {
		opts.Size = 3
	}
	if opts.Host == "" {
		opts.Host = "127.0.0.1"
	}
	c := &Cluster{tb: tb, secret: "integration-" + strconv.Itoa(os.Getpid()), opts: opts}
	for len(c.blocks)*nodesPerBlock < opts.Size {
		c.blocks = append(c.blocks, Ports(tb))
	}
	for i := range opts.Size {
		var flags []string
		if opts.NodeArgs != nil {
			flags = opts.NodeArgs(i)
		}
		c.Nodes = append(c.Nodes, c.newNode(i, flags))
	}
	return c
}

// NewNode prepares a node that has the cluster's peer list but is not a member. The node has its
// own ID, ports and data directory. The given flags override the cluster's flags.
func (c *Cluster) NewNode(flags ...string) *Node {
	c.tb.Helper()
	return c.newNode(len(c.blocks)*nodesPerBlock-1, flags)
}

// NewJoiner prepares a node with the given ID that joins the cluster through the given nodes. The
// node has its own data directory and ports, and is not added to c.Nodes.
func (c *Cluster) NewJoiner(id string, through ...*Node) *Node {
	c.tb.Helper()
	first := Ports(c.tb)
	n := &Node{ID: id, host: c.opts.Host, Port: first, SentinelPort: first + 1, RaftPort: first + 2, MetricsPort: first + 3}
	addrs := make([]string, len(through))
	for i, o := range through {
		addrs[i] = Loopback(o.RaftPort)
	}
	c.prepare(n, "--cluster-secret", c.secret, "--join", strings.Join(addrs, ","))
	return n
}

func (c *Cluster) newNode(i int, flags []string) *Node {
	n := &Node{
		ID: fmt.Sprintf("n%d", i+1), host: c.host(i),
		Port: c.port(i), SentinelPort: c.port(i) + nodesPerBlock,
		RaftPort: c.port(i) + 2*nodesPerBlock, MetricsPort: c.port(i) + 3*nodesPerBlock,
	}
	flags = append(slices.Clone(c.opts.Args), flags...)
	if c.opts.Size > 1 {
		flags = append([]string{"--cluster-secret", c.secret}, flags...)
	}
	switch {
	case c.opts.Size == 1, c.opts.JoinByReplicaof && i == 0:
	case c.opts.JoinByReplicaof:
		flags = append([]string{"--replicaof", c.host(0) + " " + strconv.Itoa(c.port(0))}, flags...)
	default:
		flags = append([]string{"--peers", c.peers()}, flags...)
	}
	if c.opts.Names != nil {
		flags = append([]string{"--bind", "0.0.0.0"}, flags...)
	}
	if c.opts.Network != nil {
		n.machine = c.opts.Network.Host(i)
		// Protected mode is unnecessary, because the network is private to the test.
		flags = append([]string{"--protected-mode", "no"}, flags...)
	}
	c.prepare(n, flags...)
	return n
}

// port returns the data port of node i.
func (c *Cluster) port(i int) int { return c.blocks[i/nodesPerBlock] + i%nodesPerBlock }

// host returns the host name or IP address of node i.
func (c *Cluster) host(i int) string {
	switch {
	case i < len(c.opts.Names):
		return c.opts.Names[i]
	case c.opts.Network != nil:
		return c.opts.Network.Host(i).Addr()
	default:
		return c.opts.Host
	}
}

// prepare sets up a node's data directory and process.
func (c *Cluster) prepare(n *Node, flags ...string) {
	dir := c.tb.TempDir()
	if _, isTest := c.tb.(*testing.T); isTest && !c.opts.OnDisk {
		dir = MemoryDir(c.tb)
	}
	n.DataDir = filepath.Join(dir, "data")
	args := []string{
		"--dir", n.DataDir, "--bind", n.host,
		"--port", strconv.Itoa(n.Port), "--sentinel-port", strconv.Itoa(n.SentinelPort),
		"--raft-port", strconv.Itoa(n.RaftPort), "--metrics-port", strconv.Itoa(n.MetricsPort),
	}
	if !c.opts.JoinByReplicaof {
		args = append(args, "--node-id", n.ID)
	}
	path := c.opts.Path
	if path == "" {
		path = Binary(c.tb, c.opts.Tags...)
	}
	n.Process = NewProcess(c.tb, Command{
		Name: n.ID, Path: path, Args: append(args, flags...), Dir: dir, Host: n.machine,
	})
}

func (c *Cluster) peers() string {
	list := make([]string, c.opts.Size)
	for i := range list {
		list[i] = fmt.Sprintf("n%d=%s", i+1, hostPort(c.host(i), c.port(i)+2*nodesPerBlock))
	}
	return strings.Join(list, ",")
}

// Move assigns a new IP address to the host of node i. The cluster must run on a Network.
func (c *Cluster) Move(i int) {
	c.opts.Network.Move(i)
	c.Nodes[i].host = c.host(i)
}

// Secret returns the cluster secret.
func (c *Cluster) Secret() string { return c.secret }

func hostPort(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

// Sentinels returns the addresses of all Sentinel ports.
func (c *Cluster) Sentinels() []string {
	list := make([]string, len(c.Nodes))
	for i, n := range c.Nodes {
		list[i] = n.SentinelAddr()
	}
	return list
}

var errNoMaster = errors.New("no node reports the master role")

// FindMaster returns the index of the cluster's master, even if the cluster rejects writes. It may
// be called from any goroutine.
func (c *Cluster) FindMaster() (int, error) {
	for i, n := range c.Nodes {
		if role, err := RoleInCluster(n.Addr()); err == nil && role == "master" {
			return i, nil
		}
	}
	return -1, errNoMaster
}

// Role returns the role reported by the node at addr: "master", "slave" or "sentinel".
func Role(addr string) (string, error) {
	c, err := Dial(addr, 500*time.Millisecond)
	if err != nil {
		return "", err
	}
	defer c.Close()
	r, err := c.Do("ROLE")
	if err != nil {
		return "", err
	}
	if len(r.Elems) == 0 {
		return "", fmt.Errorf("unexpected ROLE reply %v", r)
	}
	return string(r.Elems[0].Text), nil
}

// RoleInCluster is like Role, but also returns "master" for the master of a standby or fenced
// cluster, which reports itself as a replica.
func RoleInCluster(addr string) (string, error) {
	role, err := Role(addr)
	if role != "slave" {
		return role, err
	}
	info, err := fetchInfo(addr)
	if info["holdfast_leader"] == "1" {
		role = "master"
	}
	return role, err
}

// WaitMaster waits for a master and returns its index.
func (c *Cluster) WaitMaster(limit time.Duration) int {
	c.tb.Helper()
	master := -1
	Eventually(c.tb, limit, "master elected", func() error {
		var err error
		master, err = c.FindMaster()
		return err
	})
	return master
}

// WaitHealthy waits until there is a master, all other nodes are caught-up replicas, and every
// Sentinel port reports all nodes as healthy. It returns the master's index.
func (c *Cluster) WaitHealthy(limit time.Duration) int {
	c.tb.Helper()
	master := -1
	Eventually(c.tb, limit, "cluster healthy", func() error {
		var err error
		if master, err = c.FindMaster(); err != nil {
			return err
		}
		for i := range c.Nodes {
			if err := c.checkHealthy(i, master); err != nil {
				return fmt.Errorf("%s: %w", c.Nodes[i].ID, err)
			}
		}
		return nil
	})
	return master
}

// checkHealthy returns an error unless node i meets the conditions of WaitHealthy.
func (c *Cluster) checkHealthy(i, master int) error {
	info, err := fetchInfo(c.Nodes[i].Addr())
	if err != nil {
		return err
	}
	want := map[string]string{"loading": "0", "role": "slave", "master_link_status": "up"}
	replicas := strconv.Itoa(len(c.Nodes) - 1)
	sentinel := map[string]string{
		"port": strconv.Itoa(c.Nodes[master].Port), "flags": "master", "num-slaves": replicas, "num-other-sentinels": replicas,
	}
	isMaster, value := "role", "master"
	if info["holdfast_phase"] != "" { // the cluster rejects writes, so it advertises no master
		isMaster, value, sentinel = "holdfast_leader", "1", map[string]string{"num-other-sentinels": replicas}
	}
	if i == master {
		want = map[string]string{"loading": "0", isMaster: value, "connected_slaves": replicas}
	}
	for field, value := range want {
		if info[field] != value {
			return fmt.Errorf("INFO reports %s:%s, want %s", field, info[field], value)
		}
	}
	return c.checkSentinel(c.Nodes[i].SentinelAddr(), sentinel)
}

// checkSentinel returns an error unless SENTINEL MASTER reports the wanted field values.
func (c *Cluster) checkSentinel(sentinel string, want map[string]string) error {
	client, err := Dial(sentinel, time.Second)
	if err != nil {
		return err
	}
	defer client.Close()
	r, err := client.Do("SENTINEL", "MASTER", MasterName)
	if err != nil {
		return err
	}
	for field, value := range want {
		if got := string(r.Map()[field].Text); got != value {
			return fmt.Errorf("SENTINEL MASTER reports %s %s, want %s", field, got, value)
		}
	}
	return nil
}

// fetchInfo returns the INFO fields of the node at addr.
func fetchInfo(addr string) (map[string]string, error) {
	c, err := Dial(addr, time.Second)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	r, err := c.Do("INFO")
	if err != nil {
		return nil, err
	}
	return ParseInfo(string(r.Text)), nil
}

// ParseInfo parses INFO output into a map of fields.
func ParseInfo(text string) map[string]string {
	fields := map[string]string{}
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(strings.TrimRight(line, "\r\n"), ":"); ok {
			fields[name] = value
		}
	}
	return fields
}

// Alive returns the indexes of the running nodes.
func (c *Cluster) Alive() []int {
	var list []int
	for i, n := range c.Nodes {
		if n.Running() {
			list = append(list, i)
		}
	}
	return list
}
