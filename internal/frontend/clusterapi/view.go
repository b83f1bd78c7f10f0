// Package clusterapi presents the nodes as a Redis Cluster (redis.io/docs/reference/cluster-spec).
// It implements the Redis Cluster commands, building the replies that describe the topology from a
// View. It does not depend on Raft or sockets.
package clusterapi

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/store/slotmap"
)

// View is one node's view of the cluster at a point in time.
type View struct {
	Self    string  // ID of the local node
	Shard           // the local node's shard
	Peers   []Shard // the other shards, all of which have a Master
	Partial bool    // some voters are omitted because they have no port for Redis Cluster clients
	Offline bool    // the shard serves no slots and has no Master, so clients must ask another shard
	// Endpoint selects the address type given to clients: config.EndpointIP, EndpointHostname or
	// EndpointUnknown.
	Endpoint string
	At       int64 // when the view was taken, in Unix milliseconds
}

// Shard describes one Raft cluster.
type Shard struct {
	Master string      // ID of the master, or "" if unknown
	Epoch  uint64      // the master's Raft term
	Nodes  []Node      // in a stable order
	Slots  slotmap.Set `json:"-"`
	failed bool        // see Fail
}

// Node describes one node.
type Node struct {
	slotmap.Node
	Down bool // the node is unreachable
	Live
}

// Live holds statistics that change constantly. Replies may show values up to a second old.
type Live struct {
	Seen   int64  // time of the last response, in Unix milliseconds; 0 for the local node
	Offset uint64 // applied log index
	since  int64  // when the node became reachable, in Unix milliseconds
}

func (s *Shard) node(id string) *Node {
	i := slices.IndexFunc(s.Nodes, func(n Node) bool { return n.ID == id })
	if i < 0 || id == "" {
		return nil
	}
	return &s.Nodes[i]
}

// MasterNode returns the master, or nil if it is unknown.
func (s *Shard) MasterNode() *Node { return s.node(s.Master) }

// NodesUp returns the number of reachable nodes.
func (s *Shard) NodesUp() (n int) {
	for i := range s.Nodes {
		if !s.Nodes[i].Down {
			n++
		}
	}
	return n
}

// Fail presents a shard without a master as one whose last master has failed, because clients
// reject a topology with unassigned slots. If last is not one of the nodes, any node stands in.
func (s *Shard) Fail(last string) {
	if len(s.Nodes) > 0 {
		n := cmp.Or(s.node(last), &s.Nodes[0])
		s.Master, s.failed, n.Down = n.ID, true, true
	}
}

func (s *Shard) masterFirst() []*Node {
	list := make([]*Node, 0, len(s.Nodes))
	for i := range s.Nodes {
		if n := &s.Nodes[i]; n.ID == s.Master {
			list = slices.Insert(list, 0, n)
		} else {
			list = append(list, n)
		}
	}
	return list
}

// all returns the shards in order of their first slots.
func (v *View) all() []*Shard {
	list := []*Shard{&v.Shard}
	for i := range v.Peers {
		list = append(list, &v.Peers[i])
	}
	slices.SortStableFunc(list, func(a, b *Shard) int { return a.Slots.First() - b.Slots.First() })
	return list
}

// find returns the node with the given ID and its shard, or nil for both.
func (v *View) find(id string) (*Shard, *Node) {
	for _, s := range v.all() {
		if n := s.node(id); n != nil {
			return s, n
		}
	}
	return nil, nil
}

// same reports whether two views are equal, ignoring At and Live.
func (v *View) same(o *View) bool {
	return v.Self == o.Self && v.Offline == o.Offline && v.Endpoint == o.Endpoint && sameShard(v.Shard, o.Shard) && slices.EqualFunc(v.Peers, o.Peers, sameShard)
}

func sameShard(s, o Shard) bool {
	return s.Master == o.Master && s.Epoch == o.Epoch && s.failed == o.failed && s.Slots.Equal(o.Slots) &&
		slices.EqualFunc(s.Nodes, o.Nodes, func(a, b Node) bool { return a.Node == b.Node && a.Down == b.Down })
}

// endpoint returns the host that clients should connect to. As in Redis, it returns "?" if the host
// name is missing and "" if the endpoint type is "unknown-endpoint".
func (n *Node) endpoint(endpointType string) string {
	switch endpointType {
	case config.EndpointHostname:
		return cmp.Or(n.Hostname, "?")
	case config.EndpointUnknown:
		return ""
	}
	return n.Host
}

// ClientAddr returns the node's address as it appears in a MOVED reply; see View.Endpoint.
func (n *Node) ClientAddr(endpointType string, tls bool) string {
	return address(n.endpoint(endpointType), n.ClientPort(tls))
}

// address returns host:port. As in Redis, an IPv6 address has no brackets.
func address(host string, port int) string { return host + ":" + strconv.Itoa(port) }
