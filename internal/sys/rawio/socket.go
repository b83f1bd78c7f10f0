package rawio

import (
	"io"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// Socket reads from and writes to a network connection or any other non-blocking descriptor. The
// connection's deadlines and Close work as usual. Socket does not allocate and is safe for
// concurrent use.
type Socket struct {
	raw      syscall.RawConn
	in, out  transfer
	read     func(fd uintptr) (done bool)
	write    func(fd uintptr) (done bool)
	tryWrite func(fd uintptr) (done bool)
}

// transfer is the state of one read or write call.
type transfer struct {
	mu    sync.Mutex // held during the call
	buf   []byte     // not yet transferred
	n     int        // bytes transferred
	errno syscall.Errno
}

// NewSocket returns a Socket for conn. The caller remains responsible for closing conn.
func NewSocket(conn syscall.Conn) (*Socket, error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil, err
	}
	s := &Socket{raw: raw}
	s.read, s.write, s.tryWrite = s.readFrom, s.writeTo, s.tryWriteTo
	return s, nil
}

// Control calls fn with the connection's descriptor; see syscall.RawConn.
func (s *Socket) Control(fn func(fd uintptr)) error { return s.raw.Control(fn) }

// HungUp reports whether the connection is closed or the peer has shut down its side. On Linux this
// works even if unread data remains.
func (s *Socket) HungUp() (hungUp bool) {
	err := s.Control(func(fd uintptr) { hungUp = peerClosed(fd) })
	return hungUp || err != nil
}

// Read blocks until data is available and reads up to len(b) bytes.
func (s *Socket) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	s.in.begin(b)
	defer s.in.end()
	err := s.raw.Read(s.read)
	if err == nil {
		err = s.in.err("read")
	}
	if err == nil && s.in.n == 0 {
		err = io.EOF
	}
	return s.in.n, err
}

// Write writes all of b.
func (s *Socket) Write(b []byte) (int, error) { return s.send(b, s.write) }

// TryWrite writes as much of b as it can without blocking. It may write nothing.
func (s *Socket) TryWrite(b []byte) (int, error) { return s.send(b, s.tryWrite) }

func (s *Socket) send(b []byte, write func(fd uintptr) bool) (int, error) {
	s.out.begin(b)
	defer s.out.end()
	err := s.raw.Write(write)
	if err == nil {
		err = s.out.err("write")
	}
	return s.out.n, err
}

func (t *transfer) begin(b []byte) {
	t.mu.Lock()
	t.buf, t.n, t.errno = b, 0, 0
}

func (t *transfer) end() {
	t.buf = nil
	t.mu.Unlock()
}

// readFrom is called repeatedly by the poller until a read returns data, EOF or an error.
func (s *Socket) readFrom(fd uintptr) (done bool) {
	s.in.step(read, fd)
	return s.in.errno != unix.EAGAIN
}

// writeTo is called by the poller until everything is written or an error occurs.
func (s *Socket) writeTo(fd uintptr) (done bool) {
	for len(s.out.buf) > 0 {
		if s.out.step(write, fd); s.out.errno != 0 {
			return s.out.errno != unix.EAGAIN
		}
	}
	return true
}

// tryWriteTo always returns true, so that the poller does not wait.
func (s *Socket) tryWriteTo(fd uintptr) (done bool) {
	if len(s.out.buf) > 0 {
		s.out.step(write, fd)
	}
	return true
}

// step makes one system call on t.buf, which must not be empty, retrying on EINTR.
func (t *transfer) step(call func(fd uintptr, b []byte) (int, syscall.Errno), fd uintptr) {
	for {
		n, errno := call(fd, t.buf)
		if errno == unix.EINTR {
			continue
		}
		if t.errno = errno; errno == 0 {
			t.n += n
			t.buf = t.buf[n:]
		}
		return
	}
}

// err returns the error of the last system call. It ignores EAGAIN, which only means that TryWrite
// found the buffer full.
func (t *transfer) err(call string) error {
	if t.errno == 0 || t.errno == unix.EAGAIN {
		return nil
	}
	return os.NewSyscallError(call, t.errno)
}
