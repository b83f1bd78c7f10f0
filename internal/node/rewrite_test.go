package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
)

// CONFIG REWRITE writes the cluster secret and the users, with hashed passwords. An empty node
// started from the new file has the same users.
func TestRewrittenConfigPreservesUsers(t *testing.T) {
	t.Parallel()
	const before = "# of the team\nrequirepass first\nmasterauth m\n# the end\ntimeout 600\n"
	path := filepath.Join(t.TempDir(), "redis.conf")
	if err := os.WriteFile(path, []byte(before), 0o640); err != nil {
		t.Fatal(err)
	}
	started := func() *member {
		m := &member{tb: t, cfg: *confWith(t, path, "n1", testkit.Ports(t))}
		m.start()
		return m
	}
	login := func(m *member, args ...string) (c *testkit.Client) {
		testkit.Eventually(t, soon, "a login", func() error {
			c = testkit.MustDial(t, m.data())
			_, err := c.Do(append([]string{"AUTH"}, args...)...)
			if err == nil && m.node.roles.Role().Loading {
				err = resp.ErrLoading
			}
			return err
		})
		return c
	}
	m := started()
	c := login(m, "first")
	c.MustDo(t, "ACL", "SETUSER", "app", "on", ">s3cret", "~a*", "+get")
	c.MustDo(t, "CONFIG", "SET", "requirepass", "s3cond", "timeout", "0")
	c.MustDo(t, "CONFIG", "REWRITE")
	secret := m.node.raft.Secret()
	m.halt()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	after := string(text)
	for _, want := range []string{"# of the team\nmasterauth m\n# the end\ntimeout 0\n", "\nuser default on ", "\nuser app on ", "\ncluster-secret " + secret + "\n"} {
		if !strings.Contains(after, want) || secret == "" {
			t.Errorf("the new file lacks %q:\n%s", want, after)
		}
	}
	for _, password := range []string{"first", "s3cret", "s3cond"} {
		if strings.Contains(after, password) {
			t.Errorf("the new file has the password %s:\n%s", password, after)
		}
	}
	m = started()
	login(m, "s3cond")
	login(m, "app", "s3cret")
	m.halt()
}
