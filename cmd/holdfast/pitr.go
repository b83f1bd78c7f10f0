package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/node"
)

const pastUsage = `Usage:
  holdfast export [FILE] --until TIME [--dir DIR] [option …] > keys.resp
  holdfast restore --from DIR --at TIME --server HOST:PORT [option …]
  holdfast restore [FILE] --from DIR --at TIME --dir NEW [option …]

DIR is the data directory of a stopped node, a copy of it, or a place of backups. Nothing is changed
there. export writes the keys as they were at TIME as commands: redis-cli --pipe < keys.resp loads
them. restore writes those keys to a running cluster that were removed since TIME, or makes NEW the
data directory of a new cluster. All print what has removed keys since TIME. That can be logouts, too:
restore then writes nothing before --keep-removed says what is to be taken back.

  TIME                   an instant of cluster time, such as 2026-12-17T20:14:03Z
  --match PATTERN        only keys like this one, as for KEYS; may be repeated
  --keep-removed WHAT    keys that this command has removed since TIME stay removed: DEL, or DEL:app
                         for those of user app; may be repeated. "none" takes everything back
  --deadlines shift      add the time since TIME to all deadlines, so that sessions last as long as if it
                         had not passed; "keep" leaves them as they were [keep]
  --with-system          restore also takes users, settings and scripts from TIME, not the latest ones
  --with-present         to a running cluster: also keys that DIR still has at its end, for a copy that is
                         older than the mistake. Sessions that have ended since then come back, too
  --ignore-later         do not execute the log after TIME, in case a request in it crashes the
                         program. Deletions after TIME are then unknown. Not with --server
  --encryption-key-file  the key, if the files of the node are encrypted
  --identity FILE        the age key, if the backups are encrypted
  --cluster ID           the cluster, if there are backups of several

A running cluster is reached with:
`

// exportPast carries out "holdfast export". The report goes to the standard error output, because
// the keys go to the other one.
func (p program) exportPast(ctx context.Context, args []string) int {
	return p.past("export", args, "--until", func(cfg *config.Config, logger *slog.Logger, past node.Past, _ bool) (string, error) {
		past.Dir = cfg.Dir
		_, report, err := p.export(ctx, cfg, logger, past, p.stdout)
		return report, err
	}, p.stderr)
}

// restorePast carries out "holdfast restore".
func (p program) restorePast(ctx context.Context, args []string) int {
	if slices.ContainsFunc(args, func(arg string) bool { return arg == "--server" || strings.HasPrefix(arg, "--server=") }) {
		return p.restoreInto(ctx, args)
	}
	from, args := cutOption(args, "--from")
	return p.past("restore", args, "--at", func(cfg *config.Config, logger *slog.Logger, past node.Past, withSystem bool) (string, error) {
		if from == "" {
			return "", errors.New("--from must name the data directory of a stopped node, or a place of backups")
		}
		past.Dir = from
		return p.restore(ctx, cfg, logger, past, withSystem)
	}, p.stdout)
}

// past reads the options that both commands have, calls do, and prints its report. at is the name of
// the option with the time.
func (p program) past(name string, args []string, at string,
	do func(cfg *config.Config, logger *slog.Logger, past node.Past, withSystem bool) (string, error), reports io.Writer,
) int {
	if slices.Contains(args, "help") || slices.Contains(args, "--help") {
		fmt.Fprint(p.stdout, pastUsage, serverUsage)
		return exitOK
	}
	var past node.Past
	past.Match, args = cutOptions(args, "--match")
	past.Removed, args = cutOptions(args, "--keep-removed")
	past.Identity, args = cutOption(args, "--identity")
	past.Cluster, args = cutOption(args, "--cluster")
	when, args := cutOption(args, at)
	deadlines, args := cutOption(args, "--deadlines")
	var err error
	if past.At, err = time.Parse(time.RFC3339, when); err != nil {
		return p.wrongPast(name, at+wantsTime)
	}
	if past.Shift, err = shifts(deadlines); err != nil {
		return p.wrongPast(name, err.Error())
	}
	past.IgnoreLater, args = cutFlag(args, "--ignore-later")
	withSystem, args := cutFlag(args, "--with-system")
	return p.withConfig(args, func(cfg *config.Config) int {
		logger := p.warnings()
		yieldMemory()
		report, err := do(cfg, logger, past, withSystem)
		fmt.Fprint(reports, report)
		if err != nil {
			fmt.Fprintf(p.stderr, "holdfast: %s: %v\n", name, err)
			return exitFailed
		}
		return exitOK
	})
}

// shifts reads the value of --deadlines.
func shifts(word string) (bool, error) {
	switch word {
	case "", "keep":
		return false, nil
	case "shift":
		return true, nil
	}
	return false, errors.New("--deadlines is keep or shift")
}

const wantsTime = " needs a time such as 2026-12-17T20:14:03Z"

// wrongPast says what is wrong with the arguments.
func (p program) wrongPast(name, what string) int {
	fmt.Fprintf(p.stderr, "holdfast: %s: %s\nTry \"holdfast %s help\".\n", name, what, name)
	return exitUsage
}
