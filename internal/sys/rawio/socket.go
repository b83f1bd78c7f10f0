package rawio

import (
	"io"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// Socket reads and writes a connection of package net, or another descriptor that does not block.
// Deadlines and Close of the connection work as usual. It allocates nothing and is safe for
// concurrent use.
type Socket struct {
	raw      syscall.RawConn
	in, out  transfer
	read     func(fd uintptr) (done bool)
	write    func(fd uintptr) (done bool)
	tryWrite func(fd uintptr) (done bool)
}

// transfer is the state of a call.
type transfer struct {
	mu    sync.Mutex // held during the call
	buf   []byte     // what is left to transfer
	n     int        // bytes transferred
	errno syscall.Errno
}

// NewSocket returns a Socket for conn, which the caller must close.
func NewSocket(conn syscall.Conn) (*Socket, error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil, err
	}
	s := &Socket{raw: raw}
	s.read, s.write, s.tryWrite = s.readFrom, s.writeTo, s.tryWriteTo
	return s, nil
}

// Control calls fn with the descriptor of the connection; see syscall.RawConn.
func (s *Socket) Control(fn func(fd uintptr)) error { return s.raw.Control(fn) }

// Read waits for data and reads what has arrived.
func (s *Socket) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	s.in.begin(b)
	defer s.in.end()
	err := s.raw.Read(s.read)
	if err == nil {
		err = s.in.failed("read")
	}
	if err == nil && s.in.n == 0 {
		err = io.EOF
	}
	return s.in.n, err
}

// Write writes all of b.
func (s *Socket) Write(b []byte) (int, error) { return s.send(b, s.write) }

// TryWrite writes as much of b as it can without waiting, perhaps nothing.
func (s *Socket) TryWrite(b []byte) (int, error) { return s.send(b, s.tryWrite) }

func (s *Socket) send(b []byte, how func(fd uintptr) bool) (int, error) {
	s.out.begin(b)
	defer s.out.end()
	err := s.raw.Write(how)
	if err == nil {
		err = s.out.failed("write")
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

// The poller calls readFrom until it returns true: it has read something, the end or an error.
func (s *Socket) readFrom(fd uintptr) (done bool) {
	s.in.step(read, fd)
	return s.in.errno != unix.EAGAIN
}

// The poller calls writeTo until it returns true: it has written everything, or met an error.
func (s *Socket) writeTo(fd uintptr) (done bool) {
	for len(s.out.buf) > 0 {
		if s.out.step(write, fd); s.out.errno != 0 {
			return s.out.errno != unix.EAGAIN
		}
	}
	return true
}

// tryWriteTo returns true always, so that the poller does not wait.
func (s *Socket) tryWriteTo(fd uintptr) (done bool) {
	if len(s.out.buf) > 0 {
		s.out.step(write, fd)
	}
	return true
}

// step makes one system call for the rest, which must not be empty.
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

// failed returns the error of the last call. EAGAIN is none: TryWrite has written what it could.
func (t *transfer) failed(call string) error {
	if t.errno == 0 || t.errno == unix.EAGAIN {
		return nil
	}
	return os.NewSyscallError(call, t.errno)
}
