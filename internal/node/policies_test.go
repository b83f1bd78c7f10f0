package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// policyArgs returns the arguments of a session-policy directive or of SESSION POLICY SET.
func policyArgs(name, prefix string) string {
	return name + " PREFIX " + prefix + " OWNER @json/user TOMBSTONE 60"
}

func checkContains(text string, parts ...string) (err error) {
	for _, part := range parts {
		err = errors.Join(err, testkit.Check(strings.Contains(text, part), "%q is missing from:\n%s", part, text))
	}
	return err
}

// Configured session policies apply to the first write. A restart applies only the policies that
// were edited, and CONFIG REWRITE resolves the differences.
func TestConfiguredPolicies(t *testing.T) {
	t.Parallel()
	expect := func(text string, parts ...string) {
		t.Helper()
		if err := checkContains(text, parts...); err != nil {
			t.Fatal(err)
		}
	}
	line := func(name, prefix string) string { return "session-policy " + policyArgs(name, prefix) + "\n" }
	path, dir, ports := filepath.Join(t.TempDir(), "holdfast.conf"), t.TempDir(), testkit.Ports(t)
	m := &member{tb: t}
	start := func(text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		m.cfg = *confWith(t, path, "n1", ports)
		m.cfg.Dir = dir
		m.start()
		testkit.Eventually(t, soon, "the first write", func() error {
			_, err := m.do("SET", "a:1", `{"user":1}`)
			return err
		})
	}
	do := func(line string) string { return m.dial().MustDo(t, strings.Fields(line)...).String() }

	initial, added := line("changed", "a:")+line("deleted", "b:"), line("new DB 3", `"d \xff"`)
	start(initial)
	expect(do("SESSION REVOKE changed 1"), `[$"ended" :1 $"remaining" :0 $"unreadable" :0 $"certain" :1]`)
	do("SESSION POLICY SET " + policyArgs("changed", "a:") + " MAXAGE 9")
	do("SESSION POLICY DEL deleted")
	do("SESSION POLICY SET " + policyArgs("unsaved", "c:"))
	m.halt()

	differing := func(want string) {
		t.Helper()
		testkit.Eventually(t, soon, "the status lists the differences", func() error {
			got := string(m.dial().MustDo(t, "RAFT", "STATUS").Map()["config-differing"].Text)
			return testkit.Check(got == want, "got %s, want %s", got, want)
		})
	}
	start(initial + line("conflicting", "c:x"))
	testkit.Eventually(t, soon, "the rejection is logged", func() error {
		return checkContains(m.log.String(), "rejected the configured session policies", "the prefix overlaps")
	})
	differing(`session-policy "changed", session-policy "conflicting", session-policy "deleted"`)
	m.halt()

	start(initial + added)
	differing(`session-policy "changed", session-policy "deleted"`)
	do("FLUSHALL")
	if err := m.node.checkLeave(); err == nil || !strings.Contains(err.Error(), `lacks session-policy "unsaved", so`) {
		t.Errorf("leaving the cluster with unsaved policies: %v", err)
	}

	do("CONFIG REWRITE")
	differing("")
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	expect(string(text), " MAXAGE 9\n"+added, line("unsaved", "c:"))
	m.halt()
}

// Rolling the config file back and forward does not undo a revocation or a block. The edit that
// was not applied shows as a difference.
func TestConfigRollbackKeepsRevocations(t *testing.T) {
	t.Parallel()
	path, dir, ports := filepath.Join(t.TempDir(), "holdfast.conf"), t.TempDir(), testkit.Ports(t)
	m := &member{tb: t}
	do := func(line string) testkit.Reply { return m.dial().MustDo(t, strings.Fields(line)...) }

	// Each file also sets another maxmemory, which shows when the file has been applied.
	maxMemory := 1 << 30
	start := func(policies string) {
		t.Helper()
		maxMemory++
		if err := os.WriteFile(path, fmt.Appendf(nil, "maxmemory %d\n%s", maxMemory, policies), 0o600); err != nil {
			t.Fatal(err)
		}
		m.cfg = *confWith(t, path, "n1", ports)
		m.cfg.Dir = dir
		m.start()
		testkit.Eventually(t, soon, "the file is applied", func() error {
			reply, err := m.do("CONFIG", "GET", "maxmemory")
			return errors.Join(err, checkContains(reply.String(), strconv.Itoa(maxMemory)))
		})
	}
	expect := func(policies, differing string) {
		t.Helper()
		testkit.Eventually(t, soon, "the expected policies are in effect", func() error {
			_, err := m.do("MSET", "s:revoked", `{"user":1}`, "s:blocked", `{"user":1}`)
			got := string(do("RAFT STATUS").Map()["config-differing"].Text)
			return errors.Join(err, testkit.Check(got == differing, "%q differs, want %q", got, differing),
				checkContains(string(do("INFO").Text), "session_policies:"+policies+"\r"))
		})
		if n := do("EXISTS s:revoked s:blocked").Int(); n != 0 {
			t.Fatalf("%d sessions of the revoked user have returned", n)
		}
	}

	web := "session-policy " + policyArgs("web", "s:") + "\n"
	start(web + "session-policy " + policyArgs("unused", "u:"))
	testkit.Eventually(t, soon, "the login", func() error {
		_, err := m.do("SET", "s:revoked", `{"user":1}`)
		return err
	})
	do("SESSION REVOKE web 1 BLOCK 3600")

	for _, weaker := range []string{"", strings.Replace(web, "TOMBSTONE 60", "TOMBSTONE 0", 1), strings.Replace(web, "/user", "/id", 1)} {
		m.halt()
		start(weaker)
		expect("web", `session-policy "web"`)
		if err := checkContains(m.log.String(), "would undo revocations or blocks"); err != nil {
			t.Error(err)
		}
	}

	m.halt()
	start(web)
	expect("web", "")
	m.halt()
}
