package clients_test

import (
	"testing"

	"github.com/holdfast/holdfast/integration/internal/clientlib"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P1, P8: with static node discovery, GLIDE works through a replica, as it must behind a load
// balancer. It recovers from a crash of the master and from a crash of its own node.
func TestGlideWorksThroughAnyNode(t *testing.T) {
	if !testkit.Full() {
		t.Skip(`only "make test-full" installs GLIDE`)
	}
	t.Parallel()
	glide := clientlib.Build(t, []clientlib.Library{{Name: "GLIDE", Dir: "glide", Args: []string{"valkey_glide.py"}}})[0]
	cluster := harness.StartStableCluster(t, testkit.ClusterOptions{})
	master := cluster.WaitHealthy(harness.Timeout)
	replica := cluster.Nodes[(master+1)%len(cluster.Nodes)]

	client := clientlib.StartClient(t, glide, "counter", []string{replica.Addr()}, deployment.Credentials{})
	awaitWrites := func(when string) {
		t.Helper()
		now := testkit.Now()
		testkit.Eventually(t, clientlib.RecoveryTimeout, "writes "+when, func() error { return client.CheckResumed(now, 5) })
	}
	awaitWrites("through a replica")

	cluster.Nodes[master].Kill9()
	awaitWrites("without the old master")
	cluster.Nodes[master].Start()

	replica.Kill9()
	replica.Start()
	awaitWrites("after a restart of the client's node")

	client.Quit(t)
	client.Counter = harness.NewRetryClient(t, cluster).MustDo(t, "GET", "counter").Int()
	if acknowledged, lost := client.Tally(); lost > 0 {
		t.Errorf("%d of %d acknowledged increments were lost", lost, acknowledged)
	}
}
