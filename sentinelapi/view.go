// Package sentinelapi emulates Redis Sentinel (redis.io/docs/management/sentinel): the SENTINEL
// commands, ROLE and INFO on the Sentinel port, and the events published there. It only renders a
// View and does not depend on Raft, sockets or clocks.
package sentinelapi

import (
	"cmp"
	"net"
	"slices"
	"strconv"
)

// View is one node's immutable view of the cluster at a point in time. MasterKnown means that the
// master was confirmed recently enough to be reported to clients. Durations are in milliseconds.
type View struct {
	// Name is the master name to report. It is one of Names; see View.For.
	Name  string
	Names []string // all master names, in listing order
	Term  uint64   // reported as config-epoch
	Self  string   // ID of the local node
	// Master is the ID of the current or last known master, or "" if there never was one.
	Master      string
	MasterKnown bool
	MasterGone  int64 // how long MasterKnown has been false
	// Passive is set while the cluster rejects writes because it is a standby or is fenced. Master
	// is then "", and no node is listed as a replica, so that clients try the other cluster's
	// Sentinels.
	Passive bool
	// Nodes lists the members in a stable order. It includes the last known master until a new one
	// is known.
	Nodes []Node
	// Recorded is set if the node states come from the Raft log. They are then the same on all
	// nodes, and Diff can describe a failover.
	Recorded bool
	Quorum   int // usable nodes required for a failover
	// DownAfter is how long a node must be silent before it counts as down.
	DownAfter int64
	// FailoverTimeout is the maximum duration of a failover.
	FailoverTimeout int64
	// Election is the election timeout.
	Election int64
	// Options holds this node's SENTINEL SET overrides by master name.
	Options map[string]Options
}

// Options holds the values set by SENTINEL SET; 0 means unset. They appear in replies, and CKQUORUM
// uses Quorum, but they do not affect elections.
type Options struct {
	DownAfter       int64 // in milliseconds
	FailoverTimeout int64 // in milliseconds
	ParallelSyncs   int
	Quorum          int
}

// For returns the view for one master name, with that name's options applied.
func (v *View) For(name string) View {
	shown := *v
	shown.Name = name
	o := v.Options[name]
	shown.DownAfter = cmp.Or(o.DownAfter, v.DownAfter)
	shown.FailoverTimeout = cmp.Or(o.FailoverTimeout, v.FailoverTimeout)
	shown.Quorum = cmp.Or(o.Quorum, v.Quorum)
	return shown
}

// ForClient returns a copy of the view that uses either the TLS ports or the plaintext ports.
func (v *View) ForClient(tls bool) View {
	shown := *v
	shown.Nodes = slices.Clone(v.Nodes)
	for i := range shown.Nodes {
		n := &shown.Nodes[i]
		n.Data, n.Sentinel = n.Data.For(tls), n.Sentinel.For(tls)
	}
	return shown
}

// Node is a cluster member, which acts as both a data server and a Sentinel.
type Node struct {
	ID           string
	RunID        string // 40 hex digits, stored in the node's data directory
	Data         Addr   // advertised address of the data port
	Sentinel     Addr   // advertised address of the Sentinel port
	Contact      int64  // time since the last ping response; 0 for the local node
	Down         bool   // no contact for longer than DownAfter, or known to be stopped
	DownFor      int64  // how long Down has been true
	Deposed      bool   // the node was master when it went down and has not recovered
	Process      uint64 // changes on every restart; 0 if unknown
	RoleFor      int64  // how long the node has had its current role
	Offset       int64  // reported as slave-repl-offset
	Disconnected bool   // the connection to the node was lost
	Syncing      bool   // the node is not ready
	LinkUp       bool   // the node is replicating from the master
	LinkDown     int64  // how long LinkUp has been false
	Priority     int    // reported as slave-priority; 0 means never promote
}

// Addr is an address advertised to clients.
type Addr struct {
	Host    string // IP address or host name; IPv6 without brackets
	Port    int
	TLSPort int // port for TLS clients; 0 if it equals Port
}

// For returns the address that a client should use, depending on whether it connects with TLS.
func (a Addr) For(tls bool) Addr {
	if tls && a.TLSPort != 0 {
		a.Port = a.TLSPort
	}
	a.TLSPort = 0
	return a
}

// String returns host:port, with an IPv6 address in brackets.
func (a Addr) String() string { return net.JoinHostPort(a.Host, a.port()) }

func (a Addr) port() string { return strconv.Itoa(a.Port) }

// unknown is the placeholder that Redis reports for an unknown address.
var unknown = Addr{Host: "?"}

// Source provides the current view.
type Source interface {
	// View returns the current view. It names this node as master only if the node's leadership was
	// confirmed during the call, so it may block for a limited time. It is safe for concurrent use.
	View() View
	// Failover starts a handover without waiting for it to finish. Any error it returns is sent to
	// the client. It is safe for concurrent use.
	Failover() error
}

// master returns the current or last known master, or nil.
func (v *View) master() *Node { return v.node(v.Master) }

func (v *View) node(id string) *Node {
	i := slices.IndexFunc(v.Nodes, func(n Node) bool { return n.ID == id })
	if i < 0 || id == "" {
		return nil
	}
	return &v.Nodes[i]
}

// address returns the address of the current or last known master.
func (v *View) address() Addr {
	if m := v.master(); m != nil {
		return m.Data
	}
	return unknown
}

func (v *View) replicas() []Node {
	if v.Passive {
		return nil
	}
	return v.without(v.Master)
}

// others returns all nodes except the local one.
func (v *View) others() []Node { return v.without(v.Self) }

func (v *View) without(id string) []Node {
	return slices.DeleteFunc(slices.Clone(v.Nodes), func(n Node) bool { return n.ID == id })
}

// usable returns the number of nodes that are not down.
func (v *View) usable() int {
	n := 0
	for i := range v.Nodes {
		if !v.Nodes[i].Down {
			n++
		}
	}
	return n
}

// status returns the master's status as reported by INFO.
func (v *View) status() string {
	m := v.master()
	switch {
	case !v.MasterKnown || m == nil:
		return "odown"
	case m.Down:
		return "sdown"
	}
	return "ok"
}
