//go:build linux

package main

import (
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// result holds the statistics of one measurement.
type result struct {
	system string
	cell
	perSecond float64       // commands per second
	p50, p99  time.Duration // latency from sending a pipeline to its last reply
	cpu       float64       // CPU seconds per 100,000 commands, summed over all server processes
	masterCPU float64       // like cpu, for the master alone
	problem   error         // why the measurement is not comparable, if it is not
}

// fill writes every key once so that reads never miss, and adds every key to the large collections.
func fill(sys system, opts options) error {
	client, err := testkit.Dial(sys.addr, 30*time.Second)
	if err != nil {
		return err
	}
	defer client.Close()
	// Load the script only if it is needed, because older releases do not support scripts.
	if opts.measures("EVALSHA") {
		if _, err := client.Do("SCRIPT", "LOAD", release); err != nil {
			return err
		}
	}
	const batchSize = 1000
	value := strings.Repeat("v", opts.size)
	hashes := opts.measures("HSET") || opts.measures("HGETALL")
	for first := 0; first < opts.keys; first += batchSize {
		var batch [][]string
		zadd, sadd := []string{"ZADD", largeSortedSet}, []string{"SADD", largeSet}
		for i := first; i < min(first+batchSize, opts.keys); i++ {
			batch = append(batch, opts.fillCommand(keyName(i), value))
			if hashes {
				batch = append(batch, hashCommand("hash:"+keyName(i), value))
			}
			zadd, sadd = append(zadd, randomScore(), keyName(i)), append(sadd, keyName(i))
		}
		if opts.measures("ZADD") {
			batch = append(batch, zadd)
		}
		if opts.measures(saddLarge) {
			batch = append(batch, sadd)
		}
		if err := send(client, batch); err != nil {
			return err
		}
	}
	for _, s := range opts.streams {
		err = errors.Join(err, s.fill(client, value))
	}
	return err
}

func (o options) fillCommand(key, value string) []string {
	if o.measures(newSession) {
		return saveCommand(key, value)
	}
	return []string{"SET", key, value}
}

// measures reports whether any cell has the named command.
func (o options) measures(op string) bool {
	return slices.ContainsFunc(o.cells, func(c cell) bool { return c.op == op })
}

// send executes a pipeline, and returns an error if any of its commands fails.
func send(client *testkit.Client, batch [][]string) error {
	replies, err := client.Pipeline(batch...)
	if err != nil {
		return err
	}
	for _, r := range replies {
		if err := r.Err(); err != nil {
			return err
		}
	}
	return nil
}

// hashCommand returns an HSET command that stores a session as a hash.
func hashCommand(key, value string) []string {
	cmd := []string{"HSET", key}
	for f := range hashFields {
		cmd = append(cmd, "field"+strconv.Itoa(f), value[:len(value)/hashFields])
	}
	return cmd
}

// measure runs one workload against sys.
func measure(sys system, o op, c cell, opts options) (result, error) {
	l, err := sys.load(o, c, opts)
	if err != nil {
		return result{}, err
	}
	defer l.close()
	return l.sample(sys, c, opts)
}

// load connects a load generator to the system and sends the first batch on each connection.
func (sys system) load(o op, c cell, opts options) (*load, error) {
	addr, tlsConfig := sys.addr, (*tls.Config)(nil)
	if sys.tls != nil {
		addr, tlsConfig = sys.tls.addr, sys.tls.tls
	}
	l, err := newLoad(addr, tlsConfig, o, c, opts)
	if err != nil {
		return nil, err
	}
	if err := l.begin(); err != nil {
		l.close()
		return nil, err
	}
	return l, nil
}

// sample warms up sys and takes one measurement. Between samples, each connection is idle and has
// one pipeline's replies waiting to be read.
func (l *load) sample(sys system, c cell, opts options) (result, error) {
	if err := l.run(opts.warmup, false); err != nil {
		return result{}, err
	}
	before, masterBefore, err := sys.cpuSeconds()
	if err != nil {
		return result{}, err
	}
	l.done = 0
	l.hist.Reset()
	start := testkit.Now()
	if err := l.run(opts.duration, true); err != nil {
		return result{}, err
	}
	took := (testkit.Now() - start).Seconds()
	after, masterAfter, err := sys.cpuSeconds()
	if err != nil {
		return result{}, err
	}
	if l.done == 0 {
		return result{}, fmt.Errorf("no commands completed")
	}
	const unit = 100_000
	return result{
		system: sys.name, cell: c,
		perSecond: float64(l.done) / took,
		p50:       time.Duration(l.hist.ValueAtQuantile(50)) * time.Microsecond,
		p99:       time.Duration(l.hist.ValueAtQuantile(99)) * time.Microsecond,
		cpu:       (after - before) / float64(l.done) * unit,
		masterCPU: (masterAfter - masterBefore) / float64(l.done) * unit,
	}, nil
}

// cpuSeconds returns the CPU time used so far by all of the system's processes and by its master.
func (sys system) cpuSeconds() (all, master float64, err error) {
	for _, pid := range sys.pids {
		t, err := testkit.CPUSeconds(pid)
		if err != nil {
			return 0, 0, err
		}
		all += t
		if pid == sys.master {
			master = t
		}
	}
	return all, master, nil
}
