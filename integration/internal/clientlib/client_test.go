package clientlib

import (
	"math"
	"testing"
	"time"
)

// An acknowledged value counts as lost if it recurs or exceeds the final value. A skipped value is
// not a loss: that increment was executed without being acknowledged.
func TestCountLost(t *testing.T) {
	for _, k := range []struct {
		values []int64
		end    int64
		lost   int
	}{
		{[]int64{1, 2, 3, 5}, 5, 0},
		{[]int64{1, 2, 3, 5}, 7, 0},
		{[]int64{1, 2, 3, 2, 3}, 3, 2},
		{[]int64{1, 2, 3, 3}, 3, 1},
		{[]int64{1, 2, 3}, 2, 1},
		{[]int64{1, 2, 3, 9}, 0, 4},
		{[]int64{1, 2, 3, 2}, math.MaxInt64, 2},
	} {
		var acks []ack
		for _, v := range k.values {
			acks = append(acks, ack{value: v})
		}
		if n, lost := countLost(acks, k.end); lost != k.lost || n != len(k.values) {
			t.Errorf("%v ending at %d: %d acknowledged, %d lost; want %d and %d", k.values, k.end, n, lost, len(k.values), k.lost)
		}
	}
}

// An outage starts at the fault or at an acknowledgment, and ends at the next acknowledgment or
// when the phase ends.
func TestClientOutage(t *testing.T) {
	at := func(ms int) time.Duration { return time.Duration(ms) * time.Millisecond }
	c := &History{}
	for _, ms := range []int{10, 90, 110, 400, 410, 900} {
		c.acks = append(c.acks, ack{at: at(ms)})
	}
	for _, k := range []struct{ from, to, want int }{
		{100, 450, 290}, {150, 450, 250}, {405, 900, 490}, {405, 800, 5}, {405, 1500, 600}, {950, 1000, 50},
	} {
		if got := c.Outage(at(k.from), at(k.to)); got != at(k.want) {
			t.Errorf("from %d to %d ms: %v, want %d ms", k.from, k.to, got, k.want)
		}
	}
}
