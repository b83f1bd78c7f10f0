package node

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// The Unix socket serves the same commands as the data port, even in protected mode. It has the
// configured permissions and is removed at shutdown.
func TestUnixSocketServes(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "s")
	m := &member{tb: t, cfg: *conf(t, "n1", testkit.Ports(t), "port", "0", "unixsocket", path, "unixsocketperm", "620", "protected-mode", "yes")}
	m.start()
	testkit.Eventually(t, soon, "the node is master", func() error { return m.node.status.VerifyMaster(t.Context()) })
	c := testkit.MustDial(t, path)
	c.MustDo(t, "SET", "k", "v")
	if got := c.MustDo(t, "GET", "k"); string(got.Text) != "v" {
		t.Errorf("GET returned %v", got)
	}
	line := string(c.MustDo(t, "CLIENT", "INFO").Text)
	for _, want := range []string{" addr=" + path + ":0 ", " laddr=" + path + ":0 ", " flags=U "} {
		if !strings.Contains(line, want) {
			t.Errorf("CLIENT INFO reports %q, want %q", line, want)
		}
	}
	for name, want := range map[string]string{"unixsocket": path, "unixsocketperm": "620"} {
		if got := c.MustDo(t, "CONFIG", "GET", name).Map()[name]; string(got.Text) != want {
			t.Errorf("CONFIG GET %s returned %v", name, got)
		}
	}
	info, err := os.Stat(path)
	if err != nil || info.Mode().Perm() != 0o620 {
		t.Errorf("the socket is %v, %v", info, err)
	}
	m.halt()
	if err := c.WaitClosed(soon); err != nil {
		t.Error(err)
	}
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the socket is still there: %v", err)
	}
}
