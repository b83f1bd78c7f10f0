package discovery

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/ha/mastership"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// subscriber receives all that a node publishes on its Sentinel port.
type subscriber struct {
	n *fixture
	s *pubsub.Subscriber
}

func subscribe(t *testing.T, n *fixture) subscriber {
	t.Helper()
	s := n.hub.Subscriber(pubsub.Plain, nil)
	t.Cleanup(s.Close)
	s.Join(pubsub.ToPattern, "*")
	return subscriber{n, s}
}

// after is what is published when the view has become v and was followed.
func (l subscriber) after(v cluster.View) (events []string) {
	l.n.follow(v)
	l.n.events.publish(&v)
	for _, m := range l.s.Take(nil) {
		events = append(events, m.Channel+" "+string(m.Payload))
	}
	return events
}

// channels are the first words.
func channels(events []string) string {
	var list []string
	for _, e := range events {
		name, _, _ := strings.Cut(e, " ")
		list = append(list, name)
	}
	return strings.Join(list, " ")
}

// logs has the node apply an entry: an establishing one if master is set, which records
// the health of all nodes, those that are named being down.
func (n *fixture) applyEntry(master string, term uint64, down ...string) {
	sys := *n.members.System()
	sys.Health = map[string]store.Health{}
	for _, id := range []string{"n1", "n2", "n3"} {
		sys.Health[id] = store.Health{Down: slices.Contains(down, id), Process: 1}
	}
	n.members.SetSystem(&sys)
	n.events.Applied(&raftfsm.Update{Establishing: master != "", Master: master, Term: term}, &sys)
}

// P3: replies show a new master for a moment before it is published. That moment begins once,
// however often the node looks. The first master that a node knows is not published.
func TestRepliesComeBeforeEvents(t *testing.T) {
	n := newFixture(t)
	l := subscribe(t, n)
	first, next, none := viewWithMaster("n2", 5), viewWithMaster("n3", 6), viewWithMaster("", 6)
	if left := n.events.delay(&first); left != 0 {
		t.Errorf("the first master waits for %v", left)
	}
	l.after(first)
	for _, v := range []cluster.View{first, none} {
		if left := n.events.delay(&v); left != 0 {
			t.Errorf("without a new master %v are waited", left)
		}
	}
	if left := n.events.delay(&next); left != publishDelay {
		t.Errorf("%v are waited, want %v", left, publishDelay)
	}
	n.clock.Advance(publishDelay / 2)
	if left := n.events.delay(&next); left != publishDelay/2 {
		t.Errorf("%v are waited after half of it", left)
	}
	n.clock.Advance(publishDelay / 2)
	if left := n.events.delay(&next); left != 0 {
		t.Errorf("another %v are waited", left)
	}
	if left := n.events.delay(&first); left != 0 {
		t.Errorf("the master that is known waits for %v", left)
	}
	if left := n.events.delay(&next); left != publishDelay {
		t.Errorf("when it is master again %v are waited, want %v", left, publishDelay)
	}
	if got := channels(l.after(next)); !strings.Contains(got, "+switch-master") {
		t.Errorf("published %q", got)
	}
}

// P8: questions about the master wait while one will be elected in a moment. They do not wait
// without a majority, or after an election that has taken too long.
func TestQuestionsWaitForAnElection(t *testing.T) {
	n := newFixture(t)
	s, now := n.source, n.clock.Boot()
	known, unknown, alone := viewWithMaster("n2", 5), viewWithMaster("", 6), viewWithMaster("", 6)
	alone.Quorum = false
	check := func(name string, v *cluster.View, want time.Duration) {
		t.Helper()
		if got := s.waitUntil(v, now); got != want {
			t.Errorf("%s: until %v, want %v", name, got, want)
		}
	}
	check("a master is known", &known, 0)
	check("no majority", &alone, 0)
	check("none is known, and nobody has looked", &unknown, now+s.maxWait())
	n.follow(unknown)
	since := n.state.MasterlessSince
	if since != now {
		t.Fatalf("without a master since %v, now is %v", since, now)
	}
	n.follow(unknown)
	check("none is known", &unknown, since+s.maxWait())
	n.follow(known)
	if n.state.MasterlessSince != 0 {
		t.Error("a master is known, but it is as if there was none")
	}
	until := now + n.source.masterTimeout()
	n.state.Held = mastership.HoldAnswers{Term: 5, Until: until}
	check("that one hands over", &known, until)
	known.LeaderTerm = 6
	check("a later one", &known, 0)
	now = until
	known.LeaderTerm = 5
	check("it has taken too long", &known, 0)
}

// Before masters record health, a new master is published once, as soon as replies name it, with
// one +slave for each replica. Nothing is published of the master that was there when this node
// started, and nothing before it has caught up.
func TestSubscribersHearOfChanges(t *testing.T) {
	n := newFixture(t)
	l := subscribe(t, n)
	if got := l.after(viewWithMaster("n2", 5)); len(got) > 0 {
		t.Errorf("the first master is announced: %q", got)
	}
	l.after(viewWithMaster("", 5))
	late := viewWithMaster("n3", 6)
	late.Ready = false
	if got := l.after(late); len(got) > 0 {
		t.Errorf("a master is announced by a node that has not caught up: %q", got)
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

// P8. If the master has changed while a node was catching up, the node publishes that afterwards,
// once. It does not publish what it reads in the log.
func TestNodeThatWasCatchingUpPublishesTheMaster(t *testing.T) {
	n := newFixture(t)
	l := subscribe(t, n)
	behind := func(leader string, term uint64) cluster.View {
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
		t.Errorf("while it is behind: %q", got)
	}
	if got := channels(l.after(viewWithMaster("n3", 6))); got != "+switch-master +slave +slave switch-master" && got != "+switch-master +slave +slave switch-master -sdown -sdown" {
		t.Errorf("when it has caught up: %q", got)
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
		t.Errorf("the same master: %q", got)
	}
	n.applyEntry("", 5, "n3")
	if got := channels(l.after(viewWithMaster("n2", 5))); got != "+sdown +sdown" {
		t.Errorf("a replica goes: %q", got)
	}
}

// P3. Changes are published in the order of the log, not before replies name the master they are
// about, and not at all if that master was replaced meanwhile.
func TestEventsFollowTheLog(t *testing.T) {
	const failover = "+new-epoch +try-failover +elected-leader +selected-slave -role-change +promoted-slave +slave-reconf-done"
	const switched = "+failover-end +switch-master +slave +slave switch-master failover-end selected-slave"
	n := newFixture(t)
	l := subscribe(t, n)
	n.applyEntry("n2", 5)
	l.after(viewWithMaster("n2", 5))

	n.applyEntry("", 5, "n3")
	if got := channels(l.after(viewWithMaster("n2", 5))); got != "+sdown +sdown" {
		t.Errorf("a replica goes: %s", got)
	}
	n.applyEntry("", 5)
	n.applyEntry("n3", 6, "n2")
	if got := channels(l.after(viewWithMaster("n2", 5))); got != "-sdown -sdown" {
		t.Errorf("while the old master is named: %s", got)
	}
	if got := channels(l.after(viewWithMaster("", 6))); got != "" {
		t.Errorf("while nobody is named: %s", got)
	}
	if got := l.after(viewWithMaster("n3", 6)); channels(got) != "+sdown +odown "+failover+" -odown "+switched+" +sdown +sdown" || got[2] != "+new-epoch 6" {
		t.Errorf("the new master is named: %q", got)
	}
	n.applyEntry("n1", 7)
	n.applyEntry("n2", 8)
	n.applyEntry("n3", 9)
	if got := channels(l.after(viewWithMaster("n3", 9))); got != "-sdown -sdown" {
		t.Errorf("back after two that nobody saw: %s", got)
	}
	n.applyEntry("n2", 10)
	if got := channels(l.after(viewWithMaster("n2", 10))); got != failover+" "+switched+" +convert-to-slave +role-change" {
		t.Errorf("a handover: %s", got)
	}
}

// P8. A node whose log is behind announces the master all the same, after two election
// timeouts, and does not repeat it when the log comes.
func TestMasterIsAnnouncedWithoutTheLog(t *testing.T) {
	n := newFixture(t)
	l := subscribe(t, n)
	n.applyEntry("n2", 5)
	l.after(viewWithMaster("n2", 5))
	if got := l.after(viewWithMaster("n3", 6)); len(got) > 0 {
		t.Errorf("at once: %q", got)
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

// P8. A node whose snapshot holds the establishing entry of the present master publishes what that
// master records later, and knows which master was lost when it is elected itself.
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
		t.Errorf("a replica goes: %q", got)
	}
	restored(5)
	n.applyEntry("", 5)
	if got := channels(l.after(v)); got != "-sdown -sdown" {
		t.Errorf("it is back, after another snapshot: %q", got)
	}
	if got := n.events.LastMaster(); got != "n2" {
		t.Errorf("the master is %q", got)
	}
	next := viewWithMaster("n3", 6)
	next.LeaderTerm = 6
	restored(6)
	if got := channels(l.after(next)); strings.Count(got, " +switch-master +slave +slave ") != 1 {
		t.Errorf("a snapshot has the next master's entry: %q", got)
	}
	if got := l.after(next); len(got) > 0 {
		t.Errorf("published again: %q", got)
	}
	v = next
	restored(4)
	n.applyEntry("", 4, "n3")
	if got := channels(l.after(v)); got != "" || n.events.LastMaster() != "" {
		t.Errorf("recorded by a master before it: %q, by %q", got, n.events.LastMaster())
	}
}

// P3, P8. A node's new address is published when replies show it, which can be later than in the
// log, once, and under every name of the master.
func TestMovedNodesAreAnnounced(t *testing.T) {
	n := newFixture(t, "one", "two")
	l := subscribe(t, n)
	n.applyEntry("n2", 5)
	v := viewWithMaster("n2", 5)
	v.Peers = []cluster.PeerView{{ID: "n2", Info: []byte(`{"ID":"n2","RunID":"` + strings.Repeat("n2", 20) + `","DataHost":"10.0.0.2","DataPort":6379,"SentinelHost":"10.0.0.2","SentinelPort":26379}`)}}
	l.after(v)
	n.applyEntry("", 5) // as the entry does that holds the new address
	if got := l.after(v); len(got) > 0 {
		t.Errorf("before replies show it: %q", got)
	}
	v.Peers = []cluster.PeerView{{ID: "n2", Info: []byte(strings.Replace(string(v.Peers[0].Info), "6379", "7000", 1))}}
	got := l.after(v)
	if channels(got) != strings.TrimSpace(strings.Repeat("+switch-master +slave +slave switch-master ", 2)) ||
		got[0] != "+switch-master one 10.0.0.2 6379 10.0.0.2 7000" || got[4] != "+switch-master two 10.0.0.2 6379 10.0.0.2 7000" {
		t.Errorf("the master's: %q", got)
	}
	if got := l.after(v); len(got) > 0 {
		t.Errorf("published again: %q", got)
	}
}

// P7. While no master can be named, the waiting reports are bounded, and the present state is not
// lost.
func TestWaitingReportsAreBounded(t *testing.T) {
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
		t.Errorf("%d wait", got)
	}
	n.events.mu.Unlock()
	l.after(viewWithMaster("n2", 5))
	for _, node := range n.events.published.Nodes {
		if node.Down != (node.ID == "n3") {
			t.Errorf("%s is published as down: %t", node.ID, node.Down)
		}
	}
}

// P3, P8. Replies agree with events. A replica that the master has recorded as down is down. One
// that it has recorded as up again is shown as up for a moment, until this node has contact itself.
// The master named, and this node, are what this node sees.
func TestRepliesShowTheRecord(t *testing.T) {
	n := newFixture(t)
	v := viewWithMaster("n2", 5)
	v.Peers = []cluster.PeerView{{ID: "n2", Contact: true, Linked: true}, {ID: "n3", Contact: true, Linked: true}}
	down := func() (all []bool) {
		for _, node := range n.source.Describe(&v).Nodes {
			all = append(all, node.Down)
		}
		return all
	}
	expect := func(what string, want ...bool) {
		t.Helper()
		if got := down(); !slices.Equal(got, want) {
			t.Errorf("%s: down are %v, want %v", what, got, want)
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
	if node := n.source.Describe(&v).Nodes[2]; node.Cut || !node.LinkUp || node.DownFor != 0 {
		t.Errorf("it is shown as %+v", node)
	}
	n.clock.Advance(n.source.masterTimeout())
	expect("a while later", false, false, true)
}

// The Sentinel port shows the last master as gone while there is none, and never
// names this node as one that it cannot confirm.
func TestViewWithoutAMaster(t *testing.T) {
	n := newFixture(t)
	v := cluster.View{Self: "n1", Term: 5, Quorum: true, Ready: true, Leader: "n2", Voters: []string{"n1", "n2", "n3"}}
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
		t.Errorf("a node that does not run knows a master: %+v", s)
	}
}

// naming is a view of n1 that names a master.
func viewWithMaster(leader string, term uint64) cluster.View {
	return cluster.View{Self: "n1", Term: term, Quorum: true, Ready: true, Leader: leader, Voters: []string{"n1", "n2", "n3"}}
}
