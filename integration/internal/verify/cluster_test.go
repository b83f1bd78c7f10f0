package verify_test

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/holdfasttest"
	"github.com/holdfast/holdfast/integration/internal/verify"
	"github.com/holdfast/holdfast/internal/testkit"
)

// failingRecorder fails a test on any violation.
type failingRecorder struct{ t *testing.T }

func (failingRecorder) Event(_, _ string) {}

func (failingRecorder) Count(string) {}

func (r failingRecorder) Violation(guarantee, text string) { r.t.Errorf("%s: %s", guarantee, text) }

func TestWorkloadsPassAcrossFailover(t *testing.T) {
	t.Parallel()
	for _, mode := range []struct{ reads, replicas string }{{"quorum", "redis"}, {"local", "forward"}} {
		t.Run(mode.reads+"-"+mode.replicas, func(t *testing.T) {
			t.Parallel()
			cluster := holdfasttest.StartCluster(t, 3, "read-mode "+mode.reads, "replica-mode "+mode.replicas)
			var nodes []verify.Node
			for i, n := range cluster.Nodes() {
				nodes = append(nodes, verify.Node{ID: strconv.Itoa(i), Data: n.Addr(), Sentinel: n.SentinelAddr()})
			}
			runAllWorkloads(t, cluster, verify.Target{
				Nodes: func() []verify.Node { return nodes }, MasterName: cluster.MasterName(),
				ElectionTimeout: 250 * time.Millisecond, Slack: 5 * time.Second,
				LocalReads: mode.reads == "local", Forwarding: mode.replicas == "forward",
			})
		})
	}
}

// runAllWorkloads generates load for a second, isolates the master until it has been replaced, and
// continues for another second.
func runAllWorkloads(t *testing.T, cluster *holdfasttest.Cluster, target verify.Target) {
	t.Helper()
	seed := testkit.Seed(t)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	for i, d := range verify.All() {
		running.Go(func() {
			w, e := d.New(), verify.NewEnv(d.Name, target, failingRecorder{t}, 20*time.Millisecond, seed+uint64(i))
			w.Run(ctx, e)
			w.Check(e)
		})
	}
	<-time.After(time.Second)
	cluster.Partition(cluster.Master())
	cluster.Heal()
	<-time.After(time.Second)
}
