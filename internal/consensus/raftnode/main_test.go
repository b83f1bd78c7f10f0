package raftnode_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit/leak"
)

// TestMain runs a child task if one is requested. Otherwise it runs the tests and checks for leaked
// goroutines.
func TestMain(m *testing.M) {
	if scenario := os.Getenv(childEnv); scenario != "" {
		os.Exit(runChild(scenario))
	}
	// A Raft future may never resolve when Raft shuts down (see host.Host.Background).
	leak.Main(m, "github.com/hashicorp/raft.(*deferError).Error")
}

// simulate runs a test in simulated time, which advances only while all goroutines are blocked.
// Waiting therefore costs nothing, and a busy machine cannot cause an election. The nodes use real
// files, but must communicate through wires.
func simulate(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	defer func() {
		// TestMain reports leaked goroutines, and knows which ones to expect.
		if p := recover(); p != nil && !strings.Contains(fmt.Sprint(p), "blocked goroutines remain") {
			panic(p)
		}
	}()
	present := time.Now()
	synctest.Test(t, func(t *testing.T) {
		// Simulated time starts in the year 2000, when clock.Mono would be negative.
		pause(time.Until(present) + time.Hour)
		// It stops when the test ends, so let Raft's goroutines time out first.
		t.Cleanup(func() { pause(time.Hour) })
		test(t)
	})
}

// testClock is a clock that also works in simulated time, because it makes no system calls.
type testClock struct{}

func (testClock) WallMilli() int64       { return time.Now().UnixMilli() }
func (testClock) Boot() time.Duration    { return time.Hour + clock.Mono() }
func (c testClock) Exact() time.Duration { return c.Boot() }
