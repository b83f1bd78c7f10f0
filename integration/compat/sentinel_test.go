package compat_test

import (
	"errors"
	"fmt"
	"io"
	"net"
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
	c := harness.StartCluster(t, testkit.ClusterOptions{})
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
	testkit.Retry(t, 3, compareSentinelReplies)
}

func compareSentinelReplies(t testing.TB) {
	c := harness.StartCluster(t, testkit.ClusterOptions{})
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
// It then publishes +switch-master with both addresses, followed by +slave for each replica. The
// test retries if there is a second election or a node is slow; in all other cases, a wrong event
// fails it.
func TestSwitchMasterIsPublished(t *testing.T) {
	test := t
	testkit.Retry(t, 5, func(t testing.TB) {
		c := harness.StartCluster(t, testkit.ClusterOptions{})
		at := c.WaitHealthy(harness.Timeout)
		term := harness.MasterTerm(t, c.Nodes[at])
		subscribers := map[int]*testkit.Client{}
		for i, n := range c.Nodes {
			if i == at {
				continue
			}
			s := testkit.MustDial(t, n.SentinelAddr())
			s.MustDo(t, "SUBSCRIBE", "+switch-master")
			s.MustDo(t, "PSUBSCRIBE", "+slave")
			subscribers[i] = s
		}
		old := c.Nodes[at]
		old.Kill9()
		var wrong []error
		for i, s := range subscribers {
			wrong = append(wrong, checkSwitchEvents(t, c.Nodes[i], old, s)...)
		}
		var reporter testing.TB = test
		if now := harness.MasterTerm(t, c.Nodes[c.WaitMaster(harness.Timeout)]); now != term+1 {
			t.Logf("term changed from %d to %d", term, now)
			reporter = t
		}
		for _, err := range wrong {
			reporter.Error(err)
		}
	})
}

// checkSwitchEvents reads the events that n publishes after the old master is killed. It returns an
// error for each wrong event and for each wrong reply that follows an event.
func checkSwitchEvents(t testing.TB, n, old *testkit.Node, s *testkit.Client) (wrong []error) {
	t.Helper()
	const limit = 15 * time.Second
	message, err := s.ReadWithin(limit)
	if err != nil {
		t.Fatalf("%s: %v", n.ID, err)
	}
	var addr, role string
	retryNetworkErrors(t, func() error {
		addr, err = testkit.QuerySentinel(n.SentinelAddr())
		return err
	})
	if err != nil {
		return append(wrong, fmt.Errorf("%s reports no master after publishing %v: %w", n.ID, message, err))
	}
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		t.Fatal(err)
	}
	want := fmt.Sprintf(`*[$"message" $"+switch-master" $"mymaster 127.0.0.1 %d 127.0.0.1 %s"]`, old.Port, port)
	if message.String() != want {
		wrong = append(wrong, fmt.Errorf("%s published %v, want %s", n.ID, message, want))
	}
	retryNetworkErrors(t, func() error {
		role, err = testkit.Role(addr)
		return err
	})
	if err != nil || role != "master" {
		wrong = append(wrong, fmt.Errorf("role of the new master = %q, %w", role, err))
	}
	for range 2 {
		slave, err := s.ReadWithin(limit)
		if err != nil {
			t.Fatalf("%s published no +slave after the switch: %v", n.ID, err)
		}
		tail := fmt.Sprintf("@ mymaster 127.0.0.1 %s", port)
		if len(slave.Elems) != 4 || string(slave.Elems[2].Text) != "+slave" || !strings.HasSuffix(string(slave.Elems[3].Text), tail) {
			wrong = append(wrong, fmt.Errorf("%s published %v after the switch, want a +slave … %s", n.ID, slave, tail))
		}
	}
	return wrong
}

// retryNetworkErrors calls query until it returns something other than a network error.
func retryNetworkErrors(t testing.TB, query func() error) {
	t.Helper()
	testkit.Eventually(t, 15*time.Second, "a reply", func() error {
		err := query()
		var failed net.Error
		if errors.As(err, &failed) || errors.Is(err, io.EOF) {
			return err
		}
		return nil
	})
}

// P3, P8: like Redis Sentinel, the other nodes report a killed master as disconnected as soon as
// their connections to it close. Otherwise a library that queries a Sentinel after losing its
// connection would be sent back to the dead node, and some libraries would then wait forever. Short
// runs allow several attempts because the machine may be busy.
func TestKilledMasterIsReportedDisconnected(t *testing.T) {
	c := harness.StartCluster(t, testkit.ClusterOptions{})
	testkit.Retry(t, harness.Pick(6, 1), func(t testing.TB) {
		for _, n := range c.Nodes {
			if !n.Running() {
				n.Start()
			}
		}
		at := c.WaitHealthy(harness.Timeout)
		old := c.Nodes[at]
		others := map[*testkit.Node]*testkit.Client{}
		for _, n := range harness.OtherNodes(c, old) {
			others[n] = testkit.MustDial(t, n.SentinelAddr())
		}
		old.Kill9()
		killed := testkit.Now()
		// Give the nodes time to notice the closed connections, even on a busy machine.
		time.Sleep(50 * time.Millisecond)
		testkit.Eventually(t, harness.Timeout, "the other nodes report a new master", func() error {
			moved := 0
			for n := range others {
				shown, err := others[n].Do("SENTINEL", "MASTER", testkit.MasterName)
				if err != nil { // a Sentinel port closes its connections during a long election
					if others[n], err = testkit.Dial(n.SentinelAddr(), time.Second); err != nil {
						return err
					}
					t.Cleanup(func() { _ = others[n].Close() })
					return fmt.Errorf("reconnected to %s", n.ID)
				}
				m := shown.Map()
				if string(m["port"].Text) != strconv.Itoa(old.Port) {
					moved++
				} else if !strings.Contains(string(m["flags"].Text), "disconnected") {
					t.Fatalf("%s reports the dead master with flags %q %v after the kill", n.ID, m["flags"].Text, testkit.Now()-killed)
				}
			}
			return testkit.Check(moved == len(others), "%d of %d nodes", moved, len(others))
		})
	})
}
