package clusterapi

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Topology is an immutable View with precomputed replies. The replies are cached because all
// clients request them at the same time after a failover.
type Topology struct {
	view  View
	plain replies
	tls   replies
}

// replies holds the replies for either plaintext or TLS clients. All of them are errors if the
// master is unknown.
type replies struct {
	master               string // the master's address, or "" if unknown
	slots, shards, nodes resp.Value
}

// maxAge is how long a Topology's statistics may be reused, in milliseconds.
const maxAge = 1000

// Renew returns last if it is non-nil and still matches v. Otherwise it returns a new Topology,
// which takes ownership of v.Nodes.
func Renew(last *Topology, v View) *Topology {
	if last != nil && last.view.same(&v) && v.At-last.view.At < maxAge && v.At >= last.view.At {
		return last
	}
	for i := range v.Nodes {
		n := &v.Nodes[i]
		n.since = v.At
		if last == nil {
			continue
		}
		if before := last.view.node(n.ID); before != nil && !before.Down {
			n.since = before.since
		}
	}
	return &Topology{view: v, plain: v.replies(false), tls: v.replies(true)}
}

// MasterAddr returns the master's client address as host:port, or "" if the master is unknown.
func (t *Topology) MasterAddr(tls bool) string { return t.of(tls).master }

func (t *Topology) of(tls bool) *replies {
	if tls {
		return &t.tls
	}
	return &t.plain
}

func (v *View) replies(tls bool) replies {
	m := v.MasterNode()
	if m == nil {
		down := resp.Err(resp.ErrClusterDown)
		if v.Offline {
			down = resp.Err(resp.ErrShardOffline)
		}
		return replies{slots: down, shards: down, nodes: down}
	}
	var lines []string
	for _, s := range v.all() {
		lines = append(lines, v.lines(s, tls, func(*Node) bool { return true })...)
	}
	r := replies{slots: v.slots(tls), shards: resp.ArrayOf(v.all(), v.shard), nodes: resp.Verbatim(strings.Join(lines, ""))}
	if !v.failed {
		r.master = m.ClientAddr(v.Endpoint, tls)
	}
	return r
}

// slots returns the CLUSTER SLOTS reply: each range, its master, and the reachable replicas. The
// ranges of failed shards come last, because redis-py cannot start if the first master is down.
func (v *View) slots(tls bool) resp.Value {
	return resp.Array(append(v.slotRanges(tls, false), v.slotRanges(tls, true)...)...)
}

// slotRanges returns the sorted ranges of either the failed or the healthy shards.
func (v *View) slotRanges(tls, failed bool) (rows []resp.Value) {
	for _, s := range slices.DeleteFunc(v.all(), func(s *Shard) bool { return s.failed != failed }) {
		var nodes []resp.Value
		for _, n := range s.masterFirst() {
			if n.ID == s.Master || !n.Down {
				nodes = append(nodes, v.slotsEntry(n, tls))
			}
		}
		for first, last := range s.Slots.Ranges() {
			rows = append(rows, resp.Array(append([]resp.Value{resp.Int(int64(first)), resp.Int(int64(last))}, nodes...)...))
		}
	}
	slices.SortFunc(rows, func(a, b resp.Value) int { return cmp.Compare(a.Elems()[0].Int64(), b.Elems()[0].Int64()) })
	return rows
}

// slotsEntry returns a node's entry in CLUSTER SLOTS. Alternative addresses follow the node ID.
func (v *View) slotsEntry(n *Node, tls bool) resp.Value {
	host := resp.BulkString(n.endpoint(v.Endpoint))
	var more []resp.Value
	if v.Endpoint != config.EndpointIP {
		more = append(more, resp.BulkString("ip"), resp.BulkString(n.Host))
	}
	if v.Endpoint != config.EndpointHostname && n.Hostname != "" {
		more = append(more, resp.BulkString("hostname"), resp.BulkString(n.Hostname))
	}
	if v.Endpoint == config.EndpointUnknown {
		host = resp.Null
	}
	return resp.Array(host, resp.Int(int64(n.ClientPort(tls))), resp.BulkString(n.ID), resp.Map(more...))
}

// shard returns an element of the CLUSTER SHARDS reply, which lists both plaintext and TLS ports.
func (v *View) shard(s *Shard) resp.Value {
	var slots []resp.Value
	for first, last := range s.Slots.Ranges() {
		slots = append(slots, resp.Int(int64(first)), resp.Int(int64(last)))
	}
	nodes := resp.ArrayOf(s.masterFirst(), func(n *Node) resp.Value { return v.shardsEntry(s, n) })
	return resp.Map(resp.BulkString("slots"), resp.Array(slots...), resp.BulkString("nodes"), nodes)
}

func (v *View) shardsEntry(s *Shard, n *Node) resp.Value {
	fields := []resp.Value{resp.BulkString("id"), resp.BulkString(n.ID)}
	add := func(name string, value resp.Value) { fields = append(fields, resp.BulkString(name), value) }
	if n.Port != 0 {
		add("port", resp.Int(int64(n.Port)))
	}
	if n.TLSPort != 0 {
		add("tls-port", resp.Int(int64(n.TLSPort)))
	}
	add("ip", resp.BulkString(n.Host))
	add("endpoint", resp.BulkString(n.endpoint(v.Endpoint)))
	if n.Hostname != "" {
		add("hostname", resp.BulkString(n.Hostname))
	}
	role, health := "replica", "online"
	if n.ID == s.Master {
		role = "master"
	}
	switch {
	case n.Down:
		health = "fail"
	case n.Offset == 0:
		health = "loading"
	}
	add("role", resp.BulkString(role))
	add("replication-offset", resp.Int(int64(n.Offset)))
	add("health", resp.BulkString(health))
	return resp.Map(fields...)
}

// lines returns the CLUSTER NODES line of each node in s that matches the filter.
func (v *View) lines(s *Shard, tls bool, filter func(n *Node) bool) (list []string) {
	epoch := strconv.FormatUint(s.Epoch, 10)
	for i := range s.Nodes {
		n := &s.Nodes[i]
		if !filter(n) {
			continue
		}
		at := address(n.Host, n.ClientPort(tls)) + "@" + strconv.Itoa(n.BusPort)
		if n.Hostname != "" {
			at += "," + n.Hostname
		}
		flags, master, slots := "slave", s.Master, ""
		if n.ID == s.Master {
			flags, master, slots = "master", "-", strings.TrimRight(" "+strings.ReplaceAll(s.Slots.String(), ",", " "), " ")
		}
		if n.ID == v.Self {
			flags = "myself," + flags
		}
		pinged, link := "0", "connected"
		seen := strconv.FormatInt(n.Seen, 10)
		if n.Down {
			flags, pinged, link = flags+",fail", seen, "disconnected"
		}
		list = append(list, strings.Join([]string{n.ID, at, flags, master, pinged, seen, epoch, link}, " ")+slots+"\n")
	}
	return list
}
