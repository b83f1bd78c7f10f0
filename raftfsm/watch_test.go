package raftfsm_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// watcher records the events that it receives.
type watcher struct {
	mu       sync.Mutex
	watching bool
	polls    int
	events   []string
	on       func() // called by Changed
}

func (w *watcher) Watching() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.polls++
	return w.watching
}

func (w *watcher) Changed(origin int64, events []store.Event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, e := range events {
		w.events = append(w.events, fmt.Sprintf("%d %s(%s)", origin, e.Name, e.Key))
	}
	if w.on != nil {
		w.on()
	}
}

func (w *watcher) take() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	seen := w.events
	w.events = nil
	return seen
}

// A watcher receives each unit's events before the request completes. If the client is local, the
// watcher also receives the connection's ID. An inactive watcher is polled at most once per unit
// and receives nothing.
func TestWatcherIsNotifiedBeforeReply(t *testing.T) {
	r := newMaster(t)
	w := r.watch
	w.mu.Lock()
	w.watching = true
	w.mu.Unlock()
	check := func(what string, want ...string) {
		t.Helper()
		if got := w.take(); !slices.Equal(got, want) {
			t.Errorf("%s: received %q, want %q", what, got, want)
		}
	}
	b := batch(set("a", "1"), get("a"), req(raftfsm.SpecIncr, "a"), set("n", "1"), set("a", "2"))
	b.Origin = 7
	replied := 0
	w.on = func() {
		for i := range b.Requests {
			if b.Requests[i].Outcome != command.Pending {
				replied++
			}
		}
		w.on = nil
	}
	r.prop.Submit(b)
	waitDone(t, b)
	if replied != 0 {
		t.Errorf("%d requests completed before the watcher was first notified", replied)
	}
	check("a batch", "7 set(a)", "7 set(n)", "7 set(a)")

	r.submit(transaction(nil, set("x", "1"), set("y", "1")))
	check("a transaction without an origin", "0 set(x)", "0 set(y)")

	r.submit(setUntil("expiring", r.fsm.Now()+1000))
	check("a key with a TTL", "0 set(expiring)")

	w.mu.Lock()
	w.watching, w.polls = false, 0
	w.mu.Unlock()
	r.submit(set("a", "3"), set("b", "3"), get("a"))
	check("not watching")
	if w.polls > 2 {
		t.Errorf("Watching was called %d times for two changes", w.polls)
	}
}
