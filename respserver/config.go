package respserver

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/frontend/clientconn"
	"github.com/holdfast/holdfast/internal/frontend/psyncserver"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/latency"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/tracking"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Config is what a Server is built from. On the Sentinel port Submit, Confirm,
// Data, Roles and the others that serve data stay nil: its table has no command
// that asks for them.
type Config struct {
	// Table are the commands of this port. Tables do not share specs, but two
	// servers may share a table.
	Table *command.Table
	// Renamed are commands that clients call by another name, or not at all.
	Renamed []config.Rename
	// Identity is what INFO and HELLO say of the node.
	Identity Identity
	// Sentinel: this is the Sentinel port.
	Sentinel bool
	// LocalReads leaves reads unconfirmed (read-mode local).
	LocalReads bool
	// Tuning is where the changeable parameters start; see Server.Tune.
	Tuning Tuning

	Submit  Submitter
	Confirm Confirmer
	// Fresh lets reads be answered: it returns nil once this node's state holds all
	// that had been answered by the master when the call began. On the master it is
	// what Confirm is, and the default.
	Fresh       Confirmer
	Passed      Passed // needed if a Role may say Forward
	Data        Data
	Roles       Roles
	Replication Replication
	Shard       Shard // needed by ServeCluster
	Persist     Persister
	Settings    Settings
	Users       Users    // nil: this port has users of its own, those of Tuning
	UserFile    UserFile // nil if there is none
	Joiner      Joiner
	Upstream    *psyncserver.Upstream // serves replicas of Redis; nil for none
	Info        InfoSource
	Hub         *pubsub.Hub // for SUBSCRIBE
	Messages    Messages    // needed for PUBLISH; nil if the log brings nothing to Hub
	// Tracking is the table that NewChanges reports to; nil for one that gets no reports.
	Tracking *tracking.Table
	// Delays are what LATENCY shows; nil for those of commands only. The server sets the threshold.
	Delays *latency.Events

	// Shutdown does what SHUTDOWN asked for, and is called once per command. If it returns
	// nil the connection ends without a reply; with Abort a nil cancels one.
	Shutdown func(mode ShutdownMode) error

	// Waits are the calls that wait for elements. If it is nil, no call waits.
	Waits *Waits

	// WriteGuard returns an error while clients must not write because another server is the
	// primary. It is called for every write and must be cheap. It may be nil.
	WriteGuard func() error
	// Outage is why no master is known, "" if one is. Errors that follow from that say it. It may be called
	// for every command; nil gives no reasons.
	Outage func() string
	// NoMemory is why a master takes no data at this moment, nil if it does. It is called for every
	// command that adds some: it must be cheap. If it is nil, there is always memory.
	NoMemory func() error

	// Level is the apply level of the cluster: later commands are refused. If it is nil, none is.
	Level func() int

	// SizeOf is the size of the log entry a request would make; Tuning says which
	// are too large. No SizeOf, no refusal.
	SizeOf func(r *command.Request) int

	// CommandBound is how long the log or a confirmation may keep a connection
	// waiting before it is given up and closed. It is a second line: both have
	// bounds of their own, which should be shorter. 0 means 15 s.
	CommandBound time.Duration
	// Timeouts is the clock of CommandBound and of the other waits for the log; nil for real time.
	Timeouts *clock.Pausable
	// Throttled, if set, reports whether a read must not run yet. The connection retries it.
	Throttled func(c *command.Call) bool
	// WriteBound is how long a client may leave replies unread, not taking a
	// single byte, before it is closed. 0 means 60 s.
	WriteBound time.Duration
	// PendingBudget bounds the memory that replies to all slow readers
	// together take before further ones wait. If the waiting connections hold as much
	// again, some are closed: see evictStalled. 0 means 512 MiB.
	PendingBudget int64
	// RequestBudget bounds the memory that all clients together take by what they have
	// sent and was not carried out: unfinished commands, transactions before EXEC, watched
	// keys. Beyond it those that take most are closed. 0 means 512 MiB.
	RequestBudget int64

	Clock clock.Clock  // nil for the machine's
	Log   *slog.Logger // nil for none
}

// Identity is what stays the same while a node runs.
type Identity struct {
	Version      string // Holdfast's
	RedisVersion string // whose behaviour is offered
	RunID        string // 40 hex digits, of this node
	NodeID       string
	Port         int // of this server
	ClusterPort  int // of it, for clients of Redis Cluster
	ConfigFile   string
	Supervised   string // by whom the process is watched; "" for nobody
}

// Tuning are the parameters that can change while the server runs.
type Tuning struct {
	// Users are those of a server without Config.Users; nil for "default" without a password.
	Users *acl.Users
	// AccessLog is how many refusals ACL LOG remembers.
	AccessLog int
	// AllChannels lets users that are created use all channels unless their rules say otherwise.
	AllChannels bool
	// Databases is the number of databases; 0 counts as 1.
	Databases int
	// MaxEntryBytes is the size of log entries above which a request is refused.
	MaxEntryBytes int
	// MaxClients is how many connections are served at once; 0 for 10,000.
	MaxClients int
	// Timeout is how long a normal connection may stay idle; 0 for ever.
	Timeout time.Duration
	// KeepAlive is the TCP keepalive period; 0 switches it off.
	KeepAlive time.Duration
	// Protected refuses peers beyond this machine while "default" needs no password.
	Protected bool
	// Requests bounds what a client may send; what is 0 is as in resp.DefaultLimits.
	Requests resp.Limits
	// NormalOutput and PubSubOutput bound what may wait for a slow reader.
	NormalOutput, PubSubOutput clientconn.OutputLimit
	// TrackingKeys is how many keys are remembered for clients that track; 0 for any
	// number.
	TrackingKeys int
	// DebugCommand allows DEBUG: "yes", "local" or anything else for no.
	DebugCommand string
	// ReplicaPriority is what INFO of a replica shows as slave_priority.
	ReplicaPriority int
	// Watching is what the server remembers of commands.
	Watching config.Watching
	slowFrom time.Duration // see minNoted
}

const (
	defaultMaxClients    = 10_000
	defaultCommandBound  = 15 * time.Second
	defaultWriteBound    = 60 * time.Second
	defaultPendingBudget = 512 << 20
	defaultRequestBudget = 512 << 20
)

// withDefaults fills what was left open.
func (c Config) withDefaults() Config {
	c.Clock = cmp.Or(c.Clock, clock.Clock(clock.System{}))
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	c.Fresh = cmp.Or(c.Fresh, c.Confirm)
	if c.Delays == nil {
		c.Delays = latency.NewEvents(func() int64 { return c.Clock.WallMilli() / 1000 })
	}
	c.CommandBound = cmp.Or(c.CommandBound, defaultCommandBound)
	c.WriteBound = cmp.Or(c.WriteBound, defaultWriteBound)
	c.PendingBudget = cmp.Or(c.PendingBudget, defaultPendingBudget)
	c.RequestBudget = cmp.Or(c.RequestBudget, defaultRequestBudget)
	return c
}

func (t Tuning) withDefaults() Tuning {
	t.MaxClients = cmp.Or(t.MaxClients, defaultMaxClients)
	t.Databases = max(t.Databases, 1)
	if t.Users == nil {
		t.Users = acl.Join(acl.Default())
	}
	t.slowFrom = minNoted(&t.Watching)
	redis := resp.DefaultLimits()
	t.Requests.MaxBulk = cmp.Or(t.Requests.MaxBulk, redis.MaxBulk)
	t.Requests.MaxArgs = cmp.Or(t.Requests.MaxArgs, redis.MaxArgs)
	t.Requests.MaxQuery = cmp.Or(t.Requests.MaxQuery, redis.MaxQuery)
	return t
}
