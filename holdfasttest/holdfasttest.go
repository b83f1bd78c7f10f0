// Package holdfasttest starts in-memory Holdfast servers for tests.
//
// [Start] runs a single node, and [StartCluster] runs a cluster whose nodes can be killed and
// partitioned. The nodes run the same code as the holdfast binary, but they write no files. They
// listen on loopback ports chosen by the operating system and stop when the test ends. Servers
// share no state, so tests that use them can run in parallel.
//
// Functions and methods in this package report failures by calling Fatal on the [testing.TB] that
// started the server. Those that wait for the cluster give up after one minute. Call them only from
// the goroutine that runs the test; methods that merely return names and addresses are safe for
// concurrent use.
package holdfasttest

import (
	"testing"
	"time"
)

// A Server is a single in-memory node.
type Server struct{ cluster *Cluster }

// Start starts an empty server and returns once it accepts writes.
//
// Each directive is a line in redis.conf syntax, such as "requirepass secret" or "maxmemory 10mb".
// The node-id, port, sentinel-port, raft-port and metrics-port directives have no effect.
// Directives that need a data directory or other nodes fail the test.
func Start(t testing.TB, directives ...string) *Server {
	t.Helper()
	return &Server{StartCluster(t, 1, directives...)}
}

// Addr returns the host:port address of the data port.
func (s *Server) Addr() string { return s.cluster.nodes[0].Addr() }

// SentinelAddr returns the host:port address of the Sentinel port.
func (s *Server) SentinelAddr() string { return s.cluster.nodes[0].SentinelAddr() }

// MasterName returns the name by which Sentinel clients look up the master. It is "mymaster" unless
// the master-name directive is set.
func (s *Server) MasterName() string { return s.cluster.MasterName() }

// FastForward advances the server's time by d. See [Cluster.FastForward].
func (s *Server) FastForward(d time.Duration) {
	s.cluster.t.Helper()
	s.cluster.FastForward(d)
}
