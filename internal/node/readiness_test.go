package node

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/bootstrap"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/ha/mastership"
	"github.com/holdfast/holdfast/internal/testkit"
)

// stalledFSM applies no entries, and reads only half of a snapshot, until resumed is closed.
type stalledFSM struct {
	raft.FSM
	resumed chan struct{}
}

func (f stalledFSM) Apply(l *raft.Log) any {
	<-f.resumed
	return f.FSM.Apply(l)
}

func (f stalledFSM) Restore(r io.ReadCloser) error {
	file := r.(raft.ReadCloserWrapper).WrappedReadCloser().(snapshotFile)
	return f.FSM.Restore(stalledSnapshot{file, &io.LimitedReader{R: file, N: (file.Size() + 1) / 2}, f.resumed})
}

type snapshotFile interface {
	io.ReadCloser
	Size() int64
}

type stalledSnapshot struct {
	snapshotFile
	firstHalf *io.LimitedReader
	resumed   chan struct{}
}

func (s stalledSnapshot) Read(p []byte) (int, error) {
	if s.firstHalf.N > 0 {
		return s.firstHalf.Read(p)
	}
	<-s.resumed
	return s.snapshotFile.Read(p)
}

// restartStalled restarts the node with a state machine that blocks until resume is called.
func (m *member) restartStalled() (resume func()) {
	m.tb.Helper()
	m.halt()

	resumed := make(chan struct{})
	m.tune = func(c *raftnode.Config) { c.FSM = stalledFSM{c.FSM, resumed} }
	m.start()

	resume = sync.OnceFunc(func() { close(resumed) })
	m.tb.Cleanup(resume)
	return resume
}

// waitReplicaState waits until INFO on m lists the replica in the given state.
func (m *member) waitReplicaState(replica *member, state string) {
	m.tb.Helper()
	testkit.Eventually(m.tb, soon, replica.cfg.NodeID+" is "+state, func() error {
		info := m.info()
		lines := info["slave0"] + " " + info["slave1"]
		return testkit.Check(strings.Contains(lines, itoa(replica.cfg.Port)+",state="+state), "got %s", lines)
	})
}

// P8: a replica that has the whole log but is still replaying it is neither online nor a successor,
// even if it has the best priority.
func TestReplayingReplicaIsNotASuccessor(t *testing.T) {
	t.Parallel()
	all := trio(t, nil)
	master := waitMaster(t, all...)
	replaying, ready := others(all, master)[0], others(all, master)[1]
	id := replaying.cfg.NodeID

	replaying.cfg.ReplicaPriority = 1
	resume := replaying.restartStalled()
	testkit.Eventually(t, soon, "the replica has the whole log", func() error {
		v := master.node.raft.View()
		current := master.node.raft.Acked(id) >= master.node.raft.Stats().LastIndex
		return testkit.Check(current && master.node.members.Priority(&v, id) == 1, "not yet")
	})
	master.waitReplicaState(replaying, "send_bulk")
	master.waitReplicaState(ready, "online")

	if got, err := master.node.handovers.Successor(""); got != ready.cfg.NodeID {
		t.Errorf("the successor is %q (%v), want %s", got, err, ready.cfg.NodeID)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	err := master.node.handovers.HandOver(ctx, mastership.Begin{To: id}, nil)
	if !errors.Is(err, context.DeadlineExceeded) || master.node.handovers.Failed() != 0 {
		t.Errorf("a handover to the replaying node paused the clients: %v", err)
	}
	// This is the only safeguard if the replica's release does not report readiness.
	if err := master.node.raft.AwaitFollower(ctx, id); err == nil {
		t.Error("AwaitFollower accepted a node that has applied nothing")
	}

	resume()
	master.waitReplicaState(replaying, "online")
}

// startJoiner starts an empty node, n2, that asks to join m.
func (m *member) startJoiner(directives ...string) *member {
	m.tb.Helper()
	port := testkit.Ports(m.tb)
	directives = append(directives, "raft-announce", testkit.Loopback(port+2), "join", testkit.Loopback(m.cfg.RaftPort))
	joiner := &member{tb: m.tb, cfg: *conf(m.tb, "n2", port, directives...)}
	joiner.start()
	return joiner
}

// A node that joins is not ready while it is a learner.
func TestJoiningNodeIsReadyOnceItVotes(t *testing.T) {
	t.Parallel()
	master := single(t, "cluster-secret", "s")

	m := master.startJoiner("cluster-secret", "s")

	testkit.Eventually(t, soon, "n2 is ready", func() error { return m.node.status.Ready(t.Context()) })
	if got := master.node.raft.Membership().Voters(); got != 2 {
		t.Errorf("n2 is ready, but the cluster has %d voters", got)
	}
}

func TestJoiningNodeNeedsAMasterNameInCommon(t *testing.T) {
	t.Parallel()
	master := single(t, "cluster-secret", "s", "master-name", "production")
	master.dial().MustDo(t, "SET", "k", "v")

	err := master.startJoiner("cluster-secret", "s", "master-name", "staging").wait(soon)
	if !errors.Is(err, bootstrap.ErrMasterName) {
		t.Errorf("the node exited with %v", err)
	}
	if got := master.node.raft.View().Members; len(got) != 1 {
		t.Errorf("the members are %v", got)
	}

	master.startJoiner("cluster-secret", "s", "master-name", "sessions,production").waitValue("k", "v")
}

// Every node reports the progress of a node that is loading its snapshot.
func TestLoadingIsReportedWithProgress(t *testing.T) {
	t.Parallel()
	all := trio(t, nil)
	replicas := others(all, waitMaster(t, all...))
	m := replicas[0]
	m.dial().MustDo(t, "SAVE")
	resume := m.restartStalled()

	for _, reporter := range all {
		testkit.Eventually(t, soon, reporter.cfg.NodeID+" reports the progress", func() error {
			advice := reporter.node.status.Cluster(t.Context()).Verdict.Advice
			return testkit.Check(strings.HasPrefix(advice, m.cfg.NodeID+" is loading its snapshot (50% of"), "got %q", advice)
		})
	}
	if info := m.info(); !strings.HasPrefix(info["loading_loaded_perc"], "50.") || info["loading_total_bytes"] == "0" {
		t.Errorf("INFO shows %v", info)
	}

	replicas[1].halt()
	if (&Instance{node: m.node}).AwaitsPeers(t.Context()) {
		t.Error("systemd would complete the startup of a node that is loading")
	}

	resume()
	testkit.Eventually(t, soon, "loading ends", func() error {
		return testkit.Check(m.info()["loading_loaded_perc"] == "" && m.node.fsm.LoadProgress().Size == 0, "not yet")
	})
}

// P8: a master that is shutting down is not ready, even while it waits for its successor.
func TestStoppingNodeIsNotReady(t *testing.T) {
	t.Parallel()
	all := trio(t, nil, "handover-hold", "5s")
	master := waitHealthy(t, all)
	replicas := others(all, master)
	resume := replicas[0].restartStalled()
	master.waitReplicaState(replicas[0], "send_bulk")
	replicas[1].halt()

	var stopping sync.WaitGroup
	defer stopping.Wait()
	defer resume()
	stopping.Go(master.halt)

	testkit.Eventually(t, soon, "the master is not ready", func() error {
		reply, err := master.do("INFO", "raft")
		return testkit.Check(strings.Contains(string(reply.Text), "raft_ready:0"), "got %s, %v", reply.Text, err)
	})
}
