package node

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// restartWith restarts the node with the cluster-wide configuration in text, and waits until the
// node is ready.
func (m *member) restartWith(text string) {
	m.tb.Helper()
	m.halt()
	path := filepath.Join(m.tb.TempDir(), "holdfast.conf")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		m.tb.Fatal(err)
	}
	c := confWith(m.tb, path, m.cfg.NodeID, testkit.Ports(m.tb))
	m.cfg.RequirePass, m.cfg.Users, m.cfg.SessionPolicies = c.RequirePass, c.Users, c.SessionPolicies
	m.cfg.MaxMemory, m.cfg.MaxMemoryPolicy = c.MaxMemory, c.MaxMemoryPolicy
	m.start()
	testkit.Eventually(m.tb, soon, "the node is ready", func() error { return m.node.status.Ready(m.tb.Context()) })
}

// waitStatus waits until the node's status contains text.
func (m *member) waitStatus(text string) {
	m.tb.Helper()
	testkit.Eventually(m.tb, soon, "the status of "+m.cfg.NodeID, func() error {
		return checkContains(m.node.status.Cluster(m.tb.Context()).Text(), text)
	})
}

// Edits take effect when the last node has restarted. Neither unchanged files nor one outdated file
// change the cluster, and the status names every difference.
func TestRollingRestartAppliesEdits(t *testing.T) {
	t.Parallel()
	all := trio(t, nil)
	n1, n2, n3 := all[0], all[1], all[2]
	logins := func(want string) {
		t.Helper()
		for _, m := range all {
			testkit.Eventually(t, soon, "the logins on "+m.cfg.NodeID, func() error {
				var valid []string
				for _, login := range [][2]string{{"default", "0ld"}, {"default", "n3w"}, {"gone", "gone"}, {"app", "s3cret"}} {
					if _, err := m.do("AUTH", login[0], login[1]); err == nil {
						valid = append(valid, login[1])
					}
				}
				return testkit.Check(strings.Join(valid, " ") == want, "got %v, want %s", valid, want)
			})
		}
	}
	const original = "requirepass 0ld\nuser gone on >gone\n"
	for _, m := range all {
		m.restartWith(original)
	}
	logins("0ld gone")
	edited := "requirepass n3w\nuser app on >s3cret\nmaxmemory 1gb\nsession-policy " + policyArgs("web", "s:")
	n1.restartWith(edited)
	n2.restartWith(edited)
	n3.waitStatus(`Warning: The configuration of n1 and n2 differs from the cluster's in user "app", user "default" (requirepass) and user "gone". ` +
		"To apply it, restart n3 with the same configuration, or use ACL SETUSER or ACL DELUSER; otherwise, correct the configuration of n1 and n2.\n")
	logins("0ld gone")
	n3.restartWith(edited)
	logins("n3w s3cret")
	admin := n1.login("default", "n3w")
	testkit.Eventually(t, soon, "the other edits", func() error {
		got := admin.MustDo(t, "CONFIG", "GET", "maxmemory").String() + admin.MustDo(t, "SESSION", "POLICY", "LIST").String()
		text := n1.node.status.Cluster(t.Context()).Text()
		return errors.Join(checkContains(got, "1073741824", `"web"`), testkit.Check(!strings.Contains(text, "configuration"), "%s", text))
	})

	isMaster := func(m *member) bool { return m.node.roles.IsMaster() }
	testkit.Eventually(t, soon, "CONFIG SET", func() error {
		_, err := all[max(0, slices.IndexFunc(all, isMaster))].login("default", "n3w").Do("CONFIG", "SET", "maxmemory", "2gb", "maxmemory-policy", "allkeys-lru")
		return err
	})
	for _, m := range all {
		m.restartWith(edited)
	}
	n3.waitStatus("in maxmemory and maxmemory-policy. To apply it, use CONFIG SET; otherwise, correct the configuration of n1, n2 and n3.")
	testkit.Eventually(t, soon, "the warning about eviction", func() error { return checkContains(n3.log.String(), "which logs users out") })

	n3.restartWith(original + "maxmemory 1gb")
	n1.waitStatus(`The configuration of n3 differs from the cluster's in session-policy "web". `)
	logins("n3w s3cret")
	if got := n3.node.settings.Config().MaxMemory; got != 2<<30 {
		t.Errorf("maxmemory is %d after the restarts", got)
	}
	for _, m := range all {
		if log := m.log.String(); strings.Contains(log, "n3w") || strings.Contains(log, "s3cret") || strings.Contains(log, "REWRITE") {
			t.Errorf("the log has a password, or advice that would destroy an edit:\n%s", log)
		}
	}
}

// P7: Credentials that are deleted from the files while a node is down stop working, even on open
// connections, once that node has been rebuilt or removed.
func TestEditTakesEffectWithoutTheLastRestart(t *testing.T) {
	t.Parallel()
	const edited = "user app on >kept +ping\n"

	for name, finish := range map[string]func(t *testing.T, all []*member){
		"rebuilt": func(t *testing.T, all []*member) {
			t.Helper()
			all[2].cfg.Dir, all[2].cfg.Users = t.TempDir(), all[0].cfg.Users
			all[2].start()
		},
		"removed": func(t *testing.T, all []*member) {
			t.Helper()
			testkit.Eventually(t, soon, "RAFT REMOVE", func() error {
				_, err := all[0].do("RAFT", "REMOVE", "n3")
				if err != nil {
					_, err = all[1].do("RAFT", "REMOVE", "n3")
				}
				return err
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			all := trio(t, nil)
			for _, m := range all {
				m.restartWith("user app on >kept >leaked +ping\nuser leaver on >left +ping\n")
			}
			testkit.Eventually(t, soon, "the users exist", func() error {
				_, err := all[0].do("AUTH", "leaver", "left")
				return err
			})

			all[2].halt()
			all[0].restartWith(edited)
			all[1].restartWith(edited)
			all[0].waitStatus(`n1 and n2 differs from the cluster's in user "app" and user "leaver"`)
			leaked, leaver := all[0].login("app", "leaked"), all[0].login("leaver", "left")

			finish(t, all)
			testkit.Eventually(t, soon, "the user is deleted", func() error {
				return testkit.Check(all[0].node.state.Users().Find("leaver") == nil, "it still exists")
			})
			if _, err := leaver.Do("PING"); err == nil {
				t.Error("the deleted user is still connected")
			}
			if _, err := leaked.Do("PING"); err == nil {
				t.Error("the client with the deleted password is still connected")
			}
			all[0].login("app", "kept")
		})
	}
}

// What CONFIG REWRITE and ACL SAVE write is not an edit, so a restart does not undo later commands.
// Nor is it an edit if a flag still overrides the rewritten line.
func TestSavedFilesAreNotEdits(t *testing.T) {
	t.Parallel()
	dir, ports := t.TempDir(), testkit.Ports(t)
	path, users := filepath.Join(t.TempDir(), "holdfast.conf"), filepath.Join(t.TempDir(), "users.acl")
	if err := errors.Join(os.WriteFile(path, []byte("aclfile "+users+"\n"), 0o600), os.WriteFile(users, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	m := &member{tb: t}
	start := func() {
		m.cfg = *confWith(t, path, "n1", ports, "work-limit", "500")
		m.cfg.Dir = dir
		m.start()
		testkit.Eventually(t, soon, "the node is ready", func() error { return m.node.status.Ready(t.Context()) })
	}
	const differing = `in maxmemory and work-limit. To apply it, use CONFIG SET`
	start()
	for _, line := range []string{
		"CONFIG SET maxmemory 1gb work-limit 600", "ACL SETUSER app on", "CONFIG REWRITE", "ACL SAVE", "CONFIG SET maxmemory 2gb", "ACL DELUSER app",
	} {
		m.dial().MustDo(t, strings.Fields(line)...)
	}
	m.waitStatus(`in user "app". To apply it, use ACL SETUSER`)
	m.halt()
	start()
	testkit.Eventually(t, soon, "the node has reported", func() error { return checkContains(m.log.String(), "configuration differs") })
	m.waitStatus(differing)
	if c := m.node.settings.Config(); c.MaxMemory != 2<<30 || c.WorkLimit != 600 || m.node.state.Users().Find("app") != nil {
		t.Errorf("after the restart: maxmemory %d, work-limit %d, user %v", c.MaxMemory, c.WorkLimit, m.node.state.Users().Find("app"))
	}
	m.halt()
}

// A file that an operator has updated to match a command does not undo a later command.
func TestFileThatFollowedACommandIsNotAnEdit(t *testing.T) {
	t.Parallel()
	dir, ports, path := t.TempDir(), testkit.Ports(t), filepath.Join(t.TempDir(), "holdfast.conf")
	write := func(text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	m := &member{tb: t}
	start := func() {
		m.cfg = *confWith(t, path, "n1", ports)
		m.cfg.Dir = dir
		m.start()
		testkit.Eventually(t, soon, "the node is ready", func() error { return m.node.status.Ready(t.Context()) })
	}
	write("")
	start()
	m.dial().MustDo(t, "ACL", "SETUSER", "app", "on")
	m.dial().MustDo(t, "CONFIG", "SET", "maxmemory", "1gb")
	m.waitStatus("in maxmemory")
	write("user app on\n")
	m.dial().MustDo(t, "ACL", "DELUSER", "app")
	m.waitStatus(`in user "app". To apply it, use ACL SETUSER`)
	m.halt()
	start()
	testkit.Eventually(t, soon, "the node has reported", func() error { return checkContains(m.log.String(), "configuration differs") })
	if m.node.state.Users().Find("app") != nil {
		t.Error("the restart has restored a deleted user")
	}
	m.halt()
}
