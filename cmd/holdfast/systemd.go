package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/holdfast/holdfast/internal/config"
)

// socketVariable is set by systemd for services of Type=notify; see sd_notify(3).
const socketVariable = "NOTIFY_SOCKET"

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
	HasQuorum() bool
	Alive(within time.Duration) error
}

// systemd sends the state of the node to the service manager. A nil one sends nothing.
type systemd struct {
	log      *slog.Logger
	watchdog time.Duration // systemd restarts the process after this silence; 0 for never

	checkEvery, extendEvery, majorityLimit time.Duration
}

var errNoSystemd = errors.New("supervised is systemd, but " + socketVariable + " is not set: the service needs Type=notify")

// newSystemd returns a notifier if the supervised directive and the environment call for one, and
// requests time to load the data directory. Errors are not fatal to the node.
func newSystemd(supervised string, log *slog.Logger) (*systemd, error) {
	if supervised == config.SupervisedNo {
		return nil, nil //nolint:nilnil // a nil notifier does nothing
	}
	sent, err := daemon.SdNotify(false, extendTimeout(openLimit, "loading the data directory"))
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s: %w", socketVariable, err)
	case !sent && supervised == config.SupervisedSystemd:
		return nil, errNoSystemd
	case !sent:
		return nil, nil //nolint:nilnil // a nil notifier does nothing
	}
	watchdog, _ := daemon.SdWatchdogEnabled(false) // invalid variables disable the watchdog
	return &systemd{
		log: log, watchdog: max(watchdog, 0),
		checkEvery: checkEvery, extendEvery: extendEvery, majorityLimit: majorityLimit,
	}, nil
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
func (s *systemd) notify(state string) {
	if _, err := daemon.SdNotify(false, state); err != nil {
		s.log.Debug("cannot notify systemd", "err", err)
	}
}

// extendTimeout returns the notification that extends systemd's startup timeout.
func extendTimeout(by time.Duration, status string) string {
	return fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d\nSTATUS=%s", by.Microseconds(), status)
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
		s.notify(daemon.SdNotifyWatchdog)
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
			s.notify(daemon.SdNotifyReady + "\nSTATUS=serving clients")
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-extend.C:
			s.notify(extendTimeout(extendBy, "waiting: "+err.Error()))
		case <-limit.C:
			if !n.HasQuorum() {
				s.notify(daemon.SdNotifyReady + "\nSTATUS=waiting for a quorum")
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
		s.notify(daemon.SdNotifyStopping)
	}
}
