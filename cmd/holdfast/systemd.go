package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/config"
)

// A service of Type=notify sends its state to systemd in datagrams of lines NAME=value, see
// sd_notify(3).
const (
	socketVariable   = "NOTIFY_SOCKET"
	watchdogVariable = "WATCHDOG_USEC"
	watchdogOwner    = "WATCHDOG_PID"
)

const (
	// checkEvery is the time between two checks whether the node is ready.
	checkEvery = 100 * time.Millisecond
	// A slow start asks for extendBy more time every extendEvery.
	extendEvery = 5 * time.Second
	extendBy    = 30 * time.Second
	// openLimit is how long reading the data directory may take.
	openLimit = 15 * time.Minute
	// majorityLimit is how long a starting node waits for a majority. Then it counts as started
	// all the same, because the other nodes may be started only after this one.
	majorityLimit = 10 * time.Second
)

// instance is the running node as systemd sees it.
type instance interface {
	Ready(ctx context.Context) error
	Majority() bool
	Alive(within time.Duration) error
}

// systemd sends the state of the node to the service manager. A nil one sends nothing.
type systemd struct {
	conn     net.Conn
	log      *slog.Logger
	watchdog time.Duration // systemd restarts the process after this silence; 0 for never

	checkEvery, extendEvery, majorityLimit time.Duration
}

var errNoSystemd = errors.New("supervised is systemd, but " + socketVariable + " is not set: the service needs Type=notify")

// newSystemd connects to the socket that environ names, if supervised allows it. The node can run
// in spite of an error.
func newSystemd(environ []string, supervised string, log *slog.Logger) (*systemd, error) {
	path := lookup(environ, socketVariable)
	switch {
	case supervised == config.SupervisedNo:
		return nil, nil //nolint:nilnil // nil sends nothing
	case path == "" && supervised == config.SupervisedSystemd:
		return nil, errNoSystemd
	case path == "":
		return nil, nil //nolint:nilnil // nil sends nothing
	}
	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", socketVariable, err)
	}
	return &systemd{
		conn: conn, log: log, watchdog: watchdogOf(environ),
		checkEvery: checkEvery, extendEvery: extendEvery, majorityLimit: majorityLimit,
	}, nil
}

// watchdogOf returns the watchdog's timeout, 0 if there is none or if it watches another process.
func watchdogOf(environ []string) time.Duration {
	const longest = 1 << 50 // µs, more than anybody sets
	if owner := lookup(environ, watchdogOwner); owner != "" && owner != strconv.Itoa(os.Getpid()) {
		return 0
	}
	usec, err := strconv.ParseUint(lookup(environ, watchdogVariable), 10, 64)
	if err != nil || usec > longest {
		return 0
	}
	return time.Duration(usec) * time.Microsecond
}

// lookup returns the value of a variable, "" if it is not set.
func lookup(environ []string, name string) string {
	for _, entry := range environ {
		if value, ok := strings.CutPrefix(entry, name+"="); ok {
			return value
		}
	}
	return ""
}

// notify sends one datagram. The node can run without systemd, so an error is only logged.
func (s *systemd) notify(lines ...string) {
	if _, err := s.conn.Write([]byte(strings.Join(lines, "\n"))); err != nil {
		s.log.Debug("cannot notify systemd", "err", err)
	}
}

// opening asks for time to read the data directory.
func (s *systemd) opening() {
	if s != nil {
		s.extend(openLimit, "reads its data directory")
	}
}

// extend asks for more time to start.
func (s *systemd) extend(by time.Duration, status string) {
	s.notify("EXTEND_TIMEOUT_USEC="+strconv.FormatInt(by.Microseconds(), 10), "STATUS="+status)
}

// follow notifies systemd when the node is ready, and then regularly that it is alive, until ctx
// ends.
func (s *systemd) follow(ctx context.Context, n instance) {
	if s == nil {
		return
	}
	s.awaitReady(ctx, n)
	if s.watchdog == 0 {
		return
	}
	every := time.NewTicker(s.watchdog / 2) // as sd_watchdog_enabled(3) advises
	defer every.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-every.C:
		}
		if err := n.Alive(s.watchdog); err != nil {
			s.log.Error("the node does not respond: not notifying systemd's watchdog", "err", err)
			continue
		}
		s.notify("WATCHDOG=1")
	}
}

// awaitReady notifies systemd when the node is ready, or when it has waited long enough for a
// majority. Until then it asks for more time.
func (s *systemd) awaitReady(ctx context.Context, n instance) {
	check := time.NewTicker(s.checkEvery)
	defer check.Stop()
	extend := time.NewTicker(s.extendEvery)
	defer extend.Stop()
	limit := time.NewTimer(s.majorityLimit)
	defer limit.Stop()
	for {
		err := n.Ready(ctx)
		if err == nil {
			s.notify("READY=1", "STATUS=serves clients")
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-extend.C:
			s.extend(extendBy, "waits: "+err.Error())
		case <-limit.C:
			if !n.Majority() {
				s.notify("READY=1", "STATUS=waits for a majority of the nodes")
				return
			}
			limit.Reset(s.majorityLimit)
		case <-check.C:
		}
	}
}

// stopping notifies systemd that the node is stopping.
func (s *systemd) stopping() {
	if s != nil {
		s.notify("STOPPING=1")
	}
}

// close ends the connection.
func (s *systemd) close() {
	if s != nil {
		_ = s.conn.Close() // it buffers nothing
	}
}
