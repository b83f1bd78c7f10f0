// Package holdfast runs a Holdfast node inside a Go program. Holdfast is a Redis-compatible session
// store that is replicated with Raft.
//
// [Open] starts a node, and any Redis client can connect to it over TCP or through [Node.Dial]. An
// embedded node never handles signals or exits the process. See integration/examples in the
// repository for complete examples.
//
// This package and [github.com/holdfast/holdfast/holdfasttest], which provides in-memory servers
// for tests, are the only supported APIs of the module. All other packages may change at any time.
package holdfast

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/node"
	"github.com/holdfast/holdfast/internal/node/full"
)

// Options configures a node. The zero value describes a single-node cluster that stores its data in
// ./data and listens on the standard Redis and Sentinel ports.
type Options struct {
	// ConfigFile is the path of a configuration file in redis.conf syntax. It is optional.
	ConfigFile string
	// Directives are additional configuration lines, such as "maxmemory 1gb". They use the syntax
	// of ConfigFile and take precedence over it. Each element is a single line, so Open rejects
	// elements that contain a newline. Environment variables are not read.
	Directives []string

	// Data, Sentinel and Metrics specify where clients connect. They do not affect the TLS ports or
	// the Unix socket, which are always configured by directives.
	Data, Sentinel, Metrics Endpoint
	// Raft, if not nil, is used instead of raft-port for connections from other nodes. The
	// listener's address must match either this node's entry in the "peers" directive or the
	// "raft-announce" directive.
	Raft []net.Listener

	// Logger receives the node's log. If it is nil, nothing is logged. The logfile, loglevel
	// and log-format directives have no effect. Audit events, whose message is "audit", are passed
	// to the handler even if it does not enable their level, which is Info.
	Logger *slog.Logger
}

// An Endpoint specifies where a node listens for one of its ports. The zero Endpoint uses the port
// and the bind addresses from the configuration.
type Endpoint struct{ endpoint node.Endpoint }

// Disabled returns an Endpoint that does not listen.
func Disabled() Endpoint { return Endpoint{node.Disabled()} }

// AnyPort returns an Endpoint that listens on a port chosen by the operating system. The port is
// the same on all bind addresses.
func AnyPort() Endpoint { return Endpoint{node.AnyPort()} }

// Listeners returns an Endpoint that serves the given listeners. The node advertises the port of
// the first listener, and also its address unless that is a wildcard. The replica-announce-ip and
// replica-announce-port directives and their Sentinel counterparts take precedence.
func Listeners(l ...net.Listener) Endpoint { return Endpoint{node.Listeners(l...)} }

// A Node is a running Holdfast node. All methods are safe for concurrent use.
type Node struct{ instance *node.Instance }

// Open starts a node that runs until [Node.Close] is called. It returns once the node has locked
// its data directory and is listening; use [Node.WaitReady] to wait until it can serve clients.
//
// Open takes ownership of all listeners in opts, and closes them if it fails.
func Open(opts Options) (*Node, error) {
	directives, err := config.Load(config.Sources{
		File: opts.ConfigFile, Lines: opts.Directives, ReadFile: os.ReadFile, Glob: filepath.Glob,
	})
	if err != nil {
		opts.nodeConfig(nil).CloseListeners()
		return nil, err
	}
	return open(opts.nodeConfig(directives))
}

func (o *Options) nodeConfig(directives *config.Config) *node.Config {
	return &node.Config{
		Directives: directives, Log: o.Logger, Raft: o.Raft,
		Data: o.Data.endpoint, Sentinel: o.Sentinel.endpoint, Metrics: o.Metrics.endpoint,
	}
}

func open(cfg *node.Config) (*Node, error) {
	instance, err := full.Open(*cfg)
	if err != nil {
		return nil, err
	}
	return &Node{instance}, nil
}

// Close stops the node gracefully, as SIGTERM stops the holdfast binary. When it returns, in-flight
// commands have been answered, all connections and listeners are closed, and the data directory is
// unlocked.
//
// If the node had already stopped because of a failure, Close returns the cause. After REPLICAOF it
// returns a [*RestartError]. Subsequent calls report the same outcome.
func (n *Node) Close() error {
	err := n.instance.Close()
	if restart, ok := errors.AsType[*node.RestartError](err); ok {
		return &RestartError{restart}
	}
	return err
}

// Done returns a channel that is closed when the node has stopped: after [Node.Close], after a
// SHUTDOWN or REPLICAOF command, or after a failure. Close returns the cause.
func (n *Node) Done() <-chan struct{} { return n.instance.Done() }

// Ready returns nil if the node knows the master, has caught up, and is a voter unless the cluster
// needs no vote from it. A node may be stopped whenever all the others are ready.
func (n *Node) Ready(ctx context.Context) error { return n.instance.Ready(ctx) }

// WaitReady blocks until [Node.Ready] returns nil. If ctx is canceled or the node stops first, the
// error explains why the node was not ready.
func (n *Node) WaitReady(ctx context.Context) error { return n.instance.WaitReady(ctx) }

// VerifyMaster returns nil if a quorum confirms that this node is the master, and the cluster is
// neither a standby nor fenced. Only confirmations obtained after the call starts count.
func (n *Node) VerifyMaster(ctx context.Context) error { return n.instance.VerifyMaster(ctx) }

// Dial opens an in-process connection to the data port, even if that port is disabled. The node
// treats the connection as a local client, which must authenticate like any other. After
// [Node.Close], Dial returns [net.ErrClosed].
func (n *Node) Dial(ctx context.Context) (net.Conn, error) { return n.instance.Dial(ctx) }

// Handler returns the HTTP handler of the metrics port, for use in the caller's own server. It
// serves the status page at /, /metrics and the health probes. The handler enforces
// the metrics-requirepass directive, but TLS and client certificates are up to the caller's server.
func (n *Node) Handler() http.Handler { return n.instance.Handler() }

// DataAddr returns the first address of the data port, or nil if the port is disabled. If only
// tls-port is open, it returns the address of that port.
func (n *Node) DataAddr() net.Addr { return n.instance.DataAddr() }

// SentinelAddr is like [Node.DataAddr] for the Sentinel port.
func (n *Node) SentinelAddr() net.Addr { return n.instance.SentinelAddr() }

// MetricsAddr returns the first address of the metrics port, or nil if the port is disabled.
func (n *Node) MetricsAddr() net.Addr { return n.instance.MetricsAddr() }

// RaftAddr returns the first address of the Raft port, or nil if the port is not open. A
// single-node cluster opens the port only if it has a secret that other nodes can use to join.
func (n *Node) RaftAddr() net.Addr { return n.instance.RaftAddr() }

// A RestartError reports that a node has stopped in order to join a cluster: another one after
// REPLICAOF, or its own, which had removed it and now has fewer voters than expected-voters. Call
// [RestartError.Reopen] to complete the join.
type RestartError struct{ restart *node.RestartError }

// Error implements the error interface.
func (e *RestartError) Error() string { return e.restart.Error() }

// Reopen is like [Open], but it ignores opts.ConfigFile and opts.Directives and uses the
// configuration left by the stopped node. That node has closed its listeners, so opts must not
// reuse them.
func (e *RestartError) Reopen(opts Options) (*Node, error) {
	return open(opts.nodeConfig(e.restart.Directives))
}
