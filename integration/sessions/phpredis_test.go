package sessions_test

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// With the settings in the client guide, concurrent requests all get phpredis's session lock, even
// on a slow disk. A request that gives up on the lock cannot save its session.
func TestPHPSessionLockOnSlowDisk(t *testing.T) {
	if !testkit.Full() {
		t.Skip(`runs only in "make test-full"`)
	}
	t.Parallel()
	node := harness.StartStableCluster(t, testkit.ClusterOptions{Size: 1, Path: testkit.Binary(t, "faults")}).Nodes[0]
	harness.InjectFaults(t, node, map[string]any{"store_delay_ms": 20})

	args := []string{"-d", "session.save_handler=redis", "-d", "session.save_path=tcp://" + node.Addr()}
	for line := range strings.Lines(harness.ReadRepoFile(t, "docs/guides/clients.md")) {
		if strings.HasPrefix(line, "redis.session.") {
			args = append(args, "-d", strings.TrimSpace(line))
		}
	}
	args = append(args, "php/phpredis_visit.php")

	const requests = 12
	var processes []*exec.Cmd
	var inputs []io.Closer
	for range requests {
		php := exec.CommandContext(t.Context(), "php", args...)
		php.Stderr = os.Stderr
		in, inErr := php.StdinPipe()
		out, outErr := php.StdoutPipe()
		if err := errors.Join(inErr, outErr, php.Start()); err != nil {
			t.Fatal(err)
		}
		if _, err := out.Read(make([]byte, 1)); err != nil {
			t.Fatalf("PHP did not become ready: %v", err)
		}
		processes, inputs = append(processes, php), append(inputs, in)
	}

	for _, in := range inputs {
		_ = in.Close()
	}
	for _, php := range processes {
		if err := php.Wait(); err != nil {
			t.Error(err)
		}
	}

	got := string(harness.MustQuery(t, node, "GET", "PHPREDIS_SESSION:shared").Text)
	if want := fmt.Sprintf("visits|i:%d;", requests); got != want {
		t.Errorf("the session is %q, want %q", got, want)
	}
}
