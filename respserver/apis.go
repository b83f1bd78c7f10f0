package respserver

import (
	"context"
	"errors"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/aclapi"
	"github.com/holdfast/holdfast/internal/frontend/activity"
	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/frontend/clientapi"
	"github.com/holdfast/holdfast/internal/frontend/clusterapi"
	"github.com/holdfast/holdfast/internal/frontend/infoapi"
	"github.com/holdfast/holdfast/internal/frontend/nodeapi"
	"github.com/holdfast/holdfast/internal/frontend/topology"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// The commands that observe or administer are implemented in internal/frontend. Each of those
// packages sees a connection through its own interface, which documents the methods in this file.
var (
	_ aclapi.Conn      = (*client)(nil)
	_ activity.Conn    = (*client)(nil)
	_ adminapi.Conn    = (*client)(nil)
	_ clientapi.Conn   = (*client)(nil)
	_ clientapi.Pauser = (*client)(nil)
	_ clusterapi.Conn  = (*client)(nil)
	_ infoapi.Conn     = (*client)(nil)
	_ nodeapi.Conn     = (*client)(nil)
)

// apis holds the parts of a server that those packages use.
type apis struct {
	acl  aclapi.Config
	node nodeapi.Config
	info infoapi.Reporter
}

func newAPIs(s *Server) apis {
	cfg, denials := &s.cfg, aclapi.NewLog(s.cfg.Clock)
	return apis{
		acl: aclapi.Config{Table: cfg.Table, Log: denials, File: cfg.UserFile},
		node: nodeapi.Config{
			Settings: cfg.Settings, Persist: cfg.Persist, Joiner: cfg.Joiner, Shutdown: cfg.Shutdown, Log: cfg.Log,
			ResetStats: func() {
				s.activity.Reset()
				s.outputs.ResetSent()
			},
		},
		info: infoapi.Reporter{
			Identity: cfg.Identity, Sentinel: cfg.Sentinel, Started: now(), Clock: cfg.Clock,
			Activity: s.activity, Denials: denials, Stats: s.Stats, Node: cfg.Info, Roles: cfg.Roles,
			Replication: cfg.Replication, Persist: cfg.Persist, Upstream: cfg.Upstream, Hub: cfg.Hub,
			ReplicaPriority: func() int { return s.runtimeConfig().ReplicaPriority },
			MayPurge:        func() bool { return s.limits.purge.allow(s.tick.Load()) },
		},
	}
}

func (c *client) ACL() *aclapi.Config          { return &c.srv.apis.acl }
func (c *client) Activity() *activity.Registry { return c.srv.activity }
func (c *client) Gate() *clientapi.Gate        { return &c.srv.pause }
func (c *client) Node() *nodeapi.Config        { return &c.srv.apis.node }
func (c *client) Reporter() *infoapi.Reporter  { return &c.srv.apis.info }
func (c *client) Users() *acl.Users            { return c.srv.users() }
func (c *client) Rules() *acl.User             { return c.sess.identity.user }
func (c *client) Name() string                 { return c.info.attrs().name }
func (c *client) Port() topology.Port          { return topology.Port{Cluster: c.cluster, TLS: c.Secure()} }
func (c *client) Freeze() *store.Frozen        { return c.srv.cfg.Data.Freeze() }
func (c *client) SetReadOnly(allowed bool)     { c.info.readOnly.Store(allowed) }
func (c *client) Save() resp.Value             { return nodeapi.Save(c, nil) }
func (c *client) Kill()                        { c.lc.closeAfterReply() }
func (c *client) Describe() string             { return c.describe(c.info.attrs().usage, 0) }

func (c *client) DescribeSelf(args [][]byte) string {
	return c.describe(c.in.currentUsage(args), len(c.out.Buf))
}

func (c *client) Traits() clientapi.Traits {
	return clientapi.Traits{
		Class: c.info.class(), Addr: c.sock.RemoteAddr(), LocalAddr: c.sock.LocalAddr(),
		User: c.info.login.Load().name, Age: c.srv.secondsSince(c.lc.created),
	}
}

func (c *client) Clients() (all []clientapi.Client) {
	for _, other := range c.srv.clients() {
		all = append(all, other)
	}
	return all
}

func (c *client) AwaitReadable() (index uint64, err error) {
	if !c.state.awaitReadBarrier() {
		return 0, resp.ErrNoMaster
	}
	return c.srv.cfg.Replication.Index(), command.CheckReadable(c.srv.primacy())
}

func (c *client) Mode() string {
	switch {
	case c.srv.cfg.Sentinel:
		return "sentinel"
	case c.cluster:
		return "cluster"
	}
	return "standalone"
}

// CloseUnanswered closes the connection after the replies to earlier commands are sent.
func (c *client) CloseUnanswered() { c.lc.closing = true }

func (c *client) Context() context.Context { return c.lc.ctx }

func (c *client) KeepDuringHandover() (release func()) {
	c.info.changingMembers.Store(true)
	return func() { c.info.changingMembers.Store(false) }
}

// RunChange calls change on behalf of the client's user. The call may contact the master and is
// canceled if the client disconnects.
func (c *client) RunChange(change func(ctx context.Context) error) resp.Value {
	c.lc.waitStart.Store(c.srv.waitTick.Load())
	defer c.lc.waitStart.Store(0)
	ctx, stop := c.lc.untilDisconnect()
	defer stop()
	by := nodeapi.Caller{User: c.User(), Command: c.current.call.entry.name, Client: c.sock.RemoteAddr()}
	return c.Outcome(ctx, change(nodeapi.WithCaller(ctx, by)))
}

// Outcome closes the connection if the change is in doubt, as with writes.
func (c *client) Outcome(ctx context.Context, err error) resp.Value {
	switch {
	case err == nil:
		return resp.OK
	case errors.Is(err, resp.ErrInDoubt), errors.Is(err, ctx.Err()):
		c.seg.inDoubt = true
		return errInDoubtReply
	}
	return resp.Err(err)
}
