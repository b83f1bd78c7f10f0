//go:build linux

package kernel

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Link is the path from one host to another. Faults add to its fields and later subtract from them,
// so that they can overlap.
type Link struct {
	Cuts      int           // while positive, all packets are dropped
	MTUFaults int           // while positive, full-size packets are dropped
	Delay     time.Duration // added to the latency
}

const mss = 1460 // the payload of a full-size packet

// Link returns the link from one host to another.
func (k *Kernel) Link(from, to *Host) *Link {
	key := [2]*Host{from, to}
	if k.links[key] == nil {
		k.links[key] = &Link{}
	}
	return k.links[key]
}

// transit returns how long a write of the given size takes to arrive, or false if it is dropped.
// The time does not depend on the size, because replies such as INFO contain real measurements.
func (k *Kernel) transit(from, to *Host, size int) (time.Duration, bool) {
	l := k.Link(from, to)
	if from.off || to.off || l.Cuts > 0 || l.MTUFaults > 0 && size >= mss {
		return 0, false
	}
	return k.Latency() + l.Delay, true
}

// ResetConnections resets each of the host's connections for which pick returns true, as a firewall
// might. Data in flight is lost.
func (h *Host) ResetConnections(pick func() bool) {
	for _, p := range h.processes {
		for _, c := range p.conns {
			if pick() {
				c.fail(syscall.ECONNRESET)
				c.peer.fail(syscall.ECONNRESET)
			}
		}
	}
}

func (p *Process) closeSockets() {
	h := p.host
	h.processes = slices.DeleteFunc(slices.Clone(h.processes), func(q *Process) bool { return q == p })
	for _, c := range slices.Clone(p.conns) {
		_ = c.Close()
	}
	for _, port := range slices.Sorted(maps.Keys(h.listeners)) {
		if l := h.listeners[port]; l.owner == p {
			_ = l.Close()
		}
	}
}

// sockets implements the hooks in package net, on behalf of the calling process.
type sockets struct{ *Kernel }

func (s sockets) InterfaceAddrs() ([]net.Addr, error) {
	return []net.Addr{&net.IPNet{IP: s.Current().host.Addr.AsSlice(), Mask: net.CIDRMask(24, 32)}}, nil
}

// Listen listens on the host's only address.
func (s sockets) Listen(address string) (net.Listener, error) {
	const backlog = 4096
	p := s.Current()
	host, portText, _ := net.SplitHostPort(address)
	port, err := strconv.ParseUint(portText, 10, 16)
	switch {
	case err != nil:
	case host != "" && host != "0.0.0.0" && host != p.host.Addr.String():
		err = syscall.EADDRNOTAVAIL
	case p.host.listeners[uint16(port)] != nil:
		err = syscall.EADDRINUSE
	}
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: err}
	}
	l := &listener{p, uint16(port), make(chan *conn, backlog), make(chan struct{})}
	p.host.listeners[l.port] = l
	return l, nil
}

// Dial performs the TCP handshake, retransmitting at the same intervals as Linux.
func (s sockets) Dial(ctx context.Context, address string) (net.Conn, error) {
	addr, err := netip.ParseAddrPort(address)
	from, to := s.Current(), s.hosts[addr.Addr()]
	if err != nil || to == nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.EHOSTUNREACH}
	}
	for timeout := time.Second; timeout <= time.Minute && ctx.Err() == nil; timeout *= 2 {
		there, sent := s.transit(from.host, to, 0)
		back, answered := s.transit(to, from.host, 0)
		if !sent || !answered {
			clock.Sleep(ctx, timeout)
			continue
		}
		if !clock.Sleep(ctx, there+back) {
			break
		}
		l := to.listeners[addr.Port()]
		if l == nil || len(l.backlog) == cap(l.backlog) {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(addr), Err: syscall.ECONNREFUSED}
		}
		return l.connect(from), nil
	}
	if err = ctx.Err(); err == nil {
		err = syscall.ETIMEDOUT
	}
	return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(addr), Err: err}
}

type listener struct {
	owner   *Process
	port    uint16
	backlog chan *conn
	closed  chan struct{}
}

// connect queues a new connection and returns the client's end.
func (l *listener) connect(from *Process) *conn {
	const firstEphemeral, ephemeralPorts = 32768, 28000
	h := from.host
	h.lastPort = (h.lastPort + 1) % ephemeralPorts
	timeout := h.kernel.UserTimeouts[l.port]
	client, server := newConn(from, firstEphemeral+h.lastPort, timeout), newConn(l.owner, l.port, timeout)
	client.peer, server.peer = server, client
	l.backlog <- server
	return client
}

func (l *listener) Addr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(l.owner.host.Addr, l.port))
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.backlog:
		return c, nil
	case <-l.closed:
		return nil, &net.OpError{Op: "accept", Net: "tcp", Err: net.ErrClosed}
	}
}

func (l *listener) Close() error {
	if l.owner.host.listeners[l.port] != l {
		return net.ErrClosed
	}
	delete(l.owner.host.listeners, l.port)
	close(l.closed)
	for len(l.backlog) > 0 {
		_ = (<-l.backlog).Close()
	}
	return nil
}
