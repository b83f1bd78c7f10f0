// Package rawio makes system calls without informing Go's scheduler: on sockets that do not block,
// and on files by Linux's asynchronous I/O.
//
// The scheduler assumes that each call of package syscall may block. After all processors were
// idle, the first such call wakes the scheduler's monitor thread. Until they are idle again, that
// thread checks every 20 µs whether the call blocks. This cost a node a sixth of its processor time
// (docs/adr/0025-quiet-calls.md). The calls of this package return at once, and the runtime's
// poller does the waiting. (A write to a frozen file system does block, and may block the whole
// process.)
package rawio
