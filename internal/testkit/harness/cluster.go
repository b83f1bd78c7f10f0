package harness

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// WaitEqualInfo waits until all nodes report the same values for the given INFO raft fields.
func WaitEqualInfo(t testing.TB, c *testkit.Cluster, fields ...string) {
	t.Helper()
	testkit.Eventually(t, Timeout, "all nodes have the same "+strings.Join(fields, " and "), func() error {
		seen := map[string]bool{}
		for _, n := range c.Nodes {
			r, err := Query(n, "INFO", "raft")
			if err != nil {
				return err
			}
			info, values := testkit.ParseInfo(string(r.Text)), ""
			for _, field := range fields {
				values += " " + info[field]
			}
			seen[values] = true
		}
		return testkit.Check(len(seen) == 1, "%v", seen)
	})
}

// RetryWhileMaster calls act until it succeeds or n is no longer master. Use it for operations that
// the master may reject while the cluster is degraded.
func RetryWhileMaster(t testing.TB, c *testkit.Cluster, n *testkit.Node, act func() error) {
	t.Helper()
	testkit.Eventually(t, 15*time.Second, "the operation succeeds", func() error {
		err := act()
		if err == nil {
			return nil
		}
		if now, other := c.FindMaster(); other == nil && c.Nodes[now] != n {
			return nil
		}
		return errors.Join(err, errors.New(n.ID+" may still be master"))
	})
}

// WaitNewMaster waits until a node other than c.Nodes[old] is master.
func WaitNewMaster(t testing.TB, c *testkit.Cluster, old int) {
	t.Helper()
	testkit.Eventually(t, Timeout, "a new master", func() error {
		for i, n := range c.Nodes {
			if i == old {
				continue // the old master may be unresponsive
			}
			if role, err := testkit.Role(n.Addr()); err == nil && role == "master" {
				return nil
			}
		}
		return fmt.Errorf("no master other than %s", c.Nodes[old].ID)
	})
}

// OtherNodes returns all nodes of c except n.
func OtherNodes(c *testkit.Cluster, n *testkit.Node) []*testkit.Node {
	var list []*testkit.Node
	for _, o := range c.Nodes {
		if o != n {
			list = append(list, o)
		}
	}
	return list
}

// WaitVoters waits until each of the nodes is serving and lists exactly these nodes as voters.
func WaitVoters(t testing.TB, nodes ...*testkit.Node) {
	t.Helper()
	testkit.Eventually(t, Timeout, "the expected voters", func() error {
		for _, n := range nodes {
			found, err := MemberRoles(n.Addr())
			if err != nil {
				return err
			}
			ok := len(found) == len(nodes)
			for _, o := range nodes {
				ok = ok && (found[o.ID] == "voter" || found[o.ID] == "leader")
			}
			if !ok {
				return fmt.Errorf("%s reports members %v", n.ID, found)
			}
			if _, err := testkit.Role(n.Addr()); err != nil {
				return err
			}
		}
		return nil
	})
}

// MemberRoles returns each member's role by node ID, as reported by the node at addr.
func MemberRoles(addr string) (map[string]string, error) {
	c, err := testkit.Dial(addr, time.Second)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	r, err := c.Do("RAFT", "MEMBERS")
	if err != nil {
		return nil, err
	}
	found := map[string]string{}
	for _, m := range r.Elems {
		fields := m.Map()
		found[string(fields["id"].Text)] = string(fields["role"].Text)
	}
	return found, nil
}

// MasterTerm returns the Raft term of n, and fails the test if n is not the leader.
func MasterTerm(t testing.TB, n *testkit.Node) int {
	t.Helper()
	status := testkit.MustDial(t, n.Addr()).MustDo(t, "RAFT", "STATUS").Map()
	term, err := strconv.Atoi(string(status["term"].Text))
	if err != nil || string(status["state"].Text) != "Leader" {
		t.Errorf("%s: RAFT STATUS = %v", n.ID, status)
	}
	return term
}

// CheckRaftStatus returns an error unless RAFT STATUS at addr contains the fields in want.
func CheckRaftStatus(addr string, want map[string]string) error {
	c, err := testkit.Dial(addr, 5*time.Second)
	if err != nil {
		return err
	}
	defer c.Close()
	r, err := c.Do("RAFT", "STATUS")
	if err != nil {
		return err
	}
	status := r.Map()
	for field, value := range want {
		if got := string(status[field].Text); got != value {
			return fmt.Errorf("%s: %s is %q, want %q", addr, field, got, value)
		}
	}
	return nil
}

// ExpectStartupFailure starts n and fails the test unless the node exits with a nonzero code and
// its log contains message.
func ExpectStartupFailure(t testing.TB, n *testkit.Node, message string) {
	t.Helper()
	n.Start()
	if code := n.WaitExit(30 * time.Second); code <= 0 {
		t.Errorf("exit code = %d, want > 0", code)
	}
	if !n.LogContains(message) {
		t.Errorf("log does not contain %q:\n%s", message, n.Tail(1000))
	}
	t.Logf("output:\n%s", n.Tail(400))
}

// TimeRestart starts a killed node and returns the time until it is either the master or an
// up-to-date replica.
func TimeRestart(t testing.TB, n *testkit.Node, timeout time.Duration) time.Duration {
	t.Helper()
	started := testkit.Now()
	n.Start()
	testkit.Eventually(t, timeout, n.ID+" is serving again", func() error {
		client, err := testkit.Dial(n.Addr(), time.Second)
		if err != nil {
			return err
		}
		defer client.Close()
		if _, err := client.Do("GET", "key:1"); err != nil {
			return err
		}
		info, err := client.Do("INFO", "replication")
		if err != nil {
			return err
		}
		fields := testkit.ParseInfo(string(info.Text))
		status := fields["master_link_status"]
		return testkit.Check(status == "up" || fields["role"] == "master" || fields["holdfast_leader"] == "1", "master_link_status:%s", status)
	})
	return testkit.Now() - started
}

// WaitNextSecond waits for cluster time to reach the next whole second and returns that second.
func WaitNextSecond(t testing.TB, c *testkit.Client) time.Time {
	t.Helper()
	before := ClusterTime(t, c)
	var now time.Time
	testkit.Eventually(t, Timeout, "the next second", func() error {
		now = ClusterTime(t, c)
		return testkit.Check(now.After(before), "not yet")
	})
	return now
}

// ClusterTime returns the reply to TIME, truncated to seconds.
func ClusterTime(t testing.TB, c *testkit.Client) time.Time {
	t.Helper()
	fields := c.MustDo(t, "TIME").Strings()
	seconds, err := strconv.ParseInt(fields[0], 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return time.Unix(seconds, 0)
}
