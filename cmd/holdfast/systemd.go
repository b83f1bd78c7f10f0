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
	"github.com/holdfast/holdfast/internal/sys/wake"
)

// socketVariable is set by systemd for services of Type=notify; see sd_notify(3).
const socketVariable = "NOTIFY_SOCKET"

const (
	// checkEvery is the interval at which readiness is polled.
	checkEvery = 100 * time.Millisecond
	// During a slow start, the startup timeout is extended by extendBy at intervals of extendEvery.
	extendEvery = 5 * time.Second
	extendBy    = 30 * time.Second
	// openTimeout is the time allowed for loading the data directory.
	openTimeout = 15 * time.Minute
	// quorumTimeout is how long a starting node waits for peers that are not running. It then
	// completes its startup anyway, because a script may be starting the nodes one after another.
	quorumTimeout = 10 * time.Second
)

// instance is the part of a node that the systemd notifier monitors.
type instance interface {
	Ready(ctx context.Context) error
	AwaitsPeers(ctx context.Context) bool
	Alive(within time.Duration) error
}

// systemd reports a node's state to the service manager. A nil *systemd does nothing.
type systemd struct {
	log      *slog.Logger
	watchdog time.Duration // WatchdogSec of the service; 0 if disabled

	checkEvery, extendEvery, quorumTimeout time.Duration
}

var errNoSystemd = errors.New(`"supervised systemd" is configured, but ` + socketVariable + " is not set; set Type=notify in the systemd unit file")

// newSystemd returns a notifier, or nil if the process is not supervised by systemd. It extends the
// startup timeout to allow for loading the data directory. Errors are not fatal to the node.
func newSystemd(supervised string, log *slog.Logger) (*systemd, error) {
	if supervised == config.SupervisedNo {
		return nil, nil //nolint:nilnil // a nil notifier does nothing
	}
	sent, err := daemon.SdNotify(false, extendTimeout(openTimeout, "loading the data directory"))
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
		checkEvery: checkEvery, extendEvery: extendEvery, quorumTimeout: quorumTimeout,
	}, nil
}

// lookup returns the value of an environment variable, or "" if it is unset.
func lookup(environ []string, name string) string {
	for _, entry := range environ {
		if value, ok := strings.CutPrefix(entry, name+"="); ok {
			return value
		}
	}
	return ""
}

// notify sends a state update. Errors are only logged, because the node can run without systemd.
func (s *systemd) notify(state string) {
	if _, err := daemon.SdNotify(false, state); err != nil {
		s.log.Debug("cannot notify systemd", "err", err)
	}
}

// extendTimeout returns the notification that extends systemd's startup timeout.
func extendTimeout(by time.Duration, status string) string {
	return fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d\nSTATUS=%s", by.Microseconds(), status)
}

// monitor reports readiness and then pings the watchdog until ctx is done.
func (s *systemd) monitor(ctx context.Context, n instance) {
	if s == nil {
		return
	}
	s.awaitReady(ctx, n)
	if s.watchdog == 0 {
		return
	}
	every := time.NewTicker(s.watchdog / 2) // as sd_watchdog_enabled(3) recommends
	defer every.Stop()
	for wake.Wait(ctx, every.C) {
		if err := n.Alive(s.watchdog); err != nil {
			s.log.Error("node is unresponsive; skipping systemd watchdog ping", "err", err)
			continue
		}
		s.notify(daemon.SdNotifyWatchdog)
	}
}

// awaitReady notifies systemd of readiness once the node is ready or cannot become ready until
// other nodes are started. Until then, it keeps extending the startup timeout.
func (s *systemd) awaitReady(ctx context.Context, n instance) {
	check := time.NewTicker(s.checkEvery)
	defer check.Stop()
	extend := time.NewTicker(s.extendEvery)
	defer extend.Stop()
	limit := time.NewTimer(s.quorumTimeout)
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
			if n.AwaitsPeers(ctx) {
				s.notify(daemon.SdNotifyReady + "\nSTATUS=waiting for a quorum")
				return
			}
			limit.Reset(s.quorumTimeout)
		case <-check.C:
		}
	}
}

func (s *systemd) stopping() {
	if s != nil {
		s.notify(daemon.SdNotifyStopping)
	}
}
