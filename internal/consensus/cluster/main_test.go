package cluster_test

import (
	"flag"
	"fmt"
	"os"
	"strconv"
	"testing"

	"go.uber.org/goleak"
)

// atOnce is how many tests run beside each other, unless -parallel says it. Tests of nodes mostly
// wait for elections, so there are more of them than processors. With many more, the nodes of one
// test would miss heartbeats because of the others, and hold elections that the test does not expect.
//
// Every test that starts nodes calls t.Parallel, unless it changes what all nodes of this process
// share, as faults of clocks do.
const atOnce = 4

// Whatever a test starts has ended when all tests have.
func TestMain(m *testing.M) {
	if story := os.Getenv(apartEnv); story != "" {
		os.Exit(apart(story))
	}
	if err := bound(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	// A future of raft may never resolve when raft shuts down (see change.commit).
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/hashicorp/raft.(*deferError).Error"))
}

// bound limits the tests that run beside each other to atOnce.
func bound() error {
	flag.Parse()
	given := false
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == "test.parallel" })
	if given {
		return nil
	}
	return flag.Set("test.parallel", strconv.Itoa(atOnce))
}
