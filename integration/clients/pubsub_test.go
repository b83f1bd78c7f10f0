package clients_test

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

	"github.com/holdfast/holdfast/integration/internal/clientlib"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// publisher sends numbered messages and records which were acknowledged.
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

// dialLazily returns a function that sends a command to n, reconnecting after errors.
func dialLazily(n *testkit.Node) func(args ...string) error {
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

// The master is killed while messages are being published on it and through read-only replicas.
// Subscriptions on the node that remains a replica stay intact: a plain client, go-redis and
// redis-py each receive every acknowledged message exactly once and in the same order.
func TestSubscriptionsOutliveTheMaster(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	at := c.WaitHealthy(harness.Timeout)
	var left []*testkit.Node
	for i, n := range c.Nodes {
		if i != at {
			left = append(left, n)
		}
	}
	received := map[*testkit.Node]map[string]func() []string{}
	for _, n := range left {
		received[n] = map[string]func() []string{
			"a plain client": subscribePlain(t, n), "go-redis": subscribeGoRedis(t, n), "redis-py": subscribePython(t, n),
		}
	}

	follower := testkit.NewSentinelClient(c.Sentinels(), 5*time.Second)
	t.Cleanup(follower.Close)
	all := []*publisher{
		{name: "follower", do: func(args ...string) error {
			_, _, err := follower.Do(args...)
			return err
		}},
		{name: "master", do: dialLazily(c.Nodes[at])},
		{name: "replica0", do: dialLazily(left[0])},
		{name: "replica1", do: dialLazily(left[1])},
	}
	var stop atomic.Bool
	var publishing sync.WaitGroup
	for _, p := range all {
		publishing.Go(func() { p.run(&stop) })
	}
	time.Sleep(time.Second) // publish for a while before the kill
	c.Nodes[at].Kill9()
	replica := left[1-slices.Index(left, c.Nodes[c.WaitMaster(harness.Timeout)])]
	time.Sleep(time.Second) // keep publishing after the failover
	stop.Store(true)
	publishing.Wait()
	harness.NewRetryClient(t, c).MustDo(t, "PUBLISH", "c", lastMessage)

	var order []string
	for who, messages := range received[replica] {
		got := messages()
		if order == nil {
			order = got
		}
		if !slices.Equal(got, order) {
			t.Errorf("%s received different messages or a different order", who)
		}
	}
	count := map[string]int{}
	for _, text := range order {
		count[text]++
		if count[text] > 1 {
			t.Errorf("%s was delivered twice", text)
		}
	}
	for _, p := range all {
		for _, text := range p.acked {
			if count[text] == 0 {
				t.Errorf("%s was acknowledged but not delivered", text)
			}
		}
		own := slices.DeleteFunc(slices.Clone(order), func(text string) bool { return !strings.HasPrefix(text, p.name+":") })
		if !slices.IsSorted(own) {
			t.Errorf("messages from %s are out of order", p.name)
		}
		t.Logf("%s: %d messages acknowledged, %d failed, %d delivered", p.name, len(p.acked), p.failed, len(own))
	}
}

// subscribePlain subscribes a plain client. The returned function collects messages up to
// lastMessage.
func subscribePlain(t testing.TB, n *testkit.Node) func() []string {
	t.Helper()
	c := testkit.MustDial(t, n.Addr())
	c.MustDo(t, "SUBSCRIBE", "c")
	return func() (strs []string) {
		for {
			r, err := c.ReadWithin(harness.Timeout)
			if err != nil {
				t.Fatalf("subscriber failed after %d messages: %v", len(strs), err)
			}
			text := string(r.Elems[2].Text)
			if text == lastMessage {
				return strs
			}
			strs = append(strs, text)
		}
	}
}

func subscribeGoRedis(t testing.TB, n *testkit.Node) func() []string {
	t.Helper()
	client := redis.NewClient(&redis.Options{Addr: n.Addr()})
	t.Cleanup(func() { _ = client.Close() })
	sub := client.Subscribe(t.Context(), "c")
	if _, err := sub.Receive(t.Context()); err != nil {
		t.Fatal(err)
	}
	return func() (strs []string) {
		for m := range sub.Channel(redis.WithChannelSize(1 << 20)) {
			if m.Payload == lastMessage {
				break
			}
			strs = append(strs, m.Payload)
		}
		return strs
	}
}

func subscribePython(t testing.TB, n *testkit.Node) func() []string {
	t.Helper()
	host, port, err := net.SplitHostPort(n.Addr())
	if err != nil {
		t.Fatal(err)
	}
	p := clientlib.StartProgram(t, "python/subscriber.py", host, port, "c", lastMessage)
	p.Await(t, "subscribed", harness.Timeout, &struct{}{})
	return func() []string {
		var received struct{ Messages []string }
		p.Await(t, "done", harness.Timeout, &received)
		return received.Messages
	}
}
