package listen

import (
	"context"
	"net"
	"os"
	"sync"
	"syscall"
)

// InProcess is a listener for the program that embeds a node: its connections are made by
// Dial, without any network. It is safe for concurrent use.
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

// Close ends Accept and Dial.
func (l *InProcess) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// Addr is a name for the log.
func (*InProcess) Addr() net.Addr { return &net.UnixAddr{Net: "unix"} }

// Pass has a connection accepted that was made elsewhere. After Close it is closed.
func (l *InProcess) Pass(conn net.Conn) {
	select {
	case l.conns <- conn:
	case <-l.closed:
		_ = conn.Close() // nobody wants it any more
	}
}

// Dial returns a connection once it is accepted.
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
	_, _ = ours.Close(), theirs.Close() // they were never used
	return nil, err
}

// socketPair returns the two ends of a connection. It goes through the kernel, so that the
// server treats it like every other client's.
func socketPair() (a, b net.Conn, err error) {
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, os.NewSyscallError("socketpair", err)
	}
	if a, err = connOf(pair[0]); err != nil {
		_ = syscall.Close(pair[1]) // it was never used
		return nil, nil, err
	}
	if b, err = connOf(pair[1]); err != nil {
		_ = a.Close() // likewise
		return nil, nil, err
	}
	return a, b, nil
}

// connOf makes a connection of a descriptor, which it takes over.
func connOf(fd int) (net.Conn, error) {
	file := os.NewFile(uintptr(fd), "socketpair") // the kernel's descriptors are not negative
	defer file.Close()
	return net.FileConn(file)
}
