package notify_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast/holdfast/internal/frontend/notify"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/store"
)

// rig is a feed that runs, with a subscriber to every channel.
type rig struct {
	*notify.Feed
	hub  *pubsub.Hub
	all  *pubsub.Subscriber
	lost int // how often subscribers have missed something; read it after Settle
	end  func()
}

func start(t testing.TB) *rig {
	t.Helper()
	r := &rig{hub: pubsub.NewHub(pubsub.Limits{})}
	r.Feed = notify.New(r.hub, func() { r.lost++ })
	r.subscribe()
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = r.Run(ctx) }) // nil, always
	r.end = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(r.end)
	return r
}

func (r *rig) subscribe() {
	r.all = r.hub.Subscriber(pubsub.Plain, nil)
	r.all.Join(pubsub.ToPattern, "*")
}

// take returns what the subscriber has got, as channel=payload.
func (r *rig) take(t testing.TB) string {
	t.Helper()
	if err := r.Settle(t.Context()); err != nil {
		t.Fatal(err)
	}
	var texts []string
	for _, m := range r.all.Take(nil) {
		texts = append(texts, m.Channel+"="+string(m.Payload))
	}
	return strings.Join(texts, " ")
}

func event(class store.Class, name, key string) store.Event {
	return store.Event{Class: class, Name: name, DB: 3, Key: key}
}

func message(number uint64, channel, text string) store.Event {
	return store.Event{Class: store.ClassMessage, Name: text, Key: channel, Number: number}
}

// Subscribers get the events of the classes that the setting names, on the channels that it names.
// Messages are delivered whatever the setting.
func TestSettingSelectsEvents(t *testing.T) {
	r := start(t)
	for setting, want := range map[string]string{
		"":     "c=m",
		"A":    "c=m",
		"gK":   "__keyspace@3__:k=del c=m",
		"AE":   "__keyevent@3__:set=k __keyevent@3__:del=k c=m __keyevent@3__:expired=k",
		"xKE":  "c=m __keyspace@3__:k=expired __keyevent@3__:expired=k",
		"$nE":  "__keyevent@3__:new=k __keyevent@3__:set=k c=m",
		"hlzE": "c=m",
	} {
		r.Select(setting)
		r.Changed(0, []store.Event{
			event(store.ClassNew, "new", "k"), event(store.ClassString, "set", "k"), event(store.ClassGeneric, "del", "k"),
			message(1, "c", "m"), event(store.ClassFlushed, "flush", ""),
		})
		r.Changed(0, []store.Event{event(store.ClassExpired, "expired", "k")})
		if got := r.take(t); got != want {
			t.Errorf("%q: got %s, want %s", setting, got, want)
		}
	}
}

// All that is applied arrives once and in order, and each message is known to have reached as many
// subscriptions as it did.
func TestEverythingArrivesOnceAndInOrder(t *testing.T) {
	r := start(t)
	one := r.hub.Subscriber(pubsub.Plain, nil)
	one.Join(pubsub.ToChannel, "7")
	const n = 10_000
	var want []string
	for i := range uint64(n) {
		channel := fmt.Sprint(i % 10)
		r.Changed(0, []store.Event{message(2*i+1, channel, fmt.Sprint(i))})
		want = append(want, channel+"="+fmt.Sprint(i))
	}
	for _, i := range []uint64{0, 7, 4444, n - 3, n - 1} {
		receivers := 1
		if i%10 == 7 {
			receivers = 2
		}
		if got, err := r.Receivers(t.Context(), 2*i+1); got != receivers || err != nil {
			t.Errorf("message %d has reached %d, %v, want %d", i, got, err, receivers)
		}
		if got, err := r.Receivers(t.Context(), 2*i); got != 0 || err != nil {
			t.Errorf("a message that there was not has reached %d, %v", got, err)
		}
	}
	if got := r.take(t); !slices.Equal(strings.Fields(got), want) {
		t.Error("something is missing, doubled or out of order")
	}
}

// Of very many messages the last ones are remembered, in bounded memory.
func TestCountsAreForgotten(t *testing.T) {
	r := start(t)
	const n = 300_000
	for i := range uint64(n) {
		r.Changed(0, []store.Event{message(i+1, "c", "")})
	}
	for number, want := range map[uint64]int{n: 1, n - 65_535: 1, 1: 0} {
		if got, err := r.Receivers(t.Context(), number); got != want || err != nil {
			t.Errorf("message %d has reached %d, %v, want %d", number, got, err, want)
		}
	}
}

// Subscribers who have missed something are closed and get nothing from behind the gap, whether a
// snapshot has replaced the state or too much was waiting. Those who come later get what comes
// later.
func TestNobodyHearsWithAGap(t *testing.T) {
	for what, skip := range map[string]func(r *rig){
		"a snapshot": func(r *rig) { r.Skip() },
		"too much": func(r *rig) {
			for range 3 {
				r.Changed(0, []store.Event{message(1, "c", strings.Repeat("x", 50<<20))})
			}
		},
	} {
		hub := pubsub.NewHub(pubsub.Limits{})
		r := &rig{hub: hub}
		r.Feed = notify.New(hub, func() { r.lost++ })
		r.subscribe()
		skip(r) // nothing runs yet, so that all this waits
		r.Changed(0, []store.Event{message(2, "c", "behind the gap")})
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { _ = r.Run(ctx) })
		if got := r.take(t); got != "" || r.lost != 1 {
			t.Errorf("%s: a subscriber with a gap gets %.40q, and %d gaps were reported", what, got, r.lost)
		}
		r.subscribe()
		r.Changed(0, []store.Event{message(3, "c", "later")})
		if got := r.take(t); got != "c=later" {
			t.Errorf("%s: a later subscriber gets %.40q", what, got)
		}
		cancel()
		running.Wait()
	}
}

// P7: whatever subscribers do, the state machine does not wait for them.
func TestStateMachineDoesNotWaitForSubscribers(t *testing.T) {
	r := start(t)
	r.hub.SetLimits(pubsub.Limits{Messages: 1})
	stuck, release := make(chan struct{}), make(chan struct{})
	slow := r.hub.Subscriber(pubsub.Plain, func() {
		close(stuck)
		<-release
	})
	slow.Join(pubsub.ToChannel, "slow")
	for i := range uint64(2) {
		r.Changed(0, []store.Event{message(i+1, "slow", "")})
	}
	<-stuck // delivery stands still
	for i := range uint64(10_000) {
		r.Changed(0, []store.Event{message(i+3, "c", "")})
	}
	close(release)
	if err := r.Settle(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// While nobody is subscribed the feed is not watching. Settle does not wait for ever.
func TestFeedWatchesForSubscribersOnly(t *testing.T) {
	r := start(t)
	if !r.Watching() {
		t.Error("it is not watching, but there is a subscriber")
	}
	r.all.Close()
	if r.Watching() {
		t.Error("it is watching for nobody")
	}
	r.end()
	r.Changed(0, []store.Event{message(1, "c", "")})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := r.Settle(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

// What the state machine pays for an event while somebody is subscribed.
func BenchmarkChanged(b *testing.B) {
	r := start(b)
	r.Select("KEA")
	events := []store.Event{event(store.ClassString, "set", "session:0123456789")}
	b.ReportAllocs()
	for b.Loop() {
		r.Changed(0, events)
		r.all.Take(nil)
	}
}
