package testkit

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// SyscallFilter describes a system call to block with seccomp.
type SyscallFilter struct {
	Call  int           // unix.SYS_* number
	Errno syscall.Errno // error that the call returns
	// Arg and Bits restrict the filter to calls in which the argument at index Arg has all of the
	// bits in Bits set. If Bits is 0, every call is blocked.
	Arg  int
	Bits uint32
}

// filterEnv is the environment variable that makes a test process install a filter and exec another
// binary.
const filterEnv = "HOLDFAST_TEST_SECCOMP"

// WithSyscallFilter returns the path of a wrapper script that runs the binary at path with one
// system call blocked, as a container's seccomp profile would. Arguments are passed through.
func WithSyscallFilter(tb testing.TB, path string, r SyscallFilter) string {
	tb.Helper()
	self, err := os.Executable()
	if err != nil {
		tb.Fatal(err)
	}
	const runnable = 0o700
	script := filepath.Join(tb.TempDir(), "filtered")
	text := fmt.Sprintf("#!/bin/sh\n%s='%d %d %d %d' exec '%s' '%s' \"$@\"\n",
		filterEnv, r.Call, r.Errno, r.Arg, r.Bits, self, path)
	syscall.ForkLock.RLock() // a concurrent fork could keep the file open, making exec fail
	err = os.WriteFile(script, []byte(text), runnable)
	syscall.ForkLock.RUnlock()
	if err != nil {
		tb.Fatal(err)
	}
	return script
}

// execWithFilter installs the filter and execs the target binary if this process was started by a
// WithSyscallFilter wrapper. Otherwise it does nothing.
func execWithFilter() {
	text, ok := os.LookupEnv(filterEnv)
	if !ok {
		return
	}
	var r SyscallFilter
	_, err := fmt.Sscan(text, &r.Call, &r.Errno, &r.Arg, &r.Bits)
	if err == nil {
		runtime.LockOSThread() // the filter is per thread, so exec from the same thread
		err = r.install()
	}
	if err == nil {
		err = syscall.Exec(os.Args[1], os.Args[1:], withoutDirectives(os.Environ())) //nolint:gosec // set by the test
	}
	fmt.Fprintln(os.Stderr, "exec with seccomp filter:", err)
	os.Exit(1)
}

// install applies the filter to the calling thread and its children.
func (r SyscallFilter) install() error {
	const (
		load  = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS
		equal = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
		and   = unix.BPF_ALU | unix.BPF_AND | unix.BPF_K
		reply = unix.BPF_RET | unix.BPF_K

		// Offsets in struct seccomp_data:
		number   = 0  // system call number
		firstArg = 16 // first argument; assumes a little-endian machine
		argBytes = 8
	)
	filter := []unix.SockFilter{
		{Code: load, K: number},
		{Code: equal, K: uint32(r.Call), Jf: 4},
		{Code: load, K: firstArg + argBytes*uint32(r.Arg)},
		{Code: and, K: r.Bits},
		{Code: equal, K: r.Bits, Jf: 1},
		{Code: reply, K: unix.SECCOMP_RET_ERRNO | uint32(r.Errno)},
		{Code: reply, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	return unix.Prctl(unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(&program)), 0, 0) //nolint:gosec // the kernel copies the program
}
