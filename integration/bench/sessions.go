//go:build linux

package main

import (
	"flag"
	"fmt"
	"os"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/holdfast/holdfast/integration/bench/page"
	"github.com/holdfast/holdfast/integration/bench/sessions"
	"github.com/holdfast/holdfast/internal/testkit"
)

// minAnswered is the fraction of commands that must receive a reply. It is below 1 because writes
// that are in flight when the master is killed receive no reply.
const minAnswered = 0.999

// sessionOptions holds the flags of the sessions section.
type sessionOptions struct {
	load sessions.Options
	p99  time.Duration
}

func (o *sessionOptions) register(flags *flag.FlagSet) {
	flags.IntVar(&o.load.Sessions, "sessions", 50_000, "sessions: number of live sessions")
	flags.IntVar(&o.load.Connections, "clients", 200, "sessions: number of client connections")
	flags.IntVar(&o.load.Rate, "rate", 5000, "sessions: commands per second across all connections")
	flags.DurationVar(&o.load.TTL, "ttl", 30*time.Minute, "sessions: TTL, renewed by each SET or EXPIRE")
	flags.BoolVar(&o.load.Kill, "kill", true, "sessions: kill -9 the master 40% into the run")
	flags.StringVar((*string)(&o.load.Handover), "handover", string(sessions.HandoverTransfer), fmt.Sprint("sessions: how to replace the master 60% into the run, one of ", sessions.Handovers()))
	flags.Uint64Var(&o.load.Seed, "seed", 1, "sessions: random seed")
	flags.DurationVar(&o.p99, "p99", 10*time.Millisecond, "sessions: p99 latency limit for reads and writes, excluding the first second after a kill; 0 disables the check")
}

// measureSessions runs the session workload against a new three-node cluster and prints the report.
// The results include the checks that have failed.
func measureSessions(o options) (r page.Results, err error) {
	load := o.sessions.load
	load.Duration, load.Sessions, load.Progress = o.duration, o.scaled(load.Sessions), o.progress
	if info, err := os.Stderr.Stat(); err == nil {
		load.Live = info.Mode()&os.ModeCharDevice != 0
	}
	if err := load.Check(); err != nil {
		return r, err
	}
	err = withHost(o.progress, func(h *host) {
		report, err := sessions.Run(h.Context(), testkit.StartCluster(h, testkit.ClusterOptions{Path: o.binary, Args: o.args}), load)
		h.must(err)
		h.must(report.Write(o.progress))

		r.SessionFailures = report.Failures(sessions.Limits{P99: o.sessions.p99, Answered: minAnswered})
		report.Latencies(func(name string, l *hdrhistogram.Histogram) {
			micros := [...]int64{l.ValueAtQuantile(50), l.ValueAtQuantile(99), l.ValueAtQuantile(99.9), l.Max()}
			r.Sessions = append(r.Sessions, page.Percentiles{Name: name, Commands: l.TotalCount(), Micros: micros})
		})
	})
	return r, err
}
