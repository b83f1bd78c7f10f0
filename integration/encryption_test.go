package integration_test

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// fileOwner is a node whose configuration file changes between its starts.
type fileOwner struct {
	*testkit.Process
	conf, dir, addr string
	port            int
}

func newFileOwner(t *testing.T) *fileOwner {
	t.Helper()
	if testing.Short() {
		t.Skip("starts processes")
	}
	root, port := t.TempDir(), testkit.Ports(t)
	n := &fileOwner{conf: filepath.Join(root, "holdfast.conf"), dir: filepath.Join(root, "data"), addr: testkit.Loopback(port), port: port}
	n.Process = testkit.NewProcess(t, testkit.Command{Name: "node", Path: testkit.Binary(t), Args: []string{n.conf}, Dir: root})
	return n
}

// configure writes the configuration file, with these lines and what every node needs.
func (n *fileOwner) configure(t *testing.T, lines ...string) {
	t.Helper()
	lines = append(lines, fmt.Sprintf("port %d\nsentinel-port 0\nmetrics-port 0\ndir %s\n", n.port, n.dir))
	if err := os.WriteFile(n.conf, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
}

// encryptedNode is a node whose encryption keys change between starts.
type encryptedNode struct{ *fileOwner }

// serve runs the node until use has returned.
func (n encryptedNode) serve(t *testing.T, use func(c *testkit.Client)) {
	t.Helper()
	n.Start()
	testkit.Eventually(t, formLimit, "a master", func() error {
		role, err := testkit.Role(n.addr)
		return errors.Join(err, testkit.Check(role == "master", "it is %s", role))
	})
	use(testkit.MustDial(t, n.addr))
	if code := n.Term(formLimit); code != 0 {
		t.Fatalf("the node ends with %d", code)
	}
}

// refuses starts the node and wants it to stop with this text in its log.
func (n encryptedNode) refuses(t *testing.T, text string) {
	t.Helper()
	n.Start()
	if code := n.WaitExit(formLimit); code == 0 || !n.LogContains(text) {
		t.Errorf("it ends with %d, and its log does not say %q", code, text)
	}
}

// rekey runs "holdfast rekey" and wants this report.
func (n encryptedNode) rekey(t *testing.T, report string, args ...string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), testkit.Binary(t), append([]string{"rekey", n.conf}, args...)...).CombinedOutput()
	if err != nil || !strings.Contains(string(out), report) {
		t.Fatalf("got %s, %v, want %q", out, err, report)
	}
}

// shows reports whether the token can be read in the node's directory, which is for its owner only.
func (n encryptedNode) shows(t *testing.T, token string) (found bool) {
	t.Helper()
	eachFile(t, n.dir, func(_ string, text []byte) { found = found || bytes.Contains(text, []byte(token)) })
	err := filepath.WalkDir(n.dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := e.Info()
		if err == nil && info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has %v", path, info.Mode())
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
	return found
}

// newKeyFile writes a new key for encryption-key-file, and returns the path.
func newKeyFile(t testing.TB) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(path, []byte(hex.EncodeToString([]byte(rand.Text() + rand.Text())[:32])), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// P1, P7: the files of a node that has data are encrypted, get another key and are decrypted as
// docs/runbook.md says. With a wrong key, or without one, the node does not start, says why, and
// loses nothing.
func TestFilesAreEncryptedLater(t *testing.T) {
	besideOthers(t)
	n, token := encryptedNode{newFileOwner(t)}, "token"+rand.Text()
	has := func(c *testkit.Client) {
		if got := c.MustDo(t, "GET", "session"); string(got.Text) != token {
			t.Errorf("the session is %v", got)
		}
	}
	keys := [2]string{newKeyFile(t), newKeyFile(t)}

	n.configure(t)
	n.serve(t, func(c *testkit.Client) {
		c.MustDo(t, "SET", "session", token)
		c.MustDo(t, "SAVE")
	})
	if !n.shows(t, token) {
		t.Fatal("plain files do not show the token")
	}
	n.configure(t, "encryption-key-file "+keys[0])
	n.refuses(t, "the files are not encrypted")
	n.rekey(t, "The files are encrypted now.")
	n.serve(t, has)

	n.configure(t, "encryption-key-file "+keys[1])
	n.refuses(t, "the files were encrypted with another key")
	n.rekey(t, "The files have another key now.", "--old-key", keys[0])
	n.serve(t, has)
	if n.shows(t, token) {
		t.Error("encrypted files show the token")
	}

	n.configure(t)
	n.refuses(t, "set encryption-key-file")
	n.rekey(t, "The files are in plain text now.", "--old-key", keys[1])
	n.serve(t, has)
}
