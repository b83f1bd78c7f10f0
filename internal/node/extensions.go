package node

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/ops/monitor"
	"github.com/holdfast/holdfast/internal/security/audit"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/raftfsm"
)

// Extensions holds the parts of a node that an in-memory test server does not need. Package full
// supplies them, so that holdfasttest does not link their dependencies. All fields are optional.
type Extensions struct {
	// LogDriver keeps the Raft log on disk. A node without one must be ephemeral.
	LogDriver raftlog.Driver
	// Observe receives the durations of log appends, probe rounds and snapshots, under the names
	// of their LATENCY events, and the durations of the write stages, such as raftfsm.StageQueue.
	Observe func(name string, took time.Duration)
	// Backups builds the component that saves backups.
	Backups func(*BackupConfig) Backups
	// HTTP builds the server of the metrics port. Without it, that port must be disabled.
	HTTP func(*monitor.Monitor, *audit.Trail) HTTPServer
}

// BackupConfig lists the components that backups depend on.
type BackupConfig struct {
	Settings *config.Settings
	Clock    clock.Clock
	Raft     *raftnode.Node
	FSM      *raftfsm.FSM
	Table    *command.Table
	Skipped  func(term, index uint64) []int // returns the units that RAFT SKIP has skipped
	IsMaster func() bool
	Version  string
	Log      *slog.Logger
	Audit    *audit.Trail
}

// Backups saves continuous backups, and serves the log to backup tools.
type Backups interface {
	adminapi.BackupSource
	monitor.Backups
	// Run saves backups until ctx is canceled, which happens after the last client has left.
	Run(ctx context.Context) error
	// Refresh is called on every heartbeat and whenever the node's role may have changed.
	Refresh()
}

// HTTPServer serves the metrics port.
type HTTPServer interface {
	// Run serves l until ctx is canceled. It is called once for each listener.
	Run(ctx context.Context, l net.Listener) error
	// Handler returns the pages, for use in another server.
	Handler() http.Handler
}
