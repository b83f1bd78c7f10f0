package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/ops/pitr"
)

// Exit codes.
const (
	exitOK     = 0
	exitFailed = 1 // the node ended with an error, or is not healthy
	exitUsage  = 2 // arguments or configuration are wrong
)

// program is the process as a value, so that tests can run it.
type program struct {
	args    []string // without the program's name
	environ []string
	version string
	stdin   io.Reader
	stdout  io.Writer
	stderr  io.Writer
	// serve runs a node until ctx ends or the node fails, and returns the error.
	serve func(ctx context.Context, cfg *config.Config, logger *slog.Logger, version string) error
	// recover makes a node a cluster of its own if accept is the id of that cluster. The report
	// says what it has found or done.
	recover func(cfg *config.Config, logger *slog.Logger, accept string) (report string, err error)
	// rekey makes the files of a node as cfg says. oldKeyFile has their present key.
	rekey func(cfg *config.Config, logger *slog.Logger, oldKeyFile string) (report string, err error)
	// export writes the keys of a past state to a writer, and restore makes a data directory of it.
	export  func(ctx context.Context, cfg *config.Config, logger *slog.Logger, p pitr.Target, to io.Writer) (keys int64, report string, err error)
	restore func(ctx context.Context, cfg *config.Config, logger *slog.Logger, p pitr.Target, withSystem bool) (report string, err error)
}

// warnings is where subcommands log what is wrong.
func (p program) warnings() *slog.Logger {
	return slog.New(slog.NewTextHandler(p.stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

// runServer runs a node in the foreground or, with daemonize, in the background.
func (p program) runServer(ctx context.Context, args []string) error {
	cfg, err := p.loadConfig(args)
	if err != nil {
		return err
	}
	if p.leaves(cfg) {
		return exitError(p.background(ctx, cfg.LogFile))
	}
	return exitError(p.node(ctx, cfg))
}

// node serves until ctx ends.
func (p program) node(ctx context.Context, cfg *config.Config) int {
	logger, done, err := newLogger(cfg, p.stderr)
	if err != nil {
		fmt.Fprintf(p.stderr, "holdfast: logfile: %v\n", err)
		return exitUsage
	}
	defer done()
	logger.Info("starting", "version", p.version, "dir", cfg.Dir,
		"port", ports(cfg.Port, cfg.TLS.Port), "sentinel-port", ports(cfg.SentinelPort, cfg.SentinelTLS.Port))
	for _, warning := range cfg.Warnings {
		logger.Warn(warning)
	}
	logUnused(logger, cfg.Unused)
	if err := p.serve(ctx, cfg, logger, p.version); err != nil {
		logger.Error("stopped", "err", err)
		return exitFailed
	}
	logger.Info("stopped")
	return exitOK
}

// logUnused lists the directives that are accepted and change nothing, with the reasons.
func logUnused(logger *slog.Logger, list []config.Unused) {
	for _, u := range list {
		names := strings.Join(u.Names, " ")
		if u.NotYet {
			logger.Warn("directives without an effect yet: "+u.Reason, "directives", names)
			continue
		}
		logger.Info("directives without an effect: "+u.Reason, "directives", names)
	}
}
