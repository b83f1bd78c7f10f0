package sessions_test

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

const (
	dataPassword     = "correct-horse"
	sentinelPassword = "battery-staple"
)

// P1: an operator protects a running Rails application with the policy that discover prints. A
// revocation then ends the user's small and compressed sessions, and an attacker's requests bring
// none back, although they outlast the master, BLOCK and TOMBSTONE.
func TestRailsRevocationHoldsAgainstAttacker(t *testing.T) {
	needFull(t, "puma")
	t.Parallel()
	c := startProtectedCluster(t, nil)
	f := &fixture{Cluster: c.Cluster, port: testkit.Ports(t), environment: []string{
		"SENTINELS=" + strings.Join(c.Sentinels(), ","), "MASTER_NAME=" + testkit.MasterName,
		"REDIS_PASSWORD=" + dataPassword, "SENTINEL_PASSWORD=" + sentinelPassword,
	}}
	s := f.startSite(t, fullPolicyLibraries[0], 0)
	victims := []*browser{s.browser(owner).logIn(t)}
	policy := s.discoverOn(t, c.master(t), dataPassword) // sees only a small session

	victims = append(victims, s.browser(owner).logIn(t))
	victims[1].must(t, http.MethodPost, "/visit", http.StatusOK)
	other := s.browser(bystander).logIn(t)
	c.do(t, policy...)
	victims = append(victims, s.browser(owner).logIn(t))
	victims[2].must(t, http.MethodPost, "/visit", http.StatusOK)
	c.wantCompressed(t, 2)

	policy[slices.Index(policy, "TOMBSTONE")+1] = "1"
	c.do(t, policy...)
	var attackers []*browser
	var releases []func(int)
	for _, victim := range victims {
		for _, page := range []string{"/slow-visit", "/slow"} { // before and after Rails' own check
			attacker := victim.clone()
			attackers, releases = append(attackers, attacker), append(releases, s.holdPage(t, attacker, page))
		}
	}
	reply := c.do(t, "SESSION", "REVOKE", "web", owner, "BLOCK", "10")
	if m := reply.Map(); m["ended"].Int() != 3 || m["remaining"].Int() != 0 || m["unreadable"].Int() != 0 {
		t.Fatalf("SESSION REVOKE = %v, want 3 ended, 0 remaining and 0 unreadable", reply)
	}
	wantAnonymous(t, victims...)

	c.master(t).Kill9()
	waitOut(t, 10, c.now)
	wantLoggedIn(t, other) // Rails has found the new master, so it will not drop the late writes
	for _, release := range releases {
		release(http.StatusOK)
	}
	if blocked := c.do(t, "SESSION", "POLICY", "LIST").Elems[0].Map()["blocked"].Int(); blocked < 3 {
		t.Errorf("%d writes were discarded, want at least 3", blocked)
	}
	wantAnonymous(t, slices.Concat(victims, attackers)...)
	victims[0].logIn(t)
	wantAnonymous(t, attackers...)
}

// protectedCluster is a cluster that requires passwords on the data and Sentinel ports.
type protectedCluster struct{ *testkit.Cluster }

func startProtectedCluster(t *testing.T, network *testkit.Network, flags ...string) protectedCluster {
	t.Helper()
	passwords := []string{"--requirepass", dataPassword, "--sentinel-requirepass", sentinelPassword}
	c := protectedCluster{testkit.NewCluster(t, testkit.ClusterOptions{
		Network: network,
		Args:    slices.Concat(harness.StableFlags(), passwords, flags),
	})}
	for _, n := range c.Nodes {
		n.Start()
	}
	c.master(t)
	return c
}

// master waits for a master and returns it.
func (c protectedCluster) master(t *testing.T) (master *testkit.Node) {
	t.Helper()
	testkit.Eventually(t, clusterTimeout, "a node is master", func() error {
		for _, master = range c.Nodes {
			if role, err := queryProtected(master, "ROLE"); err == nil && string(role.Elems[0].Text) == "master" {
				return nil
			}
		}
		return errors.New("no master")
	})
	return master
}

// do runs a command on the master, and repeats it until it succeeds.
func (c protectedCluster) do(t *testing.T, args ...string) (reply testkit.Reply) {
	t.Helper()
	testkit.Eventually(t, clusterTimeout, args[0]+" succeeds", func() (err error) {
		reply, err = queryProtected(c.master(t), args...)
		return err
	})
	return reply
}

// now returns the cluster time in Unix milliseconds.
func (c protectedCluster) now(t *testing.T) int64 {
	t.Helper()
	return unixMilli(c.do(t, "TIME"))
}

func queryProtected(n *testkit.Node, args ...string) (testkit.Reply, error) {
	client := &harness.NodeClient{Addr: n.Addr(), Password: dataPassword}
	defer client.Close()
	reply, _, err := client.Do(args...)
	return reply, err
}

// wantCompressed checks how many values Rails has compressed.
func (c protectedCluster) wantCompressed(t *testing.T, want int) {
	t.Helper()
	compressed := slices.DeleteFunc(c.do(t, "KEYS", "*").Strings(), func(key string) bool {
		return !strings.Contains(string(c.do(t, "GET", key).Text), "@compressedT")
	})
	if len(compressed) != want {
		t.Fatalf("%d sessions are compressed, want %d", len(compressed), want)
	}
}
