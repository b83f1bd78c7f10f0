package raftnode

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/logstore"
	"github.com/holdfast/holdfast/internal/testkit"
)

// blockedFSM blocks in Apply until release is closed.
type blockedFSM struct {
	raft.FSM
	release chan struct{}
}

func (f blockedFSM) Apply(*raft.Log) any {
	<-f.release
	return nil
}

// The futures of entries that are committed but not applied when a node stops are resolved, so
// the goroutines that wait for them do not leak.
func TestNodeResolvesFuturesWhenItStops(t *testing.T) {
	t.Parallel()
	t.Run("ephemeral", func(t *testing.T) {
		t.Parallel()
		testFuturesAreResolved(t, Config{Ephemeral: true})
	})
	t.Run("durable", func(t *testing.T) {
		t.Parallel()
		testFuturesAreResolved(t, Config{Dir: t.TempDir(), Log: LogConfig{Driver: logstore.Driver{}}})
	})
}

func testFuturesAreResolved(t *testing.T, cfg Config) {
	t.Helper()
	const timeout = 20 * time.Second
	fsm := blockedFSM{release: make(chan struct{})}
	cfg.NodeID, cfg.FSM, cfg.Source = "n1", fsm, nopSource{}
	n, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	go n.Run(t.Context())
	testkit.Eventually(t, timeout, "the node leads", func() error { return testkit.Check(n.host.IsRaftLeader(), "not the leader") })
	r := n.host.Raft()
	// After Shutdown, Raft applies each queued entry with a probability of one half.
	var last raft.Future
	for i := range uint64(32) {
		last = n.Apply([]byte("entry"), 0)
		index := i + 3 // after the configuration and the leader's no-op
		testkit.Eventually(t, timeout, "the entry is queued", func() error {
			return testkit.Check(r.AppliedIndex() >= index, "not committed")
		})
	}
	r.Shutdown()
	close(fsm.release)
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	result := make(chan error, 1)
	go func() { result <- last.Error() }()
	select {
	case err := <-result:
		if !errors.Is(err, raft.ErrRaftShutdown) {
			t.Errorf("got %v, want %v", err, raft.ErrRaftShutdown)
		}
	case <-time.After(timeout):
		t.Error("the future was not resolved")
	}
}
