//go:build linux

package main

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast/holdfast/integration/bench/page"
	"github.com/holdfast/holdfast/internal/testkit"
)

// poolSize is the number of connections of the load generator.
const poolSize = 50

// offer generates open-loop load: commands become due at random instants, at the given mean rate
// per second, until more returns false for the time of the next one. A command waits for an idle
// connection, as in an application's pool, and its latency counts from the time at which it was
// due. A stall therefore shows in every command that it delays, which avoids coordinated omission.
//
// offer returns once every command has a reply. It must not be combined with begin and run.
func (l *load) offer(rate int, more func(due time.Duration) bool) (page.Latency, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	// By default, the kernel may delay a wakeup by 50 µs, which would count as latency.
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0)
	l.open, l.record, l.done, l.idle = true, true, 0, nil
	l.hist.Reset()
	for i := range l.conns {
		l.idle = append(l.idle, i)
	}
	random := rand.New(rand.NewPCG(1, uint64(rate))) //nolint:gosec // must be reproducible
	events := make([]unix.EpollEvent, len(l.conns))
	start := testkit.Now()
	for due, offering := start, true; offering || len(l.idle) < len(l.conns); {
		for offering && len(l.idle) > 0 && due <= testkit.Now() {
			if err := l.sendNext(l.idle[0], due); err != nil {
				return page.Latency{}, err
			}
			l.idle = l.idle[1:]
			due += time.Duration(random.ExpFloat64() * float64(time.Second) / float64(rate))
			offering = more(due - start)
		}
		timeout := stallTimeout
		if offering && len(l.idle) > 0 {
			timeout = min(max(due-testkit.Now(), 0), stallTimeout/2)
		}
		if err := l.poll(events, timeout); err != nil {
			return page.Latency{}, err
		}
	}
	return page.Latency{
		Offered: rate, Commands: l.done, Elapsed: (testkit.Now() - start).Microseconds(),
		P50: l.hist.ValueAtQuantile(50), P99: l.hist.ValueAtQuantile(99), Max: l.hist.Max(),
	}, nil
}

// poll waits up to timeout for events and handles them. It returns an error if there are none for
// stallTimeout.
func (l *load) poll(events []unix.EpollEvent, timeout time.Duration) error {
	limit := unix.NsecToTimespec(int64(timeout)) // the timeout of epoll_wait is in milliseconds
	n, err := unix.Ppoll([]unix.PollFd{{Fd: int32(l.epoll), Events: unix.POLLIN}}, &limit, nil)
	if n > 0 {
		n, err = unix.EpollWait(l.epoll, events, 0)
	} else if err == nil && timeout >= stallTimeout {
		return fmt.Errorf("no reply for %v", stallTimeout)
	}
	if err != nil && err != unix.EINTR {
		return err
	}
	now := testkit.Now()
	for _, e := range events[:max(n, 0)] {
		if err := l.serve(int(e.Fd), e.Events, now); err != nil {
			return err
		}
	}
	return nil
}

// offerFor is like offer but generates the commands that are due within d.
func (l *load) offerFor(rate int, d time.Duration) (page.Latency, error) {
	return l.offer(rate, func(due time.Duration) bool { return due < d })
}

// measureLatency measures the latency of GET and SET at increasing rates.
func measureLatency(o sectionOptions) (r page.Results, err error) {
	opts := o.load(cells([]string{"GET", "SET"}, []int{poolSize}, []int{1}))
	for _, name := range comparedNames() {
		err := withHost(o.progress, func(h *host) error {
			sys := start(h, name, opts)
			if err := fill(sys, opts); err != nil {
				return fmt.Errorf("fill: %w", err)
			}
			for _, c := range opts.cells {
				rows, err := sweep(h, sys, c, opts)
				if err != nil {
					return err
				}
				r.Latency = append(r.Latency, rows...)
			}
			return nil
		})
		if err != nil {
			return r, fmt.Errorf("%s: %w", name, err)
		}
	}
	return r, nil
}

// sweep offers increasing rates, up to the first one that the system falls far behind.
func sweep(h *host, sys system, c cell, opts options) (rows []page.Latency, err error) {
	o, _ := sys.op(c)
	l, err := newLoad(sys.addr, nil, o, c, opts)
	if err != nil {
		return nil, err
	}
	defer l.close()
	rates := []int{2000, 5000, 10_000, 20_000, 30_000, 45_000, 60_000, 90_000, 130_000, 200_000}
	if _, err := l.offerFor(rates[0], opts.warmup); err != nil {
		return nil, err
	}
	for _, rate := range rates {
		row, err := l.offerFor(rate, opts.duration)
		if err != nil {
			return nil, err
		}
		row.System, row.Command = label(sys.name), c.op
		rows = append(rows, row)
		h.Logf("%-24s %s at %6d/s: p99 %d µs", sys.name, c.op, rate, row.P99)
		if row.Elapsed > opts.duration.Microseconds()*5/4 {
			break
		}
	}
	return rows, nil
}
