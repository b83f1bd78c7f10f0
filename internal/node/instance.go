package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/frontend/listen"
	"github.com/holdfast/holdfast/internal/migrate/importer"
	"github.com/holdfast/holdfast/internal/ops/adminhttp"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Config is what Open makes a node from. The zero Config is a cluster of one with the
// default directives: its data in ./data, on the ports of Redis.
type Config struct {
	// Directives are the node's settings; nil for config.Default. Open takes a copy, so that
	// several nodes can be opened from variations of one. What the copy refers to must not be
	// changed any more.
	Directives *config.Config
	// Data, Sentinel and Metrics are where clients connect. Directives such as unixsocket,
	// bind and those of announced addresses apply to all of them. Ports with TLS are opened as the
	// directives say, whatever stands here.
	Data, Sentinel, Metrics Endpoint
	// Raft is where the other nodes connect; nil for raft-port. Open takes the listeners over.
	// Their address must be the one in peers or raft-announce.
	Raft []net.Listener
	// Log is the logger, nil for none.
	Log *slog.Logger
	// Version is what INFO and the metrics show as this node's, "embedded" if empty.
	Version string
	// OwnsProcess says that the process runs nothing else: the node then sets when Go collects garbage,
	// unless the environment does.
	OwnsProcess bool
	// Supervisor is what watches the process, such as "systemd", for INFO; "" for nothing.
	Supervisor string
	// Clock replaces the system clock in tests.
	Clock clock.Clock
}

// directives are the node's own copy of its settings.
func (c *Config) directives() (*config.Config, error) {
	if c.Version == "" {
		c.Version = "embedded"
	}
	if c.Directives == nil {
		return config.Default(), nil
	}
	if err := c.Directives.Validate(); err != nil {
		return nil, fmt.Errorf("directives: %w", err)
	}
	own := *c.Directives
	return &own, nil
}

func (c *Config) logger() *slog.Logger {
	if c.Log == nil {
		return slog.New(slog.DiscardHandler)
	}
	return c.Log
}

// listeners are those the program has given.
func (c *Config) listeners() []net.Listener {
	return slices.Concat(c.Data.given, c.Sentinel.given, c.Metrics.given, c.Raft)
}

// CloseListeners closes the listeners in c. It is for callers that fail before they reach Open.
func (c *Config) CloseListeners() { listen.Close(c.listeners()) }

// Instance is a node that runs inside this program. Its methods are safe for
// concurrent use, Close included.
type Instance struct {
	node *Node
	stop context.CancelFunc
	done chan struct{} // closed when the node has ended
	err  error         // why it has ended, nil after Close or SHUTDOWN; read after done
}

// Open starts a node, which serves until Close. It returns once the node has its data directory
// and listens; WaitReady waits until clients are served. When Open fails, nothing is left open.
func Open(cfg Config) (*Instance, error) {
	n, err := open(&cfg)
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	i := &Instance{node: n, stop: stop, done: make(chan struct{})}
	go func() {
		defer close(i.done)
		i.err = n.serve(ctx)
	}()
	return i, nil
}

// Close stops the node as SIGTERM stops the process. When it returns, commands under way are
// answered, connections and listeners are closed, and the data directory is free. The error is
// why the node stopped by itself, if it did; a RestartError after REPLICAOF. Further calls do nothing
// and return the same.
func (i *Instance) Close() error {
	i.stop()
	<-i.done
	return i.err
}

// Done is closed when the node has ended: after Close, after SHUTDOWN, or because it could not
// go on. Close returns the reason.
func (i *Instance) Done() <-chan struct{} { return i.done }

var errEnded = errors.New("the node has stopped")

// Ready returns nil if this node has caught up with its cluster and knows the master, which may
// be itself.
func (i *Instance) Ready(ctx context.Context) error {
	select {
	case <-i.done:
		return errEnded
	default:
		return i.node.status.Ready(ctx)
	}
}

// readyPause is how often WaitReady looks.
const readyPause = 5 * time.Millisecond

// WaitReady waits until Ready returns nil. If ctx or the node ends before, the error says what
// was missing.
func (i *Instance) WaitReady(ctx context.Context) error {
	every := time.NewTicker(readyPause)
	defer every.Stop()
	for {
		err := i.Ready(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", ctx.Err(), err)
		case <-i.done:
			return errors.Join(errEnded, i.err)
		case <-every.C:
		}
	}
}

// Leader returns nil if a majority has confirmed, after the call began, that this node is the
// master.
func (i *Instance) VerifyMaster(ctx context.Context) error { return i.node.status.VerifyMaster(ctx) }

// Majority reports whether this node has contact with enough others to serve.
func (i *Instance) Majority() bool { return i.node.raft.View().Quorum }

// Alive returns nil if the node has looked at its cluster within the given time. It waits until
// the state can be read, unless a long script holds it. The node may still be without a master.
func (i *Instance) Alive(within time.Duration) error { return i.node.status.Alive(within) }

// Dial connects to the data port without any network. It needs none of the node's listeners.
// Such a client counts as one of this machine. Client libraries take Dial as their dialer. It
// fails with net.ErrClosed after Close.
func (i *Instance) Dial(ctx context.Context) (net.Conn, error) {
	return i.node.sockets.inProcess.Dial(ctx)
}

// Handler serves the status page at /, /metrics, /healthz, /readyz and /leader in an HTTP server
// of the program's own.
func (i *Instance) Handler() http.Handler { return adminhttp.Handler(i.node.page()) }

// Importer returns the node's importer, for the tests of that package.
func (i *Instance) Importer() *importer.Importer { return i.node.imports }

// DataAddr is where applications connect: the first address if there are several, nil if there
// is none. With tls-port that may be the only port.
func (i *Instance) DataAddr() net.Addr { return first(i.node.sockets.data, i.node.sockets.dataTLS) }

// SentinelAddr is where Sentinel-aware clients connect; see DataAddr.
func (i *Instance) SentinelAddr() net.Addr {
	return first(i.node.sockets.sentinel, i.node.sockets.sentinelTLS)
}

// MetricsAddr is where the HTTP pages are; see DataAddr.
func (i *Instance) MetricsAddr() net.Addr { return first(i.node.sockets.metrics) }

// RaftAddr is where the other nodes connect, nil in a cluster of one.
func (i *Instance) RaftAddr() net.Addr { return i.node.raft.Addr() }

func first(lists ...[]net.Listener) net.Addr {
	list := slices.Concat(lists...)
	if len(list) == 0 {
		return nil
	}
	return list[0].Addr()
}
