package discovery

import (
	"cmp"
	"context"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/frontend/clusterapi"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/respserver"
	"github.com/holdfast/holdfast/store/slotmap"
)

// ClusterSource presents the cluster to Redis Cluster clients. Its exported fields must be set
// before the first query.
type ClusterSource struct {
	Source *Source
	Extend func(v *clusterapi.View)            // adds the other shards, if there are any
	last   atomic.Pointer[clusterapi.Topology] // nil before the first query
}

var (
	_ clusterapi.Source = (*ClusterSource)(nil)
	_ respserver.Shard  = (*ClusterSource)(nil)
)

// ID returns the node's run ID.
func (s *ClusterSource) ID() string { return s.Source.cfg.Members.Self().RunID }

// MasterAddr returns the master's address for Redis Cluster clients.
func (s *ClusterSource) MasterAddr(secure bool) string { return s.Topology().MasterAddr(secure) }

// Topology returns the current topology. Like Source.View, it waits briefly if no master is known.
func (s *ClusterSource) Topology() *clusterapi.Topology {
	v := s.Local(true)
	s.Extend(&v)
	t := clusterapi.Renew(s.last.Load(), v)
	s.last.Store(t)
	return t
}

// Local returns a view in which this cluster is the only shard. Unless confirm is set, it does not
// block, and the master may have been deposed.
func (s *ClusterSource) Local(confirm bool) clusterapi.View {
	if confirm {
		return s.describe(new(s.awaitMaster()))
	}
	return s.describe(new(s.Source.cfg.Raft.View()))
}

// awaitMaster returns the confirmed view. Unlike a Sentinel query, it also waits while a node that
// has just started or resumed from a stall finds its peers, because Jedis and Lettuce do not try
// another node after CLUSTERDOWN.
func (s *ClusterSource) awaitMaster() raftnode.View {
	const pollInterval = 10 * time.Millisecond
	src := s.Source

	until := clock.Mono() + src.maxWait()
	for {
		v, state := src.confirmedView(), src.cfg.State()
		outage := state.MasterlessSince != 0 && src.cfg.Clock.Boot()-state.MasterlessSince > src.maxWait()
		if v.Leader != "" || state.Isolated || outage || clock.Mono() >= until {
			return v
		}
		clock.Sleep(context.Background(), pollInterval)
	}
}

func (s *ClusterSource) describe(v *raftnode.View) clusterapi.View {
	cfg := &s.Source.cfg
	view := clusterapi.View{
		Self: s.ID(), Shard: clusterapi.Shard{Epoch: v.LeaderTerm, Slots: slotmap.All()},
		Endpoint: cfg.Settings.Config().ClusterEndpoint, At: cfg.Clock.WallMilli(),
	}
	for _, id := range v.Voters {
		m, ok := cfg.Members.Lookup(v, id)
		if !ok {
			continue // the node's address is not known yet
		}
		p := v.Peer(id)
		if !m.HasClusterPort() && p != nil && !p.Contact {
			// This peer has not been reached since startup, so assume that it uses the same ports
			// as this node.
			local := cfg.Members.Local()
			m.ClusterHost, m.ClusterName, m.ClusterPort, m.ClusterTLS = "", "", local.ClusterPort, local.ClusterTLS
		}
		if !m.HasClusterPort() {
			continue
		}
		node := clusterapi.Node{Node: slotmap.Node{
			ID: m.RunID, Host: cmp.Or(m.ClusterHost, m.DataHost), Hostname: m.ClusterName, Port: m.ClusterPort, TLSPort: m.ClusterTLS,
		}}
		if id == v.Self {
			node.BusPort, node.Offset = portOf(cfg.Settings.Config().AdvertisedRaft()), cfg.Applied()
		} else if p != nil {
			node.BusPort, node.Down = portOf(p.Addr), !p.Contact
			node.Offset, node.Seen = p.Applied, view.At-p.Age.Milliseconds()
		}
		if id == v.Leader && cfg.Primacy().Writable() {
			view.Master = m.RunID
		}
		view.Nodes = append(view.Nodes, node)
	}
	view.Partial = len(view.Nodes) < len(v.Voters)
	return view
}

func portOf(addr string) int {
	_, digits, _ := net.SplitHostPort(addr)
	port, _ := strconv.Atoi(digits)
	return port
}
