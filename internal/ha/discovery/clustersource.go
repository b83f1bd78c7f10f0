package discovery

import (
	"cmp"
	"net"
	"strconv"
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/frontend/clusterapi"
	"github.com/holdfast/holdfast/respserver"
)

// ClusterSource presents the cluster to Redis Cluster clients as a single shard whose master owns
// all slots.
type ClusterSource struct {
	Source *Source                             // must be set before the first query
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
	v := s.Source.confirmedView()
	t := clusterapi.Renew(s.last.Load(), s.describe(&v))
	s.last.Store(t)
	return t
}

func (s *ClusterSource) describe(v *raftnode.View) clusterapi.View {
	cfg := &s.Source.cfg
	view := clusterapi.View{
		Self: s.ID(), Epoch: v.LeaderTerm, Endpoint: cfg.Settings.Config().ClusterEndpoint, At: cfg.Clock.WallMilli(),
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
		node := clusterapi.Node{
			ID: m.RunID, Host: cmp.Or(m.ClusterHost, m.DataHost), Hostname: m.ClusterName, Port: m.ClusterPort, TLSPort: m.ClusterTLS,
		}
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
	return view
}

func portOf(addr string) int {
	_, digits, _ := net.SplitHostPort(addr)
	port, _ := strconv.Atoi(digits)
	return port
}
