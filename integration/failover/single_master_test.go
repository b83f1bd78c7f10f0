package failover_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// pollInterval is the time between queries to the same port.
const askEvery = 5 * time.Millisecond

// After replyTimeout the watcher continues on a new connection. It keeps waiting on the old one for
// up to lateReplyTimeout, because a suspended node replies once it is resumed.
const (
	askPatience  = 60 * time.Millisecond
	leftPatience = 20 * time.Second
	maxLeft      = 40
)

// watcher continuously queries every port of a cluster for the master, increments a counter on
// every node and subscribes to every Sentinel port.
type watcher struct {
	nodes []*testkit.Node
	ids   map[string]string // node IDs by data port address
	ctx   context.Context
	stop  context.CancelFunc
	wait  sync.WaitGroup

	mu       sync.Mutex
	history  sightings
	errors   []string
	refusals []refusal
	switches int
}

// rejection is a write that a node rejected just after it was announced as master.
type refusal struct {
	by, says string // node IDs
	text     string
	span
}

// watch starts a watcher. It is stopped when the test finishes, if not earlier.
func watch(t testing.TB, nodes []*testkit.Node) *watcher {
	t.Helper()
	w := &watcher{nodes: nodes, ids: map[string]string{}}
	w.history.silent = map[string][]span{}
	w.history.leaving = map[string][]span{}
	w.ctx, w.stop = context.WithCancel(context.Background())
	for _, n := range nodes {
		w.ids[n.Addr()] = n.ID
		w.loop(n, n.Addr(), "ROLE", "INFO replication", "HELLO", "ROLE")
		w.loop(n, n.Addr(), "INCR masters:count")
		w.loop(n, n.SentinelAddr(), "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster", "SENTINEL MASTER mymaster", "SENTINEL MASTERS",
			"SENTINEL REPLICAS mymaster", "INFO sentinel")
		w.wait.Go(func() { w.listen(n) })
	}
	t.Cleanup(w.end)
	return w
}

// finish stops the watcher and waits for its goroutines.
func (w *watcher) end() {
	w.stop()
	w.wait.Wait()
}

// loop sends the queries to addr in rotation until the watcher stops.
func (w *watcher) loop(n *testkit.Node, addr string, questions ...string) {
	w.wait.Go(func() {
		tick := time.NewTicker(askEvery)
		defer tick.Stop()
		left := make(chan struct{}, maxLeft)
		var conn *testkit.Client
		for i := 0; w.ctx.Err() == nil; i++ {
			<-tick.C
			if conn == nil {
				var err error
				if conn, err = testkit.Dial(addr, leftPatience); err != nil {
					conn = nil
					testkit.Pause(w.ctx, 2*askEvery)
					continue
				}
			}
			conn = w.ask(n, conn, strings.Fields(questions[i%len(questions)]), left)
		}
		if conn != nil {
			_ = conn.Close()
		}
	})
}

// query sends one query and returns the connection to use next, or nil if a new one is needed. A
// slow reply is left to a separate goroutine.
func (w *watcher) ask(n *testkit.Node, conn *testkit.Client, args []string, left chan struct{}) *testkit.Client {
	from := testkit.Now()
	if conn.Send(args...) != nil {
		_ = conn.Close()
		return nil
	}
	if !conn.Readable(askPatience) {
		select {
		case left <- struct{}{}:
		case <-w.ctx.Done():
		}
		w.wait.Go(func() {
			defer func() { <-left; _ = conn.Close() }()
			if conn.Readable(leftPatience) {
				_ = w.read(n, conn, args, from)
			}
		})
		return nil
	}
	if w.read(n, conn, args, from) != nil {
		_ = conn.Close()
		return nil
	}
	return conn
}

// read reads a reply and records the masters that it reports.
func (w *watcher) read(n *testkit.Node, conn *testkit.Client, args []string, from time.Duration) error {
	r, err := conn.Read()
	to := testkit.Now()
	if err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	how := strings.Join(args[:min(2, len(args))], " ")
	if args[0] == "INCR" {
		if r.Err() == nil {
			w.history.acks = append(w.history.acks, ack{n.ID, r.Int(), span{from, to}})
		}
		return nil
	}
	for _, addr := range mastersIn(n, args, r) {
		id, ok := w.ids[addr]
		if !ok {
			w.errors = append(w.errors, fmt.Sprintf("%s reports unknown master %s via %s: %v", n.ID, addr, how, r))
		}
		w.history.claims = append(w.history.claims, claim{n.ID, id, how, span{from, to}})
	}
	return nil
}

// mastersIn returns the master addresses in a reply.
func mastersIn(n *testkit.Node, args []string, r testkit.Reply) []string {
	if r.Err() != nil {
		return nil
	}
	at := func(host, port string) []string {
		if host == "" || host == "?" {
			return nil
		}
		return []string{net.JoinHostPort(host, port)}
	}
	instance := func(m map[string]testkit.Reply, ip, port string) []string {
		if strings.Contains(string(m["flags"].Text), "o_down") {
			return nil
		}
		return at(string(m[ip].Text), string(m[port].Text))
	}
	switch args[len(args)-1] + " " + args[0] {
	case "ROLE ROLE":
		if string(r.Elems[0].Text) == "master" {
			return []string{n.Addr()}
		}
		return at(string(r.Elems[1].Text), string(r.Elems[2].Text))
	case "HELLO HELLO":
		if string(r.Map()["role"].Text) == "master" {
			return []string{n.Addr()}
		}
		return nil
	case "replication INFO":
		info := testkit.ParseInfo(string(r.Text))
		if info["role"] == "master" {
			return []string{n.Addr()}
		}
		return at(info["master_host"], info["master_port"])
	case "sentinel INFO":
		_, rest, _ := strings.Cut(testkit.ParseInfo(string(r.Text))["master0"], "address=")
		if strings.Contains(string(r.Text), "status=odown") {
			return nil
		}
		addr, _, _ := strings.Cut(rest, ",")
		return []string{addr}
	case "MASTERS SENTINEL":
		return instance(r.Elems[0].Map(), "ip", "port")
	}
	switch args[1] {
	case "MASTER":
		return instance(r.Map(), "ip", "port")
	case "REPLICAS":
		var list []string
		for _, e := range r.Elems {
			list = append(list, instance(e.Map(), "master-host", "master-port")...)
		}
		return slices.Compact(list)
	}
	return at(string(r.Elems[0].Text), string(r.Elems[1].Text))
}

// listen receives a node's +switch-master events and immediately writes to each new master.
func (w *watcher) listen(n *testkit.Node) {
	for w.ctx.Err() == nil {
		conn, err := testkit.Dial(n.SentinelAddr(), leftPatience)
		if err != nil {
			testkit.Pause(w.ctx, 2*askEvery)
			continue
		}
		if _, err := conn.Do("SUBSCRIBE", "+switch-master"); err == nil {
			for w.ctx.Err() == nil && !conn.Ended() {
				if conn.Readable(50 * time.Millisecond) {
					w.hear(n, conn)
				}
			}
		}
		_ = conn.Close()
	}
}

// handleSwitch handles one +switch-master event.
func (w *watcher) hear(n *testkit.Node, conn *testkit.Client) {
	m, err := conn.Read()
	now := testkit.Now()
	if err != nil || len(m.Elems) != 3 {
		return
	}
	words := strings.Fields(string(m.Elems[2].Text))
	addr := net.JoinHostPort(words[3], words[4])
	err = writesAt(addr)
	at := span{now, testkit.Now()}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.switches++
	w.history.claims = append(w.history.claims, claim{n.ID, w.ids[addr], "event", span{now, now}})
	// A connection error proves nothing, because the new master may already have been stopped.
	if reply := testkit.ReplyError(""); errors.As(err, &reply) && testkit.OutcomeOf(reply) != testkit.Unknown {
		w.refusals = append(w.refusals, refusal{n.ID, w.ids[addr], err.Error(), at})
	}
}

// prematureSwitches returns the +switch-master events after which the new master rejected a write.
// It excuses a node that had accepted a write shortly before, because that node may have been
// deposed again before the test read the event.
func (w *watcher) tooEarly() (wrong []string) {
	for _, r := range w.refusals {
		taken := slices.ContainsFunc(w.history.acks, func(a ack) bool {
			return a.node == r.says && a.to > r.from-time.Second && a.to < r.to
		})
		if !taken {
			wrong = append(wrong, fmt.Sprintf("%s announced %s at %v, but a write there failed: %s", r.by, r.says, r.from, r.text))
		}
	}
	return wrong
}

// checkCoverage returns an error if there are too few observations for the given number of master
// changes to be conclusive.
func (w *watcher) lacks(changes int) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	_, judged := w.history.judge(claimBound)
	if judged < 1000*changes || w.switches < 2*changes || len(w.history.masterships()) < 2 {
		return fmt.Errorf("%d claims, %d of them checkable, and %d +switch-master events", len(w.history.claims), judged, w.switches)
	}
	for _, n := range w.nodes {
		for _, how := range []string{"ROLE", "INFO replication", "HELLO", "SENTINEL MASTER", "SENTINEL MASTERS", "SENTINEL REPLICAS", "SENTINEL GET-MASTER-ADDR-BY-NAME", "INFO sentinel", "event"} {
			if !slices.ContainsFunc(w.history.claims, func(c claim) bool { return c.by == n.ID && c.how == how }) {
				return fmt.Errorf("%s never reported a master via %s", n.ID, how)
			}
		}
	}
	return nil
}

// tryWrite sends one write to addr.
func writesAt(addr string) error {
	conn, err := testkit.Dial(addr, time.Second)
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = conn.Do("SET", "masters:announced", "1")
	return err
}

// recordDisturbance records a disturbance of n that lasts until now. A handover counts from start.
// A silenced node must not have been master since from.
func (w *watcher) changed(d *disturbance, n *testkit.Node, began, from time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := testkit.Now()
	if d.silent {
		w.history.silent[n.ID] = append(w.history.silent[n.ID], span{from, now})
	}
	if d.planned {
		w.history.leaving[n.ID] = append(w.history.leaving[n.ID], span{began, now})
	}
}

// A disturbance forces a master change: inject applies it to the master and heal reverts it. During
// a silent disturbance the master does not reply. A planned one is a handover.
type disturbance struct {
	name       string
	silent     bool
	planned    bool
	away, back func(t testing.TB, c *testkit.Cluster, n *testkit.Node)
}

func disturbances() []disturbance {
	start := func(_ testing.TB, _ *testkit.Cluster, n *testkit.Node) { n.Start() }
	return []disturbance{
		{"kill", true, false, func(_ testing.TB, _ *testkit.Cluster, n *testkit.Node) { n.Kill9() }, start},
		{"stop and continue", true, false, func(_ testing.TB, _ *testkit.Cluster, n *testkit.Node) { n.Stop() }, func(_ testing.TB, _ *testkit.Cluster, n *testkit.Node) { n.Cont() }},
		{"partition", true, false, func(t testing.TB, c *testkit.Cluster, n *testkit.Node) {
			t.Helper()
			var others []string
			for _, o := range harness.OtherNodes(c, n) {
				others = append(others, o.ID)
			}
			logged := func() int { return n.LogLines("msg=faults", "cut:["+strings.Join(others, " ")) }
			before := logged()
			harness.InjectFaults(t, n, map[string]any{"cut": others})
			testkit.Eventually(t, 15*time.Second, "the node is cut off", func() error {
				return testkit.Check(logged() > before, "not yet")
			})
		}, func(t testing.TB, _ *testkit.Cluster, n *testkit.Node) {
			t.Helper()
			harness.InjectFaults(t, n, nil)
		}},
		{"replica suspended during a failover", false, false, sleepThrough, wake},
		{"handover", false, true, func(t testing.TB, c *testkit.Cluster, n *testkit.Node) {
			t.Helper()
			harness.RetryWhileMaster(t, c, n, func() error {
				client, err := testkit.Dial(n.SentinelAddr(), 5*time.Second)
				if err != nil {
					return err
				}
				defer client.Close()
				_, err = client.Do("SENTINEL", "FAILOVER", testkit.MasterName)
				return err
			})
		}, func(testing.TB, *testkit.Cluster, *testkit.Node) {}},
		{"clean stop", false, true, func(t testing.TB, _ *testkit.Cluster, n *testkit.Node) {
			t.Helper()
			if code := n.Term(harness.Timeout); code != 0 {
				t.Errorf("%s exited with code %d", n.ID, code)
			}
		}, start},
	}
}

// suspendReplica suspends one replica and makes the other one master.
func sleepThrough(t testing.TB, c *testkit.Cluster, n *testkit.Node) {
	t.Helper()
	others := harness.OtherNodes(c, n)
	others[0].Stop()
	testkit.Eventually(t, harness.Timeout, others[1].ID+" is master", func() error {
		n.Kill9()
		n.Start()
		var role string
		testkit.Eventually(t, harness.Timeout, "a master", func() error {
			for _, o := range []*testkit.Node{n, others[1]} {
				if got, err := testkit.Role(o.Addr()); err == nil && got == "master" {
					role = o.ID
					return nil
				}
			}
			return errors.New("no master")
		})
		return testkit.Check(role == others[1].ID, "%s is master", role)
	})
}

// resumeReplica undoes suspendReplica.
func wake(_ testing.TB, c *testkit.Cluster, n *testkit.Node) { harness.OtherNodes(c, n)[0].Cont() }

// maxClaimAge is how stale a claim about another node may be: two election timeouts.
const claimBound = 500 * time.Millisecond

// P3: a watcher queries every data and Sentinel port every 5 ms during master crashes, suspensions,
// partitions, handovers and clean shutdowns. A node that claims to be master was master at some
// point between request and reply. A peer that it reports as master was master within the last two
// election timeouts. Two masters never accept writes at the same time, and +switch-master is
// published only once the new master accepts writes.
func TestOneMasterAtATime(t *testing.T) {
	c := harness.StartCluster(t, testkit.ClusterOptions{Tags: []string{"faults"}})
	harness.WaitHealthRecord(t)
	w := watch(t, c.Nodes)
	rounds := harness.Pick(1, 8)
	enough := rounds * len(disturbances())
	changes := 0
	// A busy machine yields few checkable claims, so allow extra rounds.
	for round := range rounds + 3 {
		if round >= rounds && w.lacks(enough) == nil {
			break
		}
		for _, d := range disturbances() {
			w.disturb(t, c, &d)
			changes++
		}
	}
	w.end()
	wrong, judged := w.history.judge(claimBound)
	for _, text := range slices.Concat(wrong, w.errors, w.tooEarly()) {
		t.Error(text)
	}
	t.Logf("%d master changes, %d writes, %d claims (%d checkable), %d +switch-master events",
		changes, len(w.history.acks), len(w.history.claims), judged, w.switches)
	if err := w.lacks(enough); err != nil {
		t.Errorf("too few observations: %v", err)
	}
}

// disturb runs a disturbance while the watcher observes.
func (w *watcher) disturb(t testing.TB, c *testkit.Cluster, d *disturbance) {
	t.Helper()
	old := c.WaitWhole(harness.Timeout)
	n := c.Nodes[old]
	testkit.Pause(t.Context(), 300*time.Millisecond)
	began := testkit.Now()
	d.away(t, c, n)
	from := testkit.Now()
	testkit.Eventually(t, harness.Timeout, "a new master after "+d.name, func() error {
		for i, o := range c.Nodes {
			if role, err := testkit.Role(o.Addr()); i != old && err == nil && role == "master" {
				return nil
			}
		}
		return errors.New("no new master")
	})
	testkit.Pause(t.Context(), 1500*time.Millisecond)
	w.changed(d, n, began, from)
	d.back(t, c, n)
	c.WaitWhole(harness.Timeout)
}
