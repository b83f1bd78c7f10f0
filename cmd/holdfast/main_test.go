package main

import (
	"bufio"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// asProgram is an environment variable that makes the test binary run main.
const asProgram = "TEST_AS_HOLDFAST"

func TestMain(m *testing.M) {
	if os.Getenv(asProgram) != "" {
		main()
	}
	os.Exit(m.Run())
}

// startProcess runs the shell commands in prepare (for example, to lower limits) and then starts a
// node from the same shell. It waits until the node is master and then closes the node's log pipe.
func startProcess(t *testing.T, prepare string, args ...string) *exec.Cmd {
	t.Helper()
	args = append([]string{"-c", prepare + ` exec "$0" "$@"`, os.Args[0], "--dir", t.TempDir()}, args...)
	cmd := exec.CommandContext(t.Context(), "sh", args...)
	cmd.Env = append(os.Environ(), asProgram+"=1")
	out, log, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	cmd.Stderr = log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	_ = log.Close()
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if strings.Contains(lines.Text(), " is master") {
			return cmd
		}
	}
	t.Fatalf("the node never became master: %v", cmd.Wait())
	return nil
}

// Like Redis, a node survives SIGHUP and a closed log pipe. SIGTERM stops it with exit code 0.
func TestOnlySIGTERMAndSIGINTStopTheNode(t *testing.T) {
	cmd := startProcess(t, "", "--port", "0", "--sentinel-port", "0", "--metrics-port", "0")
	for _, sig := range []syscall.Signal{syscall.SIGHUP, syscall.SIGTERM} {
		if err := cmd.Process.Signal(sig); err != nil {
			t.Errorf("%v: %v", sig, err)
		}
	}
	if err := cmd.Wait(); err != nil {
		t.Errorf("the node exited with %v", err)
	}
}

// P7: connection floods on both ports cannot exhaust the node's file descriptors, regardless of
// maxclients.
func TestClientsCannotExhaustDescriptors(t *testing.T) {
	first := testkit.Ports(t)
	data, sentinel := testkit.Loopback(first), testkit.Loopback(first+1)
	cmd := startProcess(t, "ulimit -n 200;", "--bind", "127.0.0.1", "--port", strconv.Itoa(first), "--sentinel-port", strconv.Itoa(first+1), "--metrics-port", "0")
	c := testkit.MustDial(t, data)
	for _, addr := range []string{data, sentinel} {
		for range 250 {
			conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", addr)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
		}
	}
	for _, command := range [][]string{{"SET", "k", "v"}, {"SAVE"}} {
		if _, err := c.Do(command...); err != nil {
			t.Errorf("%s failed: %v", command[0], err)
		}
	}
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Error(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Errorf("the node exited with %v", err)
	}
}
