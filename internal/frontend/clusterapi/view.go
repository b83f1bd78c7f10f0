// Package clusterapi shows the nodes as a Redis Cluster with one shard, which owns all slots
// (redis.io/docs/reference/cluster-spec). It has the subcommands of CLUSTER about nodes. It only
// renders a View, and knows neither Raft nor sockets nor clocks.
package clusterapi

import (
	"slices"
	"strconv"

	"github.com/holdfast/holdfast/internal/config"
)

// View is the cluster as one node sees it at an instant.
type View struct {
	Self   string // id of the node that shows it
	Master string // id of the master, "" if none may be named
	Epoch  uint64 // the term in which it is the master
	Nodes  []Node // in a stable order
	// Endpoint says what clients are given to connect to: config.EndpointIP, EndpointHostname or
	// EndpointUnknown.
	Endpoint string
	At       int64 // the instant, ms since 1970
}

// Node is one node as clients reach it.
type Node struct {
	ID            string // 40 hex digits
	Host          string // an address or a name, an IPv6 address without brackets
	Hostname      string // a name beside Host, "" for none
	Port, TLSPort int    // without TLS and with it; one of them may be 0
	BusPort       int    // where the other nodes reach it
	Down          bool   // it does not answer
	Live
}

// Live are figures that change all the time. Replies show them as they were at most a second ago.
type Live struct {
	Seen   int64  // when the node answered last, ms since 1970; 0 for the node itself
	Offset uint64 // the log index that its state has reached
	since  int64  // when this node noticed that it answers, ms since 1970
}

// node is the one with an id, or nil.
func (v *View) node(id string) *Node {
	i := slices.IndexFunc(v.Nodes, func(n Node) bool { return n.ID == id })
	if i < 0 || id == "" {
		return nil
	}
	return &v.Nodes[i]
}

// master is the master, nil if none may be named.
func (v *View) master() *Node { return v.node(v.Master) }

// masterFirst are the nodes in the order of replies: the master, then its replicas.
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

// same reports whether two views differ in nothing but the time and live figures.
func (v *View) same(o *View) bool {
	return v.Self == o.Self && v.Master == o.Master && v.Epoch == o.Epoch && v.Endpoint == o.Endpoint &&
		slices.EqualFunc(v.Nodes, o.Nodes, func(a, b Node) bool {
			a.Live = b.Live
			return a == b
		})
}

// port is the port for clients with TLS, or for the others. A node that has only one kind of port
// shows that.
func (n *Node) port(tls bool) int {
	if tls && n.TLSPort != 0 || n.Port == 0 {
		return n.TLSPort
	}
	return n.Port
}

// endpoint is the host that clients connect to, as Redis writes it into lines: "?" for a name that is
// missing, and nothing if it is unknown.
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

// address is host:port, an IPv6 address without brackets.
func address(host string, port int) string { return host + ":" + strconv.Itoa(port) }
