package sessions_test

import (
	"os/exec"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// springRecording holds the output of java/SecurityContext.java, so that the replay of Spring
// Session needs no JDK.
const springRecording = "store/ownerpath/testdata/sessions/spring.bin"

func TestSpringRecordingIsWhatTheJDKWrites(t *testing.T) {
	needFull(t, "javac")
	t.Parallel()
	out, err := exec.CommandContext(t.Context(), "java", "java/SecurityContext.java").Output()
	if err != nil || string(out) != harness.ReadRepoFile(t, springRecording) {
		t.Errorf("error %v; the output differs from %s:\n%q", err, springRecording, out)
	}
}
