// Package rawio makes system calls that bypass the Go scheduler: reads and writes on non-blocking
// sockets, and Linux asynchronous I/O on files.
//
// The scheduler assumes that any call through package syscall may block. The first such call after
// an idle period wakes the runtime's monitor thread, which then polls every 20 µs until the process
// is idle again. That used to cost a sixth of a node's CPU time (docs/adr/0025-raw-io.md). The
// calls in this package return immediately and leave waiting to the runtime's poller. The exception
// is a write to a frozen file system, which may block the whole process.
package rawio

import "errors"

// ErrNotStarted means that the kernel did not start a disk operation, for example because it would
// have blocked. The caller must redo the whole operation with ordinary system calls.
var ErrNotStarted = errors.New("asynchronous I/O not started")
