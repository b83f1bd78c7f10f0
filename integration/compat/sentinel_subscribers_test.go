package compat_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
)

// P3, P8: after a handover, every node publishes +switch-master with both addresses, and a
// subsequent query returns the new master.
func TestSubscribersRecognizeHandover(t *testing.T) {
	t.Parallel()
	s := deployment.StartHoldfast(t)
	old := s.WaitSettled(t)

	var subscribers []*testkit.Client
	for _, m := range s.Machines {
		c := testkit.MustDial(t, m.Sentinel)
		c.MustDo(t, "AUTH", deployment.SentinelPassword)
		c.MustDo(t, "SUBSCRIBE", "+switch-master")
		subscribers = append(subscribers, c)
	}

	s.Failover(t)
	master := s.Machines[s.WaitMaster(t, old)].Data
	payload := strings.ReplaceAll(testkit.MasterName+" "+s.Machines[old].Data+" "+master, ":", " ")

	for i, m := range s.Machines {
		r, err := subscribers[i].Read()
		if err != nil || !slices.Equal(r.Strings(), []string{"message", "+switch-master", payload}) {
			t.Errorf("%s published %v, %v; want %q", m.Sentinel, r, err, payload)
		}

		r, err = m.QuerySentinel("GET-MASTER-ADDR-BY-NAME")
		if got := strings.Join(r.Strings(), ":"); err != nil || got != master {
			t.Errorf("%s then reported the master %v, %v", m.Sentinel, r, err)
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
