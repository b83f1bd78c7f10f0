package raftfsm_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// bubbleClock is the clock of a synctest bubble.
type bubbleClock struct{ start time.Time }

func (b bubbleClock) WallMilli() int64     { return time.Now().UnixMilli() }
func (b bubbleClock) Boot() time.Duration  { return time.Since(b.start) + time.Hour }
func (b bubbleClock) Exact() time.Duration { return b.Boot() }

// sleep advances the bubble's time by d.
func sleep(d time.Duration) { <-time.After(d) }

// inBubble runs fn in a synctest bubble with a master that runs RunTicks.
func inBubble(t *testing.T, delay time.Duration, fn func(t *testing.T, r *rig)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := newFSMOn(t, bubbleClock{start: time.Now()})
		r.run()
		r.loop.SetDelay(delay)
		r.establish(1)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- r.prop.RunTicks(ctx, nil) }()
		fn(t, r)
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// expired returns the index of the entry that removed each expired key.
func (r *rig) expired() map[string]uint64 {
	at := map[string]uint64{}
	r.sink.mu.Lock()
	defer r.sink.mu.Unlock()
	for _, u := range r.sink.updates {
		for _, e := range u.Events {
			if e.Name == "expired" {
				at[e.Key] = u.Index
			}
		}
	}
	return at
}

// On an idle master, keys are removed within 100 ms of their expire time and never before it (P4).
func TestKeysExpireOnTime(t *testing.T) {
	inBubble(t, 2*time.Millisecond, func(t *testing.T, r *rig) {
		t.Helper()
		now := r.fsm.Now()
		for i := range int64(40) {
			r.submit(setUntil(fmt.Sprint(i), now+1000+i*37))
		}
		for range 300 {
			sleep(10 * time.Millisecond)
			synctest.Wait()
			gone, current := r.expired(), r.fsm.Now()
			for i := range int64(40) {
				_, ended := gone[fmt.Sprint(i)]
				expireTime := now + 1000 + i*37
				if ended && current < expireTime {
					t.Fatalf("key %d expired %d ms early", i, expireTime-current)
				}
				if !ended && current > expireTime+100 {
					t.Fatalf("key %d outlived its expire time by %d ms", i, current-expireTime)
				}
			}
		}
		if len(r.expired()) != 40 {
			t.Fatalf("%d keys expired", len(r.expired()))
		}
	})
}

// A backlog of expired keys is removed promptly, at most 512 per entry, and client requests wait
// only for the entries in flight.
func TestExpirationBacklogYieldsToClients(t *testing.T) {
	inBubble(t, time.Millisecond, func(t *testing.T, r *rig) {
		t.Helper()
		const keys = 50_000
		end := r.fsm.Now() + 60_000
		var reqs []command.Request
		for i := range keys {
			reqs = append(reqs, setUntil(fmt.Sprint(i), end))
		}
		r.submit(reqs...)
		sleep(time.Duration(end-r.fsm.Now()) * time.Millisecond)
		var worst time.Duration
		for len(r.expired()) < keys {
			start := time.Now()
			r.submit(set("client", "v"))
			worst = max(worst, time.Since(start))
			if late := r.fsm.Now() - end; late > 1000 {
				t.Fatalf("%d of %d keys expired after %d ms", len(r.expired()), keys, late)
			}
		}
		if worst > 5*time.Millisecond {
			t.Errorf("a client waited %v", worst)
		}
		perEntry := map[uint64]int{}
		for _, index := range r.expired() {
			perEntry[index]++
		}
		for index, n := range perEntry {
			if n > 512 {
				t.Errorf("entry %d removed %d keys", index, n)
			}
		}
	})
}

func TestKeysExpireAtSameIndexOnAllNodes(t *testing.T) {
	inBubble(t, time.Millisecond, func(t *testing.T, r *rig) {
		t.Helper()
		r.loop.Record()
		now := r.fsm.Now()
		for i := range int64(2000) {
			r.submit(setUntil(fmt.Sprint(i), now+3000+i%7*100))
		}
		sleep(20 * time.Second)
		synctest.Wait()
		twin := newFSMOn(t, bubbleClock{start: time.Now()})
		twin.apply(1, raftfsm.EstablishEntry(0, "c1", settings))
		for _, l := range r.loop.Log() {
			twin.fsm.Apply(l)
		}
		here, there := r.expired(), twin.expired()
		if len(here) != 2000 || len(there) != 2000 {
			t.Fatalf("%d and %d keys expired", len(here), len(there))
		}
		for k, index := range here {
			if there[k] != index {
				t.Fatalf("key %s expired at index %d and at index %d", k, index, there[k])
			}
		}
	})
}

// A follower neither proposes nor removes anything. It can still find all expired keys at once, as
// it must if it becomes the master.
func TestFollowerDoesNotExpireKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newFSMOn(t, bubbleClock{start: time.Now()})
		r.run()
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- r.prop.RunTicks(ctx, nil) }()
		defer func() {
			cancel()
			if err := <-done; err != nil {
				t.Error(err)
			}
		}()
		start := time.Now().UnixMilli()
		r.apply(1, raftfsm.EstablishEntry(start, "c1", settings))
		for i := range uint64(1000) {
			r.apply(i+2, raftfsm.Entry(start, 1, setUntil(fmt.Sprint(i), start+int64(i)*60_000)))
		}
		sleep(10 * time.Hour)
		synctest.Wait()
		if n := len(r.expired()); n != 0 || r.prop.Stats().Entries != 0 {
			t.Fatalf("%d keys removed, %d entries proposed", n, r.prop.Stats().Entries)
		}
		met := r.fsm.View(0, func(rd *store.Reader) {
			if rd.Find([]byte("5")) != nil || rd.Find([]byte("900")) == nil {
				t.Error("reads do not use the current cluster time")
			}
		})
		if !slices.ContainsFunc(met, func(v store.ExpiredKey) bool { return v.Key == "5" }) {
			t.Errorf("expired keys: %v", met)
		}
		expired := r.store.Expired(nil, r.fsm.Now(), 10_000)
		if len(expired) < 600 {
			t.Fatalf("the first scan found %d of 600 expired keys", len(expired))
		}
	})
}
