package compat_test

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// subscriber describes how a library subscribes to a Sentinel and how it recognizes a master change
// in a message. Some libraries also read the new address from the message.
type subscriber struct {
	client    string
	hello     string // handshake command; P stands for the password
	subscribe string
	parse     func(channel, payload string) (moved bool, to string)
}

// subscribers models the libraries that subscribe to Sentinel events but cannot be installed in the
// test environment.
var subscribers = []subscriber{
	{"Jedis", "AUTH P", "SUBSCRIBE +switch-master", func(_, payload string) (bool, string) {
		fields := strings.Split(payload, " ")
		if len(fields) <= 3 || fields[0] != testkit.MasterName {
			return false, ""
		}
		return true, net.JoinHostPort(fields[3], fields[4])
	}},
	{"Lettuce", "HELLO 3 AUTH default P", "PSUBSCRIBE *", func(channel, payload string) (bool, string) {
		switch channel {
		case "+switch-master":
			return strings.HasPrefix(payload, testkit.MasterName+" "), ""
		case "+slave", "+sdown", "-sdown", "+convert-to-slave", "+role-change":
			return strings.Contains(payload, "@ "+testkit.MasterName+" "), ""
		}
		return false, ""
	}},
	{"StackExchange.Redis", "AUTH P", "SUBSCRIBE +switch-master", func(_, payload string) (bool, string) {
		fields := strings.Split(payload, " ")
		return len(fields) >= 3 && fields[0] == testkit.MasterName, ""
	}},
}

// P3, P8: after a handover, every node publishes a message that each modeled library recognizes,
// and a subsequent query returns the new master.
func TestSubscribersRecognizeHandover(t *testing.T) {
	if testing.Short() {
		t.Skip("starts processes")
	}
	// Retry, because a second election would make the message name an outdated master.
	testkit.Retry(t, 3, func(t testing.TB) { checkHandoverMessages(t, deployment.StartHoldfast(t)) })
}

// checkHandoverMessages subscribes to every node the way each library does, and then triggers a
// handover.
func checkHandoverMessages(t testing.TB, s *deployment.System) {
	t.Helper()
	old := s.WaitSettled(t)
	type listener struct {
		subscriber

		machine *deployment.Machine
		conn    *testkit.Client
	}
	var all []listener
	for _, m := range s.Machines {
		for _, sub := range subscribers {
			c := testkit.MustDial(t, m.Sentinel)
			c.MustDo(t, transcript{port: "sentinel"}.args(step{send: sub.hello})...)
			c.MustDo(t, strings.Fields(sub.subscribe)...)
			all = append(all, listener{sub, m, c})
		}
	}
	s.Failover(t)
	at := s.WaitMaster(t, old)
	for _, l := range all {
		to, err := l.waitForSwitch(l.conn)
		if err != nil {
			t.Errorf("%s on %s: %v", l.client, l.machine.Sentinel, err)
			continue
		}
		if to != "" && to != s.Machines[at].Data {
			t.Errorf("%s on %s parsed address %s, want %s", l.client, l.machine.Sentinel, to, s.Machines[at].Data)
		}
		r, err := l.machine.QuerySentinel("GET-MASTER-ADDR-BY-NAME")
		if got := strings.Join(r.Strings(), ":"); err != nil || got != s.Machines[at].Data {
			t.Errorf("%s then queried %s and got %v, %v", l.client, l.machine.Sentinel, r, err)
		}
	}
}

// waitForSwitch reads messages until one arrives that the library would treat as a master change.
func (s subscriber) waitForSwitch(c *testkit.Client) (to string, err error) {
	for {
		r, err := c.ReadWithin(5 * time.Second)
		if err != nil {
			return "", fmt.Errorf("no recognized message: %w", err)
		}
		if len(r.Elems) < 3 {
			return "", fmt.Errorf("message %v", r)
		}
		last := r.Elems[len(r.Elems)-2:]
		if moved, to := s.parse(string(last[0].Text), string(last[1].Text)); moved {
			return to, nil
		}
	}
}

// P3, P8: without a quorum, a query for the master never returns null or an error reply, and it
// soon stops returning an address. From then on, the node closes or refuses connections, which
// makes every library try the next Sentinel. Queries succeed again once the quorum is restored.
func TestSentinelQueriesWithoutQuorum(t *testing.T) {
	if testing.Short() {
		t.Skip("starts processes")
	}
	s := deployment.StartHoldfast(t)
	at := s.WaitSettled(t)
	alone := s.Machines[(at+2)%3]
	for _, m := range s.Machines {
		if m != alone {
			m.Kill()
		}
	}
	queries := []string{"GET-MASTER-ADDR-BY-NAME", "MASTER", "REPLICAS", "SENTINELS"}
	testkit.Eventually(t, deployment.HealthyTimeout, "the remaining node closes client connections", func() error {
		for _, q := range queries {
			r, err := alone.QuerySentinel(q)
			var replyErr testkit.ReplyError
			if errors.As(err, &replyErr) || err == nil && r.Null {
				t.Errorf("SENTINEL %s without a quorum = %v, %v", q, r, err)
			}
			if err == nil {
				return fmt.Errorf("SENTINEL %s = %v", q, r)
			}
		}
		return nil
	})
	for _, q := range queries {
		if r, err := alone.QuerySentinel(q); err == nil {
			t.Errorf("node had started closing connections, but SENTINEL %s = %v", q, r)
		}
	}
	for _, m := range s.Machines {
		if m != alone {
			m.Start()
		}
	}
	s.WaitSettled(t)
}

// P3, P8: during an election, every query for the master receives a reply, possibly after a delay.
// The replies name the old master at first and the new master later. On a busy machine the election
// may outlast a query's timeout, so short runs allow four attempts.
func TestSentinelQueriesDuringElection(t *testing.T) {
	if testing.Short() {
		t.Skip("starts processes")
	}
	s := deployment.StartHoldfast(t)
	testkit.Retry(t, harness.Pick(4, 1), func(t testing.TB) { queryDuringElection(t, s) })
}

func queryDuringElection(t testing.TB, s *deployment.System) {
	at := restartAll(t, s)
	s.Machines[at].Kill()
	const timeout = time.Second // four election timeouts
	limit := testkit.Now() + deployment.HealthyTimeout
	var wg sync.WaitGroup
	for i, m := range s.Machines {
		if i == at {
			continue
		}
		wg.Go(func() {
			for testkit.Now() < limit {
				start := testkit.Now()
				r, err := m.Credentials.Query(m.Sentinel, m.Credentials.Sentinel, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", testkit.MasterName)
				took := testkit.Now() - start
				if err != nil && took < timeout/2 {
					t.Errorf("%s: %v after %v", m.Sentinel, err, took)
					return
				}
				if addr := strings.Join(r.Strings(), ":"); err == nil && addr != s.Machines[at].Data {
					t.Logf("%s reported %s after %v", m.Sentinel, addr, took)
					return
				}
				testkit.Pause(t.Context(), 10*time.Millisecond)
			}
			t.Errorf("%s did not report a new master", m.Sentinel)
		})
	}
	wg.Wait()
}

// restartAll starts any stopped machines and waits until the system is healthy.
func restartAll(t testing.TB, s *deployment.System) int {
	t.Helper()
	for _, m := range s.Machines {
		if !m.Running() {
			m.Start()
		}
	}
	return s.WaitSettled(t)
}

// P8: the other Sentinel ports immediately report a killed replica as disconnected. node-redis
// queries them when its replica connection closes. If the replica still looked healthy, node-redis
// would block all commands while trying to reconnect to it. To tolerate a busy machine, short runs
// need only one success in several attempts.
func TestKilledReplicaIsReportedDisconnected(t *testing.T) {
	if testing.Short() {
		t.Skip("starts processes")
	}
	s := deployment.StartHoldfast(t)
	testkit.Retry(t, harness.Pick(6, 1), func(t testing.TB) {
		at := restartAll(t, s)
		killed := s.Machines[(at+1)%3]
		killed.Kill()
		const soon = 100 * time.Millisecond // far below the election timeout of 250 ms
		ctx, cancel := harness.WithTimeout(t, soon)
		defer cancel()
		for _, m := range []*deployment.Machine{s.Machines[at], s.Machines[(at+2)%3]} {
			if err := testkit.Poll(ctx, func() error { return checkDisconnected(m, killed) }); err != nil {
				t.Errorf("%v after the kill: %v", soon, err)
			}
		}
	})
}

// checkDisconnected returns an error unless m's Sentinel flags the replica as disconnected.
func checkDisconnected(m *deployment.Machine, replica *deployment.Machine) error {
	r, err := m.QuerySentinel("REPLICAS")
	if err != nil {
		return err
	}
	for _, one := range r.Elems {
		fields := one.Map()
		if string(fields["name"].Text) == replica.Data {
			return testkit.Check(strings.Contains(string(fields["flags"].Text), "disconnected"), "%s reports flags %v", m.Sentinel, fields["flags"])
		}
	}
	return fmt.Errorf("%s does not list %s", m.Sentinel, replica.Data)
}
