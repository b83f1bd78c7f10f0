package workload

import (
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// Counter is a key that only one client increments.
type Counter struct {
	Key                    string
	Done, Unknown, Refused int64
}

// Run increments the counter until stop is closed. Each reply must be the number of increments so
// far, except for those with an unknown outcome.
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
				t.Errorf("%s is %d after %d, with %d increments and %d unknown", k.Key, r.Int(), last, k.Done, k.Unknown)
			}
			last = r.Int()
		case outcome == testkit.Unknown:
			k.Unknown++
		default:
			k.Refused++
		}
	}
}
