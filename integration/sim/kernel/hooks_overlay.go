//go:build linux && simulation

package kernel

import (
	"net"
	"runtime"
	"syscall"
)

// This file compiles only against the standard library of package overlay.

const (
	running = runtime.SimRunning
	stopped = runtime.SimStopped
	killed  = runtime.SimKilled
)

func currentPID() int         { return runtime.SimProcess() }
func enter(pid int)           { runtime.SimEnter(pid) }
func setState(pid, state int) { runtime.SimSetState(pid, state) }

func (k *Kernel) boot(seed, preempt uint64, main func()) {
	net.Sim = sockets{k}
	s := &syscall.Sim
	s.Open, s.Close, s.Statfs = k.open, k.close, k.statfs
	s.Write, s.Truncate, s.Sync = k.write, k.truncate, k.sync
	runtime.SimRun(seed, preempt, main)
}
