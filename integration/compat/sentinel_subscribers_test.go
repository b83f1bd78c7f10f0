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

// subscriber describes how a library subscribes to a Sentinel, and how it finds a change of the
// master, and perhaps the new address, in a message.
type subscriber struct {
	client  string
	hello   string // the command before, with P for the password
	listens string
	reads   func(channel, payload string) (moved bool, to string)
}

// subscribers are libraries that subscribe to Sentinels and cannot be installed here.
var subscribers = []subscriber{
	{"Jedis", "AUTH P", "SUBSCRIBE +switch-master", func(_, payload string) (bool, string) {
		words := strings.Split(payload, " ")
		if len(words) <= 3 || words[0] != testkit.MasterName {
			return false, ""
		}
		return true, net.JoinHostPort(words[3], words[4])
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
		words := strings.Split(payload, " ")
		return len(words) >= 3 && words[0] == testkit.MasterName, ""
	}},
}

// P3, P8: libraries that subscribe to a Sentinel and cannot be installed here get messages about a
// handover that they understand, on every node. When they then ask, the reply is the new master.
func TestSubscribersUnderstandAHandover(t *testing.T) {
	if testing.Short() {
		t.Skip("starts processes")
	}
	// After another election the master is not the one in the message.
	testkit.Tries(t, 3, func(t testing.TB) { hearOfHandover(t, deployment.StartHoldfast(t)) })
}

// hearOfHandover subscribes like every library on every node while the master changes.
func hearOfHandover(t testing.TB, s *deployment.System) {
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
			c.MustDo(t, transcript{port: "sentinel"}.words(step{send: sub.hello})...)
			c.MustDo(t, strings.Fields(sub.listens)...)
			all = append(all, listener{sub, m, c})
		}
	}
	s.Failover(t)
	at := s.WaitMaster(t, old)
	for _, l := range all {
		to, err := l.hear(l.conn)
		if err != nil {
			t.Errorf("%s on %s: %v", l.client, l.machine.Sentinel, err)
			continue
		}
		if to != "" && to != s.Machines[at].Data {
			t.Errorf("%s on %s reads %s, want %s", l.client, l.machine.Sentinel, to, s.Machines[at].Data)
		}
		r, err := l.machine.QuerySentinel("GET-MASTER-ADDR-BY-NAME")
		if got := strings.Join(r.Strings(), ":"); err != nil || got != s.Machines[at].Data {
			t.Errorf("%s asks %s after that and gets %v, %v", l.client, l.machine.Sentinel, r, err)
		}
	}
}

// hear reads messages until one names a new master to the library.
func (s subscriber) hear(c *testkit.Client) (to string, err error) {
	for {
		r, err := c.ReadWithin(5 * time.Second)
		if err != nil {
			return "", fmt.Errorf("no message that it understands: %w", err)
		}
		if len(r.Elems) < 3 {
			return "", fmt.Errorf("message %v", r)
		}
		last := r.Elems[len(r.Elems)-2:]
		if moved, to := s.reads(string(last[0].Text), string(last[1].Text)); moved {
			return to, nil
		}
	}
}

// P3, P8: without a majority no client that asks for the master gets null, an error, or for long an
// address. Connections are closed or refused instead, so that every library asks the next Sentinel.
// When the majority is back, all questions get a reply.
func TestQuestionsWithoutAMaster(t *testing.T) {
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
	questions := []string{"GET-MASTER-ADDR-BY-NAME", "MASTER", "REPLICAS", "SENTINELS"}
	testkit.Eventually(t, deployment.HealthyTimeout, "the last node turns clients away", func() error {
		for _, q := range questions {
			r, err := alone.QuerySentinel(q)
			var refusal testkit.ReplyError
			if errors.As(err, &refusal) || err == nil && r.Null {
				t.Errorf("without a majority SENTINEL %s is answered %v, %v", q, r, err)
			}
			if err == nil {
				return fmt.Errorf("SENTINEL %s is answered %v", q, r)
			}
		}
		return nil
	})
	for _, q := range questions {
		if r, err := alone.QuerySentinel(q); err == nil {
			t.Errorf("a node that has turned clients away answers SENTINEL %s with %v", q, r)
		}
	}
	for _, m := range s.Machines {
		if m != alone {
			m.Start()
		}
	}
	s.WaitSettled(t)
}

// P3, P8: during an election every question for the master gets a reply, perhaps late: first the
// old master, as long as it may be shown, and then the new one. On a busy machine an election may
// take longer than a question may wait, so one success of four is enough in the short form.
func TestQuestionsDuringAnElection(t *testing.T) {
	if testing.Short() {
		t.Skip("starts processes")
	}
	s := deployment.StartHoldfast(t)
	testkit.Tries(t, harness.Pick(4, 1), func(t testing.TB) { questionsDuringAnElection(t, s) })
}

func questionsDuringAnElection(t testing.TB, s *deployment.System) {
	at := wholeAgain(t, s)
	s.Machines[at].Kill()
	const patience = time.Second // four election timeouts
	limit := testkit.Now() + deployment.HealthyTimeout
	var asking sync.WaitGroup
	for i, m := range s.Machines {
		if i == at {
			continue
		}
		asking.Go(func() {
			for testkit.Now() < limit {
				began := testkit.Now()
				r, err := m.Credentials.Query(m.Sentinel, m.Credentials.Sentinel, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", testkit.MasterName)
				took := testkit.Now() - began
				if err != nil && took < patience/2 {
					t.Errorf("%s: %v after %v", m.Sentinel, err, took)
					return
				}
				if addr := strings.Join(r.Strings(), ":"); err == nil && addr != s.Machines[at].Data {
					t.Logf("%s names %s, after %v", m.Sentinel, addr, took)
					return
				}
				testkit.Pause(t.Context(), 10*time.Millisecond)
			}
			t.Errorf("%s names no new master", m.Sentinel)
		})
	}
	asking.Wait()
}

// wholeAgain starts the machines that do not run, and waits until the system is whole.
func wholeAgain(t testing.TB, s *deployment.System) int {
	t.Helper()
	for _, m := range s.Machines {
		if !m.Running() {
			m.Start()
		}
	}
	return s.WaitSettled(t)
}

// P8: every other Sentinel port shows a killed replica as disconnected at once. node-redis asks
// when its connection to the replica ends. If the replica were still shown as healthy, it would try
// to connect to it until it is back, while all commands wait. On a busy machine one success of
// several is enough in the short form.
func TestKilledReplicaIsDisconnectedAtOnce(t *testing.T) {
	if testing.Short() {
		t.Skip("starts processes")
	}
	s := deployment.StartHoldfast(t)
	testkit.Tries(t, harness.Pick(6, 1), func(t testing.TB) {
		at := wholeAgain(t, s)
		victim := s.Machines[(at+1)%3]
		victim.Kill()
		const soon = 100 * time.Millisecond // far below the election timeout of 250 ms
		ctx, cancel := harness.WithTimeout(t, soon)
		defer cancel()
		for _, m := range []*deployment.Machine{s.Machines[at], s.Machines[(at+2)%3]} {
			if err := testkit.Poll(ctx, func() error { return showsDisconnected(m, victim) }); err != nil {
				t.Errorf("%v after the kill: %v", soon, err)
			}
		}
	})
}

// showsDisconnected returns an error unless the Sentinel shows the replica as disconnected.
func showsDisconnected(m *deployment.Machine, replica *deployment.Machine) error {
	r, err := m.QuerySentinel("REPLICAS")
	if err != nil {
		return err
	}
	for _, one := range r.Elems {
		fields := one.Map()
		if string(fields["name"].Text) == replica.Data {
			return testkit.Check(strings.Contains(string(fields["flags"].Text), "disconnected"), "%s shows %v", m.Sentinel, fields["flags"])
		}
	}
	return fmt.Errorf("%s does not show %s", m.Sentinel, replica.Data)
}
