package node

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/script"
	"github.com/holdfast/holdfast/store"
)

// listen returns a new connection that has run the given subscribe command.
func (m *member) listen(args ...string) *testkit.Client {
	m.tb.Helper()
	var c *testkit.Client
	testkit.Eventually(m.tb, soon, m.cfg.NodeID+" accepts subscribers", func() error {
		c = m.dial()
		_, err := c.Do(args...)
		return err
	})
	return c
}

// nextMessages returns the payloads of the next n messages.
func nextMessages(tb testing.TB, c *testkit.Client, n int) (payloads []string) {
	tb.Helper()
	for range n {
		r, err := c.ReadWithin(soon)
		if err != nil {
			tb.Fatalf("after %d messages: %v", len(payloads), err)
		}
		args := r.Strings()
		payloads = append(payloads, args[len(args)-1])
	}
	return payloads
}

// Messages published on any node, including read-only and forwarding replicas, reach the
// subscribers on all nodes exactly once and in the same order. The reply to PUBLISH counts only
// local subscribers.
func TestMessagesReachAllNodesInOneOrder(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"redis", "forward"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			all := trio(t, nil, "replica-mode", mode)
			const each = 200
			var subs []*testkit.Client
			for i, m := range all {
				for range i + 1 {
					subs = append(subs, m.listen("SUBSCRIBE", "c"))
				}
			}
			var publishing sync.WaitGroup
			for i, m := range all {
				c := m.dial()
				publishing.Go(func() {
					for n := range each {
						if r, err := c.Do("PUBLISH", "c", fmt.Sprintf("%s-%04d", m.cfg.NodeID, n)); err != nil || r.Int() != int64(i+1) {
							t.Errorf("%s: PUBLISH returned %v, %v, want %d", m.cfg.NodeID, r, err, i+1)
							return
						}
					}
				})
			}
			publishing.Wait()
			first := nextMessages(t, subs[0], 3*each)
			for _, m := range all {
				own := slices.DeleteFunc(slices.Clone(first), func(text string) bool { return !strings.HasPrefix(text, m.cfg.NodeID) })
				if len(own) != each || !slices.IsSorted(own) {
					t.Errorf("%d messages of %s, want %d in order", len(own), m.cfg.NodeID, each)
				}
			}
			for _, sub := range subs[1:] {
				if !slices.Equal(nextMessages(t, sub, 3*each), first) {
					t.Error("two subscribers received different message sequences")
				}
			}
		})
	}
}

// PUBLISH is rejected while there is no master.
func TestWithoutAMasterNothingIsPublished(t *testing.T) {
	t.Parallel()
	all := trio(t, nil)
	left := others(all, waitMaster(t, all...))[0]
	for _, m := range others(all, left) {
		m.halt()
	}
	testkit.Eventually(t, soon, "PUBLISH is rejected", func() error {
		r, err := left.do("PUBLISH", "c", "x")
		return testkit.Check(err != nil && strings.HasPrefix(err.Error(), "LOADING"), "got %v, %v", r, err)
	})
}

// notify-keyspace-events is cluster-wide. Its initial value comes from the first master, and CONFIG
// SET changes it permanently. Every node publishes each event.
func TestKeyspaceEventsAreClusterWide(t *testing.T) {
	t.Parallel()
	all := trio(t, nil, "notify-keyspace-events", "gE$")
	master := waitMaster(t, all...)
	shows := func(want string) {
		t.Helper()
		for _, m := range all {
			testkit.Eventually(t, soon, "the setting of "+m.cfg.NodeID, func() error {
				r, err := m.do("CONFIG", "GET", "notify-keyspace-events")
				if err != nil || len(r.Elems) != 2 || string(r.Elems[1].Text) != want {
					return fmt.Errorf("got %v, %w, want %s", r, err, want)
				}
				return nil
			})
		}
	}
	shows("g$E")
	c := master.dial()
	var subs []*testkit.Client
	for _, m := range all {
		subs = append(subs, m.listen("PSUBSCRIBE", "__key*__:*"))
	}
	c.MustDo(t, "SET", "k", "v", "EX", "100")
	c.MustDo(t, "CONFIG", "SET", "notify-keyspace-events", "Kx")
	c.MustDo(t, "SET", "k", "v", "PX", "1")
	shows("xK")
	for _, sub := range subs {
		for _, want := range []string{
			"pmessage __key*__:* __keyevent@0__:set k", "pmessage __key*__:* __keyevent@0__:expire k", "pmessage __key*__:* __keyspace@0__:k expired",
		} {
			if r, err := sub.ReadWithin(soon); err != nil || strings.Join(r.Strings(), " ") != want {
				t.Errorf("got %v, %v, want %s", r, err, want)
			}
		}
	}
	for _, m := range all {
		m.halt()
		m.start()
	}
	waitHealthy(t, all)
	shows("xK")
}

// The "n" flag publishes events for new keys. The "m" flag publishes key misses on the node that
// served the read.
func TestNewAndMissingKeysArePublished(t *testing.T) {
	t.Parallel()
	m := single(t, "notify-keyspace-events", "nmE$")
	sub, c := m.listen("PSUBSCRIBE", "*"), m.dial()
	for _, args := range []string{"GET a", "SET a 1", "SET a 2", "MGET a b", "TYPE c"} {
		c.MustDo(t, strings.Fields(args)...)
	}
	c.MustDo(t, "PUBLISH", "end", "")
	var received []string
	for range 6 {
		r, err := sub.ReadWithin(soon)
		if err != nil {
			t.Fatal(err)
		}
		received = append(received, strings.TrimPrefix(r.Strings()[2], "__keyevent@0__:")+" "+r.Strings()[3])
	}
	if want := []string{"keymiss a", "new a", "set a", "set a", "keymiss b", "end "}; !slices.Equal(received, want) {
		t.Errorf("got %q, want %q", received, want)
	}
}

// A read-only replica also forwards PUBLISH inside pipelines and transactions.
func TestReplicasForwardPublishInPipelines(t *testing.T) {
	t.Parallel()
	all := trio(t, nil, "replica-mode", "redis")
	master := waitMaster(t, all...)
	master.dial().MustDo(t, "SET", "k", "v")
	replica := others(all, master)[0]
	replica.waitValue("k", "v")
	sub, c := replica.listen("SUBSCRIBE", "c"), replica.dial()
	var commands [][]string
	for _, args := range []string{"GET k", "PUBLISH c 1", "SET k w", "PUBLISH c 2", "MULTI", "GET k", "PUBLISH c 3", "EXEC", "GET k"} {
		commands = append(commands, strings.Fields(args))
	}
	replies, err := c.Pipeline(commands...)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, r := range replies {
		got = append(got, script.Render(r))
	}
	want := []string{`"v"`, ":1", "-READONLY You can't write against a read only replica.", ":1", "+OK", "+QUEUED", "+QUEUED", `["v" :1]`, `"v"`}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if payloads := nextMessages(t, sub, 3); !slices.Equal(payloads, []string{"1", "2", "3"}) {
		t.Errorf("the subscriber got %q", payloads)
	}
}

// scriptCounts returns what PUBLISH and SPUBLISH return in a script on m.
func (m *member) scriptCounts(channel string) string {
	r, err := m.do("EVAL", "return redis.call('PUBLISH', ARGV[1], 'm') .. ' ' .. redis.call('SPUBLISH', ARGV[1], 'm')", "0", channel)
	if err != nil {
		return err.Error()
	}
	return string(r.Text)
}

func (m *member) waitScriptCounts(channel, want string) {
	m.tb.Helper()
	testkit.Eventually(m.tb, soon, "a script counts "+want, func() error {
		got := m.scriptCounts(channel)
		return testkit.Check(got == want, "got %s", got)
	})
}

// In a script, PUBLISH counts a subscription on any node as soon as it is confirmed, and stops
// counting it once the client or its node is gone. All nodes compute the same count (P6).
func TestScriptsCountSubscribersOnAllNodes(t *testing.T) {
	t.Parallel()
	all := trio(t, nil, "replica-mode", "redis")
	master := waitMaster(t, all...)
	replicas, long := others(all, master), strings.Repeat("c", 100_000)
	var subs []*testkit.Client
	for _, step := range []struct {
		on                           *member
		command, name, channel, want string
	}{
		{master, "SUBSCRIBE", "c", "c", "1 0"},
		{replicas[0], "SUBSCRIBE", "c", "c", "2 0"},
		{replicas[0], "SSUBSCRIBE", "c", "c", "2 1"},
		{replicas[1], "PSUBSCRIBE", "[a-c]", "c", "3 1"},
		{replicas[1], "SUBSCRIBE", long, long, "1 0"},
		{replicas[1], "SUBSCRIBE", "other", long + "c", "0 0"},
	} {
		subs = append(subs, step.on.listen(step.command, step.name))
		if got := master.scriptCounts(step.channel); got != step.want {
			t.Fatalf("after %s %.9s: got %s, want %s", step.command, step.name, got, step.want)
		}
	}
	master.dial().MustDo(t, "EVAL", "redis.call('SET', 'count', redis.call('PUBLISH', 'c', 'm'))", "0")
	for _, m := range all {
		m.waitValue("count", "3")
	}

	// The master gives up on a node that is in fact alive, which then registers again.
	if err := master.node.users.Execute(t.Context(), command.SetSubscribers(replicas[0].node.processID(), nil)); err != nil {
		t.Fatal(err)
	}
	master.waitScriptCounts("c", "3 1")
	_ = subs[0].Close()
	master.waitScriptCounts("c", "2 1")

	// The subscriptions of a process that no longer exists are removed.
	dead := command.SetSubscribers(1, []store.Topic{{Kind: store.TopicPattern, Name: []byte("c"), Subscribers: 9}})
	if err := master.node.users.Execute(t.Context(), dead); err != nil {
		t.Fatal(err)
	}
	master.waitScriptCounts("c", "2 1")

	// A promoted replica disconnects its clients, so only the other replica's subscribers remain.
	master.halt()
	master = waitMaster(t, replicas...)
	master.waitScriptCounts("c", map[*member]string{replicas[0]: "1 0", replicas[1]: "1 1"}[master])
}

// A pipeline may subscribe to more channels than one log entry or the hub's change log holds, and a
// script later in the pipeline counts all of them.
func TestScriptsCountAPipelineOfSubscriptions(t *testing.T) {
	t.Parallel()
	const n = 15_000
	c, pipeline := single(t).dial(), [][]string{{"HELLO", "3"}}
	for i := range n {
		pipeline = append(pipeline, []string{"SUBSCRIBE", itoa(i)})
	}
	count := "local n = 0 for i = 0, ARGV[1] do n = n + redis.call('PUBSUB', 'NUMSUB', i)[2] end return n"
	replies, err := c.Pipeline(append(pipeline, []string{"EVAL", count, "0", itoa(n)})...)
	if err != nil {
		t.Fatal(err)
	}
	if got := replies[n+1]; got.Int() != n {
		t.Errorf("got %s, want %d", got, n)
	}
}

// P7: A node with very many patterns registers one that matches everything in their place, so that
// its subscribers cannot fill the memory of all nodes.
func TestManyPatternsAreRegisteredAsOne(t *testing.T) {
	t.Parallel()
	m := single(t)
	m.listen("PSUBSCRIBE", "kept*")
	many, pipeline := m.dial(), [][]string{}
	for i := range 5000 {
		pipeline = append(pipeline, []string{"PSUBSCRIBE", "p" + itoa(i)})
	}
	if _, err := many.Pipeline(pipeline...); err != nil {
		t.Fatal(err)
	}
	if got, n := m.scriptCounts("p4999"), m.node.state.Subscriptions().Len(m.node.processID()); got != "1 0" || n != 1 {
		t.Errorf("got counts %s from %d topics, want 1 0 from one", got, n)
	}
	_ = many.Close()
	m.waitScriptCounts("p4999", "0 0")
	m.waitScriptCounts("kept", "1 0")
}
