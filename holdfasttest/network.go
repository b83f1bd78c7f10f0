package holdfasttest

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// listen opens the node's ports.
func (n *Node) listen(withRaft bool) (err error) {
	if n.data, err = openPort(); err != nil {
		return err
	}
	if n.sentinel, err = openPort(); err == nil && withRaft {
		n.raft, err = openPort()
	}
	return err
}

func (n *Node) ports() []*port {
	return slices.DeleteFunc([]*port{n.raft, n.data, n.sentinel}, func(p *port) bool { return p == nil })
}

// raftAddr returns the address that identifies the node in links, or "" if the node has no peers.
func (n *Node) raftAddr() string {
	if n.raft == nil {
		return ""
	}
	return n.raft.Addr().String()
}

// running reports whether the node has not been killed or stopped by SHUTDOWN.
func (n *Node) running() bool {
	select {
	case <-n.instance.Done():
		return false
	default:
		return true
	}
}

// kill resets the node's connections and then stops it, so that clients cannot observe the
// shutdown.
func (n *Node) kill() error {
	for _, p := range n.ports() {
		p.kill()
	}
	if n.instance == nil {
		return nil
	}
	return n.instance.Abort()
}

// conn is a TCP connection that reports when it is closed.
type conn struct {
	*net.TCPConn
	closed func(*conn)
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.closed(c)
	return c.TCPConn.Close()
}

// reset aborts a connection with a TCP reset. Errors mean that it is already closed.
func reset(c *net.TCPConn) {
	_ = c.SetLinger(0)
	_ = c.Close()
}

// port is a loopback listener that stays bound after its node has stopped. Otherwise a parallel
// test could be assigned the same port and would receive the stopped node's clients. A port is safe
// for concurrent use.
type port struct {
	socket   *net.TCPListener
	accepted chan net.Conn
	closed   chan struct{} // closed when the node closes the listener
	close    func()
	done     chan struct{} // closed when run has returned

	mu     sync.Mutex
	conns  map[*conn]struct{} // guarded by mu, like killed
	killed bool
}

func openPort() (*port, error) {
	socket, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return nil, err
	}
	p := &port{
		socket: socket, conns: map[*conn]struct{}{},
		accepted: make(chan net.Conn), closed: make(chan struct{}), done: make(chan struct{}),
	}
	p.close = sync.OnceFunc(func() { close(p.closed) })
	go p.run()
	return p, nil
}

func (p *port) run() {
	defer close(p.done)
	for {
		tcp, err := p.socket.AcceptTCP()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // most likely out of file descriptors
			clock.Sleep(context.Background(), pollInterval)
			continue
		}
		if c := (&conn{tcp, p.forget}); !p.track(c) || !p.deliver(c) {
			p.forget(c)
			reset(tcp)
		}
	}
}

// track registers c and returns true, unless the port has been killed.
func (p *port) track(c *conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.killed {
		p.conns[c] = struct{}{}
	}
	return !p.killed
}

func (p *port) forget(c *conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.conns, c)
}

// deliver passes c to Accept and returns true, unless the listener has been closed.
func (p *port) deliver(c *conn) bool {
	select {
	case p.accepted <- c:
		return true
	case <-p.closed:
		return false
	}
}

// Accept implements net.Listener.
func (p *port) Accept() (net.Conn, error) {
	select {
	case c := <-p.accepted:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

// Addr implements net.Listener.
func (p *port) Addr() net.Addr { return p.socket.Addr() }

// Close implements net.Listener. The port stays bound and resets new connections.
func (p *port) Close() error {
	p.close()
	return nil
}

// kill resets all current and future connections.
func (p *port) kill() {
	p.mu.Lock()
	conns := p.conns
	p.conns, p.killed = nil, true
	p.mu.Unlock()
	for c := range conns {
		reset(c.TCPConn)
	}
}

// release unbinds the port.
func (p *port) release() {
	p.close()
	_ = p.socket.Close() // the socket is released even on error
	<-p.done
}

// links controls the connections between the nodes, which it identifies by their Raft addresses.
// The zero value connects all nodes. It is safe for concurrent use.
type links struct {
	mu      sync.Mutex
	side    map[string]bool     // one side of the partition; guarded by mu, like the fields below
	removed []string            // killed nodes
	conns   map[*conn][2]string // open connections and their ends
}

var errUnreachable = errors.New("the node is unreachable")

// dialer returns the function with which the node at from connects to its peers.
func (l *links) dialer(from string) func(ctx context.Context, network, addr string) (net.Conn, error) {
	return func(ctx context.Context, network, to string) (net.Conn, error) {
		if !l.connected(from, to) {
			return nil, errUnreachable
		}
		tcp, err := new(net.Dialer).DialContext(ctx, network, to)
		if err != nil {
			return nil, err
		}
		c := &conn{tcp.(*net.TCPConn), l.forget}
		l.update(func() { // the link may have been cut during the dial
			if l.conns == nil {
				l.conns = map[*conn][2]string{}
			}
			l.conns[c] = [2]string{from, to}
		})
		return c, nil
	}
}

func (l *links) forget(c *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.conns, c)
}

func (l *links) connected(a, b string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.connectedLocked(a, b)
}

func (l *links) connectedLocked(a, b string) bool {
	return l.side[a] == l.side[b] && !slices.Contains(l.removed, a) && !slices.Contains(l.removed, b)
}

// split separates the nodes in side from all others.
func (l *links) split(side map[string]bool) { l.update(func() { l.side = side }) }

// remove disconnects a node permanently.
func (l *links) remove(addr string) { l.update(func() { l.removed = append(l.removed, addr) }) }

// update applies a change and resets the connections that are no longer allowed.
func (l *links) update(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()
	for c, ends := range l.conns {
		if !l.connectedLocked(ends[0], ends[1]) {
			delete(l.conns, c)
			reset(c.TCPConn)
		}
	}
}
