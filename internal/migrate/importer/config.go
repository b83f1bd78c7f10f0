// Package importer implements IMPORT and STANDBY: it replicates a Redis deployment or another
// Holdfast cluster into this cluster, and moves the writes here by fencing the source. See
// docs/adr/0045-import.md and docs/adr/0049-standby.md.
package importer

import (
	"log/slog"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/migrate/psyncclient"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
)

// Config holds the dependencies of an Importer. All fields are required.
type Config struct {
	Store    *store.Store
	Table    *command.Table
	Settings *config.Settings
	Cluster  Cluster
	Log      Log
	Memory   Memory
	// Server returns the address, credentials and dialer with which to connect to a source server.
	Server func(addr string) *psyncclient.Server
	// System returns the replicated system state, or nil before the first entry is applied.
	System func() *store.System
	Clock  clock.Clock
	Logger *slog.Logger
}

// Cluster describes the local cluster and this node's role in it.
type Cluster interface {
	// IsMaster reports whether this node is the master.
	IsMaster() bool
	// NotMaster returns the error for an operation that only the master can perform.
	NotMaster(op string) error
	// ID returns the ID that the cluster was assigned at bootstrap.
	ID() string
	// Term returns the current Raft term.
	Term() uint64
	// Self returns this node's member record, if its addresses are known.
	Self() (store.Member, bool)
}

// Log is the replicated log and the state that it produces.
type Log interface {
	// Submit proposes a batch. The batch is done when its outcome is known.
	Submit(b *command.Batch)
	// Now returns the current cluster time in milliseconds.
	Now() int64
	// View calls fn with read access to a database.
	View(db int, fn func(r *store.Reader))
	// History returns the replication ID, which changes when the cluster is recovered.
	History() string
}

// Memory reports the node's memory limits.
type Memory interface {
	// Budget returns how many bytes a single request may use.
	Budget() int64
	// Refusal returns an error while the node is too low on memory to accept more data.
	Refusal() error
}
