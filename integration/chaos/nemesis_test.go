package chaos_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// fault is one kind of fault. Both functions receive the index of the victim, and must work
// whatever other faults are in effect.
type fault struct {
	name   string
	inject func(victim int)
	repair func(victim int) // nil if there is nothing to repair
	// needsHealth is set if the fault is safe only when it strikes a healthy cluster.
	needsHealth bool
}

// nemesis injects faults from the test goroutine. Its random choices do not depend on the state of
// the cluster, so a seed determines the schedule, except for which node is the master.
type nemesis struct {
	t       *testing.T
	cluster *testkit.Cluster
	network *testkit.Network // nil without namespaces
	rec     *recorder
	random  *rand.Rand
	faults  []fault

	down    []bool         // the nodes that have been killed or told to exit
	dropped []testkit.Path // the current partitions
}

func newNemesis(t *testing.T, cluster *testkit.Cluster, network *testkit.Network, rec *recorder, cfg config) *nemesis {
	t.Helper()
	n := &nemesis{
		t: t, cluster: cluster, network: network, rec: rec,
		random: rand.New(rand.NewPCG(cfg.schedule, 0)), down: make([]bool, cfg.nodes),
	}
	n.faults = []fault{
		{name: "SIGKILL", inject: n.kill, repair: n.restart},
		{name: "SIGTERM", inject: n.terminate, repair: n.restart},
		{name: "SIGSTOP", inject: n.signal(syscall.SIGSTOP), repair: n.signal(syscall.SIGCONT)},
		{name: "SIGKILL of all nodes", inject: n.all(n.kill), repair: n.all(n.restart)},
		{name: "wiped disk", inject: n.wipe, repair: n.restart, needsHealth: true},
		{name: "handover", inject: func(int) { n.send(n.master(), "RAFT", "TRANSFER") }},
		{name: "BGSAVE", inject: func(i int) { n.send(i, "BGSAVE") }},
	}
	if network != nil {
		n.faults = append(n.faults,
			n.partition("full partition", network.Isolate),
			n.partition("inbound partition", network.Inbound),
			n.partition("outbound partition", network.Outbound),
			n.partition("partial partition", func(i int) []testkit.Path {
				return testkit.BothWays(i, (i+1+n.random.IntN(cfg.nodes-1))%cfg.nodes)
			}),
		)
	}
	if cfg.clockSteps {
		n.faults = append(n.faults, fault{name: "wall clock step", inject: n.stepClock, repair: func(i int) { n.setClock(i, 0) }})
	}
	return n
}

// run injects faults for about the given time, or until the test has failed, and leaves none in
// effect. It deals them from a shuffled deck and always finishes the first deck, so that every run
// has every kind of fault.
func (n *nemesis) run(length time.Duration) {
	var deck []fault
	end := testkit.Now() + length
	for dealt := 0; (dealt < len(n.faults) || testkit.Now() < end) && !n.t.Failed(); {
		if len(deck) == 0 {
			deck = shuffled(n.random, n.faults)
		}
		size := min(1+n.random.IntN(3), len(deck))
		if i := slices.IndexFunc(deck[1:size], func(f fault) bool { return f.needsHealth }); i >= 0 {
			size = 1 + i
		}
		n.episode(deck[:size])
		deck, dealt = deck[size:], dealt+size
	}
}

// episode injects overlapping faults and repairs them in random order. Only the first fault may
// need a healthy cluster. The next episode may begin before the cluster has recovered.
func (n *nemesis) episode(faults []fault) {
	if faults[0].needsHealth {
		waitHealthy(n.t, n.cluster)
	}
	var repairs []func()
	for _, f := range faults {
		victim := n.random.IntN(len(n.cluster.Nodes))
		if n.random.IntN(2) == 0 {
			victim = n.master()
		}
		label := fmt.Sprintf("%s (%s)", f.name, n.cluster.Nodes[victim].ID)
		n.rec.Count("fault: " + f.name)
		n.step("inject "+label, func() { f.inject(victim) })
		if f.repair != nil {
			repairs = append(repairs, func() { n.step("repair "+label, func() { f.repair(victim) }) })
		}
	}
	for _, repair := range shuffled(n.random, repairs) {
		repair()
	}
	n.step("no faults", func() { n.pause(4 * electionTimeout) })
}

// step performs an action, pauses, and checks that no node has exited on its own, as a node does
// when it panics or its digest differs.
func (n *nemesis) step(text string, action func()) {
	n.rec.Event("nemesis", text)
	action()
	n.pause(oneOf(n.random, electionTimeout/10, electionTimeout, 5*electionTimeout))
	for i, node := range n.cluster.Nodes {
		if !n.down[i] && !node.Running() {
			n.t.Fatalf("%s exited with code %d", node.ID, node.WaitExit(harness.Timeout))
		}
	}
}

// pause waits for a random time below limit.
func (n *nemesis) pause(limit time.Duration) {
	testkit.Pause(n.t.Context(), time.Duration(n.random.Int64N(int64(limit))))
}

func shuffled[T any](random *rand.Rand, list []T) []T {
	list = slices.Clone(list)
	random.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	return list
}

// master returns a node that considers itself the leader, or the first node if there is none.
func (n *nemesis) master() int {
	return max(0, slices.IndexFunc(n.cluster.Nodes, func(node *testkit.Node) bool {
		reply, err := query(node.Addr(), password, "RAFT", "STATUS")
		return err == nil && string(reply.Map()["state"].Text) == "Leader"
	}))
}

// send sends a command that may fail because of other faults.
func (n *nemesis) send(i int, args ...string) {
	reply, err := query(n.cluster.Nodes[i].Addr(), password, args...)
	n.rec.Event("nemesis", fmt.Sprintf("%s: %v -> %v %v", n.cluster.Nodes[i].ID, args, reply, err))
	if err == nil {
		n.rec.Count(fmt.Sprint("accepted: ", args))
	}
}

func (n *nemesis) all(action func(int)) func(int) {
	return func(int) {
		for i := range n.cluster.Nodes {
			action(i)
		}
	}
}

func (n *nemesis) signal(sig syscall.Signal) func(int) {
	return func(i int) { n.cluster.Nodes[i].Signal(sig) }
}

func (n *nemesis) kill(i int) {
	n.down[i] = true
	n.cluster.Nodes[i].Kill9()
}

// terminate does not wait for the node to exit, so that other faults can strike during a handover.
func (n *nemesis) terminate(i int) {
	n.down[i] = true
	n.cluster.Nodes[i].Signal(syscall.SIGTERM)
}

// restart waits for a node that is down to exit, and starts it again.
func (n *nemesis) restart(i int) {
	if !n.down[i] {
		return
	}
	node := n.cluster.Nodes[i]
	node.Cont()
	if code := node.WaitExit(2 * harness.Timeout); code > 0 {
		n.t.Fatalf("%s exited with code %d", node.ID, code)
	}
	node.Start()
	n.down[i] = false
}

func (n *nemesis) wipe(i int) {
	n.kill(i)
	if err := os.RemoveAll(n.cluster.Nodes[i].DataDir); err != nil {
		n.t.Fatal(err)
	}
}

// partition returns a fault that drops packets between nodes. Clients can still reach every node.
// Repairing one partition repairs all of them.
func (n *nemesis) partition(name string, paths func(victim int) []testkit.Path) fault {
	set := func(dropped []testkit.Path) {
		n.dropped = dropped
		n.network.MustSet(dropped...)
	}
	return fault{name: name, inject: func(i int) { set(append(n.dropped, paths(i)...)) }, repair: func(int) { set(nil) }}
}

func (n *nemesis) stepClock(i int) {
	n.setClock(i, oneOf(n.random, -time.Hour, -2*time.Second, 2*time.Second, time.Hour))
}

func (n *nemesis) setClock(i int, offset time.Duration) {
	node := n.cluster.Nodes[i]
	if err := os.MkdirAll(node.DataDir, 0o700); err != nil { // the disk may have been wiped
		n.t.Fatal(err)
	}
	n.rec.Event("nemesis", fmt.Sprintf("%s: wall clock offset %v", node.ID, offset))
	harness.InjectFaults(n.t, node, map[string]any{"wall_offset_ms": offset.Milliseconds()})
}
