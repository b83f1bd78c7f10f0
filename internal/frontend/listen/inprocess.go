package listen

import (
	"context"
	"net"
	"os"
	"sync"
	"syscall"
)

// InProcess is a listener for an application that embeds a node. Connections come from Dial instead
// of the network. It is safe for concurrent use.
type InProcess struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

var _ net.Listener = (*InProcess)(nil)

// NewInProcess returns an open listener.
func NewInProcess() *InProcess {
	return &InProcess{conns: make(chan net.Conn), closed: make(chan struct{})}
}

// Accept waits for the next connection.
func (l *InProcess) Accept() (net.Conn, error) {
	select {
	case <-l.closed:
		return nil, net.ErrClosed
	case c := <-l.conns:
		return c, nil
	}
}

// Close unblocks pending Accept and Dial calls.
func (l *InProcess) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// Addr returns a placeholder address for logging.
func (*InProcess) Addr() net.Addr { return &net.UnixAddr{Net: "unix"} }

// Pass hands an existing connection to Accept, or closes it if the listener is closed.
func (l *InProcess) Pass(conn net.Conn) {
	select {
	case l.conns <- conn:
	case <-l.closed:
		_ = conn.Close()
	}
}

// Dial opens a connection and returns its client end once Accept has received the server end.
func (l *InProcess) Dial(ctx context.Context) (net.Conn, error) {
	ours, theirs, err := socketPair()
	if err != nil {
		return nil, err
	}
	err = net.ErrClosed
	select {
	case l.conns <- theirs:
		return ours, nil
	case <-l.closed:
	case <-ctx.Done():
		err = ctx.Err()
	}
	_, _ = ours.Close(), theirs.Close()
	return nil, err
}

// socketPair returns a connected pair of sockets. Unlike the ends of a net.Pipe, they have file
// descriptors, so the server can treat them like any other client connection.
func socketPair() (a, b net.Conn, err error) {
	// macOS has no SOCK_CLOEXEC. ForkLock prevents a fork before close-on-exec is set.
	syscall.ForkLock.RLock()
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(pair[0])
		syscall.CloseOnExec(pair[1])
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return nil, nil, os.NewSyscallError("socketpair", err)
	}
	if a, err = connOf(pair[0]); err != nil {
		_ = syscall.Close(pair[1])
		return nil, nil, err
	}
	if b, err = connOf(pair[1]); err != nil {
		_ = a.Close()
		return nil, nil, err
	}
	return a, b, nil
}

// connOf wraps fd in a net.Conn and takes ownership of it.
func connOf(fd int) (net.Conn, error) {
	file := os.NewFile(uintptr(fd), "socketpair")
	defer file.Close()
	return net.FileConn(file)
}
