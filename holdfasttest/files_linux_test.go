package holdfasttest_test

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// The test runs other tests under strace, including one that takes and installs a snapshot.
func TestNoFileIsWritten(t *testing.T) {
	if testing.CoverMode() != "" {
		t.Skip("the instrumented test binary writes coverage files")
	}
	t.Parallel()
	trace := testkit.NewFileTrace(t)
	args := trace.Args(os.Args[0], "-test.v", "-test.run=^(TestStart|TestHealSendsSnapshot)$")
	out, err := exec.CommandContext(t.Context(), "strace", append([]string{"--seccomp-bpf"}, args...)...).CombinedOutput()
	if err != nil || strings.Count(string(out), "--- PASS") != 2 {
		t.Fatalf("strace: %v\n%s", err, out)
	}
	if _, writes := trace.Read(t); len(writes) > 0 {
		t.Errorf("files were written:\n%s", strings.Join(writes, ""))
	}
}
