package raftfsm

import (
	"slices"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

func queueOf(sizes ...int) *partQueue {
	q := &partQueue{}
	for _, n := range sizes {
		q.push(part{}, n)
	}
	return q
}

// landing is the state after an entry that had 3 batches together with those beside it.
func landing(c *batching) *batching {
	c.begin(3, time.Millisecond, func() {})
	c.until = clock.Mono() + time.Hour // not reached in the test
	return c
}

// Property: while an entry is on its way, only what is big is sent beside it. An empty queue is
// never sent.
func TestSmallBatchesGatherWhileAnEntryFlies(t *testing.T) {
	var c batching
	for _, tc := range []struct {
		q      *partQueue
		flying int
		want   bool
	}{
		{queueOf(), 0, false},
		{queueOf(), 1, false},
		{queueOf(100), 0, true},
		{queueOf(100, 100, 100), 1, false},
		{queueOf(fullBytes - 1), 1, false},
		{queueOf(fullBytes-1, 1), 1, true},
	} {
		if got := c.ready(tc.q, tc.flying); got != tc.want {
			t.Errorf("%d bytes in %d parts beside %d: ready is %v", tc.q.bytes, len(tc.q.parts), tc.flying, got)
		}
	}
}

// Property: after an entry was applied, the next one waits until as many batches are there as there
// were then, but not if it is big, and not for longer than was asked for.
func TestNextEntryWaitsForThoseJustAnswered(t *testing.T) {
	c := landing(&batching{})
	if c.ready(queueOf(1, 1), 0) {
		t.Error("sent with one batch missing")
	}
	if !c.ready(queueOf(fullBytes), 0) {
		t.Error("a big one waits")
	}
	if !c.ready(queueOf(1, 1, 1), 0) {
		t.Error("not sent with all batches there")
	}
	c.end()
	landing(c).until = clock.Mono() - 1
	if !c.ready(queueOf(1), 0) {
		t.Error("waits longer than until")
	}
	c.end()
	if !c.ready(queueOf(1), 0) {
		t.Error("waits although nothing has landed since the last entry")
	}
}

// Property: the wait takes at most twice the time of the last entry. Run is woken at its end.
func TestWaitIsBounded(t *testing.T) {
	var c batching
	woken := make(chan struct{}, 1)
	for range 2 { // the timer is made once and used again
		c.begin(1000, 100*time.Microsecond, func() { woken <- struct{}{} })
		<-woken
		if !c.ready(queueOf(1), 0) {
			t.Fatal("woken too early")
		}
		c.skips = 0
	}
	began := clock.Mono()
	c.begin(1000, time.Hour, func() {})
	if most := clock.Mono() + longestWait; c.until < began+longestWait || c.until > most {
		t.Errorf("waits until %v, at %v", c.until, began)
	}
}

// Property: waits in vain get rarer, down to one in 65 entries. One that was worth it makes them as
// frequent as at first. It makes no difference how often ready is called before an entry is sent.
func TestWaitsInVainGetRare(t *testing.T) {
	var c batching
	send := func(q *partQueue) {
		t.Helper()
		for range 3 {
			if !c.ready(q, 0) {
				t.Fatal("not sent")
			}
		}
		c.end()
	}
	between := func() (n int) { // entries between one wait and the next
		for {
			c.begin(3, time.Millisecond, func() {})
			if c.expected > 0 {
				return n
			}
			send(queueOf(1))
			n++
		}
	}
	var got []int
	for range 9 {
		got = append(got, between())
		c.until = clock.Mono() - 1
		send(queueOf(1))
	}
	if want := []int{0, 1, 3, 7, 15, 31, 63, 64, 64}; !slices.Equal(got, want) {
		t.Errorf("%v entries between waits, want %v", got, want)
	}
	between()
	send(queueOf(1, 1, 1))
	if n := between(); n != 0 {
		t.Errorf("%d entries without a wait after one that was worth it", n)
	}
}

// Property: the line knows the size of what is in it, whatever is pushed and dropped.
func TestLineKnowsItsSize(t *testing.T) {
	q := queueOf(1, 20, 300, 4000)
	q.drop(0, 0)
	if q.bytes != 4321 {
		t.Fatal(q.bytes)
	}
	q.drop(0, 2)
	q.push(part{from: 7}, 50000)
	if q.bytes != 54300 || len(q.parts) != 3 || q.parts[2].from != 7 {
		t.Fatalf("%+v", q)
	}
	q.drop(0, 3)
	if q.bytes != 0 || len(q.parts) != 0 {
		t.Fatalf("%+v", q)
	}
}
