package chaos_test

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// recorder is a verify.Recorder that writes the timeline to a file and fails the test on a
// violation.
type recorder struct {
	t        *testing.T
	timeline *os.File

	mu     sync.Mutex
	counts map[string]int
}

// newRecorder returns a recorder whose directory is kept, along with the nodes' logs, if the test
// fails.
func newRecorder(t *testing.T, cluster *testkit.Cluster) *recorder {
	t.Helper()
	dir, err := os.MkdirTemp("", fmt.Sprintf("holdfast-chaos-%d-", *seed)) //nolint:usetesting // may outlive the test
	if err != nil {
		t.Fatal(err)
	}
	r := &recorder{t: t, counts: map[string]int{}}
	if r.timeline, err = os.Create(filepath.Join(dir, "timeline.txt")); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		r.timeline.Close()
		for _, name := range slices.Sorted(maps.Keys(r.counts)) {
			t.Logf("%8d %s", r.counts[name], name)
		}
		if !t.Failed() {
			os.RemoveAll(dir)
			return
		}
		for _, n := range cluster.Nodes {
			log, err := os.ReadFile(n.LogFile())
			if err := errors.Join(err, os.WriteFile(filepath.Join(dir, n.ID+".log"), log, 0o600)); err != nil {
				t.Error(err)
			}
		}
		t.Logf("the timeline and the nodes' logs are in %s; to repeat the schedule, run: make chaos SEED=%d DURATION=%v", dir, *seed, *duration)
	})
	return r
}

// Event uses the wall clock, so that the timeline can be compared with the nodes' logs.
func (r *recorder) Event(source, text string) {
	fmt.Fprintf(r.timeline, "%s %-14s %s\n", time.Now().Format("15:04:05.000000"), source, text)
}

func (r *recorder) Count(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.counts[name]++
}

func (r *recorder) Violation(guarantee, text string) {
	r.Event("VIOLATION", guarantee+": "+text)
	r.t.Errorf("%s violated: %s", guarantee, text)
}
