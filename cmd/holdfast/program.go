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
	exitFailed = 1 // the command failed, or the node is unhealthy
	exitUsage  = 2 // invalid arguments or configuration
)

// program holds the process's inputs, outputs and dependencies, so that tests can replace them.
type program struct {
	args    []string // os.Args[1:]
	environ []string
	version string
	// installDir contains the installed config and secrets files. It is "" if there are none.
	installDir string
	stdin      io.Reader
	stdout     io.Writer
	stderr     io.Writer
	// serve runs a node until ctx is done or the node fails.
	serve func(ctx context.Context, cfg *config.Config, logger *slog.Logger, version string) error
	// recover turns a node into a single-node cluster. The accept argument must match the node's
	// cluster ID.
	recover func(cfg *config.Config, logger *slog.Logger, accept string) (report string, err error)
	// rekey re-encrypts a node's files from the key in oldKeyFile to the one in cfg.
	rekey func(cfg *config.Config, logger *slog.Logger, oldKeyFile string) (report string, err error)
	// export writes out the keys as of a point in time; restore writes them to a new data
	// directory or a running cluster.
	export  func(ctx context.Context, cfg *config.Config, logger *slog.Logger, p pitr.Target, to io.Writer) (keys int64, report string, err error)
	restore func(ctx context.Context, cfg *config.Config, logger *slog.Logger, p pitr.Target, withSystem bool) (report string, err error)
}

// warningLogger returns the logger for subcommands, which prints only warnings and errors.
func (p program) warningLogger() *slog.Logger {
	return slog.New(slog.NewTextHandler(p.stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

// runServer runs a node, in the background if the daemonize directive is set.
func (p program) runServer(ctx context.Context, args []string) error {
	cfg, err := p.loadConfig(args)
	if err != nil {
		return err
	}
	if p.shouldDaemonize(cfg) {
		return exitError(p.daemonize(ctx, cfg.LogFile))
	}
	return exitError(p.runForeground(ctx, cfg))
}

// runForeground runs a node until ctx is done and returns the exit code.
func (p program) runForeground(ctx context.Context, cfg *config.Config) int {
	logger, done, err := newLogger(cfg, p.stderr)
	if err != nil {
		fmt.Fprintf(p.stderr, "holdfast: logfile: %v\n", err)
		return exitUsage
	}
	defer done()
	logger.Info("starting", "version", p.version, "dir", cfg.DataDir(),
		"port", formatPorts(cfg.Port, cfg.TLS.Port), "sentinel-port", formatPorts(cfg.SentinelPort, cfg.SentinelTLS.Port))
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

func logUnused(logger *slog.Logger, list []config.Unused) {
	for _, u := range list {
		names := strings.Join(u.Names, " ")
		if u.Unimplemented {
			logger.Warn("ignoring unimplemented directives: "+u.Reason, "directives", names)
			continue
		}
		logger.Info("ignoring directives that have no effect: "+u.Reason, "directives", names)
	}
}
