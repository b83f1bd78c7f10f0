//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// An idle volume adds only its latency. After a burst, the IOPS or the bandwidth limit it.
func TestVolumeTiming(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		requests, bytes int
		want            time.Duration
	}{
		{10, 4096, time.Millisecond},
		{3000, 4096, 951 * time.Millisecond},
		{1000, 250_000, 1951 * time.Millisecond},
	} {
		var v volume
		var done time.Time
		now := time.Now()
		for range c.requests {
			done = v.enqueue(now, c.bytes)
		}

		if got := done.Sub(now).Round(10 * time.Microsecond); got != c.want {
			t.Errorf("%d requests of %d bytes take %v, want %v", c.requests, c.bytes, got, c.want)
		}
	}
}

// The preloaded TTLs let TOUCHAFTER skip the share of renewals that it skips in the long run.
func TestPreloadedAgesAreSteady(t *testing.T) {
	t.Parallel()
	const sessions = 10_000
	random := rand.New(rand.NewPCG(1, 1))

	for _, interval := range []time.Duration{10 * time.Second, 30 * time.Second, 50 * time.Second} {
		skippable := 0.0
		for range sessions {
			if steadyAge(random, interval) < touchAfter {
				skippable++
			}
		}

		// After a write, renewals are skipped until the session changes or touchAfter has passed.
		// In the second case, the next write follows one interval later on average.
		unchanged := math.Exp(-changeShare * float64(touchAfter) / float64(interval))
		intervals := (1 - unchanged) / changeShare
		want := intervals / (intervals + unchanged)
		if got := skippable / sessions; math.Abs(got-want) > 0.02 {
			t.Errorf("a click every %v: %.2f of the renewals can be skipped, want %.2f", interval, got, want)
		}
	}
}

// stalledSite serves no page until a number of views are waiting, and then ends the measurement.
type stalledSite struct {
	site
	missing atomic.Int64
	stop    func()
	stopped <-chan struct{}
}

func (s *stalledSite) view(user int, change bool) (read, write time.Duration, err error) {
	if s.missing.Add(-1) == 0 {
		s.stop()
	}
	<-s.stopped
	return s.site.view(user, change)
}

// Page views keep arriving during a stall. Each one is a sample, even if it fails, or finishes
// after the end of the measurement.
func TestEveryPageViewIsSampled(t *testing.T) {
	t.Parallel()
	addr := testkit.StartRedis(t).Addr()
	client := testkit.MustDial(t, addr)

	mustHost(t, func(h *host) {
		const users, views = 1000, 300
		pipe(h, addr, users/2, commandSite{}.save)

		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		s := &stalledSite{site: newCommandSite(h, addr, 0), stop: stop, stopped: ctx.Done()}
		s.missing.Store(views)
		got := visit(ctx, s, users, 10_000)

		stats := info(h, client, "everything")
		for command, want := range map[string]int{"get": len(got.views), "expire": got.renewals} {
			if line := stats["cmdstat_"+command]; !strings.HasPrefix(line, fmt.Sprintf("calls=%d,", want)) {
				t.Errorf("counted %d calls of %s, but the server reports %s", want, command, line)
			}
		}
		if len(got.views) < views || fmt.Sprint(got.failed) != stats["keyspace_misses"] {
			t.Errorf("got %d samples and %d failures, want at least %d and %s", len(got.views), got.failed, views, stats["keyspace_misses"])
		}
	})
}

func TestMultiplexerMatchesRepliesToCommands(t *testing.T) {
	t.Parallel()
	addr := testkit.StartRedis(t).Addr()

	mustHost(t, func(h *host) {
		m := newMultiplexer(connect(h, addr))
		var callers sync.WaitGroup
		for range 100 {
			callers.Go(func() {
				present, absent := m.do("PING"), m.do("GET", "missing")
				if present != nil || !errors.Is(absent, errNoSession) {
					t.Errorf("PING: %v; GET of a missing key: %v", present, absent)
				}
			})
		}
		callers.Wait()
	})
}
