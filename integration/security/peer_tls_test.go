package security_test

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/authority"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// impostor is a node that runs with a member's data directory, ID and address, but lacks one of the
// credentials that members authenticate with.
type impostor struct {
	flags      []string
	dropSecret bool     // whether to remove the stored secret from the data directory
	logged     []string // fragments of the line that members log about the impostor
}

// tlsFlags creates a new CA and a certificate for hosts, and returns the flags that use them.
func tlsFlags(t testing.TB, hosts ...string) (flags []string) {
	t.Helper()
	dir := t.TempDir()
	authority.New(t).Write(t, dir, authority.CertSpec{Names: hosts})
	for directive := range slices.Chunk(authority.Directives(dir), 2) {
		flags = append(flags, "--"+directive[0], directive[1])
	}
	return flags
}

// P1, P3, P7: a node with the wrong secret, a certificate from another CA or no certificate can
// neither replicate nor vote, even if it uses a member's ID, address and data directory. Members
// log the rejection once rather than on every attempt.
func TestImpostorsCannotReplicateOrVote(t *testing.T) {
	t.Parallel()
	const host = "127.0.0.1"
	c := testkit.StartCluster(t, testkit.ClusterOptions{Args: append(tlsFlags(t, host), "--tls-replication", "yes")})
	distrusted := []string{"TLS handshake with peer failed", "connection=inbound"}
	for name, s := range map[string]impostor{
		"another secret":              {[]string{"--cluster-secret", "guessed"}, true, []string{"rejected peer connection", "secrets differ"}},
		"another cluster's authority": {tlsFlags(t, host), false, distrusted},
		"no TLS":                      {[]string{"--tls-replication", "no"}, false, distrusted},
	} {
		t.Log(name)
		s.checkExcluded(t, c, name)
	}
}

// resetSecret makes the next process that uses n's data directory store its configured secret.
func (s impostor) resetSecret(t testing.TB, n *testkit.Node) {
	t.Helper()
	if !s.dropSecret {
		return
	}
	if err := os.Remove(filepath.Join(n.DataDir, "secret.json")); err != nil {
		t.Fatal(err)
	}
}

// checkExcluded checks that the cluster excludes the impostor. It replaces a member with the
// impostor, writes value and kills the master.
func (s impostor) checkExcluded(t testing.TB, c *testkit.Cluster, value string) {
	t.Helper()
	at := c.WaitHealthy(harness.Timeout)
	master, other, member := c.Nodes[at], c.Nodes[(at+1)%3], c.Nodes[(at+2)%3]
	member.Kill9()
	s.resetSecret(t, member)
	n := c.NewNode(append([]string{
		"--node-id", member.ID, "--dir", member.DataDir, "--port", strconv.Itoa(member.Port),
		"--sentinel-port", strconv.Itoa(member.SentinelPort), "--raft-port", strconv.Itoa(member.RaftPort),
		"--replica-mode", "redis", // lets the test read the impostor's own state
	}, s.flags...)...)
	before := master.LogLines(s.logged...)
	n.Start()
	testkit.Eventually(t, harness.Timeout, "the master logs the impostor", func() error {
		return testkit.Check(master.LogLines(s.logged...) > before, "no line with %q", s.logged)
	})
	harness.NewRetryClient(t, c).MustDo(t, "SET", "later", value)

	master.Kill9() // the remaining node could win an election only with the impostor's vote
	// It may have won an earlier election, in which case it must now lose its quorum.
	testkit.Eventually(t, harness.Timeout, other.ID+" is a replica", func() error {
		role, err := testkit.Role(other.Addr())
		return testkit.Check(role == "slave", "role %q, error %v", role, err)
	})
	for end := testkit.Now() + 2*time.Second; testkit.Now() < end; testkit.Pause(t.Context(), 50*time.Millisecond) {
		for _, left := range []*testkit.Node{other, n} {
			if role, err := testkit.Role(left.Addr()); err == nil && role == "master" {
				t.Fatalf("%s became master with the impostor's vote", left.ID)
			}
		}
	}
	r, err := harness.Query(member, "RAFT", "STATUS")
	if status := r.Map(); err != nil || string(status["leader"].Text) != "" || string(status["quorum"].Text) != "0" {
		t.Errorf("impostor's RAFT STATUS = %v, %v", r, err)
	}
	if r, err := harness.Query(member, "GET", "later"); err == nil && string(r.Text) == value {
		t.Error("a later write was replicated to the impostor")
	}
	if lines := master.LogLines(s.logged...) - before; lines != 1 {
		t.Errorf("%d log lines about the impostor, want 1", lines)
	}
	n.Kill9()
	s.resetSecret(t, member)
	master.Start()
	member.Start()
	c.WaitHealthy(harness.Timeout)
	harness.WaitLocalValue(t, member, "later", value)
}
