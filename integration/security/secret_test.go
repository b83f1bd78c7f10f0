package security_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/workload"
)

// P1, P7: nodes without cluster-secret know each other by masterauth. They go on when it is edited in
// their files. A node that has lost its disk then has the new one only, and is refused until RAFT
// SECRET on the master accepts it. No log has a password.
func TestSecretIsMadeOfMasterauth(t *testing.T) {
	harness.Parallel(t)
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
	c := harness.StartCluster(t, testkit.ClusterOptions{Args: []string{"--cluster-secret", ""}, NodeArgs: func(i int) []string { return []string{file(i)} }})
	harness.NewRetryClient(t, c).MustDo(t, "SET", "k", "v")
	at := c.WaitWhole(harness.Timeout)
	for _, i := range []int{(at + 1) % 3, (at + 2) % 3, at} {
		edit(i, "second-password")
		if code := c.Nodes[i].Term(10 * time.Second); code != 0 {
			t.Fatalf("%s ended with code %d", c.Nodes[i].ID, code)
		}
		c.Nodes[i].Start()
		c.WaitWhole(harness.Timeout)
	}
	testkit.Eventually(t, harness.Timeout, "all nodes name the command", func() error {
		for _, n := range c.Nodes {
			if !n.LogContains("level=WARN", "RAFT SECRET on the master accepts it") {
				return errors.New(n.ID + " does not")
			}
		}
		return nil
	})

	at = c.WaitWhole(harness.Timeout)
	out := c.Nodes[(at+1)%3]
	out.Kill9()
	if err := os.RemoveAll(out.DataDir); err != nil {
		t.Fatal(err)
	}
	out.Start()
	testkit.Eventually(t, harness.Timeout, "the node without a disk is refused", func() error {
		said := func(n *testkit.Node) bool {
			return n.LogContains("refused a connection from another node", "node="+out.ID, "secrets differ")
		}
		return testkit.Check(slices.ContainsFunc(harness.OtherNodes(c, out), said), "no log of the others says so")
	})
	testkit.Eventually(t, harness.Timeout, "a replica names the master", func() error { // which may change meanwhile
		now, err := c.FindMaster()
		if err != nil {
			return err
		}
		replica := harness.OtherNodes(c, out)[0]
		if replica == c.Nodes[now] {
			replica = harness.OtherNodes(c, out)[1]
		}
		r, err := harness.Query(replica, "RAFT", "SECRET")
		return testkit.Check(err != nil && strings.Contains(err.Error(), "it is "+c.Nodes[now].ID), "it answers %v, %v", r, err)
	})
	harness.DoOnMaster(t, c, "RAFT", "SECRET")
	c.WaitWhole(harness.Timeout)
	testkit.Eventually(t, harness.Timeout, "one secret everywhere", func() error {
		var errs []error
		for _, n := range c.Nodes {
			errs = append(errs, harness.CheckRaftStatus(n.Addr(), map[string]string{"secret": "set"}))
		}
		return errors.Join(errs...)
	})
	if got := string(harness.MustQuery(t, out, "GET", "k").Text); got != "v" {
		t.Errorf("k is %q on the node that came back", got)
	}
	for _, n := range c.Nodes {
		if n.LogContains("-password") {
			t.Errorf("the log of %s has a password", n.ID)
		}
	}
}

// P1, P8: the secret changes again and again while clients write, on the master and through a replica.
// No write is lost, no command fails, and the master stays.
func TestClientsDoNotNoticeNewSecrets(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartCluster(t, testkit.ClusterOptions{Args: []string{"--replica-mode", "forward"}})
	at := c.WaitWhole(harness.Timeout)
	master := c.Nodes[at]
	groups := []*workload.Writers{
		workload.StartWriters(t, c, 4, "master"),
		workload.StartWritersWith(t, 4, "replica", func(int) workload.Client { return &harness.NodeClient{Addr: c.Nodes[(at+1)%3].Addr()} }),
	}
	for i := range 10 {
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
		if ws.Acknowledged() < 100 {
			t.Errorf("%s: only %d writes", ws.Prefix, ws.Acknowledged())
		}
	}
	if got := c.WaitWhole(harness.Timeout); got != at {
		t.Errorf("the master moved from %s to %s", master.ID, c.Nodes[got].ID)
	}
}
