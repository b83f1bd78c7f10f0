package verify

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
)

// masterWorkload checks P3. It asks every port which node is the master, increments a counter on
// every node and follows every +switch-master event.
type masterWorkload struct {
	mu      sync.Mutex
	history masterHistory
}

func (w *masterWorkload) Run(ctx context.Context, e *Env) {
	e.onEachNode(ctx, func(ctx context.Context, n Node) {
		var wg sync.WaitGroup
		wg.Go(func() { w.pollData(ctx, e, n) })
		wg.Go(func() { w.pollSentinel(ctx, e, n) })
		wg.Go(func() {
			for e.pollPause(ctx) {
				w.followSwitches(ctx, e, n)
			}
		})
		wg.Wait()
	})
}

func (w *masterWorkload) pollData(ctx context.Context, e *Env, n Node) {
	l := e.linkTo(n.Data)
	defer l.close()
	for e.pollPause(ctx) {
		w.askData(e, n, l)
	}
}

// askData asks a data port for its role in two ways, sends it a write and returns the write's
// result.
func (w *masterWorkload) askData(e *Env, n Node, l *link) Result {
	query := []string{"ROLE", "HELLO"}[e.IntN(2)]
	r := l.send([]string{"INFO", "replication", "raft"}, []string{query}, []string{"INCR", e.Name + ":counter"})
	w.record(n, "INFO", &r[0])
	w.record(n, query, &r[1])
	w.mu.Lock()
	defer w.mu.Unlock()
	info := testkit.ParseInfo(string(r[0].Text))
	if info["role"] == "master" && info["raft_established"] == "1" {
		term, _ := strconv.Atoi(info["raft_term"])
		if w.history.confirm(n, term, r[0].period()) {
			e.Event(e.Name, fmt.Sprintf("%s is the master in term %d", n.ID, term))
			e.Count("master: tenures")
		}
	}
	if r[2].Outcome == testkit.Done {
		w.history.increments = append(w.history.increments, increment{n.ID, r[2].Int(), r[2].period()})
	}
	return r[2]
}

func (w *masterWorkload) pollSentinel(ctx context.Context, e *Env, n Node) {
	queries := [][]string{
		{"SENTINEL", "GET-MASTER-ADDR-BY-NAME", e.MasterName},
		{"SENTINEL", "MASTER", e.MasterName},
		{"SENTINEL", "MASTERS"},
		{"SENTINEL", "REPLICAS", e.MasterName},
		{"INFO", "sentinel"},
	}
	l := e.linkTo(n.Sentinel)
	defer l.close()
	for e.pollPause(ctx) {
		query := queries[e.IntN(len(queries))]
		r := l.do(query...)
		w.record(n, query[0]+" "+query[1], &r)
	}
}

// record adds the claims in n's reply to the history.
func (w *masterWorkload) record(n Node, query string, r *Result) {
	if r.Outcome != testkit.Done || r.Null {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, addr := range reportedMasters(n, query, r.Reply) {
		w.history.claims = append(w.history.claims, masterClaim{n, addr, query, r.period()})
	}
}

// reportedMasters returns the master addresses in n's reply to a query.
func reportedMasters(n Node, query string, r testkit.Reply) (addrs []string) {
	add := func(role, host, port string) {
		if role == "master" {
			addrs = append(addrs, n.Data)
		} else if host != "" && host != "?" {
			addrs = append(addrs, net.JoinHostPort(host, port))
		}
	}
	addInstances := func(host, port string, instances ...testkit.Reply) {
		for _, instance := range instances {
			if m := instance.Map(); !strings.Contains(string(m["flags"].Text), "o_down") {
				add("", string(m[host].Text), string(m[port].Text))
			}
		}
	}
	switch fields, info := r.Strings(), testkit.ParseInfo(string(r.Text)); query {
	case "ROLE":
		add(fields[0], fields[1], fields[2])
	case "HELLO":
		add(string(r.Map()["role"].Text), "", "")
	case "INFO":
		add(info["role"], info["master_host"], info["master_port"])
	case "INFO sentinel":
		if status, rest, ok := strings.Cut(info["master0"], "address="); ok && !strings.Contains(status, "odown") {
			addr, _, _ := strings.Cut(rest, ",")
			return []string{addr}
		}
	case "SENTINEL MASTER":
		addInstances("ip", "port", r)
	case "SENTINEL MASTERS":
		addInstances("ip", "port", r.Elems...)
	case "SENTINEL REPLICAS":
		addInstances("master-host", "master-port", r.Elems...)
	default:
		add("", fields[0], fields[1])
	}
	return slices.Compact(addrs)
}

// followSwitches tests the +switch-master events that arrive on one connection to n.
func (w *masterWorkload) followSwitches(ctx context.Context, e *Env, n Node) {
	l := e.linkTo(n.Sentinel)
	defer l.close()
	subscribed := l.do("SUBSCRIBE", "+switch-master")
	if subscribed.Outcome != testkit.Done {
		return
	}
	listen(ctx, l.conn, func(message []string) {
		if len(message) != 3 {
			return
		}
		fields := strings.Fields(message[2])
		addr := net.JoinHostPort(fields[3], fields[4])
		e.Event(e.Name, n.ID+" published +switch-master "+message[2])
		e.Count("master: +switch-master events")
		// The event may have been delayed for as long as the subscription has existed.
		claim := masterClaim{n, addr, "+switch-master", period{subscribed.Start, clock.Mono()}}
		disputes := disputeSwitch(e, n, addr)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.history.claims = append(w.history.claims, claim)
		w.history.disputes = append(w.history.disputes, disputes...)
	})
}

// disputeSwitch tests whether the master that n has announced accepts writes, and whether n's
// Sentinel port reports that master.
func disputeSwitch(e *Env, n Node, addr string) (disputes []switchDispute) {
	master := e.linkTo(addr)
	defer master.close()
	start := clock.Mono()
	write := master.do("SET", e.Name+":announced", "1")
	r, err := e.Query(n.Sentinel, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", e.MasterName)
	term, _ := strconv.Atoi(testkit.ParseInfo(string(master.do("INFO", "raft").Text))["raft_term"])
	d := switchDispute{by: n.ID, master: addr, term: term, period: period{start, clock.Mono()}}
	if strings.HasPrefix(string(write.Text), "READONLY") {
		d.reason = "that node rejected a write with READONLY"
		disputes = append(disputes, d)
	}
	if f := r.Strings(); err == nil && len(f) == 2 && net.JoinHostPort(f[0], f[1]) != addr {
		d.reason = "its Sentinel port still reported " + net.JoinHostPort(f[0], f[1])
		disputes = append(disputes, d)
	}
	return disputes
}

func (w *masterWorkload) Check(e *Env) {
	// A final increment reveals acknowledged increments that were lost.
	e.settle("P3", func() error {
		n := e.anyNode()
		l := e.linkTo(n.Data)
		defer l.close()
		r := w.askData(e, n, l)
		return testkit.Check(r.Outcome == testkit.Done, "no node accepts writes; %s replies %v", n.ID, r.Reply)
	})
	anomalies, verified := w.history.checkClaims(2*e.ElectionTimeout + e.Slack)
	for range verified {
		e.Count("master: claims verified")
	}
	e.reportAnomalies("P3", anomalies)
	e.reportAnomalies("P3", checkIncrements(w.history.increments))
	e.reportAnomalies("P3", w.history.checkSwitches())
}

// masterHistory holds everything that the clients learned about the master.
type masterHistory struct {
	tenures    []tenure
	claims     []masterClaim
	increments []increment
	disputes   []switchDispute
}

// tenure is a period in which a node was provably the only master, because it reported itself as
// the confirmed master of the same term both before and after. It is empty until the second report.
// Acknowledged writes prove less, because a former master forwards them during a handover.
type tenure struct {
	node Node
	term int
	period
}

// masterClaim is a reply or event in which a node names the master.
type masterClaim struct {
	by     Node
	master string // data port address
	via    string
	period
}

// increment is an acknowledged increment of the shared counter.
type increment struct {
	node  string
	value int64
	period
}

// switchDispute is an observation that contradicts a +switch-master event received just before.
type switchDispute struct {
	by, master, reason string
	term               int // of the announced master, after the observation
	period
}

// confirm records that n reported itself as the master of a term, and returns true the first time.
func (h *masterHistory) confirm(n Node, term int, at period) bool {
	i := slices.IndexFunc(h.tenures, func(t tenure) bool { return t.node == n && t.term == term })
	if i < 0 {
		h.tenures = append(h.tenures, tenure{n, term, period{at.end, at.start}})
		return true
	}
	h.tenures[i].end = at.start
	return false
}

// checkClaims returns the claims that fall within another node's tenure, and the number that fall
// within the right one. A claim about another node may be out of date by maxAge.
func (h *masterHistory) checkClaims(maxAge time.Duration) (anomalies []string, verified int) {
	for _, c := range h.claims {
		start := c.start
		if c.master != c.by.Data || c.via == "+switch-master" {
			start -= maxAge
		}
		for _, t := range h.tenures {
			switch {
			case start <= t.start || t.end <= c.end:
			case t.node.Data == c.master:
				verified++
			default:
				anomalies = append(anomalies, fmt.Sprintf(
					"%s (%s) reported %s as the master via %s at %v, but %s (%s) reported itself as the master of term %d throughout %v",
					c.by.ID, c.by.Data, c.master, c.via, c.period, t.node.ID, t.node.Data, t.term, t.period))
			}
		}
	}
	return anomalies, verified
}

// checkSwitches returns the premature +switch-master events. A dispute alone proves nothing,
// because the announced master may have been deposed before the event arrived. The event must
// therefore belong to a tenure that outlasted the dispute and directly followed another node's.
func (h *masterHistory) checkSwitches() (anomalies []string) {
	const maxEventDelay = 30 * time.Second
	for _, d := range h.disputes {
		var outlasted, followed, ambiguous bool
		for _, t := range h.tenures {
			switch {
			case t.node.Data != d.master:
				followed = followed || t.term == d.term-1
			case t.term == d.term:
				outlasted = t.end > d.end
			case t.term < d.term && t.end > d.start-maxEventDelay:
				ambiguous = true
			}
		}
		if outlasted && followed && !ambiguous {
			anomalies = append(anomalies, fmt.Sprintf("%s published +switch-master to %s (term %d), but at %v %s",
				d.by, d.master, d.term, d.period, d.reason))
		}
	}
	return anomalies
}

// checkIncrements returns evidence that two masters accepted writes: counter values that were
// acknowledged twice or out of real-time order.
func checkIncrements(increments []increment) (anomalies []string) {
	sorted := slices.SortedStableFunc(slices.Values(increments), func(a, b increment) int { return cmp.Compare(a.value, b.value) })
	var latest increment // the last one to start among those with lower values
	for i, b := range sorted {
		a := latest
		if i > 0 && sorted[i-1].value == b.value {
			a = sorted[i-1]
		}
		if i > 0 && (a.value == b.value || b.end < a.start) {
			anomalies = append(anomalies, fmt.Sprintf("INCR returned %d on %s at %v, but %d on %s at %v",
				b.value, b.node, b.period, a.value, a.node, a.period))
		}
		if b.start >= latest.start {
			latest = b
		}
	}
	return anomalies
}
