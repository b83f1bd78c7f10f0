package sessions

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// Handover selects how the master is replaced 60% into the run.
type Handover string

// Handover modes.
const (
	HandoverNone Handover = "none" // keep the master
	HandoverKill Handover = "kill" // a second kill -9 instead of a handover
	HandoverTerm Handover = "term" // SIGTERM, then restart the node
	// HandoverTransfer sends RAFT TRANSFER. The run fails if the server does not support it.
	HandoverTransfer Handover = "transfer"
)

// Handovers returns all handover modes.
func Handovers() []Handover {
	return []Handover{HandoverNone, HandoverKill, HandoverTerm, HandoverTransfer}
}

func (h Handover) check() error {
	if slices.Contains(Handovers(), h) {
		return nil
	}
	return fmt.Errorf("unknown handover mode %q (valid: %v)", h, Handovers())
}

const (
	// The times of the events, as fractions of the run.
	snapshotAt = 0.2
	killAt     = 0.4
	handoverAt = 0.6
	// maxDowntime is the longest time that a killed node stays down. In short runs, the downtime is
	// a tenth of the run.
	maxDowntime = 10 * time.Second
	// exitTimeout is how long a node may take to exit after SIGTERM.
	exitTimeout = 20 * time.Second
	// queryTimeout is the timeout for a single query to a node.
	queryTimeout = 2 * time.Second
	// transferTimeout is the timeout for a single RAFT TRANSFER, and also how long to keep retrying
	// it.
	transferTimeout = 10 * time.Second
	// snapshotTimeout is how long a node may take to write a snapshot.
	snapshotTimeout = time.Minute
	// queryAttempts is the number of attempts for a query that receives no reply.
	queryAttempts = 5
)

type faults struct {
	cluster *testkit.Cluster
	col     *collector
	opts    Options
}

// runFaults takes the snapshots and injects each fault at its scheduled time, and returns after the
// last one. It starts no new fault once ctx is done.
func runFaults(ctx context.Context, c *testkit.Cluster, col *collector, o Options) error {
	f := &faults{cluster: c, col: col, opts: o}
	if err := f.waitUntil(ctx, snapshotAt); err != nil {
		return err
	}
	if err := f.snapshot(); err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}
	if o.Kill {
		if err := f.waitUntil(ctx, killAt); err != nil {
			return err
		}
		if err := f.kill(ctx); err != nil {
			return fmt.Errorf("kill: %w", err)
		}
	}
	if o.Handover == HandoverNone {
		return nil
	}
	if err := f.waitUntil(ctx, handoverAt); err != nil {
		return err
	}
	if err := f.waitForReplicas(ctx); err != nil {
		return fmt.Errorf("handover: cluster did not recover in time: %w", err)
	}
	var err error
	switch o.Handover {
	case HandoverKill:
		err = f.kill(ctx)
	case HandoverTerm:
		err = f.terminate(ctx)
	default:
		err = f.transfer(ctx)
	}
	if err != nil {
		return fmt.Errorf("handover: %w", err)
	}
	return nil
}

// waitUntil waits until the given fraction of the run has elapsed. It returns an error if ctx is
// done first.
func (f *faults) waitUntil(ctx context.Context, fraction float64) error {
	at := f.col.start + time.Duration(fraction*float64(f.opts.Duration))
	testkit.Pause(ctx, at-testkit.Now())
	return ctx.Err()
}

// master returns the node that reports itself as master, waiting at most until the end of the run.
func (f *faults) master(ctx context.Context) (*testkit.Node, error) {
	ctx, cancel := f.untilEnd(ctx)
	defer cancel()
	var node *testkit.Node
	err := testkit.Poll(ctx, func() error {
		i, err := f.cluster.FindMaster()
		if err == nil {
			node = f.cluster.Nodes[i]
		}
		return err
	})
	return node, err
}

// untilEnd returns a child of ctx that expires at the end of the run.
func (f *faults) untilEnd(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, f.col.start+f.opts.Duration-testkit.Now())
}

// waitForReplicas waits until all replicas are connected to the master.
func (f *faults) waitForReplicas(ctx context.Context) error {
	ctx, cancel := f.untilEnd(ctx)
	defer cancel()
	return testkit.Poll(ctx, func() error {
		node, err := f.master(ctx)
		if err != nil {
			return err
		}
		info, err := query(node.Addr(), queryTimeout, "INFO", "replication")
		if err != nil {
			return err
		}
		want := fmt.Sprint(len(f.cluster.Nodes) - 1)
		got := testkit.ParseInfo(string(info.Text))["connected_slaves"]
		return testkit.Check(got == want, "%s of %s replicas are connected", got, want)
	})
}

// snapshot takes a snapshot on each node in turn, because a run may be too short to trigger one.
func (f *faults) snapshot() error {
	for _, node := range f.cluster.Nodes {
		f.col.begin("snapshot on "+node.ID, routine, testkit.Now())
		if _, err := query(node.Addr(), snapshotTimeout, "SAVE"); err != nil {
			return err
		}
	}
	return nil
}

// kill kills the master and restarts it after a delay.
func (f *faults) kill(ctx context.Context) error {
	node, err := f.master(ctx)
	if err != nil {
		return err
	}
	f.col.begin("kill -9 of the master, "+node.ID, killed, testkit.Now())
	node.Kill9()
	testkit.Pause(ctx, min(maxDowntime, f.opts.Duration/10))
	return f.restart(node)
}

func (f *faults) restart(node *testkit.Node) error {
	f.col.begin(node.ID+" restarted", routine, testkit.Now())
	return node.TryStart()
}

// terminate stops the master with SIGTERM and restarts it.
func (f *faults) terminate(ctx context.Context) error {
	node, err := f.master(ctx)
	if err != nil {
		return err
	}
	f.col.begin("SIGTERM to the master, "+node.ID, handover, testkit.Now())
	node.Signal(syscall.SIGTERM)
	ctx, cancel := context.WithTimeout(ctx, exitTimeout)
	defer cancel()
	err = testkit.Poll(ctx, func() error { return testkit.Check(!node.Running(), "%s is still running", node.ID) })
	if err != nil {
		return err
	}
	return f.restart(node)
}

// transfer requests a handover and lets the master choose its successor.
func (f *faults) transfer(ctx context.Context) error {
	node, err := f.master(ctx)
	if err != nil {
		return err
	}
	f.col.begin("RAFT TRANSFER on the master, "+node.ID, handover, testkit.Now())
	limited, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	return testkit.Poll(limited, func() error {
		node, err := f.master(ctx)
		if err != nil {
			return err
		}
		_, err = query(node.Addr(), transferTimeout, "RAFT", "TRANSFER")
		return err
	})
}

// checkTransferSupport returns an error unless the server at addr supports RAFT TRANSFER.
func checkTransferSupport(addr string) error {
	var r testkit.Reply
	var err error
	for range queryAttempts {
		r, err = query(addr, queryTimeout, "COMMAND", "INFO", "raft|transfer")
		if replyErr := testkit.ReplyError(""); err == nil || errors.As(err, &replyErr) {
			break
		}
	}
	if err != nil {
		return err
	}
	if len(r.Elems) == 1 && len(r.Elems[0].Elems) > 0 && strings.EqualFold(string(r.Elems[0].Elems[0].Text), "raft|transfer") {
		return nil
	}
	return errors.New("server does not support RAFT TRANSFER; choose another handover mode")
}

// query sends one command over a new connection.
func query(addr string, timeout time.Duration, args ...string) (testkit.Reply, error) {
	client, err := testkit.Dial(addr, timeout)
	if err != nil {
		return testkit.Reply{}, err
	}
	defer client.Close()
	return client.Do(args...)
}
