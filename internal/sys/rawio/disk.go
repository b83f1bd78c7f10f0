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

// ErrNotBegun says that the kernel has not begun an operation, or would have to wait first. The
// caller must repeat all of it by plain system calls.
var ErrNotBegun = errors.New("asynchronous I/O not begun")

// Disk writes and syncs files by the kernel's asynchronous I/O (io_submit(2)). A call returns when
// its operation has ended, but blocks no thread. A Disk does one operation at a time. It is safe
// for concurrent use.
type Disk struct {
	mu    sync.Mutex
	queue uintptr  // of the kernel, an aio_context_t; 0 after Close
	ended *os.File // an eventfd that the kernel signals when the operation has ended
	fd    uint32   // of ended, whose method Fd would make it block
	wait  *Socket  // reads ended

	// The kernel reads and writes these during an operation.
	op    operation
	first *operation // the list of one that is submitted
	event completion
	data  []byte // what is written
	lost  error  // an operation may not have ended: no other is begun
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
	result int64 // or an error number below 0
	_      int64
}

// Codes and flags of operations.
const (
	opWrite       = 1 // IOCB_CMD_PWRITE
	opDataSync    = 3 // IOCB_CMD_FDSYNC
	notifyEventFD = 1 // IOCB_FLAG_RESFD
)

// NewDisk returns a Disk. It tries each system call. The error names the one that the kernel, a
// sandbox or a limit (fs.aio-max-nr) does not allow.
func NewDisk() (*Disk, error) {
	d := &Disk{}
	d.first = &d.op
	if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, 1, uintptr(unsafe.Pointer(&d.queue)), 0); errno != 0 { //nolint:gosec // the kernel writes one word
		return nil, os.NewSyscallError("io_setup", errno)
	}
	fd, err := unix.Eventfd(0, unix.EFD_NONBLOCK|unix.EFD_CLOEXEC)
	if err != nil {
		d.destroy()
		return nil, os.NewSyscallError("eventfd", err)
	}
	d.fd, d.ended = uint32(fd), os.NewFile(uintptr(fd), "eventfd")
	d.wait, err = NewSocket(d.ended)
	err = errors.Join(err, d.ended.SetReadDeadline(time.Time{})) // fails if the poller does not support it
	if err = errors.Join(err, d.try()); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// try makes each call for zero operations.
func (d *Disk) try() error {
	if _, errno := d.submit(0); errno != 0 {
		return os.NewSyscallError("io_submit", errno)
	}
	if _, errno := d.events(0); errno != 0 {
		return os.NewSyscallError("io_getevents", errno)
	}
	return nil
}

// submit submits n operations, 0 or 1.
func (d *Disk) submit(n uintptr) (uintptr, syscall.Errno) {
	n, _, errno := unix.RawSyscall(unix.SYS_IO_SUBMIT, d.queue, n, uintptr(unsafe.Pointer(&d.first))) //nolint:gosec // a list of one
	return n, errno
}

// events fetches the results of n operations, 0 or 1, which have ended.
func (d *Disk) events(n uintptr) (uintptr, syscall.Errno) {
	for {
		got, _, errno := unix.RawSyscall6(unix.SYS_IO_GETEVENTS, d.queue, n, n, uintptr(unsafe.Pointer(&d.event)), 0, 0) //nolint:gosec // room for one
		if errno != unix.EINTR {
			return got, errno
		}
	}
}

// Close waits for the present operation and frees all resources. Later operations return
// ErrNotBegun.
func (d *Disk) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.queue == 0 {
		return os.ErrClosed
	}
	d.destroy()
	return d.ended.Close()
}

// destroy frees the queue. If that fails, the end of the process frees it.
func (d *Disk) destroy() {
	_, _, _ = unix.Syscall(unix.SYS_IO_DESTROY, d.queue, 0, 0)
	d.queue = 0
}

// Write writes p at an offset of a file that was opened with O_DIRECT, and returns the number of
// bytes written. p and the offset must be aligned as O_DIRECT demands. The error is ErrNotBegun if
// the kernel would have to wait first.
func (d *Disk) Write(fd uintptr, p []byte, at int64) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(p) == 0 {
		return 0, nil
	}
	n, err := d.carryOut(p, operation{
		code: opWrite, fd: uint32(fd), flags: unix.RWF_NOWAIT,
		buf: uint64(uintptr(unsafe.Pointer(&p[0]))), length: uint64(len(p)), offset: at, //nolint:gosec // the kernel reads len(p) bytes there
	})
	if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EOPNOTSUPP) { // RWF_NOWAIT
		err = ErrNotBegun
	}
	return n, err
}

// Sync syncs the file's data, as fdatasync(2) does.
func (d *Disk) Sync(fd uintptr) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, err := d.carryOut(nil, operation{code: opDataSync, fd: uint32(fd)})
	return err
}

// carryOut submits an operation on data, waits for its end and returns its result. The error is
// that of the operation, or ErrNotBegun.
func (d *Disk) carryOut(data []byte, op operation) (int, error) {
	if d.lost != nil {
		return 0, d.lost
	}
	if d.queue == 0 {
		return 0, ErrNotBegun
	}
	op.notify, op.resultFD = notifyEventFD, d.fd
	d.op, d.data = op, data // keeps them at the same address
	if n, errno := d.submit(1); errno != 0 || n != 1 {
		return 0, ErrNotBegun
	}
	if d.lost = d.awaitEnd(); d.lost != nil {
		return 0, d.lost
	}
	d.data = nil
	if d.event.result < 0 {
		return 0, syscall.Errno(-d.event.result)
	}
	return int(d.event.result), nil
}

// awaitEnd waits for the end of the present operation.
func (d *Disk) awaitEnd() error {
	var count [8]byte
	if _, err := d.wait.Read(count[:]); err != nil {
		return fmt.Errorf("waiting for the end of a disk operation: %w", err)
	}
	n, errno := d.events(1)
	if errno != 0 || n != 1 {
		return fmt.Errorf("waiting for the end of a disk operation: %d events: %w", n, errno)
	}
	return nil
}
