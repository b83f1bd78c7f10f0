package compat_test

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P3, P8: every Sentinel port reports the same master, two healthy replicas, two other Sentinels
// and a usable quorum.
func TestSentinelViewOfHealthyCluster(t *testing.T) {
	t.Parallel()
	c := testkit.StartCluster(t, testkit.ClusterOptions{})
	testkit.Eventually(t, harness.Timeout, "all Sentinel ports agree", func() error {
		at, err := c.FindMaster()
		if err != nil {
			return err
		}
		ids := map[string]bool{}
		for _, n := range c.Nodes {
			id, err := checkHealthyView(n, c.Nodes[at])
			if err != nil {
				return fmt.Errorf("%s: %w", n.ID, err)
			}
			if len(id) != 40 || ids[id] {
				return fmt.Errorf("%s: MYID = %q", n.ID, id)
			}
			ids[id] = true
		}
		return nil
	})
}

// checkHealthyView returns the node's Sentinel ID, or an error if its Sentinel port does not report
// a healthy cluster.
func checkHealthyView(n, master *testkit.Node) (id string, err error) {
	if addr, err := testkit.QuerySentinel(n.SentinelAddr()); err != nil || addr != master.Addr() {
		return "", fmt.Errorf("master = %s, %w, want %s", addr, err, master.Addr())
	}
	s, err := testkit.Dial(n.SentinelAddr(), 5*time.Second)
	if err != nil {
		return "", err
	}
	defer s.Close()
	replies, err := s.Pipeline([]string{"sentinel", "master", testkit.MasterName}, []string{"SENTINEL", "REPLICAS", testkit.MasterName},
		[]string{"SENTINEL", "SENTINELS", testkit.MasterName}, []string{"SENTINEL", "CKQUORUM", testkit.MasterName}, []string{"ROLE"}, []string{"SENTINEL", "MYID"})
	if err := errors.Join(append(harness.ReplyErrors(replies), err)...); err != nil {
		return "", err
	}
	port := strconv.Itoa(master.Port)
	errs := []error{checkFields("master", replies[0], map[string]string{
		"name": testkit.MasterName, "ip": "127.0.0.1", "port": port, "flags": "master",
		"role-reported": "master", "num-slaves": "2", "num-other-sentinels": "2", "quorum": "2",
	})}
	for _, r := range replies[1].Elems {
		errs = append(errs, checkFields("replica", r, map[string]string{
			"flags": "slave", "master-link-status": "ok", "role-reported": "slave", "replica-announced": "1",
			"master-host": "127.0.0.1", "master-port": port,
		}))
	}
	for _, r := range replies[2].Elems {
		errs = append(errs, checkFields("Sentinel", r, map[string]string{"flags": "sentinel"}))
	}
	quorum, role := replies[3].String(), replies[4].String()
	errs = append(
		errs,
		testkit.Check(len(replies[1].Elems) == 2, "%d replicas", len(replies[1].Elems)),
		testkit.Check(len(replies[2].Elems) == 2, "%d other Sentinels", len(replies[2].Elems)),
		testkit.Check(strings.HasPrefix(quorum, "+OK 3 usable Sentinels."), "CKQUORUM = %s", quorum),
		testkit.Check(role == `*[$"sentinel" *[$"mymaster"]]`, "ROLE = %s", role),
	)
	return string(replies[5].Text), errors.Join(errs...)
}

// checkFields returns an error unless the instance in r has the fields in want.
func checkFields(what string, r testkit.Reply, want map[string]string) error {
	got := r.Map()
	for name, value := range want {
		if text := string(got[name].Text); text != value {
			return fmt.Errorf("%s: %s is %q, want %q", what, name, text, value)
		}
	}
	return nil
}

// P8: replies to unknown commands and to client handshake commands match Redis Sentinel's.
func TestSentinelRepliesMatchRedis(t *testing.T) {
	t.Parallel()
	c := testkit.StartCluster(t, testkit.ClusterOptions{Size: 1})
	primary := testkit.StartRedis(t)
	reference := testkit.StartSentinel(t, primary, testkit.MasterName)
	want, got := testkit.MustDial(t, reference.Addr()), testkit.MustDial(t, c.Nodes[0].SentinelAddr())
	for _, line := range []string{
		"PING", "PING hello", "SENTINEL GET-MASTER-ADDR-BY-NAME nobody", "SENTINEL MASTER nobody",
		"SENTINEL REPLICAS nobody", "SENTINEL SLAVES nobody", "SENTINEL SENTINELS nobody", "SENTINEL CKQUORUM nobody",
		"SENTINEL", "SENTINEL NOSUCH", "SENTINEL MASTER", "SENTINEL MASTERS too many",
		"SELECT 0", "GET a", "SET a b", "CONFIG GET port", "ECHO a", "CLUSTER SLOTS", "MULTI", "TIME", "nosuch",
		"CLIENT SETNAME me", "CLIENT GETNAME", "CLIENT MAINT_NOTIFICATIONS ON", "AUTH secret",
		"SUBSCRIBE +switch-master", "PING", "PSUBSCRIBE [-+]sdown *", "UNSUBSCRIBE +switch-master never", "PUNSUBSCRIBE [-+]sdown * never", "PING",
	} {
		args := strings.Fields(line)
		if err := errors.Join(want.Send(args...), got.Send(args...)); err != nil {
			t.Fatal(err)
		}
		for range repliesTo(args) {
			theirs, err := want.Read()
			if err != nil {
				t.Fatal(err)
			}
			ours, err := got.Read()
			if err != nil {
				t.Fatalf("%s: %v, want %v", line, err, theirs)
			}
			if ours.String() != theirs.String() {
				t.Errorf("%s: got %v, want %v", line, ours, theirs)
			}
		}

		if args[0] == "PSUBSCRIBE" {
			event, err := got.Read()
			payload := fmt.Sprint("master mymaster 127.0.0.1 ", c.Nodes[0].Port)
			if !slices.Equal(event.Strings(), []string{"pmessage", "*", "+reset-master", payload}) {
				t.Errorf("a new subscriber got %v, %v; want +reset-master", event, err)
			}
		}
	}
}

// repliesTo returns the number of replies to a command: one per channel for the subscription
// commands, and otherwise one.
func repliesTo(args []string) int {
	switch args[0] {
	case "SUBSCRIBE", "PSUBSCRIBE", "UNSUBSCRIBE", "PUNSUBSCRIBE":
		return len(args) - 1
	}
	return 1
}

// P8: after a failover, each surviving Sentinel port first reports the new master in its replies.
// It then publishes +switch-master with both addresses, followed by +slave for each replica.
func TestSwitchMasterIsPublished(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	old := c.Nodes[c.WaitMaster(harness.Timeout)]
	subscribers := map[*testkit.Node]*testkit.Client{}
	for _, n := range harness.OtherNodes(c, old) {
		s := testkit.MustDial(t, n.SentinelAddr())
		s.MustDo(t, "SUBSCRIBE", "+switch-master")
		s.MustDo(t, "PSUBSCRIBE", "+slave")
		subscribers[n] = s
	}
	old.Kill9()
	for n, s := range subscribers {
		checkSwitchEvents(t, n, old, s)
	}
}

// checkSwitchEvents checks the events that n publishes after the old master is killed, and the
// replies that follow them.
func checkSwitchEvents(t testing.TB, n, old *testkit.Node, s *testkit.Client) {
	t.Helper()
	message, err := s.Read()
	if err != nil {
		t.Fatalf("%s: %v", n.ID, err)
	}
	addr := queryMaster(t, n)
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		t.Fatal(err)
	}
	want := fmt.Sprintf(`*[$"message" $"+switch-master" $"mymaster 127.0.0.1 %d 127.0.0.1 %s"]`, old.Port, port)
	if message.String() != want {
		t.Errorf("%s published %v, want %s", n.ID, message, want)
	}
	if role := testkit.MustDial(t, addr).MustDo(t, "ROLE"); string(role.Elems[0].Text) != "master" {
		t.Errorf("ROLE of the new master = %v", role)
	}
	for range 2 {
		slave, err := s.Read()
		if err != nil {
			t.Fatalf("%s published no +slave after the switch: %v", n.ID, err)
		}
		tail := fmt.Sprintf("@ mymaster 127.0.0.1 %s", port)
		if len(slave.Elems) != 4 || string(slave.Elems[2].Text) != "+slave" || !strings.HasSuffix(string(slave.Elems[3].Text), tail) {
			t.Errorf("%s published %v after the switch, want a +slave … %s", n.ID, slave, tail)
		}
	}
}

// queryMaster returns the master's address as reported by n's Sentinel port.
func queryMaster(t testing.TB, n *testkit.Node) string {
	t.Helper()
	s := testkit.MustDial(t, n.SentinelAddr())
	defer s.Close()
	return strings.Join(s.MustDo(t, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", testkit.MasterName).Strings(), ":")
}

// P3, P8: during an election, every query for the master receives a reply, possibly after a delay.
// The replies name the old master at first and the new master later.
func TestSentinelQueriesDuringElection(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	old := c.Nodes[c.WaitMaster(harness.Timeout)]
	old.Kill9()
	testkit.Eventually(t, harness.Timeout, "the other nodes report a new master", func() error {
		var stale []error
		for _, n := range harness.OtherNodes(c, old) {
			stale = append(stale, testkit.Check(queryMaster(t, n) != old.Addr(), "%s reports the old master", n.ID))
		}
		return errors.Join(stale...)
	})
}

// P3, P8: like Redis Sentinel, the other nodes report a killed node as disconnected as soon as
// their connections to it close, before any timeout marks it as down. Otherwise a library that
// queries a Sentinel after losing its connection would be sent back to the dead node. Some
// libraries would then wait forever for a master, and node-redis would block all commands while
// trying to reconnect to a replica.
func TestKilledNodeIsReportedDisconnected(t *testing.T) {
	t.Parallel()
	for offset, role := range []struct{ command, flags string }{{"MASTERS", "master,disconnected"}, {"REPLICAS " + testkit.MasterName, "slave,disconnected"}} {
		t.Run(role.flags, func(t *testing.T) {
			t.Parallel()
			c := harness.StartStableCluster(t, testkit.ClusterOptions{})
			killed := c.Nodes[(c.WaitMaster(harness.Timeout)+offset)%3]
			killed.Kill9()
			for _, n := range harness.OtherNodes(c, killed) {
				s := testkit.MustDial(t, n.SentinelAddr())
				testkit.Eventually(t, harness.Timeout, n.ID+" reports "+role.flags, func() error {
					r := s.MustDo(t, strings.Fields("SENTINEL "+role.command)...)
					want := map[string]string{"port": strconv.Itoa(killed.Port), "flags": role.flags}
					found := slices.ContainsFunc(r.Elems, func(e testkit.Reply) bool { return checkFields("", e, want) == nil })
					return testkit.Check(found, "got %v", r)
				})
			}
		})
	}
}
