//go:build linux

package operations_test

import (
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P1: a node works and loses no data when a seccomp filter denies one of the less common system
// calls. It logs the missing feature once.
func TestDeniedSystemCalls(t *testing.T) {
	t.Parallel()
	errnos := []syscall.Errno{unix.EPERM, unix.ENOSYS} // short runs alternate between these
	for i, call := range []struct {
		name string
		testkit.SyscallFilter
		// message is expected in the log. It must not be just the name, which other warnings print
		// as part of the temporary directory.
		message string
	}{
		{"io_setup", testkit.SyscallFilter{Call: unix.SYS_IO_SETUP}, "io_setup: "},
		{"io_submit", testkit.SyscallFilter{Call: unix.SYS_IO_SUBMIT}, "io_submit: "},
		{"io_getevents", testkit.SyscallFilter{Call: unix.SYS_IO_GETEVENTS}, "io_getevents: "},
		{"io_destroy", testkit.SyscallFilter{Call: unix.SYS_IO_DESTROY}, ""},
		{"fallocate", testkit.SyscallFilter{Call: unix.SYS_FALLOCATE}, "fallocate: "},
		{"fadvise64", testkit.SyscallFilter{Call: unix.SYS_FADVISE64}, ""},
		{"statfs", testkit.SyscallFilter{Call: unix.SYS_STATFS}, "failed to determine free disk space"},
		{"O_DIRECT", testkit.SyscallFilter{Call: unix.SYS_OPENAT, Arg: 2, Bits: unix.O_DIRECT}, "direct I/O (O_DIRECT)"},
		{"CLOCK_BOOTTIME", testkit.SyscallFilter{Call: unix.SYS_CLOCK_GETTIME, Bits: unix.CLOCK_BOOTTIME}, "denies access to CLOCK_BOOTTIME"},
	} {
		for _, errno := range harness.Pick([]syscall.Errno{errnos[i%2]}, errnos) {
			t.Run(call.name+"/"+unix.ErrnoName(errno), func(t *testing.T) {
				call.Errno = errno
				c := testkit.NewCluster(t, testkit.ClusterOptions{Size: 1, OnDisk: true, Path: testkit.WithSyscallFilter(t, testkit.Binary(t), call.SyscallFilter)})
				n := c.Nodes[0]
				waitWarnings := func(want int) { // the log is written asynchronously
					testkit.Eventually(t, harness.Timeout, "one warning per start", func() error {
						got := n.LogLines("level=WARN", call.message)
						return testkit.Check(call.message == "" || got == want, "%d warnings, want %d", got, want)
					})
				}
				n.Start()
				harness.DialMaster(t, c).MustDo(t, "SET", "k", "v")
				waitWarnings(1)
				n.Kill9()
				n.Start()
				if got := harness.DialMaster(t, c).MustDo(t, "GET", "k"); string(got.Text) != "v" {
					t.Errorf("value after restart = %v", got)
				}
				waitWarnings(2)
			})
		}
	}
}
