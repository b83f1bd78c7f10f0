// Package infoapi implements the commands that report on a node: INFO, ROLE, MEMORY and PUBSUB. It
// only formats what the sources in Reporter provide.
package infoapi

import (
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/frontend/aclapi"
	"github.com/holdfast/holdfast/internal/frontend/activity"
	"github.com/holdfast/holdfast/internal/frontend/nodeapi"
	"github.com/holdfast/holdfast/internal/frontend/psyncserver"
	"github.com/holdfast/holdfast/internal/frontend/topology"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/primacy"
)

// Reporter holds the sources of one server's reports. The Sentinel port has no Roles, Replication,
// Persist or Upstream.
type Reporter struct {
	Identity Identity
	Sentinel bool
	Started  time.Duration // clock.Mono time
	Clock    clock.Clock
	Activity *activity.Registry
	Denials  *aclapi.Log
	Stats    func() activity.Stats
	// ReplicaPriority returns the current value of replica-priority.
	ReplicaPriority func() int
	// MayPurge reports whether MEMORY PURGE may collect garbage now, and if so records that it did.
	MayPurge func() bool

	Node        Source // may be nil
	Roles       topology.Roles
	Replication topology.Replication
	Persist     nodeapi.Persistence
	Upstream    *psyncserver.Server // may be nil
	Hub         *pubsub.Hub         // may be nil
}

func (s *Reporter) info() *Info {
	if s.Node == nil {
		return &Info{}
	}
	return new(s.Node.Info())
}

// Identity holds node information that does not change at runtime.
type Identity struct {
	Version      string
	RedisVersion string // emulated Redis version
	RunID        string // 40 hex digits
	NodeID       string
	Port         int
	ClusterPort  int // port for Redis Cluster clients
	ConfigFile   string
	Supervised   string // process supervisor; empty if there is none
	Ephemeral    bool   // the node persists nothing
}

// Source provides the node's part of INFO.
type Source interface {
	Info() Info
}

// Info holds the INFO values that the node, rather than the server, provides.
type Info struct {
	Store           store.Stats
	Expired         int64 // keys expired since startup
	ExpiredFields   int64 // hash fields expired since startup
	Evicted         int64 // keys evicted since startup
	SkippedRenewals int64 // renewals answered without a log entry since startup
	Memory          MemoryLimits
	Loading         Loading // zero unless the node is loading
	Raft            []config.Setting
	TLS             []config.Setting
	Extra           []config.Setting // additional fields of the Server section
	// Sentinel returns the Sentinel section, including its heading, for TLS or plaintext clients.
	Sentinel func(tls bool) string
}

// Conn is the connection that the server passes to this package's handlers.
type Conn interface {
	Reporter() *Reporter
	Port() topology.Port
	Mode() string     // "standalone", "cluster" or "sentinel"
	Rules() *acl.User // the client's user; may be nil
	// ReportedRole returns the role that clients see, and the state from which it was derived. It
	// reports the master role only after confirming leadership. leader is true on the master even
	// if its cluster rejects writes, in which case r describes a replica.
	ReportedRole() (r topology.Role, leader bool, state *primacy.State)
}

type handler = func(Conn, [][]byte) resp.Value

// RoleSpec returns ROLE.
func RoleSpec() *command.Spec {
	const flags = command.FlagsAnytime | command.FlagNoScript | command.FlagFast
	return command.LocalSpec("role", 1, flags, "2.8.12", role).WithDocs("", "Returns the node's replication role and state.").Unaudited()
}
