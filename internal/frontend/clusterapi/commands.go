package clusterapi

import (
	"fmt"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Source provides the current topology. It must be safe for concurrent use.
type Source interface {
	// Topology returns the current topology. If it names this node as master, leadership was
	// confirmed during the call. It blocks for a bounded time during an election or a handover.
	Topology() *Topology
	// ID returns this node's ID: 40 hex digits.
	ID() string
}

// nodeSpecs returns the CLUSTER subcommands that describe nodes.
func nodeSpecs(src Source) []*command.Spec {
	const nodes = "O(N) where N is the total number of Cluster nodes"
	const lines = "Lists the replicas of a master, one per line."
	a, random := api{src}, []string{"nondeterministic_output"}
	list := []*command.Spec{
		{
			Name: "count-failure-reports", Arity: 3, Flags: command.FlagAdmin, Audit: command.Audit{Never: true}, Since: "3.0.0", Tips: random,
			Complexity: "O(N) where N is the number of failure reports",
			Summary:    "Returns the number of masters that report a node as failed.", Syntax: "node-id", Do: command.Locally(a.failureReports),
		},
		{
			Name: "info", Arity: 2, Since: "3.0.0", Tips: random, Complexity: "O(1)",
			Summary: "Returns the state and size of the cluster.", Do: command.Locally(a.info),
		},
		{
			Name: "links", Arity: 2, Since: "7.0.0", Tips: random, Complexity: nodes,
			Summary: "Lists the connections to other nodes.", Do: command.Locally(a.links),
		},
		{
			Name: "myid", Arity: 2, Since: "3.0.0", Complexity: "O(1)",
			Summary: "Returns the ID of this node.", Do: command.Locally(a.myID),
		},
		{
			Name: "nodes", Arity: 2, Since: "3.0.0", Tips: random, Complexity: nodes,
			Summary: "Lists the cluster's nodes, one per line.", Do: command.Locally(a.nodes),
		},
		{
			Name: "replicas", Arity: 3, Flags: command.FlagAdmin, Audit: command.Audit{Never: true}, Since: "5.0.0", Tips: random, Complexity: "O(1)",
			Summary: lines, Syntax: "node-id", Do: command.Locally(a.replicas),
		},
		{
			Name: "shards", Arity: 2, Since: "7.0.0", Tips: random, Complexity: nodes,
			Summary: "Returns details of each shard and its nodes.", Do: command.Locally(a.shards),
		},
		{
			Name: "slaves", Arity: 3, Flags: command.FlagAdmin, Audit: command.Audit{Never: true}, Since: "3.0.0", Tips: random, Complexity: "O(1)",
			Deprecated: "5.0.0", ReplacedBy: "`CLUSTER REPLICAS`",
			Summary: lines, Syntax: "node-id", Do: command.Locally(a.replicas),
		},
		{
			Name: "slots", Arity: 2, Since: "3.0.0", Tips: random, Complexity: nodes,
			Deprecated: "7.0.0", ReplacedBy: "`CLUSTER SHARDS`",
			Summary: "Returns the slot-to-node mapping.", Do: command.Locally(a.slots),
		},
	}
	for _, s := range list {
		s.Group, s.Flags = Group, s.Flags|command.FlagStale
	}
	return list
}

type api struct{ src Source }

func usesTLS(c command.Conn) bool {
	s, ok := c.(interface{ Secure() bool })
	return ok && s.Secure()
}

func (a api) slots(c command.Conn, _ [][]byte) resp.Value {
	return a.src.Topology().of(usesTLS(c)).slots
}

func (a api) shards(c command.Conn, _ [][]byte) resp.Value {
	return a.src.Topology().of(usesTLS(c)).shards
}

func (a api) nodes(c command.Conn, _ [][]byte) resp.Value {
	return a.src.Topology().of(usesTLS(c)).nodes
}

func (a api) myID(command.Conn, [][]byte) resp.Value { return resp.BulkString(a.src.ID()) }

// info implements CLUSTER INFO. There is no cluster bus, so its message counters are always 0.
func (a api) info(command.Conn, [][]byte) resp.Value {
	v := &a.src.Topology().view
	state, assigned, served, nodes, size, epoch := "ok", 0, 0, 0, 0, uint64(0)
	for _, s := range v.all() {
		n := s.Slots.Len()
		assigned, nodes, size, epoch = assigned+n, nodes+len(s.Nodes), size+min(n, 1), max(epoch, s.Epoch)
		if s.MasterNode() != nil && !s.failed {
			served += n
		} else if s == &v.Shard {
			state = "fail"
		}
	}
	var b strings.Builder
	for _, line := range []struct {
		name  string
		value any
	}{
		{"state", state},
		{"slots_assigned", assigned},
		{"slots_ok", served},
		{"slots_pfail", 0},
		{"slots_fail", assigned - served},
		{"known_nodes", nodes},
		{"size", size},
		{"current_epoch", epoch},
		{"my_epoch", v.Epoch},
		{"stats_messages_sent", 0},
		{"stats_messages_received", 0},
	} {
		fmt.Fprintf(&b, "cluster_%s:%v\r\n", line.name, line.value)
	}
	b.WriteString("total_cluster_links_buffer_limit_exceeded:0\r\n")
	return resp.Verbatim(b.String())
}

// links implements CLUSTER LINKS. As in Redis, each reachable peer has one entry per direction.
func (a api) links(command.Conn, [][]byte) resp.Value {
	v := &a.src.Topology().view
	var list []resp.Value
	for i := range v.Nodes {
		n := &v.Nodes[i]
		if n.Down || n.ID == v.Self {
			continue
		}
		for _, direction := range []string{"to", "from"} {
			list = append(list, resp.Map(
				resp.BulkString("direction"), resp.BulkString(direction),
				resp.BulkString("node"), resp.BulkString(n.ID),
				resp.BulkString("create-time"), resp.Int(n.since),
				resp.BulkString("events"), resp.BulkString("r"),
				resp.BulkString("send-buffer-allocated"), resp.Zero,
				resp.BulkString("send-buffer-used"), resp.Zero,
			))
		}
	}
	return resp.Array(list...)
}

func (a api) replicas(c command.Conn, args [][]byte) resp.Value {
	v := &a.src.Topology().view
	s, m := v.find(string(args[2]))
	switch {
	case v.MasterNode() == nil:
		return resp.Err(resp.ErrClusterDown)
	case m == nil:
		return resp.Err(resp.UnknownNode(args[2]))
	case m.ID != s.Master:
		return resp.Err(resp.ErrNodeNotMaster)
	}
	var list []resp.Value
	for _, line := range v.lines(s, usesTLS(c), func(n *Node) bool { return n.ID != s.Master }) {
		list = append(list, resp.BulkString(strings.TrimSuffix(line, "\n")))
	}
	return resp.Array(list...)
}

// failureReports implements CLUSTER COUNT-FAILURE-REPORTS. The count is 0 or 1.
func (a api) failureReports(_ command.Conn, args [][]byte) resp.Value {
	v := &a.src.Topology().view
	_, n := v.find(string(args[2]))
	if n == nil {
		return resp.Err(resp.UnknownNode(args[2]))
	}
	return resp.Flag(n.Down && v.Master != "" && v.Master != v.Self)
}
