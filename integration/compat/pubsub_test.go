package compat_test

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/clientlib"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/script"
)

// publisher sends numbered messages and knows which were acknowledged.
type publisher struct {
	name   string
	do     func(args ...string) error
	acked  []string
	failed int
}

func (p *publisher) run(stop *atomic.Bool) {
	for n := 0; !stop.Load(); n++ {
		text := fmt.Sprintf("%s:%06d", p.name, n)
		if p.do("PUBLISH", "c", text) == nil {
			p.acked = append(p.acked, text)
		} else {
			p.failed++
			time.Sleep(5 * time.Millisecond)
		}
	}
}

// through returns a way to publish on one node, whatever that is.
func through(n *testkit.Node) func(args ...string) error {
	var c *testkit.Client
	return func(args ...string) (err error) {
		if c == nil {
			if c, err = testkit.Dial(n.Addr(), 5*time.Second); err != nil {
				return err
			}
		}
		if _, err = c.Do(args...); err != nil {
			_ = c.Close()
			c = nil
		}
		return err
	}
}

const lastMessage = "end"

// Messages are published on the master and through a replica, which refuses writes, while the
// master is killed. Subscriptions on the other nodes go on: those of a plain client, of go-redis
// and of redis-py get every acknowledged message once, and all of them in the same order.
func TestSubscriptionsOutliveTheMaster(t *testing.T) {
	harness.Parallel(t)
	testkit.Tries(t, harness.Attempts(), func(t testing.TB) { subscriptionsOutliveTheMaster(t) })
}

func subscriptionsOutliveTheMaster(t testing.TB) {
	t.Helper()
	c := harness.StartCluster(t, testkit.ClusterOptions{})
	at := c.WaitWhole(harness.Timeout)
	var left []*testkit.Node
	for i, n := range c.Nodes {
		if i != at {
			left = append(left, n)
		}
	}
	heard := map[string]func() []string{}
	for _, n := range left {
		heard["a plain client on "+n.Addr()] = hearPlain(t, n)
		heard["go-redis on "+n.Addr()] = hearGoRedis(t, n)
		heard["redis-py on "+n.Addr()] = hearPython(t, n)
	}

	follower := testkit.NewFollower(c.Sentinels(), 5*time.Second)
	t.Cleanup(follower.Close)
	all := []*publisher{
		{name: "follower", do: func(args ...string) error {
			_, _, err := follower.Do(args...)
			return err
		}},
		{name: "master", do: through(c.Nodes[at])},
		{name: "replica0", do: through(left[0])},
		{name: "replica1", do: through(left[1])},
	}
	var stop atomic.Bool
	var publishing sync.WaitGroup
	for _, p := range all {
		publishing.Go(func() { p.run(&stop) })
	}
	time.Sleep(harness.Pick(time.Second, 5*time.Second)) // some messages before the kill
	c.Nodes[at].Kill9()
	c.WaitMaster(harness.Timeout)
	time.Sleep(harness.Pick(time.Second, 5*time.Second)) // and some after the failover
	stop.Store(true)
	publishing.Wait()
	harness.NewRetryClient(t, c).MustDo(t, "PUBLISH", "c", lastMessage)

	var order []string
	for who, messages := range heard {
		got := messages()
		if order == nil {
			order = got
		}
		if !slices.Equal(got, order) {
			t.Errorf("%s has got other messages, or in another order", who)
		}
	}
	count := map[string]int{}
	for _, text := range order {
		count[text]++
		if count[text] > 1 {
			t.Errorf("%s has arrived twice", text)
		}
	}
	for _, p := range all {
		for _, text := range p.acked {
			if count[text] == 0 {
				t.Errorf("%s was acknowledged and has not arrived", text)
			}
		}
		own := slices.DeleteFunc(slices.Clone(order), func(text string) bool { return !strings.HasPrefix(text, p.name+":") })
		if !slices.IsSorted(own) {
			t.Errorf("the messages of %s are out of order", p.name)
		}
		t.Logf("%s: %d messages acknowledged, %d not, %d arrived", p.name, len(p.acked), p.failed, len(own))
	}
}

// hearPlain subscribes a plain client. The result waits for the last message.
func hearPlain(t testing.TB, n *testkit.Node) func() []string {
	t.Helper()
	c := testkit.MustDial(t, n.Addr())
	c.MustDo(t, "SUBSCRIBE", "c")
	return func() (texts []string) {
		for {
			r, err := c.ReadWithin(harness.Timeout)
			if err != nil {
				t.Fatalf("a subscriber after %d messages: %v", len(texts), err)
			}
			text := string(r.Elems[2].Text)
			if text == lastMessage {
				return texts
			}
			texts = append(texts, text)
		}
	}
}

func hearGoRedis(t testing.TB, n *testkit.Node) func() []string {
	t.Helper()
	client := redis.NewClient(&redis.Options{Addr: n.Addr()})
	t.Cleanup(func() { _ = client.Close() })
	sub := client.Subscribe(t.Context(), "c")
	if _, err := sub.Receive(t.Context()); err != nil {
		t.Fatal(err)
	}
	return func() (texts []string) {
		for m := range sub.Channel(redis.WithChannelSize(1 << 20)) {
			if m.Payload == lastMessage {
				break
			}
			texts = append(texts, m.Payload)
		}
		return texts
	}
}

func hearPython(t testing.TB, n *testkit.Node) func() []string {
	t.Helper()
	host, port, err := net.SplitHostPort(n.Addr())
	if err != nil {
		t.Fatal(err)
	}
	p := clientlib.StartProgram(t, "python/subscriber.py", host, port, "c", lastMessage)
	p.Await(t, "subscribed", harness.Timeout, &struct{}{})
	return func() []string {
		var heard struct{ Messages []string }
		p.Await(t, "done", harness.Timeout, &heard)
		return heard.Messages
	}
}

// What Spring Session does at its start, and what it needs of events: the setting can be changed,
// it survives a failover, and a key that is asked for after its time fires its event at once, not
// when the master next looks for due keys.
func TestSpringSessionHearsOfExpiredSessions(t *testing.T) {
	harness.Parallel(t)
	testkit.Tries(t, harness.Attempts(), func(t testing.TB) { springSession(t) })
}

func springSession(t testing.TB) {
	t.Helper()
	c := harness.StartCluster(t, testkit.ClusterOptions{})
	m := harness.DialMaster(t, c)
	if r := m.MustDo(t, "CONFIG", "GET", "notify-keyspace-events"); string(r.Elems[1].Text) != "" {
		t.Fatalf("events are on: %v", r)
	}
	m.MustDo(t, "CONFIG", "SET", "notify-keyspace-events", "Egx")
	hearsExpired(t, m, c.Nodes[c.WaitMaster(harness.Timeout)])
	c.Nodes[c.WaitMaster(harness.Timeout)].Kill9()
	m = harness.DialMaster(t, c)
	if r := m.MustDo(t, "CONFIG", "GET", "notify-keyspace-events"); string(r.Elems[1].Text) != "gxE" {
		t.Errorf("after a failover the setting is %v", r)
	}
	hearsExpired(t, m, c.Nodes[c.WaitMaster(harness.Timeout)])
}

// hearsExpired stores sessions as Spring Session does, and asks for them when their time is over.
func hearsExpired(t testing.TB, m *testkit.Client, n *testkit.Node) {
	t.Helper()
	const sessions, prefix = 20, "spring:session:sessions:"
	sub := testkit.MustDial(t, n.Addr())
	sub.MustDo(t, "PSUBSCRIBE", "__keyevent@*__:expired")
	sub.MustDo(t, "PSUBSCRIBE", "__keyevent@*__:del")
	sub.MustDo(t, "PSUBSCRIBE", "spring:session:event:0:created:*")
	var late []time.Duration
	for i := range sessions {
		key := prefix + fmt.Sprint("expires:", i)
		m.MustDo(t, "HMSET", prefix+fmt.Sprint(i), "creationTime", "1", "maxInactiveInterval", "1800")
		m.MustDo(t, "PUBLISH", "spring:session:event:0:created:"+fmt.Sprint(i), "session")
		m.MustDo(t, "APPEND", key, "")
		m.MustDo(t, "PEXPIRE", key, "30")
		time.Sleep(31 * time.Millisecond)
		asked := testkit.Now()
		if r := m.MustDo(t, "EXISTS", key); r.Int() != 0 {
			t.Fatalf("a session that has ended exists")
		}
		for _, want := range []string{"session", key} {
			r, err := sub.ReadWithin(harness.Timeout)
			if err != nil || string(r.Elems[3].Text) != want {
				t.Fatalf("got %v, %v, want %s", r, err, want)
			}
		}
		late = append(late, testkit.Now()-asked)
	}
	most := harness.Pick(time.Second, 10*time.Millisecond) // the short form runs beside other tests
	if median := harness.Quantile(late, 0.5); median > most {
		t.Errorf("the event of a key that is asked for after its time comes after %v", median)
	} else {
		t.Logf("events came after %v, at most %v", median, harness.Quantile(late, 1))
	}
}

// eventful is a session with this server. Its events may come while time passes: they count as
// those of the next command, as in a server that removes due keys only when it is asked for them.
type eventful struct {
	*script.Watched

	passed bool
	early  []string
}

// Pass lets time pass.
func (w *eventful) Pass(d time.Duration) error {
	w.passed = true
	return w.Watched.Pass(d)
}

// Events returns the events since the last call.
func (w *eventful) Events() ([]string, error) {
	events, err := w.Watched.Events()
	if w.passed {
		w.passed, w.early = false, events
		return nil, err
	}
	events = append(w.early, events...)
	w.early = nil
	return events, err
}

// Subscribers get the events of every command, as redis-server publishes them.
func TestSubscribersGetTheEventsOfAllCommands(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartCluster(t, testkit.ClusterOptions{Size: 1, Args: []string{"--enable-debug-command", "yes", "--notify-keyspace-events", "KEA"}})
	addr := c.Nodes[c.WaitMaster(harness.Timeout)].Addr()
	for _, path := range script.Paths(t, harness.RepoPath("internal/command/testdata")) {
		s, err := script.Parse(path)
		if err != nil {
			t.Fatal(err)
		}
		t.Run(s.Name, func(t *testing.T) {
			testkit.Tries(t, 5, func(t testing.TB) {
				session, err := script.Watch(addr, 3)
				if err != nil {
					t.Fatal(err)
				}
				defer session.End()
				s.Run(t, &eventful{Watched: session}, script.Options{Proto: 3})
			})
		})
	}
}
