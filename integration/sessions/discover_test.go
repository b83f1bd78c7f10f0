package sessions_test

import (
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// runDiscover runs "holdfast session discover" for the user named owner against a node.
func runDiscover(t *testing.T, n *testkit.Node, password string, flags ...string) (output string, err error) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), testkit.Binary(t), append([]string{"session", "discover", "--owner", owner, "--server", n.Addr()}, flags...)...)
	cmd.Env = append(os.Environ(), "REDISCLI_AUTH="+password)
	text, err := cmd.CombinedOutput()
	return string(text), err
}

// discoveredPolicy returns the first SESSION POLICY SET command that "holdfast session discover"
// prints for the site's database, in which the user named owner must be logged in. The policy is
// named "web".
func (s *site) discoveredPolicy(t *testing.T) []string {
	t.Helper()
	master := s.cluster.Nodes[s.cluster.WaitMaster(clusterTimeout)]
	return s.discoverOn(t, master, "")
}

// discoverOn is like discoveredPolicy, for a given node and password.
func (s *site) discoverOn(t *testing.T, n *testkit.Node, password string) []string {
	t.Helper()
	output, err := runDiscover(t, n, password, "--db", strconv.Itoa(s.database))
	if err != nil {
		t.Fatalf("%s: holdfast session discover: %v\n%s", s.Name, err, output)
	}
	const start = "SESSION POLICY SET "
	return splitCommand(start + harness.Between(t, output, start, "\n"))
}

// optionValues returns the values of an option in a SESSION POLICY SET command.
func optionValues(policy []string, option string) (values []string) {
	for pair := range slices.Chunk(policy[4:], 2) {
		if pair[0] == option {
			values = append(values, pair[1])
		}
	}
	return values
}

// sampleDiscovery returns the guide's sample output of "holdfast session discover".
func sampleDiscovery(t *testing.T) string {
	t.Helper()
	return harness.Between(t, harness.ReadRepoFile(t, policyGuide), "Keys searched:", "```")
}

// One login is enough to discover each policy in the guide that has an OWNER.
func (f *policyFixture) discoverFindsDocumentedPolicy(t *testing.T) {
	f.reset(t)
	for _, s := range f.where((*site).hasOwner) {
		s.browser(owner).logIn(t)
		got := s.discoveredPolicy(t)
		if s.Name == "web" && !strings.Contains(sampleDiscovery(t), strings.Join(got, " ")+"\n") {
			t.Errorf("the guide's sample output lacks %q", got)
		}
		options := []string{"PREFIX", "IDLENGTH", "OWNER", "TOMBSTONE"}
		if s.Name == "flask-renew" { // its sessions do not show that it changes the ID at login
			options = options[:3]
		}
		for _, option := range options {
			if !slices.Equal(optionValues(got, option), optionValues(s.policy, option)) {
				t.Errorf("%s: discovered %q, want the %s of %q", s.Name, got, option, s.policy)
			}
		}
	}
}

// From another host, the command logs in to a replica and then to the master that the replica
// names.
func TestDiscoverFromAnotherHost(t *testing.T) {
	t.Parallel()
	if !testkit.Sandbox(t) {
		return
	}
	c := startProtectedCluster(t, testkit.NewNetwork(t, 3))
	master := c.master(t)
	replica := c.Nodes[(slices.Index(c.Nodes, master)+1)%len(c.Nodes)]
	if _, err := queryProtected(master, "SET", "sess:Zk3v9QxT1mB7", `{"passport":{"user":42}}`); err != nil {
		t.Fatal(err)
	}

	if output, err := runDiscover(t, replica, ""); err == nil || !strings.Contains(output, "REDISCLI_AUTH") {
		t.Errorf("without a password: error %v, output:\n%s", err, output)
	}
	testkit.Eventually(t, clusterTimeout, "the replica leads to the master", func() error {
		output, err := runDiscover(t, replica, dataPassword)
		stats, _ := queryProtected(master, "INFO", "commandstats")
		found := strings.Contains(output, "PREFIX sess: OWNER @json/passport/user") && strings.Contains(string(stats.Text), "cmdstat_scan:")
		return testkit.Check(err == nil && found, "error %v, output:\n%s", err, output)
	})
}
