//go:build linux

package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"time"

	"github.com/holdfast/holdfast/integration/bench/sessions"
	"github.com/holdfast/holdfast/internal/testkit"
)

// minAnswered is the fraction of commands that must receive a reply. It is below 1 because writes
// that are in flight when the master is killed receive no reply.
const minAnswered = 0.999

type sessionOptions struct {
	load   sessions.Options
	limits sessions.Limits
	args   []string // extra flags for the nodes
}

func parseSessions(args []string, progress *os.File) (sessionOptions, error) {
	o := sessionOptions{
		load:   sessions.Options{Progress: progress, Live: isTerminal(progress)},
		limits: sessions.Limits{Answered: minAnswered},
	}
	flags := flag.NewFlagSet("bench sessions", flag.ContinueOnError)
	flags.SetOutput(progress)
	flags.DurationVar(&o.load.Duration, "duration", 10*time.Minute, "duration of the load")
	flags.IntVar(&o.load.Sessions, "sessions", 50_000, "number of live sessions")
	flags.IntVar(&o.load.Connections, "connections", 200, "number of client connections")
	flags.IntVar(&o.load.Rate, "rate", 5000, "commands per second across all connections")
	flags.DurationVar(&o.load.TTL, "ttl", 30*time.Minute, "session TTL, renewed by each SET or EXPIRE")
	flags.BoolVar(&o.load.Kill, "kill", true, "kill -9 the master 40% into the run")
	handover := flags.String("handover", string(sessions.HandoverTransfer), "how to replace the master 60% into the run: "+handoverNames())
	flags.Uint64Var(&o.load.Seed, "seed", 1, "random seed")
	flags.DurationVar(&o.limits.P99, "p99", 10*time.Millisecond, "p99 latency limit for reads and writes, excluding the first second after a kill; 0 disables the check")
	extra := flags.String("args", "", "space-separated extra flags for the nodes")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	if flags.NArg() > 0 {
		return o, fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}
	o.load.Handover = sessions.Handover(*handover)
	o.args = strings.Fields(*extra)
	return o, o.load.Check()
}

func handoverNames() string {
	var names []string
	for _, h := range sessions.Handovers() {
		names = append(names, string(h))
	}
	return strings.Join(names, ", ")
}

// isTerminal reports whether file is a terminal, on which progress lines can be overwritten.
func isTerminal(file *os.File) bool {
	info, err := file.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}

// runSessions runs the session workload against a new three-node cluster and prints the report. It
// returns an error that lists the failed checks, if any.
func runSessions(opts sessionOptions, out io.Writer) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	host := newHost(opts.load.Progress)
	defer host.close()
	return host.guard(func() error {
		cluster := testkit.StartCluster(host, testkit.ClusterOptions{Args: opts.args})
		report, err := sessions.Run(ctx, cluster, opts.load)
		if err != nil {
			return err
		}
		if err := report.Write(out); err != nil {
			return err
		}
		if failures := report.Failures(opts.limits); len(failures) > 0 {
			return errors.New(strings.Join(failures, "\n"))
		}
		return nil
	})
}
