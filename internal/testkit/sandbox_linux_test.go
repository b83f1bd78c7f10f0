package testkit_test

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast/holdfast/internal/testkit"
)

// listenOn opens a UDP socket on h.
func listenOn(t *testing.T, h *testkit.Host) net.PacketConn {
	t.Helper()
	var conn net.PacketConn
	err := h.Do(func() (err error) {
		var cfg net.ListenConfig
		conn, err = cfg.ListenPacket(t.Context(), "udp4", h.Addr()+":7000")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// countDelivered sends n datagrams between two sockets and returns how many arrive promptly.
func countDelivered(t *testing.T, from, to net.PacketConn, n int) int {
	t.Helper()
	for range n {
		if _, err := from.WriteTo([]byte("x"), to.LocalAddr()); err != nil {
			t.Fatal(err)
		}
	}
	got, buf := 0, make([]byte, 10)
	for {
		if err := to.SetReadDeadline(time.Now().Add(40 * time.Millisecond)); err != nil {
			t.Fatal(err)
		}
		if _, _, err := to.ReadFrom(buf); err != nil {
			return got
		}
		got++
	}
}

// A network drops packets only on the given paths, honors the loss percentage, and routes to a
// moved host's new address.
func TestNetworkPartitions(t *testing.T) {
	if !testkit.Sandbox(t) {
		return
	}
	n := testkit.NewNetwork(t, 3)
	socks := []net.PacketConn{listenOn(t, n.Host(0)), listenOn(t, n.Host(1)), listenOn(t, n.Host(2))}
	check := func(what string, want ...string) {
		t.Helper()
		var got []string
		for i, from := range socks {
			for j, to := range socks {
				if i != j && countDelivered(t, from, to, 1) == 1 {
					got = append(got, fmt.Sprint(i, j))
				}
			}
		}
		if strings.Join(got, ",") != strings.Join(want, ",") {
			t.Errorf("%s: open paths are %q, want %q", what, got, want)
		}
	}
	check("fully connected", "0 1", "0 2", "1 0", "1 2", "2 0", "2 1")
	n.MustSet(testkit.OneWay(0, 1)...)
	check("one way", "0 2", "1 0", "1 2", "2 0", "2 1")
	n.MustSet(n.Isolate(2)...)
	check("isolated", "0 1", "1 0")
	n.MustSet(n.Inbound(2)...)
	check("inbound blocked", "0 1", "1 0", "2 0", "2 1")
	n.MustSet(n.Outbound(2)...)
	check("outbound blocked", "0 1", "0 2", "1 0", "1 2")
	n.MustSet(testkit.BothWays(0, 2)...)
	check("bridged by 1", "0 1", "1 0", "1 2", "2 1")
	n.MustSet(n.Lossy(50)...)
	// The tolerance is more than five standard deviations.
	if got := countDelivered(t, socks[0], socks[1], 200); got < 60 || got > 140 {
		t.Errorf("%d of 200 packets arrived at 50%% loss", got)
	}
	n.MustSet()
	outside, err := (&net.ListenConfig{}).ListenPacket(t.Context(), "udp4", "10.83.0.254:7000")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = outside.Close() })
	if countDelivered(t, outside, socks[0], 1) != 1 || countDelivered(t, socks[0], outside, 1) != 1 {
		t.Error("no connectivity between the test process and host 0")
	}
	n.MustSet(testkit.OneWay(testkit.Outside, 0)...)
	if countDelivered(t, outside, socks[0], 1) != 0 || countDelivered(t, socks[0], outside, 1) != 1 {
		t.Error("want only the path from the test process to host 0 blocked")
	}
	n.MustSet()
	old := n.Host(1).Addr()
	n.Move(1)
	moved := listenOn(t, n.Host(1))
	if n.Host(1).Addr() == old || countDelivered(t, socks[0], moved, 1) != 1 || countDelivered(t, socks[0], socks[1], 1) != 0 {
		t.Error("want the moved host reachable only at its new address")
	}
}

// A mounted disk has the requested size, can be filled completely, and is writable again after
// space is freed.
func TestDiskCanBeFilledAndFreed(t *testing.T) {
	if testing.Short() {
		t.Skip("mounts file systems")
	}
	if !testkit.Sandbox(t) {
		return
	}
	const size, some = 64 << 20, 8 << 20
	dir := filepath.Join(t.TempDir(), "disk")
	d := testkit.Mount(t, dir, size)
	if free := d.Free(); free > size || free < size/2 {
		t.Errorf("a disk of %d bytes has %d free", size, free)
	}
	write := func() error { return os.WriteFile(filepath.Join(dir, "f"), bytes.Repeat([]byte("x"), some/2), 0o600) }
	d.SetFree(some)
	if free := d.Free(); free < some-1<<20 || free > some+1<<20 {
		t.Errorf("got %d free bytes, want about %d", free, some)
	}
	if err := write(); err != nil {
		t.Errorf("write half of the free space: %v", err)
	}
	d.Fill()
	if err := os.WriteFile(filepath.Join(dir, "g"), make([]byte, 64<<10), 0o600); err == nil {
		t.Errorf("write to full disk (%s) succeeded; %d bytes free", d.Kind, d.Free())
	}
	d.SetFree(some)
	if err := write(); err != nil {
		t.Errorf("write after freeing space: %v", err)
	}
}

// TestSandboxSleeper is a helper process that TestSandboxDiesWithTest kills. It writes the PIDs of
// its sandboxed processes to a file and then blocks.
func TestSandboxSleeper(t *testing.T) {
	path := os.Getenv("HOLDFAST_TEST_SLEEPER")
	if path == "" {
		t.Skip("helper process for TestSandboxDiesWithTest")
	}
	if !testkit.Sandbox(t) {
		return
	}
	n := testkit.NewNetwork(t, 1)
	p := testkit.NewProcess(t, testkit.Command{Name: "sleep", Path: "sleep", Args: []string{"600"}, Dir: t.TempDir(), Host: n.Host(0)})
	p.Start()
	if err := os.WriteFile(path, fmt.Appendf(nil, "%d %d .", os.Getpid(), p.Pid()), 0o600); err != nil {
		t.Fatal(err)
	}
	p.WaitExit(10 * time.Minute)
}

// Killing a test also kills its sandboxed processes, so no network or mount is leaked.
func TestSandboxDiesWithTest(t *testing.T) {
	if !testkit.Sandbox(t) { // skips the test if namespaces are unavailable
		return
	}
	path := filepath.Join(t.TempDir(), "pids")
	cmd := exec.CommandContext(context.Background(), os.Args[0], "-test.run", "^TestSandboxSleeper$")
	cmd.Env = []string{"HOLDFAST_TEST_SLEEPER=" + path, "PATH=" + os.Getenv("PATH"), "TMPDIR=" + t.TempDir()}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var inner, child int
	testkit.Eventually(t, 20*time.Second, "sandboxed processes started", func() error {
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		_, err = fmt.Sscanf(string(text), "%d %d .", &inner, &child)
		return err
	})
	if err := cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = cmd.Wait()
	for _, pid := range []int{inner, child} {
		testkit.Eventually(t, 20*time.Second, "sandboxed process exited", func() error {
			return testkit.Check(hasExited(pid), "process %d is still running", pid)
		})
	}
}

// hasExited reports whether a process has exited. Zombies count as exited.
func hasExited(pid int) bool {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return unix.Kill(pid, 0) == unix.ESRCH
	}
	_, rest, _ := strings.Cut(string(text), ") ")
	return strings.HasPrefix(rest, "Z") || strings.HasPrefix(rest, "X")
}
