package testkit

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// KillWithParent sets cmd.SysProcAttr so that the command is killed if the test process dies.
func KillWithParent(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}

// withNamespaces configures cmd to run in new network and mount namespaces and to die with the test
// process.
func withNamespaces(cmd *exec.Cmd) *exec.Cmd {
	KillWithParent(cmd)
	attr := cmd.SysProcAttr
	attr.Unshareflags = syscall.CLONE_NEWNET | syscall.CLONE_NEWNS
	if uid := os.Geteuid(); uid != 0 {
		attr.Cloneflags = syscall.CLONE_NEWUSER
		attr.UidMappings = []syscall.SysProcIDMap{{HostID: uid, Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}}
	}
	return cmd
}

// unshareHostname makes cmd run in a new UTS namespace. cmd.SysProcAttr must not be nil.
func unshareHostname(cmd *exec.Cmd) { cmd.SysProcAttr.Cloneflags = syscall.CLONE_NEWUTS }

// unshareNetwork moves the calling thread into a new network namespace.
func unshareNetwork() error { return unix.Unshare(unix.CLONE_NEWNET) }

// enterNetwork moves the calling thread into the network namespace that fd refers to.
func enterNetwork(fd int) error { return unix.Setns(fd, unix.CLONE_NEWNET) }

// tmpfsFree returns the number of free bytes in dir, or 0 if dir is not on a tmpfs.
func tmpfsFree(dir string) int64 {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil || st.Type != unix.TMPFS_MAGIC {
		return 0
	}
	return int64(st.Bavail) * st.Bsize
}

// CPUSeconds returns the user and system CPU time consumed by a process. It returns an error if the
// process has exited.
func CPUSeconds(pid int) (float64, error) {
	const scheduler = 2 // clock ID encoding of clock_getcpuclockid(3)
	var used unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|scheduler), &used); err != nil {
		return 0, fmt.Errorf("CPU time of process %d: %w", pid, err)
	}
	return time.Duration(used.Nano()).Seconds(), nil
}

// ResidentBytes returns the current resident set size of a process.
func ResidentBytes(pid int) (int64, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	if err != nil {
		return 0, err
	}
	var size, resident int64 // in pages; see proc(5)
	_, err = fmt.Sscan(string(text), &size, &resident)
	return resident * int64(os.Getpagesize()), err
}
