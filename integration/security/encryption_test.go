package security_test

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// encryptedNode is a node whose encryption keys change between starts.
type encryptedNode struct{ *harness.ConfigNode }

// serve starts the node, calls use with a connected client and then stops the node.
func (n encryptedNode) serve(t *testing.T, use func(c *testkit.Client)) {
	t.Helper()
	n.Start()
	testkit.Eventually(t, harness.Timeout, "a master", func() error {
		role, err := testkit.Role(n.Addr)
		return errors.Join(err, testkit.Check(role == "master", "role is %s", role))
	})
	use(testkit.MustDial(t, n.Addr))
	if code := n.Term(harness.Timeout); code != 0 {
		t.Fatalf("node exited with code %d", code)
	}
}

// expectStartupFailure starts the node and checks that it exits and logs the given text.
func (n encryptedNode) expectStartupFailure(t *testing.T, text string) {
	t.Helper()
	n.Start()
	if code := n.WaitExit(harness.Timeout); code == 0 || !n.LogContains(text) {
		t.Errorf("node exited with code %d; want a failure with %q in the log", code, text)
	}
}

// rekey runs "holdfast rekey" and checks that the output contains the given report.
func (n encryptedNode) rekey(t *testing.T, report string, args ...string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), testkit.Binary(t), append([]string{"rekey", n.Conf}, args...)...).CombinedOutput()
	if err != nil || !strings.Contains(string(out), report) {
		t.Fatalf("got %s, %v, want %q", out, err, report)
	}
}

// exposes reports whether token appears in plaintext in the data directory. It also checks that
// only the owner can access the files.
func (n encryptedNode) exposes(t *testing.T, token string) (found bool) {
	t.Helper()
	eachFile(t, n.Dir, func(_ string, text []byte) { found = found || bytes.Contains(text, []byte(token)) })
	err := filepath.WalkDir(n.Dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := e.Info()
		if err == nil && info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has mode %v", path, info.Mode())
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
	return found
}

// newKeyFile writes a random key for encryption-key-file and returns its path.
func newKeyFile(t testing.TB) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(path, []byte(hex.EncodeToString([]byte(rand.Text() + rand.Text())[:32])), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// P1, P7: an existing data directory can be encrypted, rekeyed and decrypted as described in
// docs/guides/secure.md. If the key is wrong or missing, the node refuses to start, logs the reason
// and loses no data.
func TestEncryptRekeyAndDecrypt(t *testing.T) {
	t.Parallel()
	n, token := encryptedNode{harness.NewConfigNode(t)}, "token"+rand.Text()
	has := func(c *testkit.Client) {
		if got := c.MustDo(t, "GET", "session"); string(got.Text) != token {
			t.Errorf("session = %v", got)
		}
	}
	keys := [2]string{newKeyFile(t), newKeyFile(t)}

	n.Configure(t)
	n.serve(t, func(c *testkit.Client) {
		c.MustDo(t, "SET", "session", token)
		c.MustDo(t, "SAVE")
	})
	if !n.exposes(t, token) {
		t.Fatal("token not found in unencrypted files")
	}
	n.Configure(t, "encryption-key-file "+keys[0])
	n.expectStartupFailure(t, "the data files are not encrypted")
	n.rekey(t, "The data files are now encrypted.")
	n.serve(t, has)

	n.Configure(t, "encryption-key-file "+keys[1])
	n.expectStartupFailure(t, "the data files were encrypted with a different key")
	n.rekey(t, "The master key has been changed.", "--old-key", keys[0])
	n.serve(t, has)
	if n.exposes(t, token) {
		t.Error("token found in encrypted files")
	}

	n.Configure(t)
	n.expectStartupFailure(t, "set encryption-key-file")
	n.rekey(t, "The data files are now unencrypted.", "--old-key", keys[1])
	n.serve(t, has)
}

// eachFile calls do for every file under dir, passing the file's contents without trailing zeros.
func eachFile(t *testing.T, dir string, do func(path string, text []byte)) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		text, err := os.ReadFile(path)
		do(path, bytes.TrimRight(text, "\x00"))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
