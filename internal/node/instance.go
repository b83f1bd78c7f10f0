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
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/frontend/listen"
	"github.com/holdfast/holdfast/internal/sys/buildinfo"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Config holds the arguments to Open. The zero value configures a single-node cluster with the
// default directives.
type Config struct {
	// Directives holds the node's settings; nil means config.Default. Open makes a shallow copy, so
	// any slices and pointers it contains must not be modified afterward.
	Directives *config.Config
	// Data, Sentinel and Metrics specify where clients connect. They do not affect the TLS ports or
	// the Unix socket, which are always configured by directives.
	Data, Sentinel, Metrics Endpoint
	// Raft, if not nil, is used instead of raft-port. Open takes ownership of the listeners. Their
	// address must match the "peers" or "raft-announce" directive.
	Raft []net.Listener
	// Log may be nil to disable logging.
	Log *slog.Logger
	// Version is reported in INFO and the metrics. It defaults to the module version.
	Version string
	// OwnsProcess indicates that nothing else runs in the process. The node then paces the garbage
	// collector, unless GOGC or GOMEMLIMIT is set.
	OwnsProcess bool
	// Supervisor names the process supervisor for INFO, such as "systemd". It may be empty.
	Supervisor string
	// Clock replaces the system clock in tests.
	Clock clock.Clock
	// Tune, if not nil, adjusts the Raft node's settings. Tests lower its thresholds.
	Tune func(*raftnode.Config)
	// Harness is nil unless package holdfasttest runs the node, which must then be ephemeral.
	Harness *Harness
	// Extensions is set by package full.
	Extensions Extensions
}

// directives returns a validated copy of the settings.
func (c *Config) directives() (*config.Config, error) {
	if c.Version == "" {
		c.Version = buildinfo.Version()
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

func (c *Config) listeners() []net.Listener {
	return slices.Concat(c.Data.listeners, c.Sentinel.listeners, c.Metrics.listeners, c.Raft)
}

// CloseListeners closes the listeners in c. It is for callers that fail before they reach Open.
func (c *Config) CloseListeners() { listen.Close(c.listeners()) }

// Instance is a handle to a running node. All methods are safe for concurrent use.
type Instance struct {
	node *Node
	stop context.CancelFunc
	done chan struct{} // closed when the node has stopped
	// err is the reason the node stopped, or nil after Close or SHUTDOWN. It is set before done is
	// closed.
	err error
}

// Open starts a node that runs until Close. It returns once the node has locked its data directory
// and is listening. On failure, it leaves nothing open.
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

// Close stops the node gracefully and releases its resources. If the node has already failed, Close
// returns the cause. The error may be a RestartError. Subsequent calls return the same result.
func (i *Instance) Close() error {
	i.stop()
	<-i.done
	return i.err
}

// Done returns a channel that is closed when the node has stopped. Close returns the cause.
func (i *Instance) Done() <-chan struct{} { return i.done }

var errStopped = errors.New("the node has stopped")

// Ready returns nil if the node is ready, as defined by [monitor.Monitor.Ready]. A node may be
// stopped whenever all the others are ready.
func (i *Instance) Ready(ctx context.Context) error {
	select {
	case <-i.done:
		return errStopped
	default:
		return i.node.status.Ready(ctx)
	}
}

const readyPollInterval = 5 * time.Millisecond

// WaitReady blocks until Ready returns nil. If ctx is canceled or the node stops first, the error
// explains why the node was not ready.
func (i *Instance) WaitReady(ctx context.Context) error {
	every := time.NewTicker(readyPollInterval)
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
			return errors.Join(errStopped, i.err)
		case <-every.C:
		}
	}
}

// VerifyMaster returns nil if a quorum confirms that this node is the master. Only confirmations
// obtained after the call starts count.
func (i *Instance) VerifyMaster(ctx context.Context) error { return i.node.status.VerifyMaster(ctx) }

// AwaitsPeers reports whether this node lacks a quorum because other nodes have yet to be started.
// It returns false if they are all running, even if they reject this node, because they may then be
// serving clients. It blocks for up to a second per peer.
func (i *Instance) AwaitsPeers(ctx context.Context) bool {
	v := i.node.raft.View()
	// A node that is loading its snapshot has not looked for a quorum yet. One that is joining can
	// reach the master, but cannot count a quorum until it has received a configuration.
	if v.Quorum || v.Starting() || v.Leader != "" {
		return false
	}

	addrs := i.node.peerAddrs()
	if len(addrs) == 0 {
		addrs = i.node.settings.Config().Join
	}
	if len(addrs) == 0 {
		return v.Cluster == "" || i.node.raft.Bootstrapping() // the peers are not known yet
	}

	dialer := net.Dialer{Timeout: time.Second}
	for _, addr := range addrs {
		conn, err := dialer.DialContext(ctx, "tcp", addr)
		if err != nil {
			return ctx.Err() == nil
		}
		_ = conn.Close()
	}
	return false
}

// Alive returns nil if the node has refreshed its role within the given time and its store is not
// deadlocked. A long request that holds the store's lock does not count as a deadlock. Alive does
// not require a master.
func (i *Instance) Alive(within time.Duration) error { return i.node.status.Alive(within) }

// Dial opens an in-process connection to the data port. The connection counts as a local client.
// Dial returns net.ErrClosed after Close.
func (i *Instance) Dial(ctx context.Context) (net.Conn, error) {
	return i.node.sockets.inProcess.Dial(ctx)
}

// Handler returns the HTTP handler of the metrics port. It requires Extensions.HTTP.
func (i *Instance) Handler() http.Handler { return i.node.http.Handler() }

// DataAddr returns the first address of the data port, falling back to tls-port. It returns nil if
// both are disabled.
func (i *Instance) DataAddr() net.Addr { return first(i.node.sockets.data, i.node.sockets.dataTLS) }

// SentinelAddr is like DataAddr for the Sentinel port.
func (i *Instance) SentinelAddr() net.Addr {
	return first(i.node.sockets.sentinel, i.node.sockets.sentinelTLS)
}

// MetricsAddr returns the first address of the metrics port, or nil.
func (i *Instance) MetricsAddr() net.Addr { return first(i.node.sockets.metrics) }

// RaftAddr returns the address to which other nodes connect, or nil if the Raft port is not open.
func (i *Instance) RaftAddr() net.Addr { return i.node.raft.Addr() }

func first(lists ...[]net.Listener) net.Addr {
	list := slices.Concat(lists...)
	if len(list) == 0 {
		return nil
	}
	return list[0].Addr()
}
