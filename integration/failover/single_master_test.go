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
const pollInterval = 5 * time.Millisecond

// After replyTimeout, the watcher continues on a new connection. It keeps waiting on the old one
// for up to lateReplyTimeout, because a suspended node replies once it is resumed.
const (
	replyTimeout     = 60 * time.Millisecond
	lateReplyTimeout = 20 * time.Second
	maxLateReplies   = 40
)

// watcher continuously asks every port of a cluster which node is the master, increments a counter
// on every node and subscribes to every Sentinel port.
type watcher struct {
	nodes []*testkit.Node
	ids   map[string]string // node IDs by data port address
	ctx   context.Context
	stop  context.CancelFunc
	wait  sync.WaitGroup

	mu         sync.Mutex
	history    observations
	errors     []string
	rejections []rejection
	switches   int
}

// rejection is a write that a node rejected just after it was announced as master.
type rejection struct {
	by, master string // IDs of the announcing node and the announced master
	text       string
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
	t.Cleanup(w.finish)
	return w
}

// finish stops the watcher and waits for its goroutines.
func (w *watcher) finish() {
	w.stop()
	w.wait.Wait()
}

// loop sends the queries to addr in rotation until the watcher stops.
func (w *watcher) loop(n *testkit.Node, addr string, queries ...string) {
	w.wait.Go(func() {
		tick := time.NewTicker(pollInterval)
		defer tick.Stop()
		late := make(chan struct{}, maxLateReplies)
		var conn *testkit.Client
		for i := 0; w.ctx.Err() == nil; i++ {
			<-tick.C
			if conn == nil {
				var err error
				if conn, err = testkit.Dial(addr, lateReplyTimeout); err != nil {
					conn = nil
					testkit.Pause(w.ctx, 2*pollInterval)
					continue
				}
			}
			conn = w.query(n, conn, strings.Fields(queries[i%len(queries)]), late)
		}
		if conn != nil {
			_ = conn.Close()
		}
	})
}

// query sends one query and returns the connection to use next, or nil if a new one is needed. If
// the reply is slow, a separate goroutine waits for it.
func (w *watcher) query(n *testkit.Node, conn *testkit.Client, args []string, late chan struct{}) *testkit.Client {
	from := testkit.Now()
	if conn.Send(args...) != nil {
		_ = conn.Close()
		return nil
	}
	if !conn.Readable(replyTimeout) {
		select {
		case late <- struct{}{}:
		case <-w.ctx.Done():
		}
		w.wait.Go(func() {
			defer func() { <-late; _ = conn.Close() }()
			if conn.Readable(lateReplyTimeout) {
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

// listen subscribes to n's +switch-master events and sends a write to each new master as soon as it
// is announced.
func (w *watcher) listen(n *testkit.Node) {
	for w.ctx.Err() == nil {
		conn, err := testkit.Dial(n.SentinelAddr(), lateReplyTimeout)
		if err != nil {
			testkit.Pause(w.ctx, 2*pollInterval)
			continue
		}
		if _, err := conn.Do("SUBSCRIBE", "+switch-master"); err == nil {
			for w.ctx.Err() == nil && !conn.PeerClosed() {
				if conn.Readable(50 * time.Millisecond) {
					w.handleSwitch(n, conn)
				}
			}
		}
		_ = conn.Close()
	}
}

func (w *watcher) handleSwitch(n *testkit.Node, conn *testkit.Client) {
	m, err := conn.Read()
	now := testkit.Now()
	if err != nil || len(m.Elems) != 3 {
		return
	}
	fields := strings.Fields(string(m.Elems[2].Text))
	addr := net.JoinHostPort(fields[3], fields[4])
	err = tryWrite(addr)
	at := span{now, testkit.Now()}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.switches++
	w.history.claims = append(w.history.claims, claim{n.ID, w.ids[addr], "event", span{now, now}})
	// A connection error proves nothing, because the new master may already have been stopped.
	if reply := testkit.ReplyError(""); errors.As(err, &reply) && testkit.OutcomeOf(reply) != testkit.Unknown {
		w.rejections = append(w.rejections, rejection{n.ID, w.ids[addr], err.Error(), at})
	}
}

// prematureSwitches returns the +switch-master events after which the new master rejected a write.
// It ignores a rejection if the node had accepted a write shortly before, because the node may have
// been deposed again before the test read the event.
func (w *watcher) prematureSwitches() (wrong []string) {
	for _, r := range w.rejections {
		taken := slices.ContainsFunc(w.history.acks, func(a ack) bool {
			return a.node == r.master && a.to > r.from-time.Second && a.to < r.to
		})
		if !taken {
			wrong = append(wrong, fmt.Sprintf("%s announced %s at %v, but a write there failed: %s", r.by, r.master, r.from, r.text))
		}
	}
	return wrong
}

// checkCoverage returns an error if there are too few observations to be conclusive for the given
// number of master changes.
func (w *watcher) checkCoverage(changes int) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	_, checked := w.history.check(maxClaimAge)
	if checked < 1000*changes || w.switches < 2*changes || len(w.history.masterships()) < 2 {
		return fmt.Errorf("%d claims, %d of them checkable, and %d +switch-master events", len(w.history.claims), checked, w.switches)
	}
	for _, n := range w.nodes {
		for _, how := range []string{"ROLE", "INFO replication", "HELLO", "SENTINEL MASTER", "SENTINEL MASTERS", "SENTINEL REPLICAS", "SENTINEL GET-MASTER-ADDR-BY-NAME", "INFO sentinel", "event"} {
			if !slices.ContainsFunc(w.history.claims, func(c claim) bool { return c.by == n.ID && c.via == how }) {
				return fmt.Errorf("%s never reported a master via %s", n.ID, how)
			}
		}
	}
	return nil
}

// tryWrite sends one write to addr.
func tryWrite(addr string) error {
	conn, err := testkit.Dial(addr, time.Second)
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = conn.Do("SET", "masters:announced", "1")
	return err
}

// recordDisturbance records a disturbance of n that has just ended. For a handover, start is when
// it began. For a silent disturbance, from is the time after which n cannot have acted as master.
func (w *watcher) recordDisturbance(d *disturbance, n *testkit.Node, start, from time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := testkit.Now()
	if d.silent {
		w.history.silent[n.ID] = append(w.history.silent[n.ID], span{from, now})
	}
	if d.planned {
		w.history.leaving[n.ID] = append(w.history.leaving[n.ID], span{start, now})
	}
}

// A disturbance forces a master change: inject applies it to the master and heal reverts it. It is
// silent if the master stops replying, and planned if it is a handover.
type disturbance struct {
	name         string
	silent       bool
	planned      bool
	inject, heal func(t testing.TB, c *testkit.Cluster, n *testkit.Node)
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
		{"replica suspended during a failover", false, false, suspendReplica, resumeReplica},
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
func suspendReplica(t testing.TB, c *testkit.Cluster, n *testkit.Node) {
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
func resumeReplica(_ testing.TB, c *testkit.Cluster, n *testkit.Node) {
	harness.OtherNodes(c, n)[0].Cont()
}

// maxClaimAge is how stale a claim about another node may be: two election timeouts.
const maxClaimAge = 500 * time.Millisecond

// P3: a watcher queries every data and Sentinel port every 5 ms during master crashes, suspensions,
// partitions, handovers and clean shutdowns. A node that claims to be master must have been master
// at some point between request and reply. A peer that it reports as master must have been master
// within the last two election timeouts. Two masters never accept writes at the same time, and
// +switch-master is published only once the new master accepts writes.
func TestOneMasterAtATime(t *testing.T) {
	c := harness.StartCluster(t, testkit.ClusterOptions{Tags: []string{"faults"}})
	harness.WaitHealthRecord(t)
	w := watch(t, c.Nodes)
	rounds := harness.Pick(1, 8)
	enough := rounds * len(disturbances())
	changes := 0
	// On a busy machine, few claims can be verified, so allow extra rounds.
	for round := range rounds + 3 {
		if round >= rounds && w.checkCoverage(enough) == nil {
			break
		}
		for _, d := range disturbances() {
			w.disturb(t, c, &d)
			changes++
		}
	}
	w.finish()
	wrong, checked := w.history.check(maxClaimAge)
	for _, text := range slices.Concat(wrong, w.errors, w.prematureSwitches()) {
		t.Error(text)
	}
	t.Logf("%d master changes, %d writes, %d claims (%d checkable), %d +switch-master events",
		changes, len(w.history.acks), len(w.history.claims), checked, w.switches)
	if err := w.checkCoverage(enough); err != nil {
		t.Errorf("too few observations: %v", err)
	}
}

// disturb runs a disturbance while the watcher observes.
func (w *watcher) disturb(t testing.TB, c *testkit.Cluster, d *disturbance) {
	t.Helper()
	old := c.WaitHealthy(harness.Timeout)
	n := c.Nodes[old]
	testkit.Pause(t.Context(), 300*time.Millisecond)
	start := testkit.Now()
	d.inject(t, c, n)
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
	w.recordDisturbance(d, n, start, from)
	d.heal(t, c, n)
	c.WaitHealthy(harness.Timeout)
}
