package raftfsm

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

func queueOf(sizes ...int) *partQueue {
	q := &partQueue{}
	for _, n := range sizes {
		q.push(part{batch: command.NewBatch()}, n)
	}
	return q
}

// lingering makes c linger for three batches.
func lingering(c *batching) *batching {
	c.linger(3, time.Millisecond, func() {})
	c.until = clock.Mono() + time.Hour // never reached in the test
	return c
}

// While an entry is in flight, queued requests are sent only if the queue is large. An empty queue
// never produces an entry.
func TestSmallBatchesAccumulateWhileEntryInFlight(t *testing.T) {
	var c batching
	for _, tc := range []struct {
		q        *partQueue
		inFlight int
		want     bool
	}{
		{queueOf(), 0, false},
		{queueOf(), 1, false},
		{queueOf(100), 0, true},
		{queueOf(100, 100, 100), 1, false},
		{queueOf(flushBytes - 1), 1, false},
		{queueOf(flushBytes-1, 1), 1, true},
	} {
		if got := c.ready(tc.q, tc.inFlight); got != tc.want {
			t.Errorf("%d bytes in %d parts with %d entries in flight: ready = %v", tc.q.bytes, len(tc.q.parts), tc.inFlight, got)
		}
	}
}

// After an entry is applied, the Proposer waits until as many batches are queued as that entry
// contained. It stops waiting if the queue is already large or the linger time has elapsed.
func TestNextEntryLingersForRepliedClients(t *testing.T) {
	c := lingering(&batching{})
	if c.ready(queueOf(1, 1), 0) {
		t.Error("ready with one batch missing")
	}
	if !c.ready(queueOf(flushBytes), 0) {
		t.Error("a large queue is not ready")
	}
	if !c.ready(queueOf(1, 1, 1), 0) {
		t.Error("not ready although all batches arrived")
	}
	c.stop()
	lingering(c).until = clock.Mono() - 1
	if !c.ready(queueOf(1), 0) {
		t.Error("still lingering after the deadline")
	}
	c.stop()
	if !c.ready(queueOf(1), 0) {
		t.Error("lingering although no entry was applied since the last send")
	}
}

// Lingering lasts at most twice the last entry's latency, after which Run is woken.
func TestLingerIsBounded(t *testing.T) {
	var c batching
	woken := make(chan struct{}, 1)
	for range 2 { // the second round reuses the timer
		c.linger(1000, 100*time.Microsecond, func() { woken <- struct{}{} })
		<-woken
		if !c.ready(queueOf(1), 0) {
			t.Fatal("woken too early")
		}
		c.skips = 0
	}
	began := clock.Mono()
	c.linger(1000, time.Hour, func() {})
	if limit := clock.Mono() + maxLinger; c.until < began+maxLinger || c.until > limit {
		t.Errorf("lingers until %v, started at %v", c.until, began)
	}
}

// After repeated timeouts, the Proposer lingers only once every 257 entries, and a successful
// linger is followed by another. Calling ready several times before a send changes nothing.
func TestLingerBacksOffAfterTimeouts(t *testing.T) {
	var c batching
	send := func(q *partQueue) {
		t.Helper()
		for range 3 {
			if !c.ready(q, 0) {
				t.Fatal("not ready")
			}
		}
		c.stop()
	}
	between := func() (n int) { // counts the entries between two lingers
		for {
			c.linger(3, time.Millisecond, func() {})
			if c.expected > 0 {
				return n
			}
			send(queueOf(1))
			n++
		}
	}
	var got []int
	for range 11 {
		got = append(got, between())
		c.until = clock.Mono() - 1
		send(queueOf(1))
	}
	if want := []int{0, 1, 3, 7, 15, 31, 63, 127, 255, 256, 256}; !slices.Equal(got, want) {
		t.Errorf("%v entries between lingers, want %v", got, want)
	}
	between()
	send(queueOf(1, 1, 1))
	if n := between(); n != 0 {
		t.Errorf("skipped %d entries after a successful linger, want 0", n)
	}
}

func TestQueueTracksItsSize(t *testing.T) {
	q := queueOf(1, 20, 300, 4000)
	q.drop(0, 0)
	if q.bytes != 4321 {
		t.Fatal(q.bytes)
	}
	q.drop(0, 2)
	q.push(part{batch: command.NewBatch(), from: 7}, 50000)
	if q.bytes != 54300 || len(q.parts) != 3 || q.parts[2].from != 7 {
		t.Fatalf("%+v", q)
	}
	q.drop(0, 3)
	if q.bytes != 0 || len(q.parts) != 0 {
		t.Fatalf("%+v", q)
	}
}

// The next entry waits for a batch that is known to follow, even while lingering is suspended, but
// not forever.
func TestEntryWaitsForAwaitedBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, woken := batching{skips: 5, awaited: map[int64]bool{7: true}}, make(chan struct{})
		c.linger(3, time.Second, func() { close(woken) })
		if c.ready(queueOf(1, 1, 1), 0) {
			t.Error("ready although a connection is about to submit")
		}

		<-woken
		if !c.ready(queueOf(1), 0) {
			t.Error("still waiting after the timeout")
		}
	})
}
