package discovery

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/ha/failover"
	"github.com/holdfast/holdfast/internal/ha/mastership"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// subscriber receives all events published on the Sentinel port.
type subscriber struct {
	n *fixture
	s *pubsub.Subscriber
}

func subscribe(t *testing.T, n *fixture) subscriber {
	t.Helper()
	s := n.hub.NewSubscriber(pubsub.Plain, nil)
	t.Cleanup(s.Close)
	s.Subscribe(pubsub.ToPattern, "*")
	return subscriber{n, s}
}

// after switches the node to view v and returns the events published as a result.
func (l subscriber) after(v raftnode.View) (events []string) {
	l.n.follow(v)
	l.n.events.publish(&v)
	l.n.events.publishReset(&v)
	for _, m := range l.s.Take(nil) {
		events = append(events, m.Channel+" "+string(m.Payload))
	}
	return events
}

// channels returns the events' channel names, separated by spaces.
func channels(events []string) string {
	var list []string
	for _, e := range events {
		name, _, _ := strings.Cut(e, " ")
		list = append(list, name)
	}
	return strings.Join(list, " ")
}

// applyEntry simulates a log entry that records the health of all nodes, with the listed nodes
// marked as down. It is an establishing entry if a master is given.
func (n *fixture) applyEntry(master string, term uint64, down ...string) {
	sys := *n.members.System()
	sys.Health = map[string]store.Health{}
	for _, id := range []string{"n1", "n2", "n3"} {
		sys.Health[id] = store.Health{Down: slices.Contains(down, id), Process: 1}
	}
	n.members.SetSystem(&sys)
	n.events.Applied(&raftfsm.Update{Establishing: master != "", Master: master, Term: term}, &sys)
}

// P3: queries report a new master shortly before its event is published, and repeated checks do not
// restart that delay. No event is published for the first master that a node sees.
func TestRepliesComeBeforeEvents(t *testing.T) {
	n := newFixture(t)
	l := subscribe(t, n)
	first, next, none := viewWithMaster("n2", 5), viewWithMaster("n3", 6), viewWithMaster("", 6)
	if left := n.events.delay(&first); left != 0 {
		t.Errorf("first master: delay = %v, want 0", left)
	}
	l.after(first)
	for _, v := range []raftnode.View{first, none} {
		if left := n.events.delay(&v); left != 0 {
			t.Errorf("no new master: delay = %v, want 0", left)
		}
	}
	if left := n.events.delay(&next); left != failover.PublishDelay {
		t.Errorf("new master: delay = %v, want %v", left, failover.PublishDelay)
	}
	n.clock.Advance(failover.PublishDelay / 2)
	if left := n.events.delay(&next); left != failover.PublishDelay/2 {
		t.Errorf("halfway: delay = %v", left)
	}
	n.clock.Advance(failover.PublishDelay / 2)
	if left := n.events.delay(&next); left != 0 {
		t.Errorf("at the end: delay = %v, want 0", left)
	}
	if left := n.events.delay(&first); left != 0 {
		t.Errorf("published master: delay = %v, want 0", left)
	}
	if left := n.events.delay(&next); left != failover.PublishDelay {
		t.Errorf("returning master: delay = %v, want %v", left, failover.PublishDelay)
	}
	if got := channels(l.after(next)); !strings.Contains(got, "+switch-master") {
		t.Errorf("published %q", got)
	}
}

// P8: master address queries wait for an imminent election. They do not wait if there is no quorum
// or the election has already taken too long.
func TestQueriesWaitForElection(t *testing.T) {
	n := newFixture(t)
	s, now := n.source, n.clock.Boot()
	known, unknown, alone := viewWithMaster("n2", 5), viewWithMaster("", 6), viewWithMaster("", 6)
	alone.Quorum = false
	check := func(name string, v *raftnode.View, want time.Duration) {
		t.Helper()
		if got := s.waitUntil(v, now); got != want {
			t.Errorf("%s: until %v, want %v", name, got, want)
		}
	}
	check("master known", &known, 0)
	check("no quorum", &alone, 0)
	check("no master, before a refresh", &unknown, now+s.maxWait())
	n.follow(unknown)
	since := n.state.MasterlessSince
	if since != now {
		t.Fatalf("MasterlessSince = %v, want %v", since, now)
	}
	n.follow(unknown)
	check("no master", &unknown, since+s.maxWait())
	n.follow(known)
	if n.state.MasterlessSince != 0 {
		t.Error("MasterlessSince is set although a master is known")
	}
	until := now + n.source.masterTimeout()
	n.state.Held = mastership.HoldAnswers{Term: 5, Until: until}
	check("master is handing over", &known, until)
	known.LeaderTerm = 6
	check("master of a later term", &known, 0)
	now = until
	known.LeaderTerm = 5
	check("hold expired", &known, 0)
}

// If no health has been recorded yet, a new master is published once, as soon as queries report it,
// with one +slave event per replica. No event is published for the initial master or before the
// node has caught up.
func TestNewMasterIsPublishedOnce(t *testing.T) {
	n := newFixture(t)
	l := subscribe(t, n)
	if got := l.after(viewWithMaster("n2", 5)); len(got) > 0 {
		t.Errorf("published the first master: %q", got)
	}
	l.after(viewWithMaster("", 5))
	late := viewWithMaster("n3", 6)
	late.Ready = false
	if got := l.after(late); len(got) > 0 {
		t.Errorf("published before catching up: %q", got)
	}
	v := viewWithMaster("n3", 6)
	self := n.source.Describe(&v).Nodes[0]
	want := []string{
		"+switch-master mymaster 10.0.0.2 6379 10.0.0.3 6379",
		"+slave slave " + self.Data.String() + " " + self.Data.Host + " " + strconv.Itoa(self.Data.Port) + " @ mymaster 10.0.0.3 6379",
		"+slave slave 10.0.0.2:6379 10.0.0.2 6379 @ mymaster 10.0.0.3 6379",
		"switch-master mymaster 10.0.0.2 6379 10.0.0.3 6379",
	}
	if got := l.after(v); !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	if got := l.after(v); len(got) > 0 {
		t.Errorf("published again: %q", got)
	}
}

// P8: if the master changed while a node was catching up, the node publishes the change once it has
// caught up. It does not publish events for the old log entries.
func TestMasterIsPublishedAfterCatchUp(t *testing.T) {
	n := newFixture(t)
	l := subscribe(t, n)
	behind := func(leader string, term uint64) raftnode.View {
		v := viewWithMaster(leader, term)
		v.Ready = false
		return v
	}
	n.applyEntry("n3", 3, "n1")
	l.after(behind("n2", 5))
	n.applyEntry("n2", 5, "n3")
	l.after(behind("n2", 5))
	n.applyEntry("n3", 6)
	if got := l.after(behind("n3", 6)); len(got) > 0 {
		t.Errorf("published while catching up: %q", got)
	}
	if got := channels(l.after(viewWithMaster("n3", 6))); got != "+switch-master +slave +slave switch-master" && got != "+switch-master +slave +slave switch-master -sdown -sdown" {
		t.Errorf("after catching up: %q", got)
	}
	if got := l.after(viewWithMaster("n3", 6)); len(got) > 0 {
		t.Errorf("published again: %q", got)
	}

	n = newFixture(t)
	l = subscribe(t, n)
	n.applyEntry("n2", 5, "n3")
	l.after(behind("n2", 5))
	n.applyEntry("", 5)
	if got := l.after(viewWithMaster("n2", 5)); len(got) > 0 {
		t.Errorf("published without a master change: %q", got)
	}
	n.applyEntry("", 5, "n3")
	if got := channels(l.after(viewWithMaster("n2", 5))); got != "+sdown +sdown" {
		t.Errorf("replica down: %q", got)
	}
}

// P3: changes are published in log order, but not until queries report the master that made them.
// Changes made by a master that has since been replaced are dropped.
func TestEventsFollowTheLog(t *testing.T) {
	const failover = "+new-epoch +try-failover +elected-leader +selected-slave -role-change +promoted-slave +slave-reconf-done"
	const switched = "+failover-end +switch-master +slave +slave switch-master failover-end selected-slave"
	n := newFixture(t)
	l := subscribe(t, n)
	n.applyEntry("n2", 5)
	l.after(viewWithMaster("n2", 5))

	n.applyEntry("", 5, "n3")
	if got := channels(l.after(viewWithMaster("n2", 5))); got != "+sdown +sdown" {
		t.Errorf("replica down: %s", got)
	}
	n.applyEntry("", 5)
	n.applyEntry("n3", 6, "n2")
	if got := channels(l.after(viewWithMaster("n2", 5))); got != "-sdown -sdown" {
		t.Errorf("while the old master is named: %s", got)
	}
	if got := channels(l.after(viewWithMaster("", 6))); got != "" {
		t.Errorf("while there is no master: %s", got)
	}
	if got := l.after(viewWithMaster("n3", 6)); channels(got) != "+sdown +sdown +odown "+failover+" -odown "+switched+" +sdown" || got[3] != "+new-epoch 6" {
		t.Errorf("new master: %q", got)
	}
	n.applyEntry("n1", 7)
	n.applyEntry("n2", 8)
	n.applyEntry("n3", 9)
	if got := channels(l.after(viewWithMaster("n3", 9))); got != "-sdown -sdown" {
		t.Errorf("same master after two unseen ones: %s", got)
	}
	n.applyEntry("n2", 10)
	if got := channels(l.after(viewWithMaster("n2", 10))); got != failover+" "+switched+" +convert-to-slave +role-change" {
		t.Errorf("handover: %s", got)
	}
}

// P8: a node whose log is behind publishes the new master after two election timeouts. It does not
// repeat the event when the establishing entry arrives.
func TestMasterIsPublishedWithoutLogEntry(t *testing.T) {
	n := newFixture(t)
	l := subscribe(t, n)
	n.applyEntry("n2", 5)
	l.after(viewWithMaster("n2", 5))
	if got := l.after(viewWithMaster("n3", 6)); len(got) > 0 {
		t.Errorf("published too early: %q", got)
	}
	n.clock.Advance(n.source.masterTimeout())
	if got := channels(l.after(viewWithMaster("n3", 6))); got != "+switch-master +slave +slave switch-master" {
		t.Errorf("after two election timeouts: %s", got)
	}
	n.applyEntry("n3", 6)
	if got := l.after(viewWithMaster("n3", 6)); len(got) > 0 {
		t.Errorf("published again: %q", got)
	}
	n.events.Applied(&raftfsm.Update{Restored: true}, n.members.System())
	if got := n.events.LastMaster(); got != "" {
		t.Errorf("after a snapshot the master is %q", got)
	}
}

// P8: if a node restores a snapshot that covers the current master's establishing entry, it still
// publishes the health changes that the master records later. If the node is then elected, it also
// knows which master it is replacing.
func TestEventsContinueAfterASnapshot(t *testing.T) {
	n := newFixture(t)
	l := subscribe(t, n)
	v := viewWithMaster("n2", 5)
	v.LeaderTerm = 5
	restored := func(term uint64) {
		n.events.Applied(&raftfsm.Update{Restored: true, Term: term}, n.members.System())
	}
	restored(5)
	l.after(v)
	n.applyEntry("", 5, "n3")
	if got := channels(l.after(v)); got != "+sdown +sdown" {
		t.Errorf("replica down: %q", got)
	}
	restored(5)
	n.applyEntry("", 5)
	if got := channels(l.after(v)); got != "-sdown -sdown" {
		t.Errorf("replica up after another snapshot: %q", got)
	}
	if got := n.events.LastMaster(); got != "n2" {
		t.Errorf("the master is %q", got)
	}
	next := viewWithMaster("n3", 6)
	next.LeaderTerm = 6
	restored(6)
	if got := channels(l.after(next)); strings.Count(got, " +switch-master +slave +slave ") != 1 {
		t.Errorf("snapshot with the next master's entry: %q", got)
	}
	if got := l.after(next); len(got) > 0 {
		t.Errorf("published again: %q", got)
	}
	v = next
	restored(4)
	n.applyEntry("", 4, "n3")
	if got := channels(l.after(v)); got != "" || n.events.LastMaster() != "" {
		t.Errorf("record from an earlier term: published %q, LastMaster() = %q", got, n.events.LastMaster())
	}
}

// P3, P8: a node's new address is published once for each master name. The event is not sent until
// queries return the new address, which may be some time after the log entry is applied.
func TestAddressChangeIsPublished(t *testing.T) {
	n := newFixture(t, "one", "two")
	l := subscribe(t, n)
	n.applyEntry("n2", 5)
	v := viewWithMaster("n2", 5)
	v.Peers = []raftnode.PeerView{{ID: "n2", Info: []byte(`{"ID":"n2","RunID":"` + strings.Repeat("n2", 20) + `","DataHost":"10.0.0.2","DataPort":6379,"SentinelHost":"10.0.0.2","SentinelPort":26379}`)}}
	l.after(v)
	n.applyEntry("", 5) // stands in for the entry with the new address
	if got := l.after(v); len(got) > 0 {
		t.Errorf("published before replies changed: %q", got)
	}
	v.Peers = []raftnode.PeerView{{ID: "n2", Info: []byte(strings.Replace(string(v.Peers[0].Info), "6379", "7000", 1))}}
	got := l.after(v)
	if channels(got) != strings.TrimSpace(strings.Repeat("+switch-master +slave +slave switch-master ", 2)) ||
		got[0] != "+switch-master one 10.0.0.2 6379 10.0.0.2 7000" || got[4] != "+switch-master two 10.0.0.2 6379 10.0.0.2 7000" {
		t.Errorf("master's address change: %q", got)
	}
	if got := l.after(v); len(got) > 0 {
		t.Errorf("published again: %q", got)
	}
}

// P7: while no master is known, the queue is bounded and the current state is not lost.
func TestEventQueueIsBounded(t *testing.T) {
	n := newFixture(t)
	l := subscribe(t, n)
	n.applyEntry("n2", 5)
	l.after(viewWithMaster("n2", 5))
	for i := range 10 * maxQueued {
		n.applyEntry("", 5, fmt.Sprint("n", 1+i%3))
	}
	n.applyEntry("", 5, "n3")
	n.events.mu.Lock()
	if got := len(n.events.mu.queue); got > maxQueued {
		t.Errorf("%d states are queued", got)
	}
	n.events.mu.Unlock()
	l.after(viewWithMaster("n2", 5))
	for _, node := range n.events.published.Nodes {
		if node.Down != (node.ID == "n3") {
			t.Errorf("%s is published as down: %t", node.ID, node.Down)
		}
	}
}

// P3, P8: replies are consistent with events. A replica that the log records as down is reported as
// down. Once the log records it as up, it is reported as up for a short grace period. After that,
// it is reported as up only if this node can reach it. The master's state and this node's own state
// come from the local view.
func TestRepliesMatchRecordedHealth(t *testing.T) {
	n := newFixture(t)
	v := viewWithMaster("n2", 5)
	v.Peers = []raftnode.PeerView{{ID: "n2", Contact: true, Linked: true}, {ID: "n3", Contact: true, Linked: true}}
	down := func() (all []bool) {
		for _, node := range n.source.Describe(&v).Nodes {
			all = append(all, node.Down)
		}
		return all
	}
	expect := func(what string, want ...bool) {
		t.Helper()
		if got := down(); !slices.Equal(got, want) {
			t.Errorf("%s: down = %v, want %v", what, got, want)
		}
	}
	n.applyEntry("n2", 5, "n1", "n2", "n3")
	expect("all recorded as down", false, false, true)
	v.Leader = ""
	expect("without a master", false, false, false)
	v.Leader = "n2"
	n.applyEntry("", 5)
	expect("up again", false, false, false)
	v.Peers[1].Contact, v.Peers[1].Linked, v.Peers[1].Age = false, false, time.Minute
	expect("before this node is in contact", false, false, false)
	if node := n.source.Describe(&v).Nodes[2]; node.Disconnected || !node.LinkUp || node.DownFor != 0 {
		t.Errorf("got %+v", node)
	}
	n.clock.Advance(n.source.masterTimeout())
	expect("a while later", false, false, true)
}

// While there is no master, the view reports the previous master as gone. It never reports this
// node as the master until that is confirmed.
func TestViewWithoutAMaster(t *testing.T) {
	n := newFixture(t)
	v := raftnode.View{Self: "n1", Term: 5, Quorum: true, Ready: true, Leader: "n2", Voters: []string{"n1", "n2", "n3"}}
	if s := n.source.Describe(&v); !s.MasterKnown || s.Master != "n2" || len(s.Nodes) != 3 || s.Quorum != 2 {
		t.Errorf("got %+v", s)
	}
	n.follow(v)
	v.Leader = ""
	if s := n.source.Describe(&v); s.MasterKnown || s.Master != "n2" || s.MasterGone < 0 || s.MasterGone > time.Minute.Milliseconds() {
		t.Errorf("got %+v", s)
	}
	v.Leader, v.Voters = "n9", []string{"n1", "n9"}
	if s := n.source.Describe(&v); s.MasterKnown {
		t.Errorf("a master is known although its address is not: %+v", s)
	}
	if s := n.source.View(); s.MasterKnown {
		t.Errorf("a node that is not running reports a master: %+v", s)
	}
}

// viewWithMaster returns n1's view with the given master.
func viewWithMaster(leader string, term uint64) raftnode.View {
	return raftnode.View{Self: "n1", Term: term, Quorum: true, Ready: true, Leader: leader, Voters: []string{"n1", "n2", "n3"}}
}

// P8: a subscriber that looked for the master while there was none receives an event afterward,
// even if the master has not changed.
func TestResetFollowsPeriodWithoutMaster(t *testing.T) {
	l := subscribe(t, newFixture(t))
	l.after(viewWithMaster("n2", 5))
	l.after(viewWithMaster("", 6))

	for _, want := range [][]string{{"+reset-master master mymaster 10.0.0.2 6379"}, nil} {
		if got := l.after(viewWithMaster("n2", 6)); !slices.Equal(got, want) {
			t.Errorf("got events %q, want %q", got, want)
		}
	}
}
