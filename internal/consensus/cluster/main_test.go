package cluster_test

import (
	"flag"
	"fmt"
	"os"
	"strconv"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit/leak"
)

// parallelTests is the default for -parallel. It can exceed the number of CPUs because these tests
// mostly wait for elections. With a much higher value, nodes would miss heartbeats and hold
// unexpected elections.
//
// Every test that starts nodes calls t.Parallel, unless it changes process-wide state such as the
// clock offsets.
const parallelTests = 4

// TestMain runs a child task if one is requested. Otherwise it runs the tests and checks for leaked
// goroutines.
func TestMain(m *testing.M) {
	if scenario := os.Getenv(childEnv); scenario != "" {
		os.Exit(runChild(scenario))
	}
	if err := limitParallelism(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	// A Raft future may never resolve when Raft shuts down (see change.commit).
	leak.Main(m, "github.com/hashicorp/raft.(*deferError).Error")
}

// limitParallelism sets -parallel to parallelTests unless the flag was given explicitly.
func limitParallelism() error {
	flag.Parse()
	given := false
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == "test.parallel" })
	if given {
		return nil
	}
	return flag.Set("test.parallel", strconv.Itoa(parallelTests))
}
