package node

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/frontend/nodeapi"
	"github.com/holdfast/holdfast/internal/ha/forward"
	"github.com/holdfast/holdfast/internal/ha/mastership"
	"github.com/holdfast/holdfast/internal/ops/limits"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/security/certs"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/respserver"
	"github.com/holdfast/holdfast/store"
)

type configCommand struct {
	*config.Settings
	n *Node
}

var _ nodeapi.Settings = configCommand{}

// Set changes the settings atomically. If leadership is lost or ctx is canceled during a change to
// replicated settings, the outcome is unknown.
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
	if names := config.Unimplemented(list); err == nil && len(names) > 0 {
		c.n.log.Warn("CONFIG SET changed directives that are not implemented yet and have no effect", "directives", strings.Join(names, " "))
	}
	if err == nil {
		for _, warning := range next.Unenforced(list) {
			c.n.log.Warn(warning)
		}
	}
	if coded, ok := errors.AsType[resp.Error](err); ok {
		return coded
	}
	return err
}

// checkScriptMemory rejects a change that makes script-memory-limit too large for this node.
// Changes to other settings are accepted even if the cluster's value is already too large.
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

// adoptSettings applies replicated settings from the log. This is the only way that they can change
// on a running node.
func adoptSettings(settings *config.Settings, s store.Settings) {
	if s == (store.Settings{}) || s == settings.Config().Replicated() {
		return
	}
	settings.Adopt(func(c *config.Config) { c.SetReplicated(s) })
}

var errSettingOnReplica = errors.New("only the master can change a cluster-wide setting")

// errPasswordNotAlone is returned when a CONFIG SET cannot be applied atomically, because the
// password and the other replicated settings are committed in separate log entries.
var errPasswordNotAlone = errors.New("requirepass cannot be changed together with other cluster-wide settings")

const requirePass = "requirepass"

// submitSettings commits replicated settings, through the master if necessary, and returns nil once
// they are in effect on this node. It sends the values even if they match the local ones, because
// the master may have newer values that this node has not applied yet.
func (n *Node) submitSettings(ctx context.Context, _ *config.Config, list []config.Setting) error {
	ctx, cancel := n.requests.Timeouts.WithTimeout(ctx, n.commitTimeout())
	defer cancel()
	if i := slices.IndexFunc(list, func(s config.Setting) bool { return s.Name == requirePass }); i >= 0 {
		if len(list) > 1 {
			return errPasswordNotAlone
		}
		return n.users.SetPassword(ctx, list[i].Value)
	}
	switch err := n.putSettings(ctx, list); {
	case !errors.Is(err, mastership.ErrNotMaster):
		return err
	case !n.roles.Role().Forward:
		return errSettingOnReplica
	}
	request := []string{requestSettings}
	for _, s := range list {
		request = append(request, s.Name, s.Value)
	}
	index, err := n.callMaster(ctx, request...)
	switch {
	case errors.Is(err, mastership.ErrNotMaster):
		return errSettingOnReplica
	case err != nil:
		return err
	}
	return forward.InDoubt(n.fsm.WaitApplied(ctx, index))
}

// putSettings commits replicated settings if this node is the master. Each entry holds all of the
// settings, so changes are serialized to keep one from reverting another.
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
	if err = n.proposer.PutSettings(ctx, next.Replicated()); errors.Is(err, raftfsm.ErrRefused) {
		return mastership.ErrNotMaster
	}
	return forward.InDoubt(err)
}

// seed commits this node's configuration to a new cluster, before the node serves as master.
func (s *services) seed(ctx context.Context) error {
	if s.state.Users() != nil {
		return nil
	}
	if level := command.SupportedLevel(); s.fsm.Level() < level {
		if err := s.proposer.RaiseLevel(ctx, level); err != nil {
			return err
		}
	}
	return s.reconciler.Seed(ctx, s.executeConfigure)
}

// configure executes a command.Configure on the master, and waits until it is applied locally.
func (n *Node) configure(ctx context.Context, args []string) error {
	ctx, cancel := n.requests.Timeouts.WithTimeout(ctx, n.commitTimeout())
	defer cancel()
	index, err := n.callMaster(ctx, append([]string{requestConfigure}, args...)...)
	if err != nil {
		return err
	}
	return n.fsm.WaitApplied(ctx, index)
}

// serveConfigure executes a command.Configure, which putSettings must not revert.
func (n *Node) serveConfigure(ctx context.Context, args []string) error {
	n.settingsMu.Lock()
	defer n.settingsMu.Unlock()
	return n.executeConfigure(ctx, args)
}

// executeConfigure executes a command.Configure on this node, which must be the leader, and records
// its edits in the audit trail. Calls must not overlap.
func (s *services) executeConfigure(ctx context.Context, args []string) error {
	op, err := command.ParseConfigure(args)
	if err != nil {
		return err
	}

	// Several members may send the same edits, and all but the first succeed without effect.
	var stored store.Shared
	s.fsm.View(0, func(r *store.Reader) { stored, _ = r.System().Shared.Get(store.ConfigID) })

	err = s.users.Execute(ctx, args)
	if stored.Version == op.Version {
		s.auditEdits(op, err)
	}
	return err
}

func (n *Node) tuneServers(c *config.Config) {
	data, sentinel := n.tunings(c)
	n.data.Reconfigure(data)
	n.sentinel.Reconfigure(sentinel)
	n.outage.Reconfigure(sentinel)
	n.hub.SetLimits(hubLimits(c))
	n.channels.SetLimits(channelLimits(c, n.memory))
	n.roles.Notify() // replica-mode may have changed
}

func (s *services) tunings(c *config.Config) (data, sentinel respserver.RuntimeConfig) {
	data, sentinel = tuning(c), tuning(c)
	sentinel.Users = s.configuredUsers.Sentinel(c.SentinelRequirePass)
	data.MaxClients, sentinel.MaxClients = limits.SplitClients(c.MaxClients, s.files)
	data.Protected, sentinel.Protected = c.ProtectedMode, c.SentinelProtected
	data.CertificateUser, sentinel.CertificateUser = c.TLS.AuthClientsUser, c.SentinelPortTLS().AuthClientsUser
	data.RejectStale = !c.ServeStaleData
	data.NodeUser = cmp.Or(c.MasterUser, acl.DefaultName)
	sentinel.Requests = sentinelRequests
	// The Sentinel port has no commands that show diagnostics.
	sentinel.Diagnostics = config.Monitoring{}
	if limit := int64(data.MaxClients); s.clients.Swap(limit) != limit && data.MaxClients < c.MaxClients {
		s.log.Warn("open file limit is too low for maxclients; reducing the client limit", "maxclients", c.MaxClients,
			"data_port", data.MaxClients, "sentinel_port", sentinel.MaxClients)
	}
	return data, sentinel
}

// sentinelRequests limits the request size on the Sentinel port, which often has no password and
// needs only short commands.
var sentinelRequests = resp.Limits{MaxBulk: 16 << 10, MaxArgs: 1 << 10, MaxQuery: 64 << 10}

// tuning returns the settings that both servers share.
func tuning(c *config.Config) respserver.RuntimeConfig {
	return respserver.RuntimeConfig{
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
		ACLLogMaxLen:  c.ACLLogMaxLen,
		AllChannels:   c.ACLPubSubDefault == config.AllChannels,

		ReplicaPriority: c.ReplicaPriority,
		Diagnostics:     c.Monitoring,
	}
}

// hubLimits returns the Sentinel port's per-subscriber and total pub/sub limits.
func hubLimits(c *config.Config) pubsub.Limits {
	return pubsub.Limits{Bytes: c.ClientOutputBufferLimit.PubSub.Hard, Messages: maxQueuedMessages, Total: sentinelBudget}
}

// channelLimits returns the data port's pub/sub limits. The number of queued messages is not
// limited, because clients may publish faster than a subscriber's goroutine can run.
func channelLimits(c *config.Config, memory *limits.Memory) pubsub.Limits {
	return pubsub.Limits{Bytes: c.ClientOutputBufferLimit.PubSub.Hard, Total: min(maxChannelBytes, 2*memory.ReplyBudget())}
}

const (
	maxChannelBytes   = 128 << 20 // total size of the data port's subscriptions and queued messages
	maxQueuedMessages = 1 << 16   // per subscriber of the Sentinel port
)
