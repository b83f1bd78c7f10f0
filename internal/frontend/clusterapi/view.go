// Package clusterapi presents the nodes as a Redis Cluster with one shard that owns all slots
// (redis.io/docs/reference/cluster-spec). It implements the Redis Cluster commands, building the
// replies that describe the topology from a View. It does not depend on Raft or sockets.
package clusterapi

import (
	"slices"
	"strconv"

	"github.com/holdfast/holdfast/internal/config"
)

// View is one node's view of the cluster at a point in time.
type View struct {
	Self   string // ID of the local node
	Master string // ID of the master, or "" if unknown
	Epoch  uint64 // the master's Raft term
	Nodes  []Node // in a stable order
	// Endpoint selects the address type given to clients: config.EndpointIP, EndpointHostname or
	// EndpointUnknown.
	Endpoint string
	At       int64 // when the view was taken, in Unix milliseconds
}

// Node describes how clients reach one node.
type Node struct {
	ID            string // 40 hex digits
	Host          string // IP address or host name; IPv6 without brackets
	Hostname      string // optional host name in addition to Host
	Port, TLSPort int    // one of them may be 0
	BusPort       int    // the Raft port
	Down          bool   // the node is unreachable
	Live
}

// Live holds statistics that change constantly. Replies may show values up to a second old.
type Live struct {
	Seen   int64  // time of the last response, in Unix milliseconds; 0 for the local node
	Offset uint64 // applied log index
	since  int64  // when the node became reachable, in Unix milliseconds
}

func (v *View) node(id string) *Node {
	i := slices.IndexFunc(v.Nodes, func(n Node) bool { return n.ID == id })
	if i < 0 || id == "" {
		return nil
	}
	return &v.Nodes[i]
}

func (v *View) master() *Node { return v.node(v.Master) }

func (v *View) masterFirst() []*Node {
	list := make([]*Node, 0, len(v.Nodes))
	for i := range v.Nodes {
		if n := &v.Nodes[i]; n.ID == v.Master {
			list = slices.Insert(list, 0, n)
		} else {
			list = append(list, n)
		}
	}
	return list
}

// same reports whether two views are equal, ignoring At and Live.
func (v *View) same(o *View) bool {
	return v.Self == o.Self && v.Master == o.Master && v.Epoch == o.Epoch && v.Endpoint == o.Endpoint &&
		slices.EqualFunc(v.Nodes, o.Nodes, func(a, b Node) bool {
			a.Live = b.Live
			return a == b
		})
}

// port returns the TLS or plaintext port, or the other one if the requested port is disabled.
func (n *Node) port(tls bool) int {
	if tls && n.TLSPort != 0 || n.Port == 0 {
		return n.TLSPort
	}
	return n.Port
}

// endpoint returns the host that clients should connect to. As in Redis, it returns "?" if the host
// name is missing and "" if the endpoint type is "unknown-endpoint".
func (v *View) endpoint(n *Node) string {
	switch v.Endpoint {
	case config.EndpointHostname:
		if n.Hostname == "" {
			return "?"
		}
		return n.Hostname
	case config.EndpointUnknown:
		return ""
	}
	return n.Host
}

// address returns host:port. As in Redis, an IPv6 address has no brackets.
func address(host string, port int) string { return host + ":" + strconv.Itoa(port) }
