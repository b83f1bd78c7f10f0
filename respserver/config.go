package respserver

import (
	"cmp"
	"context"
	"log/slog"
	"math"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/frontend/aclapi"
	"github.com/holdfast/holdfast/internal/frontend/blocking"
	"github.com/holdfast/holdfast/internal/frontend/clientconn"
	"github.com/holdfast/holdfast/internal/frontend/infoapi"
	"github.com/holdfast/holdfast/internal/frontend/nodeapi"
	"github.com/holdfast/holdfast/internal/frontend/psyncserver"
	"github.com/holdfast/holdfast/internal/frontend/topology"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/latency"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/tracking"
	"github.com/holdfast/holdfast/internal/security/audit"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/primacy"
	"github.com/holdfast/holdfast/store/session"
)

// Config configures a Server. On the Sentinel port, Submit, Confirm, Data, Roles and the other data
// dependencies are nil, because none of that port's commands uses them.
type Config struct {
	// Table holds the port's commands. Tables must not share specs.
	Table *command.Table
	// Renamed lists the commands that are renamed or disabled.
	Renamed []config.Rename
	// Identity describes the node in INFO and HELLO.
	Identity infoapi.Identity
	// Sentinel is true for the Sentinel port.
	Sentinel bool
	// ReadMode is the value of read-mode. If it is empty, config.ReadQuorum is used.
	ReadMode string
	// Runtime holds the initial runtime parameters; see Server.Reconfigure.
	Runtime RuntimeConfig

	Submit  Submitter
	Confirm Confirmer
	// ReadBarrier returns nil once the local state includes every write that the master had
	// acknowledged before the call. It defaults to Confirm, which is equivalent on the master.
	ReadBarrier Confirmer
	Forwarder   Forwarder // required unless the node is always the master
	Data        Data
	Roles       topology.Roles
	Replication topology.Replication
	Shard       Shard // required by ServeCluster
	Mesh        Mesh  // may be nil
	Persist     nodeapi.Persistence
	Settings    nodeapi.Settings
	Users       Users           // if nil, Runtime.Users is used
	UserFile    aclapi.UserFile // nil if there is no ACL file
	Joiner      nodeapi.Joiner
	Upstream    *psyncserver.Server // serves Redis replicas; may be nil
	Info        infoapi.Source
	Hub         *pubsub.Hub // required for SUBSCRIBE
	Messages    Messages    // required for PUBLISH; nil if Hub's messages do not come from the log
	Greeting    Greeting    // optional
	// Registered, if not nil, blocks until scripts can see the subscriptions made so far.
	Registered func(ctx context.Context)
	// Tracking is the table that a notify.Invalidator updates. If nil, the server creates its own
	// table, which receives no updates.
	Tracking *tracking.Table
	// Latency holds the events that LATENCY reports. If nil, only command events are recorded. The
	// server sets the threshold.
	Latency *latency.Events

	Shutdown func(mode nodeapi.ShutdownMode) error // see nodeapi.Config

	// Waiters tracks blocked commands such as BLPOP. If it is nil, such commands never block.
	Waiters *blocking.Waiters

	// Removals tracks the keys that are about to be deleted. If nil, the server creates its own
	// table.
	Removals *blocking.Removals
	// Withdraw takes a submitted batch back if it is still queued, and reports whether it did. It
	// may be nil.
	Withdraw func(b *command.Batch) bool
	// Renewals lets the master answer TTL renewals without the log. It may be nil.
	Renewals Renewals

	// Policies returns the session policies in the local state. It must be cheap. It may be nil.
	Policies func() session.Policies

	// Primacy returns the cluster's primacy state. It is called for every write and must be
	// cheap. If it is nil, the cluster has no peer.
	Primacy func() *primacy.State
	// PeerLinkUp reports whether the master is replicating from the cluster's peer without
	// problems. It may be nil.
	PeerLinkUp func() bool
	// Outage returns the reason why no master is known, or "". The reason is appended to errors
	// caused by the outage. Outage may be called for every command. It may be nil.
	Outage func() string
	// CheckMemory returns an error if the master is out of memory. It is called for every command
	// that adds data and must be cheap. It may be nil.
	CheckMemory func() error

	// Level returns the cluster's apply level. Commands that need a higher level are rejected. It
	// may be nil.
	Level func() int

	// SizeOf returns the size of a request's log entry, for enforcing MaxEntryBytes. If nil, the
	// limit is not enforced.
	SizeOf func(r *command.Request) int

	// CommandTimeout limits how long a command waits for the log or for leadership confirmation
	// before its connection is closed. It is a backstop, and should exceed the timeouts of those
	// operations.
	CommandTimeout time.Duration
	// UnavailableWait is how long a pipeline waits for a forwarding node to catch up, or for a
	// rollback to complete, before its commands are rejected.
	UnavailableWait time.Duration
	// Timeouts is the clock for CommandTimeout and other log-related timeouts. Nil means real time.
	Timeouts *clock.Pausable
	// WriteTimeout is how long a client may leave pending replies unread before it is disconnected.
	// The default is 60s.
	WriteTimeout time.Duration
	// LingerTimeout is how long a drained connection keeps discarding input, so that the client
	// sees EOF rather than a reset. The default is 1s.
	LingerTimeout time.Duration
	// PendingBudget limits the total memory of replies queued for slow readers. Once it is
	// exceeded, their connections stall. The memory held by stalled connections has a separate
	// limit of the same size; see evictStalled. The default is 512 MiB.
	PendingBudget int64
	// FreeMemory returns the number of bytes that the process may still allocate. It must be cheap.
	// Nil means that there is no limit.
	FreeMemory func() int64
	// RequestBudget limits the total memory of unexecuted requests: partial commands, queued
	// transactions and watched keys. Above the limit, the clients that use the most are
	// disconnected. The default is 512 MiB.
	RequestBudget int64

	Clock clock.Clock  // defaults to the system clock
	Log   *slog.Logger // nil disables logging
	Audit *audit.Trail // nil disables the audit trail
}

// Greeting describes messages that a client receives whenever it subscribes to Channel, directly or
// by pattern. Other subscribers do not receive them.
type Greeting struct {
	Channel string
	// Payloads returns one payload per message. It is called once the subscription is in effect,
	// and must not block. tls is true for a TLS client.
	Payloads func(tls bool) []string
}

// RuntimeConfig holds the parameters that can change while the server runs.
type RuntimeConfig struct {
	// Users is used if Config.Users is nil. If both are nil, there is only a passwordless default
	// user.
	Users        *acl.Users
	ACLLogMaxLen int
	// NodeUser is the user as which nodes log in to each other; see command.Audit.Relayed.
	NodeUser string
	// AllChannels grants new users access to all channels by default.
	AllChannels bool
	// Databases is the number of databases. Zero means 1.
	Databases int
	// MaxEntryBytes is the maximum size of a request's log entry.
	MaxEntryBytes int
	// MaxClients is the maximum number of connections. Zero means 10,000.
	MaxClients int
	// Timeout is the idle timeout for normal clients. Zero disables it.
	Timeout time.Duration
	// KeepAlive is the TCP keepalive period. Zero disables it.
	KeepAlive time.Duration
	// Protected enables protected mode, in which remote clients are rejected if the default user
	// has no password.
	Protected bool
	// CertificateUser is the value of tls-auth-clients-user: "CN" or "URI" to log clients in by
	// that field of their certificates. Any other value disables such logins.
	CertificateUser string
	// Requests limits request sizes. Zero fields default to resp.DefaultLimits.
	Requests resp.Limits
	// NormalOutput and PubSubOutput limit the output queued for a slow reader.
	NormalOutput, PubSubOutput clientconn.OutputLimit
	// TrackingKeys is the maximum number of keys in the tracking table. Zero means no limit.
	TrackingKeys int
	// DebugCommand enables the DEBUG command when set to "yes" or "local".
	DebugCommand string
	// RejectStale is set for "replica-serve-stale-data no".
	RejectStale bool
	// ReplicaPriority is reported by INFO as slave_priority.
	ReplicaPriority int
	// Diagnostics configures SLOWLOG, LATENCY and MONITOR.
	Diagnostics config.Monitoring
}

// DefaultCommandTimeout is the default for Config.CommandTimeout.
const DefaultCommandTimeout = 15 * time.Second

const (
	defaultMaxClients    = 10_000
	defaultWriteTimeout  = 60 * time.Second
	defaultPendingBudget = 512 << 20
	defaultRequestBudget = 512 << 20
)

func (c Config) withDefaults() Config {
	c.Clock = cmp.Or(c.Clock, clock.Clock(clock.System{}))
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	c.ReadBarrier = cmp.Or(c.ReadBarrier, c.Confirm)
	c.ReadMode = cmp.Or(c.ReadMode, config.ReadQuorum)
	c.Removals = cmp.Or(c.Removals, blocking.NewRemovals(c.Clock))
	if c.Latency == nil {
		c.Latency = latency.NewEvents(func() int64 { return c.Clock.WallMilli() / 1000 })
	}
	if c.FreeMemory == nil {
		c.FreeMemory = func() int64 { return math.MaxInt64 }
	}
	c.CommandTimeout = cmp.Or(c.CommandTimeout, DefaultCommandTimeout)
	c.WriteTimeout = cmp.Or(c.WriteTimeout, defaultWriteTimeout)
	c.LingerTimeout = cmp.Or(c.LingerTimeout, closeTimeout)
	c.PendingBudget = cmp.Or(c.PendingBudget, defaultPendingBudget)
	c.RequestBudget = cmp.Or(c.RequestBudget, defaultRequestBudget)
	return c
}

func (t RuntimeConfig) withDefaults() RuntimeConfig {
	t.MaxClients = cmp.Or(t.MaxClients, defaultMaxClients)
	t.Databases = max(t.Databases, 1)
	if t.Users == nil {
		t.Users = acl.NewUsers(acl.Default())
	}
	redis := resp.DefaultLimits()
	t.Requests.MaxBulk = cmp.Or(t.Requests.MaxBulk, redis.MaxBulk)
	t.Requests.MaxArgs = cmp.Or(t.Requests.MaxArgs, redis.MaxArgs)
	t.Requests.MaxQuery = cmp.Or(t.Requests.MaxQuery, redis.MaxQuery)
	return t
}

// Submitter submits batches to the log. It must complete every request of a batch exactly once,
// within its own timeout.
type Submitter interface {
	Submit(b *command.Batch)
}

// Renewals supports the TOUCHAFTER option of session policies.
type Renewals interface {
	// SkipsRenewals reports whether any policy has the option. It must be cheap.
	SkipsRenewals() bool
	// CountSkippedRenewals records that n renewals were answered without the log.
	CountSkippedRenewals(n int)
}

// Confirmer confirms that the node is still the master.
type Confirmer interface {
	// Confirm returns nil if the node was the established master at some point after the call
	// started.
	Confirm(ctx context.Context) error
}

// Forwarder supports WAIT and WATCH on a node that forwards commands to the master.
type Forwarder interface {
	// Written returns a log index that covers all forwarded commands completed so far.
	Written() uint64
	// Versions returns the master's versions of the given keys, for WATCH.
	Versions(ctx context.Context, db int, keys [][]byte) ([]uint64, error)
	// Acknowledged returns how many replicas have acknowledged the given index to the master.
	Acknowledged(ctx context.Context, index uint64) (int64, error)
}

// Data provides access to the node's state.
type Data interface {
	// View runs fn at the current read time with database db selected and returns the expired keys
	// that fn encountered. It may call fn twice and may wait for other clients' expensive reads.
	View(db int, fn func(r *store.Reader)) []store.ExpiredKey
	// ViewCommitted is like View, but reads at the timestamp of the last applied entry, so the keys
	// that appear expired stay expired under any future master.
	ViewCommitted(db int, fn func(r *store.Reader))
	// ViewFrozen runs fn with a frozen view of the current state. It may wait for other such calls.
	ViewFrozen(fn func(view *store.Frozen))
	// Time returns the cluster time in milliseconds, or the wall clock time if the cluster time is
	// not known yet.
	Time() int64
	// Freeze returns a frozen view of the current state, which the caller must release.
	Freeze() *store.Frozen
	// Expire returns nil once the deletion of the keys is committed and applied locally.
	Expire(ctx context.Context, expired []store.ExpiredKey) error
}

// Users provides the ACL users.
type Users interface {
	// Users returns the current user set. Each change produces a new set, which must be visible
	// before this node answers the command that made the change. Users is called for every command
	// and must be a single atomic load.
	Users() *acl.Users
}

// Messages delivers published messages from the log to local subscribers.
type Messages interface {
	// Settle returns nil once subscribers have received all messages applied before the call.
	Settle(ctx context.Context) error
	// Receivers returns the number of local subscriptions that received the message with the given
	// sequence number. The message must already be applied locally.
	Receivers(ctx context.Context, number uint64) (int, error)
}
