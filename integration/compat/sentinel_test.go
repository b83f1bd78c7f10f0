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

// P3, P8: every Sentinel port shows the same master, its two healthy replicas, two other Sentinels,
// and a usable quorum.
func TestSentinelViewOfHealthyCluster(t *testing.T) {
	c := harness.StartCluster(t, testkit.ClusterOptions{})
	testkit.Eventually(t, harness.Timeout, "every Sentinel port shows the same", func() error {
		at, err := c.FindMaster()
		if err != nil {
			return err
		}
		ids := map[string]bool{}
		for _, n := range c.Nodes {
			id, err := healthyView(n, c.Nodes[at])
			if err != nil {
				return fmt.Errorf("%s: %w", n.ID, err)
			}
			if len(id) != 40 || ids[id] {
				return fmt.Errorf("%s: MYID answers %q", n.ID, id)
			}
			ids[id] = true
		}
		return nil
	})
}

// healthyView returns the node's Sentinel id, and an error unless its Sentinel port shows a healthy
// cluster.
func healthyView(n, master *testkit.Node) (id string, err error) {
	if addr, err := testkit.AskSentinel(n.SentinelAddr()); err != nil || addr != master.Addr() {
		return "", fmt.Errorf("it names %s, %w, want %s", addr, err, master.Addr())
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
	errs := []error{hasFields("master", replies[0], map[string]string{
		"name": testkit.MasterName, "ip": "127.0.0.1", "port": port, "flags": "master",
		"role-reported": "master", "num-slaves": "2", "num-other-sentinels": "2", "quorum": "2",
	})}
	for _, r := range replies[1].Elems {
		errs = append(errs, hasFields("replica", r, map[string]string{
			"flags": "slave", "master-link-status": "ok", "role-reported": "slave", "replica-announced": "1",
			"master-host": "127.0.0.1", "master-port": port,
		}))
	}
	for _, r := range replies[2].Elems {
		errs = append(errs, hasFields("Sentinel", r, map[string]string{"flags": "sentinel"}))
	}
	quorum, role := replies[3].String(), replies[4].String()
	errs = append(
		errs,
		testkit.Check(len(replies[1].Elems) == 2, "%d replicas", len(replies[1].Elems)),
		testkit.Check(len(replies[2].Elems) == 2, "%d other Sentinels", len(replies[2].Elems)),
		testkit.Check(strings.HasPrefix(quorum, "+OK 3 usable Sentinels."), "CKQUORUM answers %s", quorum),
		testkit.Check(role == `*[$"sentinel" *[$"mymaster"]]`, "ROLE answers %s", role),
	)
	return string(replies[5].Text), errors.Join(errs...)
}

// hasFields returns an error unless an instance has the wanted fields.
func hasFields(what string, r testkit.Reply, want map[string]string) error {
	got := r.Map()
	for name, value := range want {
		if text := string(got[name].Text); text != value {
			return fmt.Errorf("%s: %s is %q, want %q", what, name, text, value)
		}
	}
	return nil
}

// P8: the replies to unknown commands, and to the commands of clients' handshakes, are those of the
// real Sentinel.
func TestSentinelRepliesEqualRealOnes(t *testing.T) {
	testkit.Tries(t, 3, sentinelRepliesEqualRealOnes)
}

func sentinelRepliesEqualRealOnes(t testing.TB) {
	c := harness.StartCluster(t, testkit.ClusterOptions{})
	primary := testkit.StartRedis(t)
	real1 := testkit.StartSentinel(t, primary, testkit.MasterName)
	want, got := testkit.MustDial(t, real1.Addr()), testkit.MustDial(t, c.Nodes[0].SentinelAddr())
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

// repliesTo returns the number of replies to a command: one, or one per channel.
func repliesTo(args []string) int {
	switch args[0] {
	case "SUBSCRIBE", "PSUBSCRIBE", "UNSUBSCRIBE", "PUNSUBSCRIBE":
		return len(args) - 1
	}
	return 1
}

// P8: after a failover every remaining Sentinel port first shows the new master in its replies.
// Then it publishes +switch-master with both addresses, followed by +slave for each replica.
// Another election, or a late node, needs another attempt. A wrong event always fails the test.
func TestSwitchMasterIsPublished(t *testing.T) {
	test := t
	testkit.Tries(t, 5, func(t testing.TB) {
		c := harness.StartCluster(t, testkit.ClusterOptions{})
		at := c.WaitWhole(harness.Timeout)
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
			wrong = append(wrong, heardOfSwitch(t, c.Nodes[i], old, s)...)
		}
		var judge testing.TB = test
		if now := harness.MasterTerm(t, c.Nodes[c.WaitMaster(harness.Timeout)]); now != term+1 {
			t.Logf("from term %d to %d", term, now)
			judge = t
		}
		for _, err := range wrong {
			judge.Error(err)
		}
	})
}

// heardOfSwitch reads the events of a node after the end of the old master, and returns what is
// wrong with them or with the replies afterwards.
func heardOfSwitch(t testing.TB, n, old *testkit.Node, s *testkit.Client) (wrong []error) {
	t.Helper()
	const limit = 15 * time.Second
	message, err := s.ReadWithin(limit)
	if err != nil {
		t.Fatalf("%s: %v", n.ID, err)
	}
	var addr, role string
	patiently(t, func() error {
		addr, err = testkit.AskSentinel(n.SentinelAddr())
		return err
	})
	if err != nil {
		return append(wrong, fmt.Errorf("%s names no master when it has published %v: %w", n.ID, message, err))
	}
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		t.Fatal(err)
	}
	want := fmt.Sprintf(`*[$"message" $"+switch-master" $"mymaster 127.0.0.1 %d 127.0.0.1 %s"]`, old.Port, port)
	if message.String() != want {
		wrong = append(wrong, fmt.Errorf("%s published %v, want %s", n.ID, message, want))
	}
	patiently(t, func() error {
		role, err = testkit.Role(addr)
		return err
	})
	if err != nil || role != "master" {
		wrong = append(wrong, fmt.Errorf("the announced master says it is %q, %w", role, err))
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

// patiently repeats ask while it gets no reply.
func patiently(t testing.TB, ask func() error) {
	t.Helper()
	testkit.Eventually(t, 15*time.Second, "an answer", func() error {
		err := ask()
		var failed net.Error
		if errors.As(err, &failed) || errors.Is(err, io.EOF) {
			return err
		}
		return nil
	})
}

// P3, P8: as soon as the connections to a killed master have ended, the other nodes show it as
// disconnected, like the real Sentinel. Otherwise a library that asks after the end of its own
// connection would be sent to the dead node again, and some would wait there for ever. On a busy
// machine one success of several is enough in the short form.
func TestKilledMasterIsDisconnectedAtOnce(t *testing.T) {
	c := harness.StartCluster(t, testkit.ClusterOptions{})
	testkit.Tries(t, harness.Pick(6, 1), func(t testing.TB) {
		for _, n := range c.Nodes {
			if !n.Running() {
				n.Start()
			}
		}
		at := c.WaitWhole(harness.Timeout)
		old := c.Nodes[at]
		others := map[*testkit.Node]*testkit.Client{}
		for _, n := range harness.OtherNodes(c, old) {
			others[n] = testkit.MustDial(t, n.SentinelAddr())
		}
		old.Kill9()
		killed := testkit.Now()
		time.Sleep(50 * time.Millisecond) // for the news to be read, with both processors busy
		testkit.Eventually(t, harness.Timeout, "the others show another master", func() error {
			moved := 0
			for n := range others {
				shown, err := others[n].Do("SENTINEL", "MASTER", testkit.MasterName)
				if err != nil { // a Sentinel port ends its connections if the election takes long
					if others[n], err = testkit.Dial(n.SentinelAddr(), time.Second); err != nil {
						return err
					}
					t.Cleanup(func() { _ = others[n].Close() })
					return fmt.Errorf("%s must be asked again", n.ID)
				}
				m := shown.Map()
				if string(m["port"].Text) != strconv.Itoa(old.Port) {
					moved++
				} else if !strings.Contains(string(m["flags"].Text), "disconnected") {
					t.Fatalf("%s shows the dead master with flags %q %v after it was killed", n.ID, m["flags"].Text, testkit.Now()-killed)
				}
			}
			return testkit.Check(moved == len(others), "%d of %d do", moved, len(others))
		})
	})
}
