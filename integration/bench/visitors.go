//go:build linux

package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/holdfast/holdfast/integration/bench/page"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

const (
	sessionPrefix = "sess:"
	sessionBytes  = 1000
	sessionTTL    = 30 * time.Minute // as in the Express application
	changeShare   = 0.1              // of the page views, which change their session
	touchAfter    = time.Minute
	poolSize      = 200
)

// site is a web application whose users are logged in. It is safe for concurrent use.
type site interface {
	// key returns the key of a user's session.
	key(user int) string
	// view serves a page that either changes the user's session or renews it. It returns how long
	// the two commands took, or zeros if that is unknown.
	view(user int, change bool) (read, write time.Duration, err error)
}

// visits holds the samples of all page views of a measurement, including those that failed.
type visits struct {
	reads, writes, views []time.Duration
	renewals, failed     int
	firstError           error
}

// visit has random users view pages at random instants, at the given mean rate per second, until
// ctx is done. It then waits for the views in flight. A view does not wait for earlier ones, and
// its latency counts from the time at which it was due, which avoids coordinated omission.
func visit(ctx context.Context, s site, users, rate int) visits {
	var (
		mu       sync.Mutex
		all      visits
		inFlight sync.WaitGroup
	)

	random := newRandom()
	for due := time.Now(); ctx.Err() == nil; sleepUntil(due) {
		user, change := random.IntN(users), random.Float64() < changeShare
		start := due.Add(min(time.Since(due), 0)) // sleepUntil may return slightly early

		inFlight.Go(func() {
			read, write, err := s.view(user, change)
			took := time.Since(start)

			mu.Lock()
			defer mu.Unlock()
			all.reads = append(all.reads, read)
			all.writes = append(all.writes, write)
			all.views = append(all.views, took)
			if !change {
				all.renewals++
			}
			if err != nil {
				all.failed++
				all.firstError = cmp.Or(all.firstError, err)
			}
		})

		due = due.Add(randomPause(random, time.Second/time.Duration(rate)))
	}

	inFlight.Wait()
	return all
}

// newRandom returns a generator with a new seed. With a fixed seed, a measurement would visit the
// sessions that its warm-up has just renewed.
func newRandom() *rand.Rand {
	return rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())) //nolint:gosec // not a secret
}

// randomPause returns the time between two events of a Poisson process.
func randomPause(random *rand.Rand, mean time.Duration) time.Duration {
	return time.Duration(random.ExpFloat64() * float64(mean))
}

// steadyAge returns a random time since a session's last write, as it is distributed under
// TOUCHAFTER once the user has been clicking at the given mean interval for a long time.
func steadyAge(random *rand.Rand, interval time.Duration) time.Duration {
	const history = sessionTTL / 2 // spans many writes, but lets no session expire

	var written time.Duration
	for click := time.Duration(0); click < history; click += randomPause(random, interval) {
		if click-written >= touchAfter || random.Float64() < changeShare {
			written = click
		}
	}
	return history - written
}

func summarize(samples []time.Duration) page.Latency {
	micros := func(q float64) int64 { return harness.Quantile(samples, q).Microseconds() }
	return page.Latency{P50: micros(0.5), P99: micros(0.99), P999: micros(0.999), Max: micros(1)}
}

// commandSite sends the commands of express-session without running an application.
type commandSite struct {
	conns  chan *multiplexer
	shared bool // page views use a connection concurrently
}

// newCommandSite connects to addr until h is closed. It opens the given number of shared
// connections, or a pool if that number is 0.
func newCommandSite(h *host, addr string, shared int) commandSite {
	s := commandSite{conns: make(chan *multiplexer, cmp.Or(shared, poolSize)), shared: shared > 0}
	for range cap(s.conns) {
		s.conns <- newMultiplexer(connect(h, addr))
	}
	return s
}

func (commandSite) key(user int) string { return fmt.Sprintf("%s%012d", sessionPrefix, user) }

// save returns a command that stores a new value in a user's session.
func (s commandSite) save(user int) []string {
	raw := make([]byte, 0, sessionBytes)
	for random := newRandom(); len(raw) < sessionBytes/2; {
		raw = binary.LittleEndian.AppendUint64(raw, random.Uint64())
	}
	return []string{"SET", s.key(user), hex.EncodeToString(raw[:sessionBytes/2]), "EX", wholeSeconds(sessionTTL)}
}

func (s commandSite) view(user int, change bool) (read, write time.Duration, err error) {
	update := []string{"EXPIRE", s.key(user), wholeSeconds(sessionTTL)}
	if change {
		update = s.save(user)
	}

	c := <-s.conns
	if s.shared {
		s.conns <- c
	} else {
		defer func() { s.conns <- c }()
	}

	start := time.Now()
	readErr := c.do("GET", s.key(user))
	read = time.Since(start)
	writeErr := c.do(update...)
	return read, time.Since(start) - read, cmp.Or(readErr, writeErr)
}

func wholeSeconds(d time.Duration) string { return strconv.Itoa(int(d.Seconds())) }

// multiplexer sends each command at once, even if earlier ones are in flight on the connection, as
// ioredis, Lettuce and StackExchange.Redis do. It is safe for concurrent use.
type multiplexer struct {
	conn    net.Conn
	replies *testkit.Client // used by one caller at a time, in the order of their commands

	mu   sync.Mutex
	last chan struct{} // closed once the reply to the latest command has been read
}

func newMultiplexer(conn net.Conn) *multiplexer {
	m := &multiplexer{conn: conn, replies: testkit.NewClient(conn, stallTimeout), last: make(chan struct{})}
	close(m.last)
	return m
}

var errNoSession = errors.New("a session is missing")

// do executes a command. A null reply counts as an error.
func (m *multiplexer) do(args ...string) error {
	request := testkit.AppendCommand(nil, args...)
	done := make(chan struct{})
	defer close(done)

	m.mu.Lock()
	previous := m.last
	m.last = done
	_, err := m.conn.Write(request)
	m.mu.Unlock()

	<-previous
	if err != nil {
		return err
	}

	reply, err := m.replies.Read()
	if err != nil {
		_ = m.conn.Close() // a late reply would be taken for that of the next command
		return err
	}
	if reply.Null {
		return errNoSession
	}
	return reply.Err()
}

// connect opens a connection that lasts until h is closed.
func connect(h *host, addr string) net.Conn {
	conn, err := new(net.Dialer).DialContext(h.Context(), "tcp", addr)
	h.must(err)
	h.Cleanup(func() { _ = conn.Close() })
	return conn
}

// pipe streams n commands over one connection, like "redis-cli --pipe", and checks the replies.
func pipe(h *host, addr string, n int, command func(i int) []string) {
	var writer sync.WaitGroup
	defer writer.Wait()
	conn := connect(h, addr)
	defer conn.Close()

	// The writer ignores errors, because the reader then misses a reply.
	writer.Go(func() {
		out := bufio.NewWriterSize(conn, 64<<10)
		for i := range n {
			_, _ = out.Write(testkit.AppendCommand(out.AvailableBuffer(), command(i)...))
		}
		_ = out.Flush()
	})

	replies := testkit.NewClient(conn, time.Minute)
	for range n {
		reply, err := replies.Read()
		h.must(cmp.Or(err, reply.Err()))
	}
}
