package compat_test

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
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
	t.Parallel()
	s := deployment.StartHoldfast(t)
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
		r, err := c.Read()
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
	t.Parallel()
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
