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

// fixture is a running Feed with one subscriber to all channels.
type fixture struct {
	*notify.Feed
	hub  *pubsub.Hub
	all  *pubsub.Subscriber
	lost int // number of reported gaps; read it after Settle
	end  func()
}

func start(t testing.TB) *fixture {
	t.Helper()
	r := &fixture{hub: pubsub.NewHub(pubsub.Limits{})}
	r.Feed = notify.New(r.hub, func() { r.lost++ })
	r.subscribe()
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = r.Run(ctx) })
	r.end = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(r.end)
	return r
}

func (r *fixture) subscribe() {
	r.all = r.hub.NewSubscriber(pubsub.Plain, nil)
	r.all.Subscribe(pubsub.ToPattern, "*")
}

// take returns the received messages as channel=payload pairs.
func (r *fixture) take(t testing.TB) string {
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

// notify-keyspace-events selects event classes and channels; it does not affect PUBLISH.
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

// Flush delivers the messages without anyone waiting for them.
func TestFlushWakesSubscribers(t *testing.T) {
	r := start(t)
	r.Changed(0, []store.Event{message(1, "c", "m")})
	r.Flush()
	<-r.all.Ready()
	if got := r.all.Take(nil); len(got) != 1 {
		t.Errorf("got messages %v", got)
	}
}

// Every message is delivered once and in order, and its receiver count is correct.
func TestMessagesArriveOnceAndInOrder(t *testing.T) {
	r := start(t)
	one := r.hub.NewSubscriber(pubsub.Plain, nil)
	one.Subscribe(pubsub.ToChannel, "7")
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
			t.Errorf("message %d has %d receivers (%v), want %d", i, got, err, receivers)
		}
		if got, err := r.Receivers(t.Context(), 2*i); got != 0 || err != nil {
			t.Errorf("an unknown message has %d receivers (%v)", got, err)
		}
	}
	if got := r.take(t); !slices.Equal(strings.Fields(got), want) {
		t.Error("messages are missing, duplicated or out of order")
	}
}

// Receiver counts are retained for recent messages only.
func TestReceiverCountsAreBounded(t *testing.T) {
	r := start(t)
	const n = 300_000
	for i := range uint64(n) {
		r.Changed(0, []store.Event{message(i+1, "c", "")})
	}
	for number, want := range map[uint64]int{n: 1, n - 65_535: 1, 1: 0} {
		if got, err := r.Receivers(t.Context(), number); got != want || err != nil {
			t.Errorf("message %d has %d receivers (%v), want %d", number, got, err, want)
		}
	}
}

// After a gap caused by a snapshot or by queue overflow, existing subscribers are disconnected and
// receive nothing more. New subscribers receive later messages.
func TestGapDisconnectsSubscribers(t *testing.T) {
	for what, skip := range map[string]func(r *fixture){
		"a snapshot": func(r *fixture) { r.Skip() },
		"overflow": func(r *fixture) {
			for range 3 {
				r.Changed(0, []store.Event{message(1, "c", strings.Repeat("x", 50<<20))})
			}
		},
	} {
		hub := pubsub.NewHub(pubsub.Limits{})
		r := &fixture{hub: hub}
		r.Feed = notify.New(hub, func() { r.lost++ })
		r.subscribe()
		skip(r) // Run has not started, so everything is queued
		r.Changed(0, []store.Event{message(2, "c", "after the gap")})
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { _ = r.Run(ctx) })
		if got := r.take(t); got != "" || r.lost != 1 {
			t.Errorf("%s: after a gap, a subscriber received %.40q, and %d gaps were reported", what, got, r.lost)
		}
		r.subscribe()
		r.Changed(0, []store.Event{message(3, "c", "later")})
		if got := r.take(t); got != "c=later" {
			t.Errorf("%s: a later subscriber received %.40q", what, got)
		}
		cancel()
		running.Wait()
	}
}

// P7: A blocked subscriber never blocks the state machine.
func TestStateMachineDoesNotWaitForSubscribers(t *testing.T) {
	r := start(t)
	r.hub.SetLimits(pubsub.Limits{Messages: 1})
	stuck, release := make(chan struct{}), make(chan struct{})
	slow := r.hub.NewSubscriber(pubsub.Plain, func() {
		close(stuck)
		<-release
	})
	slow.Subscribe(pubsub.ToChannel, "slow")
	for i := range uint64(2) {
		r.Changed(0, []store.Event{message(i+1, "slow", "")})
	}
	r.Flush()
	<-stuck // delivery is now blocked
	for i := range uint64(10_000) {
		r.Changed(0, []store.Event{message(i+3, "c", "")})
		r.Flush()
	}
	close(release)
	if err := r.Settle(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// Watching returns false if there are no subscribers, and Settle honors its context.
func TestWatchingRequiresSubscribers(t *testing.T) {
	r := start(t)
	if !r.Watching() {
		t.Error("Watching is false with a subscriber")
	}
	r.all.Close()
	if r.Watching() {
		t.Error("Watching is true without subscribers")
	}
	r.end()
	r.Changed(0, []store.Event{message(1, "c", "")})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := r.Settle(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

// BenchmarkChanged measures the state machine's cost per event while there is a subscriber.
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
