//go:build linux

// Package kernel is the operating system of a simulation. It provides hosts with clocks, processes,
// a TCP network and disks, all of which can fail. Programs use it through the standard library:
// net.Dialer reaches the simulated network, and files below a Disk's root are on that disk.
//
// Only one goroutine runs at a time, and it yields only when it blocks or acquires a mutex. The
// package therefore needs no locks. All of its functions must be called inside Run.
package kernel

import (
	"math/rand/v2"
	"net/netip"
	"time"
)

// Kernel holds the state of all hosts.
type Kernel struct {
	// Latency returns the one-way delay of a packet on a healthy link.
	Latency func() time.Duration
	// UserTimeouts emulates TCP_USER_TIMEOUT for the connections to the given ports, because a
	// program cannot set socket options on a simulated connection.
	UserTimeouts map[uint16]time.Duration

	processes []*Process // indexed by PID; PID 0 is the kernel itself
	hosts     map[netip.Addr]*Host
	links     map[[2]*Host]*Link
	disks     []*Disk
	files     map[int]*openFile // by descriptor
}

// Run starts a simulation and calls main, which must end the program instead of returning. The seed
// determines the scheduling and all values of math/rand and crypto/rand. If preempt is not 0, a
// goroutine also yields before acquiring a lock, with probability 1/preempt.
func Run(seed, preempt uint64, main func(k *Kernel)) {
	k := &Kernel{
		processes: []*Process{nil},
		hosts:     map[netip.Addr]*Host{},
		links:     map[[2]*Host]*Link{},
		files:     map[int]*openFile{},
	}
	k.boot(seed, preempt, func() { main(k) })
}

// Current returns the process of the calling goroutine, or nil if the caller is the kernel or the
// Go runtime.
func (k *Kernel) Current() *Process {
	if pid := currentPID(); pid != 0 {
		return k.processes[pid]
	}
	return nil
}

// as calls f as part of the given process.
func as(pid int, f func()) {
	defer enter(currentPID())
	enter(pid)
	f()
}

// later calls f after d, even if the calling process has been stopped or killed by then.
func later(d time.Duration, f func()) { as(0, func() { time.AfterFunc(d, f) }) }

// Host is a machine with one IP address.
type Host struct {
	Addr  netip.Addr
	Clock *Clock

	kernel    *Kernel
	off       bool
	processes []*Process // running or stopped
	listeners map[uint16]*listener
	lastPort  uint16 // the most recent ephemeral port
}

// NewHost adds a host to the network.
func (k *Kernel) NewHost(addr netip.Addr) *Host {
	h := &Host{Addr: addr, Clock: newClock(), kernel: k, listeners: map[uint16]*listener{}}
	k.hosts[addr] = h
	return h
}

// PowerOff kills all processes without closing their connections. The host drops all packets until
// the next call to Start. Call Disk.LosePower separately.
func (h *Host) PowerOff() {
	h.off = true
	for _, p := range h.processes {
		p.Kill()
	}
}

// Process is a group of goroutines that share sockets and open files.
type Process struct {
	pid   int
	host  *Host
	conns []*conn // open connections, oldest first
	done  chan struct{}
}

// Start boots the host if necessary and runs main in a new process. The process, including any
// goroutines that main leaves behind, lives until it is killed.
func (h *Host) Start(main func()) *Process {
	if h.off {
		h.off = false
		h.Clock.reboot()
	}
	k := h.kernel
	p := &Process{pid: len(k.processes), host: h, done: make(chan struct{})}
	k.processes, h.processes = append(k.processes, p), append(h.processes, p)
	as(p.pid, func() { go main() })
	return p
}

// Done returns a channel that is closed when the process is killed.
func (p *Process) Done() <-chan struct{} { return p.done }

func (p *Process) dead() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// Pause simulates SIGSTOP. The host keeps accepting connections and data for the process.
func (p *Process) Pause() { p.setState(stopped) }

// Resume simulates SIGCONT.
func (p *Process) Resume() { p.setState(running) }

func (p *Process) setState(state int) {
	if !p.dead() {
		setState(p.pid, state)
	}
}

// Kill simulates SIGKILL: the goroutines of the process never run again, not even their deferred
// calls, and its sockets and files are closed. A process must not kill itself.
func (p *Process) Kill() {
	if p.dead() {
		return
	}
	p.setState(killed)
	close(p.done)
	p.closeSockets()
	p.host.kernel.closeFiles(p)
}

// Clock holds the wall clock and the boot clock of a host. Both can drift, and the wall clock can
// jump. Go's timers always run at the true rate.
type Clock struct {
	since time.Time     // when the rate last changed
	rate  float64       // 1 for an accurate clock
	boot  time.Duration // the boot clock at that time
	wall  time.Time     // the wall clock at that time
}

func newClock() *Clock {
	c := &Clock{since: time.Now(), rate: 1, wall: time.Now()}
	c.reboot()
	return c
}

func (c *Clock) elapsed() time.Duration { return time.Duration(float64(time.Since(c.since)) * c.rate) }

func (c *Clock) reboot() {
	c.SetRate(c.rate)
	c.boot = time.Second + rand.N(time.Minute)
}

// SetRate makes the clocks advance by rate seconds per true second.
func (c *Clock) SetRate(rate float64) {
	d := c.elapsed()
	c.since, c.rate, c.boot, c.wall = time.Now(), rate, c.boot+d, c.wall.Add(d)
}

// SetWall sets the wall clock.
func (c *Clock) SetWall(t time.Time) { c.wall = t.Add(-c.elapsed()) }

// WallMilli implements clock.Clock.
func (c *Clock) WallMilli() int64 { return c.wall.Add(c.elapsed()).UnixMilli() }

// Boot implements clock.Clock.
func (c *Clock) Boot() time.Duration { return c.boot + c.elapsed() }

// Exact implements clock.Clock.
func (c *Clock) Exact() time.Duration { return c.Boot() }
