package workload

import (
	"testing"
	"time"
)

// A gap starts at the fault or at an acknowledgment. With no later acknowledgment it extends to the
// present.
func TestLongestGap(t *testing.T) {
	ms := func(list ...int) (out []time.Duration) {
		for _, n := range list {
			out = append(out, time.Duration(n)*time.Millisecond)
		}
		return out
	}
	for _, k := range []struct {
		acks []time.Duration
		want time.Duration
	}{
		{ms(10, 90, 110, 400, 410), 290 * time.Millisecond},
		{ms(10, 300, 310), 200 * time.Millisecond},
		{ms(150, 900), 750 * time.Millisecond},
	} {
		if got := longestGap(k.acks, 100*time.Millisecond); got != k.want {
			t.Errorf("longestGap(%v) = %v, want %v", k.acks, got, k.want)
		}
	}
	for _, acks := range [][]time.Duration{nil, ms(50)} {
		if got := longestGap(acks, 100*time.Millisecond); got < time.Second {
			t.Errorf("gap without a later acknowledgment = %v, want the time until now", got)
		}
	}
}
