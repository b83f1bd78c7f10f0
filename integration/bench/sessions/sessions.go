// Package sessions runs a session store workload against a Holdfast cluster while injecting faults.
// It tracks which writes were acknowledged and which are in doubt, and measures each command's
// latency from its scheduled send time. It is intended only for tests and benchmarks.
//
// Every session has a single writer, so each reply can be checked exactly: a read must return the
// last acknowledged version, a session must exist until it expires, and a deleted or expired
// session must not reappear.
package sessions

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

const (
	// drainTimeout is the grace period for sending overdue commands after the scheduled end of the
	// run.
	drainTimeout = 30 * time.Second
	// masterTimeout is how long to wait for a master before and after the load.
	masterTimeout = 30 * time.Second
)

// Options configures the workload. All counts, rates and durations must be positive.
type Options struct {
	Sessions    int           // number of live sessions
	Connections int           // number of connections; each owns a share of the sessions
	Rate        int           // commands per second across all connections
	Duration    time.Duration // length of the run; faults are injected at 40% and 60%
	TTL         time.Duration // session TTL in whole seconds; renewed by each SET or EXPIRE
	Kill        bool          // kill the master 40% into the run
	Handover    Handover      // how to replace the master 60% into the run
	Seed        uint64        // random seed
	Progress    io.Writer     // receives one status line per second
	// Live is set if Progress is a terminal, in which case each line overwrites the previous one.
	Live bool
}

// Check returns an error if the options are invalid.
func (o Options) Check() error {
	switch {
	case o.Sessions < 1 || o.Connections < 1 || o.Rate < 1 || o.Duration <= 0:
		return errors.New("sessions, connections, rate and duration must be positive")
	case o.Sessions < o.Connections:
		return fmt.Errorf("%d sessions are too few for %d connections", o.Sessions, o.Connections)
	case o.TTL < time.Second || o.TTL%time.Second != 0:
		return fmt.Errorf("TTL %v is not a positive whole number of seconds", o.TTL)
	}
	return o.Handover.check()
}

// Run populates the cluster with sessions, runs the workload, and then verifies that no
// acknowledged write was lost. All nodes must be up. An error means that the run could not be
// completed as configured; misbehavior of the cluster is recorded in the report.
func Run(ctx context.Context, c *testkit.Cluster, o Options) (*Report, error) {
	if err := o.Check(); err != nil {
		return nil, err
	}
	addr, err := findMaster(ctx, c)
	if err != nil {
		return nil, err
	}
	if o.Handover == HandoverTransfer {
		if err := checkTransferSupport(addr); err != nil {
			return nil, err
		}
	}
	all := newModels(o)
	find := func() (string, error) {
		i, err := c.FindMaster()
		if err != nil {
			return "", err
		}
		return c.Nodes[i].Addr(), nil
	}
	fmt.Fprintf(o.Progress, "creating %d sessions\n", o.Sessions)
	if err := fill(ctx, find, all); err != nil {
		return nil, fmt.Errorf("fill: %w", err)
	}
	col, err := load(ctx, c, all, o)
	if err != nil {
		return nil, err
	}
	fmt.Fprintln(o.Progress, "verifying sessions")
	if err := verify(ctx, find, all); err != nil {
		return nil, fmt.Errorf("verify: %w", err)
	}
	return newReport(o, col, all), nil
}

// load runs one worker per model and injects the faults concurrently.
func load(parent context.Context, c *testkit.Cluster, all []*model, o Options) (*collector, error) {
	workers, err := newWorkers(parent, c.Sentinels(), all, o)
	if err != nil {
		return nil, err
	}
	col := newCollector(testkit.Now(), o)
	ctx, cancel := context.WithTimeout(parent, o.Duration+drainTimeout)
	defer cancel()
	var busy, background sync.WaitGroup
	for _, w := range workers {
		busy.Go(func() { w.run(ctx, col) })
	}
	var fault error
	background.Go(func() { fault = runFaults(ctx, c, col, o) })
	idle, stop := context.WithCancel(ctx)
	background.Go(func() { showProgress(idle, col, o) })
	busy.Wait()
	stop()
	background.Wait()
	col.end(testkit.Now())
	if err := parent.Err(); err != nil {
		return nil, err
	}
	return col, fault
}

// findMaster waits for a node to report itself as master and returns its address.
func findMaster(ctx context.Context, c *testkit.Cluster) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, masterTimeout)
	defer cancel()
	var addr string
	err := testkit.Poll(ctx, func() error {
		i, err := c.FindMaster()
		if err == nil {
			addr = c.Nodes[i].Addr()
		}
		return err
	})
	return addr, err
}

// fillers is the number of connections that populate the cluster.
const fillers = 8

// fill creates all sessions before the load starts.
func fill(ctx context.Context, find func() (string, error), all []*model) error {
	todo := make(chan *model)
	errs := make(chan error, fillers)
	var wait sync.WaitGroup
	for range fillers {
		wait.Go(func() {
			if err := fillSome(ctx, find, todo); err != nil {
				errs <- err
			}
		})
	}
	var err error
	for _, b := range all {
		select {
		case todo <- b:
			continue
		case err = <-errs:
		case <-ctx.Done():
			err = ctx.Err()
		}
		break
	}
	close(todo)
	wait.Wait()
	close(errs)
	for late := range errs {
		err = errors.Join(err, late)
	}
	return err
}

// fillSome creates the sessions of each model that it receives from todo.
func fillSome(ctx context.Context, find func() (string, error), todo <-chan *model) error {
	l := &batchClient{find: find}
	defer l.close()
	for b := range todo {
		for b.vacant() > 0 {
			batch := make([]command, min(b.vacant(), batchSize))
			for i := range batch {
				batch[i] = b.login()
			}
			if err := l.send(ctx, batch); err != nil {
				return err
			}
		}
	}
	return nil
}

// verify checks all models against the data on the master.
func verify(ctx context.Context, find func() (string, error), all []*model) error {
	l := &batchClient{find: find}
	defer l.close()
	for _, b := range all {
		checks := b.checks()
		for len(checks) > 0 {
			n := min(len(checks), batchSize)
			if err := l.send(ctx, checks[:n]); err != nil {
				return err
			}
			checks = checks[n:]
		}
	}
	return nil
}
