package sentinelapi

import (
	"slices"
	"strconv"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Commands returns the Sentinel port's SENTINEL, ROLE and PUBLISH commands.
func Commands(src Source, settings Settings) []*command.Spec {
	a := api{src, settings}
	sentinel := &command.Spec{
		Name: "sentinel", Arity: -2, Flags: command.FlagAdmin,
		Group: "sentinel", Since: "2.8.4", Complexity: "Depends on subcommand.", PerNode: true,
		Summary: "A container for Sentinel commands.",
	}
	help := command.HelpSpec(sentinel, "6.2.0")
	help.PerNode = true
	sentinel.Sub = slices.Concat(a.queries(), a.changes(), []*command.Spec{help})
	return []*command.Spec{a.roleSpec(), publishSpec(), sentinel}
}

type api struct {
	src      Source
	settings Settings
}

// secure is implemented by connections that may use TLS.
type secure interface{ Secure() bool }

// view returns the current view, with TLS or plaintext ports to match the client.
func (a api) view(c command.Conn) View {
	s, ok := c.(secure)
	v := a.src.View()
	return v.ForClient(ok && s.Secure())
}

type handler = func(c command.Conn, args [][]byte) resp.Value

// queries returns the read-only subcommands.
func (a api) queries() []*command.Spec {
	const perNode, perMaster = "O(N) where N is the number of nodes.", "O(N) where N is the number of masters."
	cache := a.plain("info-cache", "3.2.0", "O(N) where N is the number of instances.", "Returns the available INFO fields for masters and their replicas.", a.infoCache)
	cache.Arity, cache.Syntax = -3, "master-name [master-name ...]"
	down := a.plain("is-master-down-by-addr", "2.8.4", "O(1)", "Reports whether the master at an address is down.", a.isMasterDown)
	down.Arity, down.Syntax = 6, "ip port current-epoch runid"
	specs := []*command.Spec{
		a.named("ckquorum", "2.8.4", perNode, "Checks whether enough nodes are available to perform a failover.", ckquorum),
		a.named("get-master-addr-by-name", "2.8.4", "O(1)", "Returns the address of the master. Closes the connection if no master is known.", getMasterAddr),
		cache, down,
		a.named("master", "2.8.4", "O(1)", "Returns the state of a master.", master),
		a.plain("masters", "2.8.4", perMaster, "Returns the state of the master, with one entry per configured master name.", a.masters),
		a.plain("myid", "6.2.0", "O(1)", "Returns the ID of this Sentinel.", a.myID),
		a.plain("pending-scripts", "2.8.4", "O(1)", "Returns an empty list, because notification scripts are not supported.", pendingScripts),
		a.named("replicas", "5.0.0", "O(N) where N is the number of replicas.", "Lists the replicas of a master.", replicas),
		a.named("sentinels", "2.8.4", "O(N) where N is the number of Sentinels.", "Lists the other Sentinels that monitor a master.", sentinels),
		a.slaves(),
	}
	for _, s := range specs {
		s.Audit.Never = true
	}
	return specs
}

// plain returns the spec of a subcommand without arguments.
func (a api) plain(name, since, complexity, summary string, run handler) *command.Spec {
	return &command.Spec{
		Name: name, Arity: 2, Flags: command.FlagAdmin,
		Group: "sentinel", Since: since, Complexity: complexity, Summary: summary, PerNode: true,
		Do: command.Locally(run),
	}
}

// named returns the spec of a subcommand that takes a master name. If the name is known, run is
// called with the view for that name.
func (a api) named(name, since, complexity, summary string, run func(c command.Conn, v *View) resp.Value) *command.Spec {
	s := a.plain(name, since, complexity, summary, func(c command.Conn, args [][]byte) resp.Value {
		v := a.view(c)
		if shown := string(args[2]); slices.Contains(v.Names, shown) {
			v = v.For(shown)
			return run(c, &v)
		}
		if name == "get-master-addr-by-name" {
			return resp.NullArray
		}
		return resp.Err(resp.ErrNoSuchMaster)
	})
	s.Arity, s.Syntax = 3, "master-name"
	return s
}

// settledAfter is how long, in milliseconds, a node must have been master before an untrusted
// client may request a failover. Each handover closes all connections to the master, so without
// this delay a single client could deny service.
const settledAfter = 5000

// failover returns the spec of SENTINEL FAILOVER, which starts a handover.
func (a api) failover() *command.Spec {
	return a.named("failover", "2.8.4", "O(1)", "Starts a planned failover to another node.", func(c command.Conn, v *View) resp.Value {
		m := v.master()
		switch {
		case !v.MasterKnown || m == nil:
			return resp.Err(resp.ErrNoGoodReplica)
		case m.RoleFor < settledAfter && !trusted(c):
			return resp.Err(resp.ErrInProgress)
		}
		return resp.ErrOr(a.src.Failover(), resp.OK)
	})
}

// slaves returns the spec of SENTINEL SLAVES, the deprecated alias of SENTINEL REPLICAS.
func (a api) slaves() *command.Spec {
	s := a.named("slaves", "2.8.0", "O(N) where N is the number of replicas.", "Lists the replicas of a master.", replicas)
	s.Deprecated, s.ReplacedBy = "5.0.0", "`SENTINEL REPLICAS`"
	return s
}

func (a api) roleSpec() *command.Spec {
	return &command.Spec{
		Name: "role", Arity: 1, Flags: command.FlagNoScript | command.FlagLoading | command.FlagStale | command.FlagFast,
		Group: "server", Since: "2.8.12", Complexity: "O(1)", PerNode: true,
		Summary: "Returns the node's role, which is always sentinel, and the names of the monitored masters.",
		Do:      command.Locally(a.role), Audit: command.Audit{Never: true},
	}
}

// publishSpec returns the spec of Sentinel's restricted PUBLISH command, which accepts only hello
// messages.
func publishSpec() *command.Spec {
	return &command.Spec{
		Name: "publish", Arity: 3, Channels: command.OneChannel, Flags: command.FlagPubSub | command.FlagLoading | command.FlagStale | command.FlagFast | command.FlagMayReplicate,
		Group: "pubsub", Since: "2.0.0", PerNode: true, Syntax: "channel message",
		Complexity: "O(1)",
		Summary:    "Accepts hello messages from other Sentinels and rejects all other messages.",
		Do:         command.Locally(publish),
	}
}

// getMasterAddr closes the connection if no master is known, so that the client tries the next
// Sentinel. Returning the old address would be wrong, and many clients give up if they get a null
// reply.
func getMasterAddr(c command.Conn, v *View) resp.Value {
	m := v.master()
	if !v.MasterKnown || m == nil {
		c.CloseUnanswered()
		return resp.None
	}
	return resp.Array(resp.BulkString(m.Data.Host), resp.BulkString(m.Data.port()))
}

func master(_ command.Conn, v *View) resp.Value { return v.describeMaster() }

func (a api) masters(c command.Conn, _ [][]byte) resp.Value {
	v := a.view(c)
	return resp.ArrayOf(v.Names, func(name string) resp.Value {
		shown := v.For(name)
		return shown.describeMaster()
	})
}

func replicas(_ command.Conn, v *View) resp.Value { return list(v.replicas(), v.describeReplica) }

func sentinels(_ command.Conn, v *View) resp.Value { return list(v.others(), v.describeSentinel) }

func list(nodes []Node, describe func(n *Node) resp.Value) resp.Value {
	return resp.ArrayOf(nodes, func(n Node) resp.Value { return describe(&n) })
}

func ckquorum(_ command.Conn, v *View) resp.Value {
	if err := v.checkQuorum(); err != nil {
		return resp.Err(err)
	}
	return resp.Simple("OK " + strconv.Itoa(v.usable()) + " usable Sentinels. Quorum and failover authorization can be reached")
}

func (a api) myID(c command.Conn, _ [][]byte) resp.Value {
	v := a.view(c)
	if n := v.node(v.Self); n != nil {
		return resp.BulkString(n.RunID)
	}
	return resp.BulkString("")
}

func (a api) role(c command.Conn, _ [][]byte) resp.Value {
	return resp.Array(resp.BulkString("sentinel"), resp.ArrayOf(a.view(c).Names, resp.BulkString))
}

func pendingScripts(command.Conn, [][]byte) resp.Value { return resp.Array() }

// helloChannel is the channel on which Sentinels discover each other.
const helloChannel = "__sentinel__:hello"

// publish discards hello messages, because peers are known from the Raft membership.
func publish(_ command.Conn, args [][]byte) resp.Value {
	if string(args[1]) != helloChannel {
		return resp.Err(resp.ErrHelloOnly)
	}
	return resp.One
}
