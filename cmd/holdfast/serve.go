package main

import (
	"context"
	"errors"
	"log/slog"
	"sync"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/node"
)

// serving runs a node and keeps systemd informed, if the environment names its socket.
type serving struct {
	environ []string
	started bool // the process that has started this one was told
}

// run runs a node until ctx ends or the node fails, and returns the error. A node that REPLICAOF
// takes into another cluster is opened again.
func (s serving) run(ctx context.Context, cfg *config.Config, log *slog.Logger, version string) error {
	for {
		err := s.open(ctx, cfg, log, version)
		again, ok := errors.AsType[*node.RestartError](err)
		if !ok {
			return err
		}
		cfg, s.started = again.Directives, true
	}
}

// open opens a node and runs it until it ends.
func (s serving) open(ctx context.Context, cfg *config.Config, log *slog.Logger, version string) error {
	if err := forbidDumps(); err != nil {
		log.Warn("a crash could write passwords and tokens to the disk", "err", err)
	}
	manager, err := newSystemd(cfg.Supervised, log)
	if err != nil {
		log.Warn("systemd gets no notifications", "err", err)
	}
	opened := node.Config{Directives: cfg, Log: log, Version: version, OwnsProcess: true}
	if manager != nil {
		opened.Supervisor = config.SupervisedSystemd
	}
	n, err := node.Open(opened) //nolint:contextcheck // opening ends by itself
	if err != nil {
		return err
	}
	defer writePid(cfg.PidFile, log)()
	if !s.started {
		if err := hasStarted(s.environ); err != nil {
			log.Warn("the node stays connected to its terminal", "err", err)
		}
	}
	follow, stop := context.WithCancel(ctx)
	var followed sync.WaitGroup
	followed.Go(func() { manager.follow(follow, n) })
	select {
	case <-ctx.Done():
		manager.stopping()
	case <-n.Done():
	}
	stop()
	err = n.Close()
	followed.Wait()
	return err
}
