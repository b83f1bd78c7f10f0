//go:build linux

package main

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast/holdfast/integration/bench/page"
)

// plan is a list of measurements, in which those of the same workload are adjacent.
type plan struct {
	options
	jobs []job
}

// add adds a measurement of w for each of the named systems that is available and that the flags
// select. The earlier build is measured whenever the current one is.
func (p *plan) add(w page.Workload, names ...string) {
	if !p.selected("commands", w.Command) || !p.selected("pipelines", w.Pipeline) || !p.selected("connections", w.Connections) ||
		!p.selected("delays", time.Duration(w.Delay)*time.Microsecond) {
		return
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !p.selected("systems", name) })
	if slices.Contains(names, holdfast) {
		names = append([]string{before}, names...)
	}
	for _, name := range names {
		if s := p.system(name); s.Path != "" {
			p.jobs = append(p.jobs, job{System: s, Workload: w, Keys: p.scaled(100_000), Warmup: p.warmup, Duration: p.duration})
		}
	}
}

// measure takes every measurement once per round. The rounds run in alternating directions, so that
// a drift in the machine's speed favors no system. A cross-check runs only in the middle round.
func (p *plan) measure() ([]page.Load, error) {
	if len(p.jobs) == 0 {
		return nil, errors.New("the flags select no measurement")
	}
	loads, order := make([]page.Load, len(p.jobs)), make([]int, len(p.jobs))
	for i, j := range p.jobs {
		loads[i], order[i] = page.Load{System: j.System.Label, Workload: j.Workload}, i
	}
	for round := range p.rounds {
		for _, i := range order {
			j := p.jobs[i]
			if j.System.CrossCheck && round != p.rounds/2 {
				continue
			}
			what := fmt.Sprintf("round %d  %-32v %-32s", round+1, j.Workload, j.System.Label)
			if err := p.take(&j); err != nil {
				// The round is not repeated, because that would hide the failure.
				fmt.Fprintf(p.progress, "%s %v\n", what, err)
				loads[i].Problem = err.Error()
				continue
			}
			fmt.Fprintf(p.progress, "%s %8d/s  p50 %6d µs  p99 %6d µs\n", what, j.Result.PerSecond, j.Result.P50, j.Result.P99)
			loads[i].Rounds = append(loads[i].Rounds, j.Result)
		}
		slices.Reverse(order)
	}
	return loads, nil
}

func (p *plan) take(j *job) error {
	if j.Delay > 0 {
		return sandbox(p.progress, task{Job: j})
	}
	return withHost(p.progress, j.run)
}

// measureThroughput measures every command in a closed loop.
func measureThroughput(o options) (r page.Results, err error) {
	if o.save && o.system(valkey).Path == "" {
		return r, errors.New(`valkey-server is not on the PATH; run "make install-oracles" and set HOLDFAST_FULL=1`)
	}
	p := plan{options: o}
	for _, name := range commandNames() {
		for _, pipeline := range []int{1, 16} {
			systems := []string{holdfast, redis, rewrites, valkey}
			switch name {
			case "SET":
				systems = []string{holdfastCheck, holdfast, redis, redisCheck, durable, rewrites, valkey}
			case "GET": // reads cause no rewrites
				systems = []string{holdfastCheck, holdfast, redis, redisCheck, valkey}
			case "ZADD":
				systems = append([]string{withStandby}, systems...)
			}
			p.add(page.Workload{Command: name, Connections: page.Connections, Pipeline: pipeline}, systems...)
		}
	}
	r.Throughput, err = p.measure()
	return r, err
}

// measureLatency measures Holdfast's maximum write rate, and then the latency in an open loop, at
// a moderate rate and at half of the maximum.
func measureLatency(o options) (r page.Results, err error) {
	const moderate = 5000
	workload := func(command string, rate int) page.Workload {
		return page.Workload{Command: command, Connections: page.Connections, Pipeline: 1, Offered: rate}
	}
	p := plan{options: o}
	p.add(workload("SET", 0), holdfast)
	r.Latency, err = p.measure()
	if err != nil || slices.ContainsFunc(r.Latency, func(l page.Load) bool { return len(l.Rounds) == 0 }) {
		return r, err
	}
	p.jobs = nil
	p.add(workload("GET", moderate), holdfast, redis)
	p.add(workload("SET", moderate), holdfast, redis, durable)
	for _, most := range r.Latency { // one for each build
		p.add(workload("SET", page.Half(most.PerSecond())), holdfast, redis)
	}
	open, err := p.measure()
	r.Latency = append(r.Latency, open...)
	return r, err
}

// measureNetwork measures SET and GET with latency between the nodes.
func measureNetwork(o options) (r page.Results, err error) {
	p := plan{options: o}
	for _, delay := range []int64{500, 2000} {
		for _, shape := range [][2]int{{1, 1}, {page.Connections, 1}, {page.Connections, 16}} {
			p.add(page.Workload{Command: "SET", Connections: shape[0], Pipeline: shape[1], Delay: delay}, holdfast, durable, redis)
			p.add(page.Workload{Command: "GET", Connections: shape[0], Pipeline: shape[1], Delay: delay}, holdfast, quorum, redis)
		}
	}
	r.Network, err = p.measure()
	return r, err
}
