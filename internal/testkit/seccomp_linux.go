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

// Refusal is a system call that the kernel refuses.
type Refusal struct {
	Call  int           // unix.SYS_…
	Errno syscall.Errno // its error
	// Arg and Bits refuse only calls that have all these bits set in this argument, counted from 0.
	// Without bits every call is refused.
	Arg  int
	Bits uint32
}

// refusalMark is set in the environment of a test process that must become another program.
const refusalMark = "HOLDFAST_TEST_REFUSE"

// Forbidding returns the path of a program that runs the one at path with the same arguments, but
// with a filter that refuses one system call, as the profile of a container does.
func Forbidding(tb testing.TB, path string, r Refusal) string {
	tb.Helper()
	self, err := os.Executable()
	if err != nil {
		tb.Fatal(err)
	}
	const runnable = 0o700
	script := filepath.Join(tb.TempDir(), "refused")
	text := fmt.Sprintf("#!/bin/sh\n%s='%d %d %d %d' exec '%s' '%s' \"$@\"\n",
		refusalMark, r.Call, r.Errno, r.Arg, r.Bits, self, path)
	syscall.ForkLock.RLock() // a process that another test starts now could keep the file open: then it cannot run
	err = os.WriteFile(script, []byte(text), runnable)
	syscall.ForkLock.RUnlock()
	if err != nil {
		tb.Fatal(err)
	}
	return script
}

// becomeForbidden runs the program of Forbidding, if Forbidding has started this process.
func becomeForbidden() {
	text, ok := os.LookupEnv(refusalMark)
	if !ok {
		return
	}
	var r Refusal
	_, err := fmt.Sscan(text, &r.Call, &r.Errno, &r.Arg, &r.Bits)
	if err == nil {
		runtime.LockOSThread() // the filter applies to this thread, which becomes the program
		err = r.install()
	}
	if err == nil {
		err = syscall.Exec(os.Args[1], os.Args[1:], withoutDirectives(os.Environ())) //nolint:gosec // set by the test
	}
	fmt.Fprintln(os.Stderr, "refuse a system call:", err)
	os.Exit(1)
}

// install makes the kernel refuse the call to this thread and its children.
func (r Refusal) install() error {
	const (
		load   = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS
		equal  = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
		and    = unix.BPF_ALU | unix.BPF_AND | unix.BPF_K
		answer = unix.BPF_RET | unix.BPF_K

		// Offsets in struct seccomp_data:
		number   = 0  // of the call's number
		firstArg = 16 // of the arguments, little endian on the machines that we test on
		argBytes = 8
	)
	filter := []unix.SockFilter{
		{Code: load, K: number},
		{Code: equal, K: uint32(r.Call), Jf: 4},
		{Code: load, K: firstArg + argBytes*uint32(r.Arg)},
		{Code: and, K: r.Bits},
		{Code: equal, K: r.Bits, Jf: 1},
		{Code: answer, K: unix.SECCOMP_RET_ERRNO | uint32(r.Errno)},
		{Code: answer, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	return unix.Prctl(unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(&program)), 0, 0) //nolint:gosec // the kernel copies it
}
