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

// manager is systemd as a service sees it: a socket for notifications.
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
	// t.TempDir can exceed the length limit of a socket path.
	path := filepath.Join(os.TempDir(), "holdfast-"+rand.Text()[:8])
	t.Cleanup(func() { _ = os.Remove(path) })
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return &manager{t, conn, path}
}

// next returns the next notification, "" if there is none within limit.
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

// until reads notifications up to one that begins with want.
func (m *manager) until(want string) {
	m.t.Helper()
	var got []string
	for {
		text := m.next(20 * time.Second)
		if strings.HasPrefix(text, want) {
			return
		}
		if got = append(got, text); text == "" {
			m.t.Fatalf("got notices %q, want %s", got, want)
		}
	}
}

// A service of Type=notify notifies systemd when it reads its data, when it is ready, regularly for
// the watchdog, and when it stops.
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
		t.Errorf("it ended with %v", err)
	}
}

// fake is a node whose state the test sets.
type fake struct {
	mu              sync.Mutex
	ready, alive    error
	majority        bool
	asked, patience time.Duration
}

func (f *fake) set(change func(f *fake)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change(f)
}

func (f *fake) Ready(context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.ready
}

func (f *fake) HasQuorum() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.majority
}

func (f *fake) Alive(within time.Duration) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.asked = within
	return f.alive
}

// following sends the notifications of a fake node, with times of milliseconds instead of seconds.
func following(t *testing.T, f *fake, environ ...string) *manager {
	t.Helper()
	m := newManager(t)
	setenv(t, append(environ, "NOTIFY_SOCKET="+m.path)...)
	s, err := newSystemd(config.SupervisedAuto, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	m.until("EXTEND_TIMEOUT_USEC=900000000")
	s.checkEvery, s.extendEvery, s.majorityLimit = time.Millisecond, 10*time.Millisecond, 200*time.Millisecond
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.follow(ctx, f)
	}()
	t.Cleanup(func() {
		cancel()
		<-done
	})
	return m
}

// A node asks for more time while it catches up, and is ready when it serves, however long that
// takes.
func TestStartLastsUntilTheNodeServes(t *testing.T) {
	f := &fake{ready: errors.New("not yet"), majority: true}
	m := following(t, f)
	for range 30 { // longer than without a majority
		if text := m.next(20 * time.Second); text != "EXTEND_TIMEOUT_USEC=30000000\nSTATUS=waiting: not yet" {
			t.Fatalf("got %q", text)
		}
	}
	f.set(func(f *fake) { f.ready = nil })
	m.until("READY=1")
}

// Without a majority a node is ready after a while, because the other nodes may be started only
// after this one.
func TestStartEndsWithoutAMajority(t *testing.T) {
	m := following(t, &fake{ready: errors.New("not yet")})
	m.until("READY=1\nSTATUS=waiting for a quorum")
}

// The watchdog gets no notifications while a node is stuck, and gets them again when it recovers.
func TestWatchdogOfAStuckNode(t *testing.T) {
	f := &fake{}
	m := following(t, f, "WATCHDOG_USEC=20000", "WATCHDOG_PID="+strconv.Itoa(os.Getpid()))
	m.until("WATCHDOG=1")
	f.set(func(f *fake) { f.alive = errors.New("stuck") })
	for m.next(200*time.Millisecond) != "" { // those under way
	}
	f.set(func(f *fake) { f.alive = nil })
	m.until("WATCHDOG=1")
	if f.set(func(f *fake) { f.patience = f.asked }); f.patience != 20*time.Millisecond {
		t.Errorf("asked for %v", f.patience)
	}
}

// Notifications are sent depending on the directive supervised and the socket.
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
		s.follow(t.Context(), &fake{})
	}
}

// The watchdog's timeout is in microseconds. That of another process is ignored.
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
