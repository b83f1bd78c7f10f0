package security_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/workload"
)

// P1, P7: if cluster-secret is not set, nodes derive the secret from masterauth. They keep working
// after masterauth is changed in their config files. A node that then loses its disk knows only the
// new password, so it is rejected until RAFT SECRET is run on the master. No password is logged.
func TestSecretIsDerivedFromMasterauth(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t) // each start derives a key with Argon2
	dir := t.TempDir()
	file := func(i int) string { return filepath.Join(dir, fmt.Sprintf("n%d.conf", i+1)) }
	edit := func(i int, password string) {
		if err := os.WriteFile(file(i), []byte("masterauth "+password+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for i := range 3 {
		edit(i, "first-password")
	}
	c := testkit.StartCluster(t, testkit.ClusterOptions{Args: []string{"--cluster-secret", ""}, NodeArgs: func(i int) []string { return []string{file(i)} }})
	harness.NewRetryClient(t, c).MustDo(t, "SET", "k", "v")
	at := c.WaitHealthy(harness.Timeout)
	for _, i := range []int{(at + 1) % 3, (at + 2) % 3, at} {
		edit(i, "second-password")
		if code := c.Nodes[i].Term(harness.Timeout); code != 0 {
			t.Fatalf("%s exited with code %d", c.Nodes[i].ID, code)
		}
		c.Nodes[i].Start()
		c.WaitHealthy(harness.Timeout)
	}
	testkit.Eventually(t, harness.Timeout, "all nodes log the remedy", func() error {
		for _, n := range c.Nodes {
			if !n.LogContains("level=WARN", "was not derived from the current masterauth") {
				return errors.New(n.ID + " has not logged it")
			}
		}
		return nil
	})

	at = c.WaitHealthy(harness.Timeout)
	out := c.Nodes[(at+1)%3]
	out.Kill9()
	if err := os.RemoveAll(out.DataDir); err != nil {
		t.Fatal(err)
	}
	out.Start()
	testkit.Eventually(t, harness.Timeout, "the wiped node is rejected", func() error {
		logged := func(n *testkit.Node) bool {
			return n.LogContains("rejected peer connection", "node="+out.ID, "secrets differ")
		}
		return testkit.Check(slices.ContainsFunc(harness.OtherNodes(c, out), logged), "no peer logged the rejection")
	})
	// The master may change in the meantime.
	testkit.Eventually(t, harness.Timeout, "a replica's error names the master", func() error {
		now, err := c.FindMaster()
		if err != nil {
			return err
		}
		replica := harness.OtherNodes(c, out)[0]
		if replica == c.Nodes[now] {
			replica = harness.OtherNodes(c, out)[1]
		}
		r, err := harness.Query(replica, "RAFT", "SECRET")
		return testkit.Check(err != nil && strings.Contains(err.Error(), "the master is "+c.Nodes[now].ID), "got %v, %v", r, err)
	})
	harness.DoOnMaster(t, c, "RAFT", "SECRET")
	c.WaitHealthy(harness.Timeout)
	testkit.Eventually(t, harness.Timeout, "all nodes have the same secret", func() error {
		var errs []error
		for _, n := range c.Nodes {
			errs = append(errs, harness.CheckRaftStatus(n.Addr(), map[string]string{"secret": "set"}))
		}
		return errors.Join(errs...)
	})
	harness.WaitLocalValue(t, out, "k", "v")
	for _, n := range c.Nodes {
		if n.LogContains("-password") {
			t.Errorf("log of %s contains a password", n.ID)
		}
	}
}

// P1, P8: the cluster secret is rotated repeatedly while clients write to the master and through a
// replica. No write is lost, no command fails and the master does not change.
func TestSecretRotationUnderLoad(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	at := c.WaitHealthy(harness.Timeout)
	master := c.Nodes[at]
	var groups []*workload.Writers
	for _, n := range []*testkit.Node{master, c.Nodes[(at+1)%3]} {
		groups = append(groups, workload.StartWritersWith(t, 4, n.ID, func(int) workload.Client {
			return workload.Paced{Client: &harness.NodeClient{Addr: n.Addr()}}
		}))
	}
	for i := range 10 {
		for _, ws := range groups {
			for _, w := range ws.All {
				testkit.Eventually(t, harness.Timeout, "the writers make progress", func() error {
					r, err := harness.Query(master, "EXISTS", fmt.Sprint(w.Key, 3*(i+1)))
					return errors.Join(err, testkit.Check(r.Int() == 1, "%s is behind", w.Key))
				})
			}
		}
		if got := string(harness.MustQuery(t, master, "RAFT", "SECRET", fmt.Sprint("secret ", i)).Text); got != "OK" {
			t.Errorf("change %d: %s", i, got)
		}
	}
	for _, ws := range groups {
		ws.Stop()
		ws.Verify(t, harness.NewRetryClient(t, c))
		for _, w := range ws.All {
			if len(w.Errors) > 0 {
				t.Errorf("%s: %v", w.Key, w.Errors)
			}
		}
	}
	if got := c.WaitHealthy(harness.Timeout); got != at {
		t.Errorf("master changed from %s to %s", master.ID, c.Nodes[got].ID)
	}
}
