package node

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/ha/forward"
	"github.com/holdfast/holdfast/internal/ha/mastership"
	"github.com/holdfast/holdfast/internal/ops/limits"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/security/certs"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/respserver"
	"github.com/holdfast/holdfast/store"
)

// configCommand shows and changes the directives for CONFIG.
type configCommand struct {
	*config.Settings
	n *Node
}

var _ respserver.Settings = configCommand{}

// Set changes all or none. If leadership is lost while it changes the cluster's settings, or ctx
// ends, the outcome is unknown.
func (c configCommand) Set(ctx context.Context, list []config.Setting) error {
	next, err := c.Preview(list)
	if err == nil {
		err = certs.CheckChange(next, list, c.n.log)
	}
	if err == nil {
		err = c.n.checkScriptMemory(next)
	}
	if err == nil {
		err = c.Settings.Set(ctx, list)
	}
	if evicts := func(s config.Setting) bool { return strings.HasPrefix(s.Name, "maxmemory") }; err == nil && slices.ContainsFunc(list, evicts) {
		if warning := config.EvictionWarning(next.MaxMemory, next.MaxMemoryPolicy); warning != "" {
			c.n.log.Warn(warning)
		}
	}
	if names := config.NotYet(list); err == nil && len(names) > 0 {
		c.n.log.Warn("CONFIG SET of directives that have no effect yet", "directives", strings.Join(names, " "))
	}
	if coded, ok := errors.AsType[resp.Error](err); ok {
		return coded
	}
	return err
}

// checkScriptMemory refuses a change that makes script-memory-limit too large for this node.
// Changes of other settings are accepted even if the cluster's value is too large already.
func (n *Node) checkScriptMemory(next *config.Config) error {
	now := n.settings.Config()
	if next.ScriptMemoryLimit <= now.ScriptMemoryLimit && next.MemoryLimit == now.MemoryLimit {
		return nil
	}
	if err := n.memory.CheckScripts(next); err != nil {
		return resp.Error("ERR CONFIG SET failed - " + err.Error())
	}
	return nil
}

// replicated are the settings in c that are the same on all nodes.
func replicated(c *config.Config) store.Settings {
	return store.Settings{
		Databases:     c.Databases,
		MaxEntryBytes: c.MaxEntryBytes,
		MaxBulkBytes:  c.ProtoMaxBulkLen,
		NotifyEvents:  c.NotifyEvents,
		MaxMemory:     c.MaxMemory,
		Policy:        strings.TrimPrefix(c.MaxMemoryPolicy, config.NoEviction),

		ScriptTimeLimitMilli: int64(c.ScriptTimeLimit),
		ScriptMemoryBytes:    c.ScriptMemoryLimit,
	}
}

// adopt puts the replicated settings in force that come out of the log. On a running node
// nothing else changes them.
func adopt(settings *config.Settings, s store.Settings) {
	if s == (store.Settings{}) || s == replicated(settings.Config()) {
		return
	}
	settings.Adopt(func(c *config.Config) {
		c.Databases, c.MaxEntryBytes, c.ProtoMaxBulkLen = s.Databases, s.MaxEntryBytes, s.MaxBulkBytes
		c.NotifyEvents = s.NotifyEvents
		c.MaxMemory, c.MaxMemoryPolicy = s.MaxMemory, cmp.Or(s.Policy, config.NoEviction)
		c.ScriptTimeLimit, c.ScriptMemoryLimit = int(s.ScriptMilli()), s.ScriptMemory()
	})
}

// errElsewhere is why a setting of the whole cluster was not changed here.
var errElsewhere = errors.New("only the master can change a setting of the whole cluster")

// errAlone keeps CONFIG SET from changing one of two things and failing to change the other.
var errAlone = errors.New("the password must be changed alone, without other settings of the whole cluster")

// requirePass is the directive that sets the password of the user "default".
const requirePass = "requirepass"

// submitSettings submits replicated settings, here or to the master. It returns nil once they are
// in force on this node. The master gets the values of the list even if this node has them already:
// it may have others, which this node has yet to apply.
func (n *Node) submitSettings(ctx context.Context, _ *config.Config, list []config.Setting) error {
	ctx, cancel := n.withTimeout(ctx, n.commitTimeout())
	defer cancel()
	if i := slices.IndexFunc(list, func(s config.Setting) bool { return s.Name == requirePass }); i >= 0 {
		if len(list) > 1 {
			return errAlone
		}
		return n.users.SetPassword(ctx, list[i].Value)
	}
	switch err := n.putSettings(ctx, list); {
	case !errors.Is(err, mastership.ErrNotMaster):
		return err
	case n.relay.Route() == forward.Here:
		return errElsewhere
	}
	order := []string{orderSettings}
	for _, s := range list {
		order = append(order, s.Name, s.Value)
	}
	index, err := n.orderMaster(ctx, order...)
	switch {
	case errors.Is(err, mastership.ErrNotMaster):
		return errElsewhere
	case err != nil:
		return err
	}
	return forward.InDoubt(n.fsm.WaitApplied(ctx, index))
}

// putSettings changes replicated settings, if this node is the master. The log has all of them in one
// unit. So a change begins when the one before has ended: otherwise it would take that back.
func (n *Node) putSettings(ctx context.Context, list []config.Setting) error {
	n.settingsMu.Lock()
	defer n.settingsMu.Unlock()
	next, err := n.settings.Preview(list)
	if err == nil {
		err = n.checkScriptMemory(next)
	}
	if err != nil {
		return err
	}
	if err = n.proposer.PutSettings(ctx, replicated(next)); errors.Is(err, raftfsm.ErrRefused) {
		return mastership.ErrNotMaster
	}
	return forward.InDoubt(err)
}

// tuneServers hands the directives that can change to the servers.
func (n *Node) tuneServers(c *config.Config) {
	data, sentinel := n.tunings(c)
	n.data.Tune(data)
	n.sentinel.Tune(sentinel)
	n.outage.Tune(sentinel)
	n.hub.SetLimits(hubLimits(c))
	n.channels.SetLimits(channelLimits(c))
	n.roles.Notify() // replica-mode may have changed
}

// tunings are what the two servers take from the directives.
func (n *Node) tunings(c *config.Config) (data, sentinel respserver.Tuning) {
	data, sentinel = tuning(c), tuning(c)
	sentinel.Users = n.users.Sentinel(c.SentinelRequirePass)
	data.MaxClients, sentinel.MaxClients = limits.SplitClients(c.MaxClients, n.files)
	data.Protected, sentinel.Protected = c.ProtectedMode, c.SentinelProtected
	sentinel.Requests = sentinelRequests
	sentinel.Watching = config.Watching{} // that port has no command to show it
	if most := int64(data.MaxClients); n.clients.Swap(most) != most && data.MaxClients < c.MaxClients {
		n.log.Warn("the limit of open files is too low for maxclients; fewer clients can connect", "maxclients", c.MaxClients,
			"data_port", data.MaxClients, "sentinel_port", sentinel.MaxClients)
	}
	return data, sentinel
}

// sentinelRequests bound the requests of clients of the Sentinel port, which often has no
// password. The commands of that port are short.
var sentinelRequests = resp.Limits{MaxBulk: 16 << 10, MaxArgs: 1 << 10, MaxQuery: 64 << 10}

// tuning is what both servers take from the directives.
func tuning(c *config.Config) respserver.Tuning {
	return respserver.Tuning{
		Databases:     c.Databases,
		MaxEntryBytes: int(c.MaxEntryBytes),
		MaxClients:    c.MaxClients,
		Timeout:       c.Timeout,
		KeepAlive:     c.TCPKeepAlive,
		Requests:      resp.Limits{MaxBulk: int(c.ProtoMaxBulkLen), MaxQuery: int(c.ClientQueryBufferLimit)},
		NormalOutput:  c.ClientOutputBufferLimit.Normal,
		PubSubOutput:  c.ClientOutputBufferLimit.PubSub,
		TrackingKeys:  c.TrackingTableMaxKeys,
		DebugCommand:  c.EnableDebugCommand,
		AccessLog:     c.ACLLogMaxLen,
		AllChannels:   c.ACLPubSubDefault == config.AllChannels,

		ReplicaPriority: c.ReplicaPriority,
		Watching:        c.Watching,
	}
}

// hubLimits bound what may wait for one subscriber of the Sentinel port, and for all.
func hubLimits(c *config.Config) pubsub.Limits {
	return pubsub.Limits{Bytes: c.ClientOutputBufferLimit.PubSub.Hard, Messages: maxMessages, Total: sentinelBudget}
}

// channelLimits are those of the data port, where clients may publish faster than a subscriber's goroutine
// runs.
func channelLimits(c *config.Config) pubsub.Limits {
	return pubsub.Limits{Bytes: c.ClientOutputBufferLimit.PubSub.Hard, Total: maxChannels}
}

const (
	maxChannels = 128 << 20 // bytes that subscriptions and waiting messages of the data port may take
	maxMessages = 1 << 16   // that may wait for one subscriber of the Sentinel port
)
