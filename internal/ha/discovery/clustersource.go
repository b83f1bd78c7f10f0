package discovery

import (
	"cmp"
	"net"
	"strconv"
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/frontend/clusterapi"
	"github.com/holdfast/holdfast/respserver"
)

// clusterSource is the cluster as clients of Redis Cluster see it: one shard, and the node that this
// one calls master has its slots.
type ClusterSource struct {
	Source *Source                             // must be set before the first query
	last   atomic.Pointer[clusterapi.Topology] // nil before the first question
}

var (
	_ clusterapi.Source = (*ClusterSource)(nil)
	_ respserver.Shard  = (*ClusterSource)(nil)
)

// ID is the run id, which the node keeps in its directory.
func (s *ClusterSource) ID() string { return s.Source.cfg.Members.Self().RunID }

// MasterAddr is the address of the master for clients of Redis Cluster.
func (s *ClusterSource) MasterAddr(secure bool) string { return s.Topology().MasterAddr(secure) }

// Topology waits as the Sentinel port does while no master is known.
func (s *ClusterSource) Topology() *clusterapi.Topology {
	v := s.Source.confirmedView()
	t := clusterapi.Renew(s.last.Load(), s.describe(&v))
	s.last.Store(t)
	return t
}

// show shows a View of the cluster.
func (s *ClusterSource) describe(v *cluster.View) clusterapi.View {
	cfg := &s.Source.cfg
	view := clusterapi.View{
		Self: s.ID(), Epoch: v.LeaderTerm, Endpoint: cfg.Settings.Config().ClusterEndpoint, At: cfg.Clock.WallMilli(),
	}
	for _, id := range v.Voters {
		m, ok := cfg.Members.Lookup(v, id)
		if !ok {
			continue // it has not reported yet where it serves clients
		}
		p := v.Peer(id)
		if !m.HasClusterPort() && p != nil && !p.Contact {
			local := cfg.Members.Local() // not heard of since the start: the ports are often the same
			m.ClusterHost, m.ClusterName, m.ClusterPort, m.ClusterTLS = "", "", local.ClusterPort, local.ClusterTLS
		}
		if !m.HasClusterPort() {
			continue
		}
		node := clusterapi.Node{
			ID: m.RunID, Host: cmp.Or(m.ClusterHost, m.DataHost), Hostname: m.ClusterName, Port: m.ClusterPort, TLSPort: m.ClusterTLS,
		}
		if id == v.Self {
			node.BusPort, node.Offset = portOf(cfg.Settings.Config().AnnouncedRaft()), cfg.Applied()
		} else if p != nil {
			node.BusPort, node.Down = portOf(p.Addr), !p.Contact
			node.Offset, node.Seen = p.Applied, view.At-p.Age.Milliseconds()
		}
		if id == v.Leader {
			view.Master = m.RunID
		}
		view.Nodes = append(view.Nodes, node)
	}
	return view
}

// portOf is the port of host:port, 0 if there is none.
func portOf(addr string) int {
	_, digits, _ := net.SplitHostPort(addr)
	port, _ := strconv.Atoi(digits)
	return port
}
