package listen

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// makeStaleSocket creates a socket file that has no listener.
func makeStaleSocket(t *testing.T, path string) {
	t.Helper()
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	l.SetUnlinkOnClose(false)
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
}

// A stale socket is replaced. A socket in use, a regular file and a symlink are left untouched.
func TestOnlyStaleSocketsAreReplaced(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "s")
	makeStaleSocket(t, path)
	l, err := Unix(path, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if _, err := Unix(path, 0); err == nil || !strings.Contains(err.Error(), "another process is listening") {
		t.Errorf("got %v for a socket in use", err)
	}
	if _, err := os.Stat(path); err != nil {
		t.Errorf("the socket in use is gone: %v", err)
	}
	file, link := filepath.Join(dir, "f"), filepath.Join(dir, "l")
	if err := errors.Join(os.WriteFile(file, []byte("x"), 0o600), os.Symlink(filepath.Join(dir, "none"), link)); err != nil {
		t.Fatal(err)
	}
	for _, other := range []string{file, link, dir} {
		if _, err := Unix(other, 0); err == nil || !strings.Contains(err.Error(), "is not a socket") {
			t.Errorf("got %v for %s", err, other)
		}
		if _, err := os.Lstat(other); err != nil {
			t.Errorf("%s is gone: %v", other, err)
		}
	}
	if _, err := Unix(filepath.Join(dir, "none", "s"), 0); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v for a missing directory", err)
	}
}

// When several listeners race for one path, exactly one wins and stays reachable.
func TestOneListenerWinsARace(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	makeStaleSocket(t, path)
	const rivals = 8
	got := make(chan net.Listener, rivals)
	var wg sync.WaitGroup
	for range rivals {
		wg.Go(func() {
			if l, err := Unix(path, 0o600); err == nil {
				got <- l
			}
		})
	}
	wg.Wait()
	close(got)
	if len(got) != 1 {
		t.Errorf("%d listeners opened the socket, want 1", len(got))
	}
	for l := range got {
		conn, err := new(net.Dialer).DialContext(t.Context(), "unix", path)
		if err != nil {
			t.Errorf("dial the winner: %v", err)
		} else {
			_ = conn.Close()
		}
		_ = l.Close()
	}
}

// A closed listener removes only its own socket file.
func TestCloseKeepsAReplacedSocket(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	l, err := Unix(path, 0)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	other, err := Unix(path, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	_ = l.Close()
	if _, err := os.Lstat(path); err != nil {
		t.Errorf("the other socket is gone: %v", err)
	}
}

// Waiting for the directory lock times out.
func TestDirectoryLockTimesOut(t *testing.T) {
	dir := t.TempDir()
	unlock, err := lockDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Unix(filepath.Join(dir, "s"), 0); !errors.Is(err, syscall.EWOULDBLOCK) {
		t.Errorf("got %v", err)
	}
	unlock()
	l, err := Unix(filepath.Join(dir, "s"), 0)
	if err != nil {
		t.Fatal(err)
	}
	_ = l.Close()
}

// Permissions are set before the socket is bound, so no other user can connect early, whatever the
// umask.
func TestPermissionsAreSetBeforeBind(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	lc := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error { return restrict(c, 0o600) }}
	l, err := lc.Listen(t.Context(), "unix", path)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if info, err := os.Lstat(path); err != nil || info.Mode().Perm()&^0o600 != 0 {
		t.Errorf("got socket mode %v, error %v", info.Mode(), err)
	}
}
