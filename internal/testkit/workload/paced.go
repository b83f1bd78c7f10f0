package workload

import (
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// Paced is a Client that pauses before each command, so that a writer uses little CPU time.
type Paced struct{ Client }

// Do implements Client.
func (p Paced) Do(args ...string) (testkit.Reply, testkit.Outcome, error) {
	time.Sleep(harness.Pick(20*time.Millisecond, time.Millisecond))
	return p.Client.Do(args...)
}

// StartPacedWriters is like StartWriters, but the writers are Paced.
func StartPacedWriters(t testing.TB, c *testkit.Cluster, n int, prefix string) *Writers {
	t.Helper()
	return StartWritersWith(t, n, prefix, func(int) Client { return Paced{testkit.NewSentinelClient(c.Sentinels(), time.Second)} })
}
