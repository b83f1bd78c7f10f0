package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"runtime"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/node"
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
	export  func(ctx context.Context, cfg *config.Config, logger *slog.Logger, p node.Past, to io.Writer) (keys int64, report string, err error)
	restore func(ctx context.Context, cfg *config.Config, logger *slog.Logger, p node.Past, withSystem bool) (report string, err error)
}

// warnings is where subcommands log what is wrong.
func (p program) warnings() *slog.Logger {
	return slog.New(slog.NewTextHandler(p.stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

// subcommands are what the first argument can name. Each gets the arguments behind its name and
// returns the exit code.
var subcommands = map[string]func(p program, ctx context.Context, args []string) int{
	"version":     program.printVersion,
	"help":        program.help,
	"healthcheck": program.healthcheck,
	"status":      program.status,
	"runbook":     program.runbook,
	"recover": func(p program, _ context.Context, args []string) int {
		return p.repair("recover", args, "--accept-loss", p.recover)
	},
	"rekey": func(p program, _ context.Context, args []string) int {
		return p.repair("rekey", args, "--old-key", p.rekey)
	},
	"export":       program.exportPast,
	"restore":      program.restorePast,
	"backup":       program.backups,
	"certs":        func(p program, _ context.Context, args []string) int { return p.certs(args) },
	"import":       program.importing,
	"standby":      program.standby,
	"check-config": func(p program, _ context.Context, args []string) int { return p.checkConfig(args) },
}

// aliases are the flags that other programs have for a subcommand.
var aliases = map[string]string{"--version": "version", "-v": "version", "--help": "help", "-h": "help"}

// run does what the arguments say and returns the exit code.
func (p program) run(ctx context.Context) int {
	if len(p.args) > 0 {
		word := p.args[0]
		if do, ok := subcommands[cmp.Or(aliases[word], word)]; ok {
			return do(p, ctx, p.args[1:])
		}
		if meant := mistyped(word); meant != "" {
			fmt.Fprintf(p.stderr, "holdfast: there is no command or file '%s'; did you mean '%s'?\n", word, meant)
			return exitUsage
		}
	}
	return p.withConfig(p.args, func(cfg *config.Config) int {
		if p.leaves(cfg) {
			return p.background(ctx, cfg.LogFile)
		}
		return p.node(ctx, cfg)
	})
}

// mistyped is the subcommand that is meant by the first argument, "" if that is a flag or a file, or
// resembles none.
func mistyped(word string) string {
	if _, err := os.Stat(word); err == nil || strings.HasPrefix(word, "-") || strings.ContainsAny(word, "./") {
		return ""
	}
	return config.Nearest(word, maps.Keys(subcommands))
}

func (p program) printVersion(context.Context, []string) int {
	fmt.Fprintf(p.stdout, "holdfast %s (%s, %s/%s)\n", p.version, runtime.Version(), runtime.GOOS, runtime.GOARCH)
	return exitOK
}

func (p program) help(context.Context, []string) int {
	usage(p.stdout)
	return exitOK
}

// asksForHelp reports whether one of the arguments of a subcommand that has no help of its own is --help.
func asksForHelp(args []string) bool {
	return slices.ContainsFunc(args, func(word string) bool { return aliases[word] == "help" })
}

// withConfig reads the configuration and calls use with it, or reports what is wrong with it.
func (p program) withConfig(args []string, use func(cfg *config.Config) int) int {
	if asksForHelp(args) {
		usage(p.stdout)
		return exitOK
	}
	src, err := p.sources(args)
	if err == nil {
		var cfg *config.Config
		if cfg, err = config.Load(src); err == nil {
			return use(cfg)
		}
	}
	fmt.Fprintf(p.stderr, "holdfast: %v\nTry \"holdfast help\".\n", err)
	return exitUsage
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
