package pubsub_test

import (
	"fmt"
	"math/rand"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/redis/glob"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/testkit"
)

// show formats messages as pattern|channel|payload.
func show(messages []pubsub.Message) []string {
	var texts []string
	for _, m := range messages {
		text := m.Channel + "|" + string(m.Payload)
		if m.Kind == pubsub.ToPattern {
			text = m.Pattern + "|" + text
		}
		texts = append(texts, text)
	}
	return texts
}

func check[T any](t testing.TB, what string, got, want T) {
	t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("%s: %v, want %v", what, got, want)
	}
}

// A duplicate Subscribe has no effect, and neither does an Unsubscribe without a matching
// subscription.
func TestSubscriptionsAreCounted(t *testing.T) {
	hub := pubsub.NewHub(pubsub.Limits{})
	s := hub.NewSubscriber(pubsub.Plain, nil)
	defer s.Close()
	check(t, "active at first", hub.Active(), false)
	s.Unsubscribe(pubsub.ToChannel, "a")
	for range 2 {
		for _, name := range []string{"b", "a"} {
			s.Subscribe(pubsub.ToChannel, name)
		}
		s.Subscribe(pubsub.ToPattern, "a*")
		s.Subscribe(pubsub.ToShard, "c")
	}
	check(t, "channels", s.Names(pubsub.ToChannel), []string{"a", "b"})
	check(t, "patterns", s.Names(pubsub.ToPattern), []string{"a*"})
	check(t, "shard channels", s.Names(pubsub.ToShard), []string{"c"})
	s.Unsubscribe(pubsub.ToChannel, "a*")
	s.Unsubscribe(pubsub.ToChannel, "c")
	check(t, "channels after no-op unsubscribes", s.Len(pubsub.ToChannel), 2)
	for range 2 {
		s.Unsubscribe(pubsub.ToChannel, "a")
		s.Unsubscribe(pubsub.ToChannel, "b")
		s.Unsubscribe(pubsub.ToPattern, "a*")
	}
	check(t, "channels left", s.Len(pubsub.ToChannel), 0)
	check(t, "active with a shard channel", hub.Active(), true)
	s.Unsubscribe(pubsub.ToShard, "c")
	check(t, "active at the end", hub.Active(), false)
}

// A shard channel is distinct from the regular channel of the same name and matches no pattern.
func TestShardChannelsAreSeparate(t *testing.T) {
	hub := pubsub.NewHub(pubsub.Limits{})
	s := hub.NewSubscriber(pubsub.Plain, nil)
	defer s.Close()
	for k := range pubsub.Kinds {
		s.Subscribe(k, "c")
	}
	check(t, "receivers of the shard channel", hub.PublishShard("c", []byte("s")), 1)
	check(t, "receivers of the channel", hub.Publish("c", []byte("m")), 2)
	check(t, "messages", show(s.Take(nil)), []string{"c|s", "c|m", "c|c|m"})
}

// Interrupt closes the subscribers that have subscriptions and does not call their overflow
// callbacks. Subscribers without subscriptions can still subscribe afterward.
func TestInterruptClosesSubscribers(t *testing.T) {
	hub := pubsub.NewHub(pubsub.Limits{})
	one := hub.NewSubscriber(pubsub.Plain, func() { t.Error("unexpected overflow callback") })
	for _, name := range []string{"a", "b"} {
		one.Subscribe(pubsub.ToChannel, name)
		one.Subscribe(pubsub.ToPattern, name)
	}
	other := hub.NewSubscriber(pubsub.Plain, nil)
	hub.Publish("a", nil)
	hub.Interrupt()
	check(t, "messages for the closed subscriber", len(one.Take(nil)), 0)
	one.Subscribe(pubsub.ToChannel, "a")
	other.Subscribe(pubsub.ToChannel, "a")
	check(t, "receivers", hub.Publish("a", nil), 1)
	for range one.Ready() { // terminates only if Ready is closed
	}
}

// A message reaches every matching subscription: the channel first, then the patterns in the order
// in which they were first subscribed to.
func TestPublishReachesChannelsAndPatterns(t *testing.T) {
	hub := pubsub.NewHub(pubsub.Limits{})
	one, two := hub.NewSubscriber(pubsub.Plain, nil), hub.NewSubscriber(pubsub.Plain, nil)
	one.Subscribe(pubsub.ToPattern, "n*")
	one.Subscribe(pubsub.ToChannel, "news")
	one.Subscribe(pubsub.ToPattern, "*s")
	two.Subscribe(pubsub.ToPattern, "n*")
	two.Subscribe(pubsub.ToChannel, "old")

	check(t, "receivers", hub.Publish("news", []byte("hi")), 4)
	check(t, "receivers of an unused channel", hub.Publish("x", []byte("hi")), 0)
	check(t, "first", show(one.Take(nil)), []string{"news|hi", "n*|news|hi", "*s|news|hi"})
	check(t, "second", show(two.Take(nil)), []string{"n*|news|hi"})
	check(t, "second Take", len(two.Take(nil)), 0)

	two.Unsubscribe(pubsub.ToPattern, "n*")
	one.Close()
	check(t, "receivers after unsubscribing", hub.Publish("news", nil), 0)
}

// The hub lists only channels and patterns that have subscribers.
func TestHubDescribesSubscriptions(t *testing.T) {
	hub := pubsub.NewHub(pubsub.Limits{})
	one, two := hub.NewSubscriber(pubsub.Plain, nil), hub.NewSubscriber(pubsub.Plain, nil)
	for _, s := range []*pubsub.Subscriber{one, two} {
		s.Subscribe(pubsub.ToChannel, "news")
		s.Subscribe(pubsub.ToPattern, "*")
	}
	two.Subscribe(pubsub.ToChannel, "older")
	two.Subscribe(pubsub.ToPattern, "?")
	check(t, "channels", hub.Names(pubsub.ToChannel), []string{"news", "older"})
	matching, complete := pubsub.Matching(hub.Names(pubsub.ToChannel), "o*")
	check(t, "matching", matching, []string{"older"})
	check(t, "complete", complete, true)
	_, complete = pubsub.Matching(slices.Repeat([]string{strings.Repeat("a", 1<<14)}, 2000), "*b")
	check(t, "complete with an expensive pattern", complete, false)
	check(t, "subscribers", hub.NumSubscribers(pubsub.ToChannel, "news"), 2)
	check(t, "subscribers of an unused channel", hub.NumSubscribers(pubsub.ToChannel, "*"), 0)
	check(t, "patterns", hub.Len(pubsub.ToPattern), 2)
	two.Close()
	check(t, "channels after closing one subscriber", hub.Names(pubsub.ToChannel), []string{"news"})
	check(t, "patterns after closing one subscriber", hub.Len(pubsub.ToPattern), 1)
	one.Close()
	check(t, "channels at the end", hub.Names(pubsub.ToChannel), []string(nil))
	check(t, "patterns at the end", hub.Len(pubsub.ToPattern), 0)
}

// A subscriber that never drains its queue is closed at the limit and notified once. Other
// subscribers are not delayed.
func TestOverflowClosesOnlySlowSubscriber(t *testing.T) {
	for _, limits := range []pubsub.Limits{{Messages: 10}, {Bytes: 10 * (64 + 1 + 100)}} {
		hub := pubsub.NewHub(limits)
		notified := 0
		slow, fast := hub.NewSubscriber(pubsub.Plain, func() { notified++ }), hub.NewSubscriber(pubsub.Plain, nil)
		slow.Subscribe(pubsub.ToChannel, "c")
		// Because slow has two subscriptions, a single message exceeds its limit twice.
		slow.Subscribe(pubsub.ToPattern, "*")
		fast.Subscribe(pubsub.ToChannel, "c")
		got := 0
		for range 20 {
			hub.Publish("c", make([]byte, 100))
			got += len(fast.Take(nil))
		}
		check(t, "notifications", notified, 1)
		check(t, "messages for the fast subscriber", got, 20)
		check(t, "messages for the slow subscriber", len(slow.Take(nil)), 0)
		slow.Subscribe(pubsub.ToChannel, "d")
		check(t, "subscriptions of the slow subscriber", slow.Len(pubsub.ToChannel)+slow.Len(pubsub.ToPattern), 0)
		check(t, "subscribers left", hub.NumSubscribers(pubsub.ToChannel, "c"), 1)
		for range slow.Ready() { // terminates only if Ready is closed
		}
	}
}

// A subscriber is closed if the total size of its subscription names exceeds the limit.
func TestSubscriptionNamesAreBounded(t *testing.T) {
	for name, kind := range map[string]pubsub.Kind{"channels": pubsub.ToChannel, "patterns": pubsub.ToPattern, "shard channels": pubsub.ToShard} {
		hub := pubsub.NewHub(pubsub.Limits{Bytes: 1 << 20})
		closed := 0
		s, other := hub.NewSubscriber(pubsub.Plain, func() { closed++ }), hub.NewSubscriber(pubsub.Plain, nil)
		other.Subscribe(kind, "other")
		long := strings.Repeat("x", 1000)
		for i := range 5000 { // unsubscribing releases the memory
			s.Subscribe(kind, long+fmt.Sprint(i))
			s.Unsubscribe(kind, long+fmt.Sprint(i))
		}
		check(t, name+": overflows after unsubscribing", closed, 0)
		n := 0
		for ; n < 5000 && closed == 0; n++ {
			s.Subscribe(kind, long+fmt.Sprint(n))
		}
		check(t, name+" closed", closed, 1)
		if n < 500 || n > 1048 {
			t.Errorf("closed after %d %s", n, name)
		}
		check(t, name+" of the closed subscriber", s.Len(kind), 0)
		check(t, name+" of the other subscriber", other.Len(kind), 1)
	}
}

// A very expensive pattern does not block publishers, because the hub closes the pattern's
// subscribers.
func TestExpensivePatternsDoNotBlockPublish(t *testing.T) {
	hub := pubsub.NewHub(pubsub.Limits{})
	closed := 0
	bad, good := hub.NewSubscriber(pubsub.Plain, func() { closed++ }), hub.NewSubscriber(pubsub.Plain, nil)
	good.Subscribe(pubsub.ToPattern, "*")
	for i := range 100 {
		bad.Subscribe(pubsub.ToPattern, fmt.Sprint("*[", strings.Repeat("b", 1<<20), i, "]"))
	}
	check(t, "receivers", hub.Publish("+switch-master", []byte("x")), 1)
	check(t, "closed", closed, 1)
	check(t, "messages", show(good.Take(nil)), []string{"*|+switch-master|x"})
	check(t, "patterns left", hub.Len(pubsub.ToPattern), 1)
}

// The total matching work per subscriber is also limited, so many moderately expensive patterns do
// not block publishers either.
func TestManyExpensivePatternsDoNotBlockPublish(t *testing.T) {
	hub := pubsub.NewHub(pubsub.Limits{})
	closed := 0
	bad, good, shares := hub.NewSubscriber(pubsub.Plain, func() { closed++ }), hub.NewSubscriber(pubsub.Plain, nil), hub.NewSubscriber(pubsub.Plain, nil)
	for i := range 10_000 {
		bad.Subscribe(pubsub.ToPattern, fmt.Sprint("*[", strings.Repeat("b", 4000), i))
	}
	shares.Subscribe(pubsub.ToPattern, fmt.Sprint("*[", strings.Repeat("b", 4000), 9999))
	for i := range 10_000 { // even this many ordinary patterns stay within the budget
		good.Subscribe(pubsub.ToPattern, fmt.Sprint("*user:", i, ":*"))
	}
	good.Subscribe(pubsub.ToPattern, "*")
	check(t, "receivers", hub.Publish("+switch-master", []byte("x")), 1)
	check(t, "closed", closed, 1)
	check(t, "messages", show(good.Take(nil)), []string{"*|+switch-master|x"})
	check(t, "patterns left", hub.Len(pubsub.ToPattern), 10_002)
	check(t, "receivers of a second message", hub.Publish("user:77:x", nil), 2)
}

// Unsubscribing from a pattern takes constant time, so a client with many patterns does not delay
// others when it disconnects.
func TestUnsubscribingManyPatternsIsFast(t *testing.T) {
	patterns := 300_000
	if testing.Short() || testkit.RaceEnabled {
		patterns = 100_000
	}
	hub := pubsub.NewHub(pubsub.Limits{})
	stays, goes := hub.NewSubscriber(pubsub.Plain, nil), hub.NewSubscriber(pubsub.Plain, nil)
	for i := range patterns {
		stays.Subscribe(pubsub.ToPattern, fmt.Sprint("s", i))
		goes.Subscribe(pubsub.ToPattern, fmt.Sprint("g", i))
	}
	testkit.Within(t, 20*time.Second, "closing", goes.Close) // only quadratic work takes this long
	check(t, "patterns left", hub.Len(pubsub.ToPattern), patterns)
	check(t, "receivers", hub.Publish("s7", nil), 1)
}

// Limits changed with SetLimits apply starting with the next message.
func TestSetLimitsAppliesToOpenSubscribers(t *testing.T) {
	hub := pubsub.NewHub(pubsub.Limits{})
	closed := false
	s := hub.NewSubscriber(pubsub.Plain, func() { closed = true })
	s.Subscribe(pubsub.ToChannel, "c")
	for range 5 {
		hub.Publish("c", nil)
	}
	check(t, "closed without limits", closed, false)
	hub.SetLimits(pubsub.Limits{Messages: 5})
	hub.Publish("c", nil)
	check(t, "closed with limits", closed, true)
}

func TestPendingReportsQueueSize(t *testing.T) {
	hub := pubsub.NewHub(pubsub.Limits{})
	s := hub.NewSubscriber(pubsub.Plain, nil)
	s.Subscribe(pubsub.ToChannel, "ch")
	hub.Publish("ch", []byte("12345"))
	messages, bytes := s.Pending()
	check(t, "messages", messages, 1)
	check(t, "bytes", bytes, 64+2+5)
	s.Take(nil)
	messages, bytes = s.Pending()
	check(t, "messages and bytes after Take", []int64{int64(messages), bytes}, []int64{0, 0})
}

// Close may be called repeatedly and concurrently, even during a Publish.
func TestCloseIsIdempotent(t *testing.T) {
	hub := pubsub.NewHub(pubsub.Limits{Messages: 1})
	s := hub.NewSubscriber(pubsub.Plain, nil)
	s.Subscribe(pubsub.ToChannel, "c")
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			hub.Publish("c", nil)
			s.Close()
		})
	}
	wg.Wait()
	check(t, "subscribers", hub.NumSubscribers(pubsub.ToChannel, "c"), 0)
}

// With concurrent publishers, no message is lost and each publisher's messages arrive in order. All
// subscribers see the same order.
func TestDeliveryIsOrdered(t *testing.T) {
	const publishers, each = 4, 500
	hub := pubsub.NewHub(pubsub.Limits{})
	subscribers := []*pubsub.Subscriber{hub.NewSubscriber(pubsub.Plain, nil), hub.NewSubscriber(pubsub.Plain, nil)}
	seen := make([][]string, len(subscribers))
	var takers, writers sync.WaitGroup
	for i, s := range subscribers {
		s.Subscribe(pubsub.ToChannel, "c")
		takers.Go(func() {
			var batch []pubsub.Message
			for range s.Ready() {
				batch = s.Take(batch)
				seen[i] = append(seen[i], show(batch)...)
				if len(seen[i]) == publishers*each {
					return
				}
			}
		})
	}
	for p := range publishers {
		writers.Go(func() {
			for n := range each {
				hub.Publish("c", fmt.Appendf(nil, "%d-%06d", p, n))
			}
		})
	}
	writers.Wait()
	takers.Wait()
	if !slices.Equal(seen[0], seen[1]) {
		t.Error("two subscribers saw different orders")
	}
	for p := range publishers {
		prefix := fmt.Sprintf("c|%d-", p)
		own := slices.DeleteFunc(slices.Clone(seen[0]), func(text string) bool { return !strings.HasPrefix(text, prefix) })
		if len(own) != each || !slices.IsSorted(own) {
			t.Errorf("publisher %d: %d messages, in order %t, want %d in order", p, len(own), slices.IsSorted(own), each)
		}
	}
}

// model is a naive hub that scans lists of subscriptions.
type model struct {
	channels, patterns [][2]string // subscriber, name
}

func (m *model) publish(channel, payload string) (receivers int, to map[string][]string) {
	to = map[string][]string{}
	for _, s := range m.channels {
		if s[1] == channel {
			receivers++
			to[s[0]] = append(to[s[0]], channel+"|"+payload)
		}
	}
	var tried []string
	for _, p := range m.patterns {
		if slices.Contains(tried, p[1]) || !glob.Match(p[1], channel) {
			continue
		}
		tried = append(tried, p[1])
		for _, s := range m.patterns {
			if s[1] == p[1] {
				receivers++
				to[s[0]] = append(to[s[0]], p[1]+"|"+channel+"|"+payload)
			}
		}
	}
	return receivers, to
}

func toggle(list *[][2]string, subscriber, name string, on bool) {
	at := slices.Index(*list, [2]string{subscriber, name})
	switch {
	case on && at < 0:
		*list = append(*list, [2]string{subscriber, name})
	case !on && at >= 0:
		*list = slices.Delete(*list, at, at+1)
	}
}

// Random subscriptions and messages have the same effect on the hub and the model. Pattern messages
// are compared as sets, because the model reorders a pattern when its first subscriber leaves.
func TestHubAgreesWithModel(t *testing.T) {
	rnd := rand.New(rand.NewSource(1))
	names := []string{"a", "ab", "b", "a*", "*", "?b", "[ab]"}
	hub := pubsub.NewHub(pubsub.Limits{})
	m := &model{}
	subscribers := map[string]*pubsub.Subscriber{}
	for _, id := range []string{"x", "y", "z"} {
		subscribers[id] = hub.NewSubscriber(pubsub.Plain, nil)
	}
	for step := range 5000 {
		id := string("xyz"[rnd.Intn(3)])
		s, name := subscribers[id], names[rnd.Intn(len(names))]
		switch rnd.Intn(5) {
		case 0:
			toggle(&m.channels, id, name, true)
			s.Subscribe(pubsub.ToChannel, name)
		case 1:
			toggle(&m.channels, id, name, false)
			s.Unsubscribe(pubsub.ToChannel, name)
		case 2:
			toggle(&m.patterns, id, name, true)
			s.Subscribe(pubsub.ToPattern, name)
		case 3:
			toggle(&m.patterns, id, name, false)
			s.Unsubscribe(pubsub.ToPattern, name)
		default:
			receivers, to := m.publish(name, "p")
			check(t, "receivers", hub.Publish(name, []byte("p")), receivers)
			for id, s := range subscribers {
				texts := show(s.Take(nil))
				slices.Sort(texts)
				slices.Sort(to[id])
				check(t, "messages of "+id, texts, to[id])
			}
		}
		if t.Failed() {
			t.Fatalf("at step %d", step)
		}
	}
}

func BenchmarkPublish(b *testing.B) {
	hub := pubsub.NewHub(pubsub.Limits{})
	batches := make([][]pubsub.Message, 100)
	subscribers := make([]*pubsub.Subscriber, len(batches))
	for i := range subscribers {
		subscribers[i] = hub.NewSubscriber(pubsub.Plain, nil)
		subscribers[i].Subscribe(pubsub.ToChannel, "c")
	}
	payload := make([]byte, 64)
	b.ReportAllocs()
	for b.Loop() {
		hub.Publish("c", payload)
		for i, s := range subscribers {
			batches[i] = s.Take(batches[i])
		}
	}
}

// Total memory never exceeds Limits.Total plus one Reserve per subscriber. Only subscribers that
// exceed their Reserve are closed.
func TestSubscribersShareTotalLimit(t *testing.T) {
	const total = 1 << 20
	hub := pubsub.NewHub(pubsub.Limits{Total: total})
	closed := map[int]bool{}
	var all []*pubsub.Subscriber
	for i := range 100 {
		s := hub.NewSubscriber(pubsub.Plain, func() { closed[i] = true })
		s.Subscribe(pubsub.ToChannel, "few")
		if i < 10 {
			s.Subscribe(pubsub.ToPattern, "many*")
		}
		all = append(all, s)
	}
	for range 1000 {
		hub.Publish("many", make([]byte, 1000))
		if got, limit := hub.Cost(), int64(total+100*pubsub.Reserve); got > limit {
			t.Fatalf("%d bytes, more than %d", got, limit)
		}
	}
	for i := range 10 {
		if !closed[i] {
			t.Errorf("subscriber %d was not closed", i)
		}
	}
	for range 5 {
		check(t, "receivers within their reserve", hub.Publish("few", make([]byte, 1000)), 90)
	}
	check(t, "closed", len(closed), 10)

	hub.SetLimits(pubsub.Limits{Total: hub.Cost()})
	greedy := 0
	s := hub.NewSubscriber(pubsub.Plain, func() { greedy++ })
	for i := 0; greedy == 0 && i < 1000; i++ {
		s.Subscribe(pubsub.ToChannel, fmt.Sprint("channel", i))
	}
	check(t, "overflows of the subscriber with many channels", greedy, 1)
	for _, s := range all {
		s.Take(nil)
		s.Close()
	}
	check(t, "left", hub.Cost(), int64(0))
}

// PublishTo reaches the channel and pattern subscribers of only one audience, whereas Publish
// reaches every audience.
func TestPublishToReachesOneAudience(t *testing.T) {
	hub := pubsub.NewHub(pubsub.Limits{})
	plain, secure := hub.NewSubscriber(pubsub.Plain, nil), hub.NewSubscriber(pubsub.TLS, nil)
	for _, s := range []*pubsub.Subscriber{plain, secure} {
		defer s.Close()
		s.Subscribe(pubsub.ToChannel, "c")
		s.Subscribe(pubsub.ToPattern, "*")
	}
	if n := hub.PublishTo(pubsub.TLS, "c", []byte("s")) + hub.PublishTo(pubsub.Plain, "c", []byte("p")) + hub.Publish("c", []byte("a")); n != 8 {
		t.Errorf("got %d receivers, want 8", n)
	}
	for s, want := range map[*pubsub.Subscriber]string{plain: "ppaa", secure: "ssaa"} {
		got := ""
		for _, m := range s.Take(nil) {
			got += string(m.Payload)
		}
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
