package workload

import (
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// Counter tracks a key that a single client increments, and counts the outcomes.
type Counter struct {
	Key                     string
	Done, Unknown, Rejected int64
}

// Run increments the key until stop is closed. It checks that each reply is greater than the
// previous one, and no greater than the number of increments that succeeded or are in doubt.
func (k *Counter) Run(t testing.TB, p *harness.NodeClient, stop chan struct{}) {
	t.Helper()
	defer p.Close()
	last := int64(0)
	for {
		select {
		case <-stop:
			return
		case <-time.After(2 * time.Millisecond):
		}
		r, outcome, err := p.Do("INCR", k.Key)
		switch {
		case err == nil:
			k.Done++
			if r.Int() <= last || r.Int() > k.Done+k.Unknown {
				t.Errorf("%s = %d after %d, with %d acknowledged increments and %d in doubt", k.Key, r.Int(), last, k.Done, k.Unknown)
			}
			last = r.Int()
		case outcome == testkit.Unknown:
			k.Unknown++
		default:
			k.Rejected++
		}
	}
}
