//go:build linux

package world

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/holdfast/holdfast/integration/internal/verify"
	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
)

const (
	password        = "simulated-password"
	electionTimeout = 250 * time.Millisecond // the default
)

// cluster is a group of servers and the operator's view of them.
type cluster struct {
	*world
	name    string // the prefix of its node IDs
	subnet  byte
	target  verify.Target
	servers []*server // the members, and any node that is being added or removed
	created int       // number of servers so far
	extra   []string  // directives of the scenario

	image    *revision     // the config file of new hosts; nil if they have none
	editedAt time.Duration // when a config file was last written, by clock.Mono

	// changing is set while an operation relies on the other members' disks, or on the membership
	// staying the same. Only one such operation runs at a time, as P1 requires.
	changing   bool
	surplus    bool          // autopilot may remove voters
	completeAt time.Duration // when complete last succeeded, by clock.Mono
	wrongTime  bool          // a clock fault is in progress
	// readOnly is positive while the cluster may reject writes although it is healthy.
	readOnly int
	// excused reports whether a verdict counts as healthy although it is not. It may be nil.
	excused func(status.Verdict) bool

	elections      elections
	rediscovery    verify.Rediscovery
	stopMonitoring func()
}

// startCluster bootstraps a cluster with the given directives and waits until it is healthy.
func (w *world) startCluster(name string, directives ...string) *cluster {
	c := w.newCluster(name, directives...)
	c.bootstrap()
	return c
}

func (c *cluster) bootstrap() {
	var peers []string
	for range c.plan.nodes {
		s := c.addServer()
		s.oldRelease = c.plan.oldRelease
		peers = append(peers, s.ID+"="+s.addr(raftPort))
	}
	for _, s := range c.servers {
		s.directives = []string{"peers " + strings.Join(peers, ",")}
		s.start()
	}
	ready := c.healthy
	if c.shards != nil { // a shard is not healthy until it has joined
		ready = c.complete
	}
	c.await("P8", "the cluster to bootstrap", time.Minute, ready)
	c.startMonitoring()
}

// newCluster returns a cluster without servers.
func (w *world) newCluster(name string, directives ...string) *cluster {
	c := &cluster{world: w, name: name, subnet: byte(len(w.clusters)), extra: directives, elections: newElections()}
	c.target = verify.Target{
		Nodes: c.nodes, MasterName: "mymaster", Password: password, ElectionTimeout: electionTimeout,
		LocalReads: w.plan.readMode == "local", Forwarding: w.plan.replicaMode == "forward", WrongClocks: w.plan.wrongClocks,
	}
	if w.plan.encrypted {
		key := filepath.Join(w.dir, name+".key")
		w.must(os.WriteFile(key, []byte(strings.Repeat("0123456789abcdef", 4)), 0o600))
		c.extra = append(c.extra, "encryption-key-file "+key)
	}
	w.clusters = append(w.clusters, c)
	return c
}

func (c *cluster) directives() []string {
	p := c.plan
	return append([]string{
		"requirepass " + password, "sentinel-requirepass " + password, "cluster-secret secret-of-cluster-" + c.name,
		"read-mode " + p.readMode, "replica-mode " + p.replicaMode, "log-store " + p.logStore, "log-retention " + p.logKeep,
		fmt.Sprint("digest-every ", p.digestEvery), "maxmemory " + p.maxMemory,
		"memory-limit 1000gb", // all nodes share one heap, whose size must not influence the run
	}, c.extra...)
}

// addServer adds a server with an empty disk, without starting it.
func (c *cluster) addServer() *server {
	c.created++
	s := &server{cluster: c, host: c.kernel.NewHost(netip.AddrFrom4([4]byte{198, 18, c.subnet, byte(c.created)}))}
	s.Node = verify.Node{ID: fmt.Sprint(c.name, c.created), Data: s.addr(dataPort), Sentinel: s.addr(sentinelPort)}
	s.disk = c.newDisk(s.ID)
	if c.image != nil {
		s.install(*c.image)
	}
	c.servers = append(slices.Clip(c.servers), s)
	return s
}

func (c *cluster) nodes() (list []verify.Node) {
	for _, s := range c.servers {
		list = append(list, s.Node)
	}
	return list
}

// query sends a command to a node as the operator.
func (s *server) query(args ...string) (testkit.Reply, error) {
	return s.cluster.target.Query(s.Data, args...)
}

// admin is like query, and adds the command to the timeline.
func (s *server) admin(args ...string) error {
	reply, err := s.query(args...)
	s.cluster.Event("operator", fmt.Sprintf("%s: %s -> %v %v", s.ID, strings.Join(args, " "), reply, err))
	return err
}

// status returns what "holdfast status" would show on a node.
func (s *server) status() (*status.Cluster, error) {
	reply, err := s.query("RAFT", "STATUS", "JSON")
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.ID, err)
	}
	var st status.Cluster
	return &st, json.Unmarshal(reply.Text, &st)
}

// master returns the node that accepts writes or, on a standby, would accept them. It asks the
// nodes directly, so it takes no time. It returns nil if there is no master.
func (c *cluster) master() *server {
	for _, s := range c.servers {
		if s.writable() {
			return s
		}
	}
	return nil
}

var errNoMaster = errors.New("there is no master")

// admin sends a command to the master.
func (c *cluster) admin(args ...string) error {
	if m := c.master(); m != nil {
		return m.admin(args...)
	}
	return errNoMaster
}

func (c *cluster) masterStatus() (*status.Cluster, error) {
	m := c.master()
	if m == nil {
		return nil, errNoMaster
	}
	return m.status()
}

// complete returns nil if the master lists exactly the cluster's servers, all as voters that have
// caught up.
func (c *cluster) complete() error {
	st, err := c.masterStatus()
	if err != nil {
		return err
	}
	for _, n := range st.Nodes {
		if !n.Votes || !n.Responding || n.Unchecked || !n.Ready {
			return fmt.Errorf("%s is not a ready voter: %s", n.ID, st.Verdict.Advice)
		}
	}
	if len(st.Nodes) != len(c.servers) {
		return fmt.Errorf("%s lists %d members instead of %d", st.ReportedBy, len(st.Nodes), len(c.servers))
	}
	c.completeAt = clock.Mono()
	return nil
}

// healthy returns nil if the cluster is complete and every node reports it as healthy.
func (c *cluster) healthy() error {
	if err := c.complete(); err != nil {
		return err
	}
	for _, s := range c.servers {
		st, err := s.status()
		if err != nil {
			return err
		}
		if st.Verdict.Level != status.Healthy && (c.excused == nil || !c.excused(st.Verdict)) {
			return fmt.Errorf("%s reports: %s", s.ID, st.Verdict.Advice)
		}
	}
	return nil
}

// shutDown stops the nodes one after another.
func (c *cluster) shutDown() {
	c.stopMonitoring()
	for _, s := range c.servers {
		if !s.stop() {
			c.Violation("P8", s.ID+" did not exit after SIGTERM")
		}
	}
}
