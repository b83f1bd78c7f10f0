package membership_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// These tests follow docs/guides/scale.md, taking the configuration and commands from its code
// blocks.

// P1: a cluster grows from three nodes to five and shrinks back, even if the master is stopped. A
// removed node that is started again rejoins only if the cluster needs it.
func TestScaleGuideGrowsAndShrinks(t *testing.T) {
	t.Parallel()
	if !testkit.Sandbox(t) {
		return
	}
	l := newLayout(t, 5)
	l.bootstrap(guideBlock(t, "Add or remove nodes", "peers"))
	l.write()
	l.change(guideBlock(t, "Add a node", "redis-cli"))
	l.add("n4")
	l.add("n5")
	l.waitStatus("5 of 5 nodes responding. The cluster tolerates 2 node failures.")
	l.write()

	l.transfer("n4")
	l.change(guideBlock(t, "Remove a node", "redis-cli CONFIG"))
	l.nodes["n4"].Term(harness.Timeout)
	l.write()
	l.waitStatus("The number of voters is 4 and expected-voters is 3. Stop")
	l.change(strings.Replace(guideBlock(t, "Remove a node", "redis-cli RAFT"), "n4", "n5", 1))
	l.waitRemoved("n5")
	l.waitStatus("3 of 3 nodes responding. The cluster tolerates 1 node failure.")
	l.start("n4")
	l.waitRemoved("n4")

	l.change(guideBlock(t, "Add a node", "redis-cli"))
	l.start("n4", "n5")
	l.waitStatus("5 of 5 nodes responding. The cluster tolerates 2 node failures.")
	l.kill("n1", "n2")
	l.write()
}

// P1: "holdfast scale" removes nodes, including the master on which it runs.
func TestScaleGuideShrinksInOneStep(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	if !testkit.Sandbox(t) {
		return
	}
	l := newLayout(t, 5)
	l.bootstrap(guideBlock(t, "Five nodes", "peers"))
	l.transfer("n4")
	l.write()
	if out, err := l.shell(guideBlock(t, "Remove a node", "holdfast scale")); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	l.waitRemoved("n4")
	l.waitRemoved("n5")
	l.waitStatus("3 of 3 nodes responding. The cluster tolerates 1 node failure.")
	l.write()
}

// P1: five nodes survive two failures, and a third once the failed nodes have been removed.
func TestScaleGuideFiveNodes(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	if !testkit.Sandbox(t) {
		return
	}
	l := newLayout(t, 5)
	l.bootstrap(guideBlock(t, "Five nodes", "peers"))
	l.transfer("n4")
	l.write()
	l.kill("n4", "n5")
	l.write()

	l.change(guideBlock(t, "Remove a node", "redis-cli CONFIG"))
	l.waitStatus("3 of 3 nodes responding")
	l.kill(l.master())
	l.write()
}

// P1: a new node replaces the master, and the other nodes restart with their old peer list.
func TestScaleGuideReplacesANode(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	if !testkit.Sandbox(t) {
		return
	}
	l := newLayout(t, 4)
	l.bootstrap(guideBlock(t, "Add or remove nodes", "peers"))
	l.write()
	l.change(guideBlock(t, "Replace a node", "redis-cli"))
	l.add("n4")
	l.waitStatus("Stop the node that it replaces")
	l.transfer("n1")
	l.nodes["n1"].Term(harness.Timeout)
	l.waitRole("n4", "replica")
	l.waitStatus("3 of 3 nodes responding")

	l.kill("n2", "n3")
	l.start("n2") // forms a quorum only together with n4
	l.write()
}

// P1: "holdfast scale" gives the master's seat to a spare.
func TestScaleGuideReplacesARunningNode(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	if !testkit.Sandbox(t) {
		return
	}
	l := newLayout(t, 4)
	l.bootstrap(guideBlock(t, "Add or remove nodes", "peers"))
	l.change(guideBlock(t, "Replace a node", "redis-cli"))
	l.add("n4")
	l.waitStatus("Stop the node that it replaces")
	l.transfer("n1")
	l.write()

	if out, err := l.shell(guideBlock(t, "Replace a node", "holdfast scale")); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	l.waitRemoved("n1")
	l.waitStatus("3 of 3 nodes responding")
	l.write()
}

// A learner serves reads, but it is hidden from Sentinel clients, cannot become master and does not
// count toward the quorum.
func TestScaleGuideReadReplica(t *testing.T) {
	t.Parallel()
	if !testkit.Sandbox(t) {
		return
	}
	l := newLayout(t, 4)
	l.bootstrap(guideBlock(t, "Add or remove nodes", "peers"))
	l.nodes["n4"].extra = guideBlock(t, "Read replicas", "read-replica")
	l.add("n4")
	l.write()
	l.waitReadable("n4")
	l.waitSentinelReplicas(2)
	l.expectTransferRejected("n4", "is not a voter")

	// Two nodes are a quorum only if the learner is not counted.
	l.kill("n4", "n3")
	l.write()
	l.start("n4")
	l.waitReadable("n4")

	// The learner reads this key through the master, and must refuse to once there is none.
	_, err := l.query(l.master(), "SESSION", "POLICY", "SET", "web", "PREFIX", "web:", "OWNER", "@json", "TOMBSTONE", "60")
	if err != nil {
		t.Fatal(err)
	}
	l.write()
	l.waitReadable("n4")
	if _, err := l.query("n4", "GET", "web:1"); err != nil {
		t.Errorf("the learner cannot read a session: %v", err)
	}

	// A voter and the learner are not a quorum.
	survivor, other := "n1", "n2"
	if l.master() == other {
		survivor, other = other, survivor
	}
	l.kill(other)
	for _, id := range []string{survivor, "n4"} {
		if _, err := l.query(id, "SET", "key", "value"); err == nil {
			t.Errorf("%s acknowledged a write with only one voter running", id)
		}
	}
	l.waitReadable("n4")
	if _, err := l.query("n4", "GET", "web:1"); err == nil {
		t.Error("the learner read a session without a master")
	}

	l.start(other, "n3")
	l.waitStatus("3 of 3 nodes responding")
	l.waitRole("n4", "learner")
	l.kill("n4")
	l.nodes["n4"].extra = ""
	l.add("n4")
	l.waitSentinelReplicas(3)
}

func TestScaleGuideThreeSitesOfThreeNodes(t *testing.T) {
	t.Parallel()
	testThreeSites(t, "Add or remove nodes", "three nodes")
}

func TestScaleGuideThreeSitesOfFiveNodes(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	testThreeSites(t, "Five nodes", "five nodes")
}

// P1: the cluster stays writable after the loss of any site, and the tie-breaker never remains
// master, even if it is the only node that can win the election.
func testThreeSites(t *testing.T, peersSection, size string) {
	t.Helper()
	if !testkit.Sandbox(t) {
		return
	}
	const section = "Three sites with a tie-breaker"
	cells := strings.Split(harness.Between(t, guideSection(t, section), "| "+size+" | ", " |\n"), " | ")
	a, b, tieBreaker := strings.Split(cells[0], ", "), strings.Split(cells[1], ", "), cells[2]
	l := newLayout(t, len(a)+len(b)+1)
	l.nodes[tieBreaker].extra = guideBlock(t, section, "replica-priority")
	l.bootstrap(guideBlock(t, peersSection, "peers"))
	writeTo := func(sites ...[]string) {
		t.Helper()
		testkit.Eventually(t, harness.Timeout, "the master is in the expected site", func() error {
			id := l.master()
			return testkit.Check(slices.Contains(slices.Concat(sites...), id), "%s is master", id)
		})
		l.write()
	}

	writeTo(a, b)
	l.expectTransferRejected(tieBreaker, "has replica-priority 0")
	l.disconnect(tieBreaker)
	writeTo(a, b)

	l.transfer(b[0])
	// A leader can pass on its entries and still lose leadership before it has become the master.
	elections := func() int {
		n := l.nodes[tieBreaker]
		return n.LogLines("is master:") + n.LogLines("new leader failed to commit")
	}
	won := elections()
	l.disconnect(b...)
	writeTo(a)

	// Site B has missed that write, so only the tie-breaker can win the next election.
	l.disconnect(a...)
	writeTo(b)
	if elections() == won {
		t.Error("site B took over without the tie-breaker winning an election first")
	}

	l.disconnect()
	l.waitStatus("The cluster tolerates")
	writeTo(a, b)
}
