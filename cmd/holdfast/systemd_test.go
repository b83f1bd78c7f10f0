package main

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/config"
)

// manager is a fake systemd notification socket.
type manager struct {
	t    *testing.T
	conn *net.UnixConn
	path string
}

// setenv sets the systemd variables to the given NAME=value entries and clears the others.
func setenv(t *testing.T, entries ...string) {
	t.Helper()
	for _, name := range []string{"NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"} {
		t.Setenv(name, lookup(entries, name))
	}
}

func newManager(t *testing.T) *manager {
	t.Helper()
	// A path under t.TempDir can exceed the length limit for socket paths.
	path := filepath.Join(os.TempDir(), "holdfast-"+rand.Text()[:8])
	t.Cleanup(func() { _ = os.Remove(path) })
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return &manager{t, conn, path}
}

// next returns the next notification, or "" if none arrives within limit.
func (m *manager) next(limit time.Duration) string {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), limit)
	defer cancel()
	_ = m.conn.SetReadDeadline(time.Time{})
	stop := context.AfterFunc(ctx, func() { _ = m.conn.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()
	buf := make([]byte, 4096)
	n, err := m.conn.Read(buf)
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		m.t.Error(err)
	}
	return string(buf[:n])
}

// until reads notifications until it finds one with the given prefix.
func (m *manager) until(want string) {
	m.t.Helper()
	var got []string
	for {
		text := m.next(20 * time.Second)
		if strings.HasPrefix(text, want) {
			return
		}
		if got = append(got, text); text == "" {
			m.t.Fatalf("got notifications %q, want %s", got, want)
		}
	}
}

// A Type=notify service reports loading, readiness, watchdog pings and shutdown.
func TestSystemdIsNotified(t *testing.T) {
	m := newManager(t)
	cmd := exec.CommandContext(t.Context(), os.Args[0], "--dir", t.TempDir(), "--port", "0", "--sentinel-port", "0", "--metrics-port", "0")
	cmd.Env = append(os.Environ(), asProgram+"=1", "NOTIFY_SOCKET="+m.path, "WATCHDOG_USEC=200000")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	m.until("EXTEND_TIMEOUT_USEC=900000000\nSTATUS=loading the data directory")
	m.until("READY=1\nSTATUS=")
	for range 3 {
		m.until("WATCHDOG=1")
	}
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Error(err)
	}
	m.until("STOPPING=1")
	if err := cmd.Wait(); err != nil {
		t.Errorf("the node exited with %v", err)
	}
}

// fakeNode is an instance whose state the test controls.
type fakeNode struct {
	mu           sync.Mutex
	ready, alive error
	majority     bool
	timeout, got time.Duration
}

func (f *fakeNode) set(change func(f *fakeNode)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change(f)
}

func (f *fakeNode) Ready(context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.ready
}

func (f *fakeNode) AwaitsPeers(context.Context) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.majority
}

func (f *fakeNode) Alive(within time.Duration) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.timeout = within
	return f.alive
}

// startMonitor monitors a fake node, with intervals shortened to milliseconds.
func startMonitor(t *testing.T, f *fakeNode, environ ...string) *manager {
	t.Helper()
	m := newManager(t)
	setenv(t, append(environ, "NOTIFY_SOCKET="+m.path)...)
	s, err := newSystemd(config.SupervisedAuto, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	m.until("EXTEND_TIMEOUT_USEC=900000000")
	s.checkEvery, s.extendEvery, s.quorumTimeout = time.Millisecond, 10*time.Millisecond, 200*time.Millisecond
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.monitor(ctx, f)
	}()
	t.Cleanup(func() {
		cancel()
		<-done
	})
	return m
}

// A node that is catching up keeps extending the startup timeout until it is ready.
func TestStartupExtendsUntilReady(t *testing.T) {
	f := &fakeNode{ready: errors.New("not yet"), majority: true}
	m := startMonitor(t, f)
	for range 30 { // longer than the quorum timeout
		if text := m.next(20 * time.Second); text != "EXTEND_TIMEOUT_USEC=30000000\nSTATUS=waiting: not yet" {
			t.Fatalf("got %q", text)
		}
	}
	f.set(func(f *fakeNode) { f.ready = nil })
	m.until("READY=1")
}

// Without a quorum, a node eventually reports readiness, because the other nodes may be waiting for
// it to start.
func TestStartupCompletesWithoutQuorum(t *testing.T) {
	m := startMonitor(t, &fakeNode{ready: errors.New("not yet")})
	m.until("READY=1\nSTATUS=waiting for a quorum")
}

// Watchdog pings stop while the node is stuck and resume when it recovers.
func TestWatchdogStopsWhileNodeIsStuck(t *testing.T) {
	f := &fakeNode{}
	m := startMonitor(t, f, "WATCHDOG_USEC=20000", "WATCHDOG_PID="+strconv.Itoa(os.Getpid()))
	m.until("WATCHDOG=1")
	f.set(func(f *fakeNode) { f.alive = errors.New("stuck") })
	for m.next(200*time.Millisecond) != "" { // drain pings in flight
	}
	f.set(func(f *fakeNode) { f.alive = nil })
	m.until("WATCHDOG=1")
	if f.set(func(f *fakeNode) { f.got = f.timeout }); f.got != 20*time.Millisecond {
		t.Errorf("Alive was called with %v", f.got)
	}
}

// Whether notifications are sent depends on the supervised directive and NOTIFY_SOCKET.
func TestSupervised(t *testing.T) {
	m := newManager(t)
	here, nowhere := "NOTIFY_SOCKET="+m.path, "NOTIFY_SOCKET="+filepath.Join(t.TempDir(), "none")
	for _, c := range []struct {
		environ, supervised string
		sends               bool
		err                 string
	}{
		{"", config.SupervisedAuto, false, ""},
		{"", config.SupervisedNo, false, ""},
		{"", config.SupervisedSystemd, false, "NOTIFY_SOCKET is not set"},
		{here, config.SupervisedAuto, true, ""},
		{here, config.SupervisedSystemd, true, ""},
		{here, config.SupervisedNo, false, ""},
		{nowhere, config.SupervisedAuto, false, "NOTIFY_SOCKET: "},
	} {
		setenv(t, c.environ)
		s, err := newSystemd(c.supervised, slog.New(slog.DiscardHandler))
		if (s != nil) != c.sends || (err != nil) != (c.err != "") || err != nil && !strings.Contains(err.Error(), c.err) {
			t.Errorf("%+v: got %v, %v", c, s, err)
		}
		s.stopping() // a nil notifier does nothing
		s.monitor(t.Context(), &fakeNode{})
	}
}

// WATCHDOG_USEC is in microseconds and is ignored if WATCHDOG_PID names another process.
func TestWatchdogVariables(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"WATCHDOG_USEC=30000000":                30 * time.Second,
		"WATCHDOG_USEC=30000000 WATCHDOG_PID=1": 0,
		"WATCHDOG_USEC=0":                       0,
		"WATCHDOG_USEC=x":                       0,
		"WATCHDOG_USEC=18446744073709551615":    0,
		"":                                      0,
	} {
		setenv(t, append(strings.Fields(text), "NOTIFY_SOCKET="+newManager(t).path)...)
		s, err := newSystemd(config.SupervisedAuto, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		if got := s.watchdog; got != want {
			t.Errorf("%s: got %v, want %v", text, got, want)
		}
	}
}
