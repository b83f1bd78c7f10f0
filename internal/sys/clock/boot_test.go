package clock

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// machine simulates a machine's three clocks and, like the kernel, updates them atomically.
type machine struct {
	mu               sync.Mutex
	wall, mono, boot time.Duration
	calls            atomic.Int64 // system calls for CLOCK_BOOTTIME
}

func newMachine() (*machine, *bootClock) {
	m := &machine{wall: 1_800_000_000 * time.Second, boot: time.Hour}
	return m, &bootClock{exact: m.exact, cheap: m.cheap}
}

func (m *machine) exact() time.Duration {
	m.calls.Add(1)
	return m.now()
}

func (m *machine) now() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.boot
}

func (m *machine) cheap() (wall, mono time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.wall, m.mono
}

// pass simulates time spent awake, time spent suspended, and a wall clock step.
func (m *machine) pass(awake, suspended, set time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mono += awake
	m.boot += awake + suspended
	m.wall += awake + suspended + set
}

// Property: P4. The first reading after a suspend includes the time spent suspended, even if the
// wall clock was also stepped. Other readings need no system call.
func TestBootClockDetectsSuspendImmediately(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		name                  string
		awake, suspended, set time.Duration
		calls                 int64
	}{
		{"awake", 10 * ms, 0, 0, 0},
		{"suspended briefly", 0, ms, 0, 1},
		{"suspended for a day", ms, 24 * time.Hour, 0, 1},
		{"the wall clock is set forward", ms, 0, time.Hour, 1},
		{"the wall clock is set back", ms, 0, -time.Hour, 1},
		{"suspended, and the wall clock is set back further", ms, time.Hour, -2 * time.Hour, 1},
		{"suspended, and the wall clock is set back by slightly less", ms, time.Hour, ms - time.Hour, 1},
		{"awake for a long time", time.Minute, 0, 0, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			m, b := newMachine()
			b.now()
			m.calls.Store(0)
			m.pass(c.awake, c.suspended, c.set)
			for range 3 {
				if got, want := b.now(), m.now(); got != want {
					t.Errorf("%v, want %v", got, want)
				}
			}
			if got := m.calls.Load(); got != c.calls {
				t.Errorf("%d system calls, want %d", got, c.calls)
			}
		})
	}
}

// Property: P4. If a backward wall clock step exactly cancels a suspend, the next periodic check
// detects the suspend.
func TestBootClockRechecksPeriodically(t *testing.T) {
	m, b := newMachine()
	b.now()
	m.pass(0, time.Hour, -time.Hour)
	m.pass(recheck+1, 0, 0)
	if got, want := b.now(), m.now(); got != want {
		t.Errorf("%v, want %v", got, want)
	}
}

// If a measurement is preempted, the clock may lag, so the next reading triggers another
// measurement.
func TestBootClockRetriesInterruptedMeasurement(t *testing.T) {
	m, b := newMachine()
	b.exact = func() time.Duration {
		boot := m.exact()
		if m.calls.Load() == 1 {
			m.pass(time.Second, 0, 0)
		}
		return boot
	}
	late := m.now()
	if got := b.now(); got != late {
		t.Errorf("%v, want the stale reading %v", got, late)
	}
	if got, want := b.now(), m.now(); got != want {
		t.Errorf("%v, want %v", got, want)
	}
}

// Property: P4. Under concurrent suspends and wall clock steps, readings never decrease, and each
// is within 2*tolerance of the true time at some point during the call.
func TestBootClockConcurrentReads(t *testing.T) {
	m, b := newMachine()
	var end atomic.Bool
	var reads atomic.Int64
	var readers sync.WaitGroup
	for range 4 {
		readers.Go(func() {
			for last := time.Duration(0); !end.Load(); reads.Add(1) {
				from := max(last, m.now()-2*tolerance)
				last = b.now()
				if to := m.now(); last < from || last > to {
					t.Errorf("%v, want %v to %v", last, from, to)
					return
				}
			}
		})
	}
	rnd := rand.New(rand.NewPCG(1, 0)) // testkit imports this package
	for i := range 100_000 {
		switch {
		case i%500 == 0:
			m.pass(0, time.Duration(1+rnd.Int64N(int64(time.Second))), 0)
		case i%700 == 0:
			m.pass(0, 0, time.Duration(1+i%3)*time.Hour-2*time.Hour)
		default:
			m.pass(time.Duration(rnd.Int64N(int64(tolerance/4))), 0, 0)
		}
	}
	end.Store(true)
	readers.Wait()
	t.Logf("%d system calls for %d readings", m.calls.Load(), reads.Load())
}

// The real Boot clock stays within 2*tolerance of Exact.
func TestBootTracksExact(t *testing.T) {
	for range 10_000 {
		from := System{}.Exact()
		got := System{}.Boot()
		if to := (System{}).Exact(); got < from-2*tolerance || got > to {
			t.Fatalf("%v, want %v to %v", got, from, to)
		}
	}
}

func BenchmarkBoot(b *testing.B) {
	for name, read := range map[string]func() time.Duration{"cheap": System{}.Boot, "exact": System{}.Exact} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				read()
			}
		})
	}
}
