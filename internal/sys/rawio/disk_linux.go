//go:build !portable

package rawio

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Disk writes and syncs files with Linux asynchronous I/O (io_submit(2)). Calls are synchronous but
// do not block an OS thread. A Disk runs one operation at a time and is safe for concurrent use.
type Disk struct {
	mu      sync.Mutex
	queue   uintptr  // aio_context_t; 0 after Close
	eventFD *os.File // signaled by the kernel on completion
	fd      uint32   // cached, because eventFD.Fd would switch the file to blocking mode
	wait    *Socket  // reads eventFD

	// The kernel accesses these fields while an operation is in flight.
	op     operation
	ops    *operation // the one-element array passed to io_submit
	event  completion
	data   []byte // the buffer being written
	failed error  // set if an operation may still be in flight; returned by all later operations
}

// operation is the kernel's struct iocb.
type operation struct {
	_        uint64
	_        uint32
	flags    uint32 // RWF_…
	code     uint16
	_        int16
	fd       uint32
	buf      uint64
	length   uint64
	offset   int64
	_        uint64
	notify   uint32 // notifyEventFD, or 0
	resultFD uint32 // the eventfd
}

// completion is the kernel's struct io_event.
type completion struct {
	_, _   uint64
	result int64 // byte count, or a negated errno
	_      int64
}

// Opcodes and flags of struct iocb.
const (
	opWrite       = 1 // IOCB_CMD_PWRITE
	opDataSync    = 3 // IOCB_CMD_FDSYNC
	notifyEventFD = 1 // IOCB_FLAG_RESFD
)

// NewDisk probes the system calls that a Disk needs and returns a new Disk. If a call is rejected
// by the kernel or a sandbox, or exceeds a limit (fs.aio-max-nr), the error names that call.
func NewDisk() (*Disk, error) {
	d := &Disk{}
	d.ops = &d.op
	if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, 1, uintptr(unsafe.Pointer(&d.queue)), 0); errno != 0 { //nolint:gosec // the kernel writes one word
		return nil, os.NewSyscallError("io_setup", errno)
	}
	fd, err := unix.Eventfd(0, unix.EFD_NONBLOCK|unix.EFD_CLOEXEC)
	if err != nil {
		d.destroy()
		return nil, os.NewSyscallError("eventfd", err)
	}
	d.fd, d.eventFD = uint32(fd), os.NewFile(uintptr(fd), "eventfd")
	d.wait, err = NewSocket(d.eventFD)
	// Fails if the poller does not support eventfds.
	err = errors.Join(err, d.eventFD.SetReadDeadline(time.Time{}))
	if err = errors.Join(err, d.probe()); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// probe issues io_submit and io_getevents with zero operations.
func (d *Disk) probe() error {
	if _, errno := d.submit(0); errno != 0 {
		return os.NewSyscallError("io_submit", errno)
	}
	if _, errno := d.events(0); errno != 0 {
		return os.NewSyscallError("io_getevents", errno)
	}
	return nil
}

// submit submits n operations, where n is 0 or 1.
func (d *Disk) submit(n uintptr) (uintptr, syscall.Errno) {
	n, _, errno := unix.RawSyscall(unix.SYS_IO_SUBMIT, d.queue, n, uintptr(unsafe.Pointer(&d.ops))) //nolint:gosec // a one-element array
	return n, errno
}

// events fetches the results of n completed operations, where n is 0 or 1.
func (d *Disk) events(n uintptr) (uintptr, syscall.Errno) {
	for {
		got, _, errno := unix.RawSyscall6(unix.SYS_IO_GETEVENTS, d.queue, n, n, uintptr(unsafe.Pointer(&d.event)), 0, 0) //nolint:gosec // a one-element array
		if errno != unix.EINTR {
			return got, errno
		}
	}
}

// Close waits for any in-flight operation to finish and releases all resources. Subsequent
// operations return ErrNotStarted.
func (d *Disk) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.queue == 0 {
		return os.ErrClosed
	}
	d.destroy()
	return d.eventFD.Close()
}

// destroy releases the AIO context. If that fails, the kernel releases it at process exit.
func (d *Disk) destroy() {
	_, _, _ = unix.Syscall(unix.SYS_IO_DESTROY, d.queue, 0, 0)
	d.queue = 0
}

// Write writes p at the given offset of a file opened with O_DIRECT and returns the number of bytes
// written. Both p and the offset must be suitably aligned. It returns ErrNotStarted if submitting
// the write would block.
func (d *Disk) Write(fd uintptr, p []byte, at int64) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(p) == 0 {
		return 0, nil
	}
	n, err := d.execute(p, operation{
		code: opWrite, fd: uint32(fd), flags: unix.RWF_NOWAIT,
		buf: uint64(uintptr(unsafe.Pointer(&p[0]))), length: uint64(len(p)), offset: at, //nolint:gosec // the kernel reads len(p) bytes there
	})
	// The write cannot be done without blocking.
	if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EOPNOTSUPP) {
		err = ErrNotStarted
	}
	return n, err
}

// Sync syncs the file's data, as fdatasync(2) does.
func (d *Disk) Sync(fd uintptr) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, err := d.execute(nil, operation{code: opDataSync, fd: uint32(fd)})
	return err
}

// execute submits op and waits for its result. It returns the operation's error or ErrNotStarted.
func (d *Disk) execute(data []byte, op operation) (int, error) {
	if d.failed != nil {
		return 0, d.failed
	}
	if d.queue == 0 {
		return 0, ErrNotStarted
	}
	op.notify, op.resultFD = notifyEventFD, d.fd
	d.op, d.data = op, data // keep both reachable at a fixed address while the kernel uses them
	if n, errno := d.submit(1); errno != 0 || n != 1 {
		return 0, ErrNotStarted
	}
	if d.failed = d.awaitCompletion(); d.failed != nil {
		return 0, d.failed
	}
	d.data = nil
	if d.event.result < 0 {
		return 0, syscall.Errno(-d.event.result)
	}
	return int(d.event.result), nil
}

func (d *Disk) awaitCompletion() error {
	var count [8]byte
	if _, err := d.wait.Read(count[:]); err != nil {
		return fmt.Errorf("waiting for disk I/O completion: %w", err)
	}
	n, errno := d.events(1)
	if errno != 0 || n != 1 {
		return fmt.Errorf("waiting for disk I/O completion: %d events: %w", n, errno)
	}
	return nil
}
