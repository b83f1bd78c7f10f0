package node

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/authority"
	"github.com/holdfast/holdfast/store"
)

// startWithFile starts a single node with an empty config file. The function that it returns
// replaces the contents of that file.
func startWithFile(t *testing.T) (m *member, write func(text string)) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "holdfast.conf")
	write = func(text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("")

	m = &member{tb: t, cfg: *confWith(t, path, "n1", testkit.Ports(t))}
	m.start()
	m.waitRole("master")
	return m, write
}

func TestStatusReportsEditsThatAwaitARestart(t *testing.T) {
	t.Parallel()
	m, write := startWithFile(t)

	write("user app on\ncluster-secret edited")
	m.waitStatus(`The files of n1 specify settings that are not in effect: user "app". `)
	m.waitStatus("differs from the cluster's in cluster-secret")

	for text, want := range map[string][]string{
		"":                         nil,
		"sentinel-requirepass x":   {"sentinel-requirepass"},
		"sentinel-acl-user app on": {"Sentinel access"},
		"masterauth x":             {"replication login"},
		"metrics-requirepass x":    {"metrics passwords"},
		"tls-auth-clients no":      {"TLS client authentication"},
		"tls-protocols TLSv1.3":    {"TLS algorithms"},
		"requirepas x":             {`invalid directives (see "holdfast check-config")`},
	} {
		write(text)
		if got := m.node.checkFiles().unapplied; !slices.Equal(got, want) {
			t.Errorf("%q: unapplied settings %q, want %q", text, got, want)
		}
	}
}

// P7: A user that was created by a command and then added to the file is deleted along with its
// line, although the node never started with that line.
func TestDeletingALineThatFollowedACommandIsAnEdit(t *testing.T) {
	t.Parallel()
	m, write := startWithFile(t)
	m.dial().MustDo(t, "ACL", "SETUSER", "leaver", "on")

	write("user leaver on")
	testkit.Eventually(t, soon, "the line is recorded", func() error {
		record, _ := m.node.members.System().Shared.Get(store.ConfigID)
		return checkContains(record.Contents, "leaver")
	})

	write("")
	m.halt()
	m.start()
	m.waitRole("master")
	testkit.Eventually(t, soon, "the user is deleted", func() error {
		return testkit.Check(m.node.state.Users().Find("leaver") == nil, "it still exists")
	})
}

// Status names a node whose authentication or TLS settings differ, and ignores different paths.
func TestStatusReportsDifferentAccessSettings(t *testing.T) {
	t.Parallel()
	ca, dirs := authority.New(t), []string{t.TempDir(), t.TempDir(), t.TempDir()}
	for _, dir := range dirs {
		ca.Write(t, dir, authority.CertSpec{Names: []string{"127.0.0.1"}})
	}
	all := trio(t, map[string][]string{
		"n1": append(authority.Directives(dirs[0]), "metrics-tls", "yes"),
		"n2": append(authority.Directives(dirs[1]), "metrics-tls", "yes", "sentinel-acl-user", "leaver on"),
		"n3": append(authority.Directives(dirs[2]), "tls-auth-clients", "no"),
	})
	all[0].waitStatus("The settings of n2 differ from those of n1 in Sentinel access. ")
	all[0].waitStatus("n3 differ from those of n1 in TLS client authentication, TLS ports and trusted CAs. ")

	authority.New(t).Write(t, dirs[1], authority.CertSpec{Names: []string{"127.0.0.1"}})
	all[1].node.certs.Data.Reload()
	all[0].waitStatus("n2 differ from those of n1 in Sentinel access and trusted CAs. ")
	all[0].waitStatus("The files of n2 specify settings that are not in effect: the removal of a CA. ")
}
