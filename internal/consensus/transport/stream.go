package transport

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/peernet"
)

// streamLayer carries Raft RPCs over authenticated connections. Raft addresses a peer by ID, and
// the network address is looked up on every dial.
type streamLayer struct {
	cfg    *Config
	inbox  chan net.Conn
	ctx    context.Context // canceled by Close
	cancel context.CancelFunc
}

var _ raft.StreamLayer = (*streamLayer)(nil)

// Serve hands an inbound connection to Raft, which then owns it.
func (t *Transport) Serve(c *peerconn.Conn) {
	select {
	case t.streams.inbox <- c:
	case <-t.streams.ctx.Done():
		_ = c.Close()
	}
}

// Accept implements net.Listener.
func (s *streamLayer) Accept() (net.Conn, error) {
	select {
	case c := <-s.inbox:
		return c, nil
	case <-s.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Close unblocks Accept. The listening sockets belong to the endpoint.
func (s *streamLayer) Close() error {
	s.cancel()
	return nil
}

// Addr returns this node's ID as its Raft address.
func (s *streamLayer) Addr() net.Addr { return nodeAddr(s.cfg.Host.ID) }

// Dial connects to the peer with the given ID.
func (s *streamLayer) Dial(id raft.ServerAddress, _ time.Duration) (net.Conn, error) {
	p := s.cfg.Roster.Peer(string(id))
	if p == nil {
		return nil, fmt.Errorf("node %s is not a member", id)
	}
	c, err := s.cfg.Net.Dial(s.cfg.Host.Ctx, p, peernet.KindRaft)
	if err != nil {
		return nil, err // avoid a non-nil interface holding a nil pointer
	}
	s.cfg.Lease.Dialed(p, c.Remote.Instance)
	return s.cfg.Net.Endpoint.Track(c.Conn)
}

type nodeAddr string

// Network implements net.Addr.
func (nodeAddr) Network() string { return "holdfast" }

// String implements net.Addr.
func (a nodeAddr) String() string { return string(a) }

// byID makes Raft dial node IDs. The addresses in its configurations are informational.
type byID struct{}

// ServerAddr implements raft.ServerAddressProvider.
func (byID) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	return raft.ServerAddress(id), nil
}
