package node

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/ha/digestcheck"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store"
)

// frequentDigests is a directive that makes nodes compute a digest every few writes.
var frequentDigests = []string{"digest-every", "10"}

// corruptState changes the state of a single node, as a bug would.
func corruptState(m *member) {
	m.node.state.Update(1, 1, func(tx *store.Tx) {
		tx.Begin(0)
		tx.Set([]byte("only here"), store.StringValue([]byte("x")), 0)
	})
}

func writeSome(t testing.TB, master *member, n int) {
	t.Helper()
	c := master.dial()
	defer c.Close()
	for i := range n {
		c.MustDo(t, "SET", fmt.Sprint("k", i), "v")
	}
}

// writeUntil writes slowly to the master among nodes until cond returns nil. A node skips a
// checkpoint while it is busy with the previous one, so the last checkpoint of an idle cluster may
// never be compared.
func writeUntil(t testing.TB, nodes []*member, what string, cond func() error) {
	t.Helper()
	testkit.Eventually(t, soon, what, func() error {
		err := cond()
		if err != nil {
			for _, m := range nodes {
				_, _ = m.do("SET", "k", "v") // fails on a node that has stopped
			}
		}
		return err
	})
}

func (m *member) digests() adminapi.DigestStatus { return m.node.digests.Digests() }

// P6: when the digests match, every node reports agreement and none raises an alarm.
func TestCheckpointsAgree(t *testing.T) {
	t.Parallel()
	all := trio(t, nil, frequentDigests...)
	writeSome(t, waitMaster(t, all...), 100)
	writeUntil(t, all, "a checkpoint all nodes agree on", func() error {
		for _, m := range all {
			s := m.digests()
			if s.Verdict != adminapi.VerdictAgree || s.Agreed == 0 || len(s.Nodes) != 3 {
				return fmt.Errorf("%s: %+v", m.cfg.NodeID, s)
			}
			if s.Nodes[0].ID != m.cfg.NodeID || s.Nodes[0].Computed != s.Nodes[1].Computed || s.Nodes[1].Computed != s.Nodes[2].Running {
				return fmt.Errorf("%s: %+v", m.cfg.NodeID, s.Nodes)
			}
		}
		reply, err := all[0].do("RAFT", "DIGEST")
		return testkit.Check(len(reply.Elems) == 8 && string(reply.Elems[3].Text) == adminapi.VerdictAgree,
			"RAFT DIGEST returned %v, %v", reply, err)
	})
	for _, m := range all {
		if m.node.digests.Stats().Differs || strings.Contains(m.log.String(), "digests differ") {
			t.Errorf("%s raises an alarm", m.cfg.NodeID)
		}
	}
}

// P6: if one of three nodes has a different state, it stops with an explanation and the other two
// keep serving. The alarm clears once the divergent node is gone.
func TestDivergentNodeStops(t *testing.T) {
	t.Parallel()
	for _, role := range []string{"master", "replica"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			all := trio(t, nil, frequentDigests...)
			divergent := waitMaster(t, all...)
			if role == "replica" {
				divergent = others(all, divergent)[0]
			}
			rest := others(all, divergent)
			corruptState(divergent)
			stopped := make(chan error, 1)
			go func() { stopped <- divergent.wait(soon) }()
			writeUntil(t, all, "the divergent node exits", func() error { return testkit.Check(len(stopped) > 0, "still running") })
			if err := <-stopped; !errors.Is(err, digestcheck.ErrCorrupt) || !strings.Contains(err.Error(), "at log index") {
				t.Fatalf("%s exited with %v", divergent.cfg.NodeID, err)
			}
			writeSome(t, waitMaster(t, rest...), 100)
			writeUntil(t, rest, "the others agree", func() error {
				for _, m := range rest {
					if s := m.digests(); s.Verdict != adminapi.VerdictAgree || m.node.digests.Stats().Differs {
						return fmt.Errorf("%s: %+v", m.cfg.NodeID, s)
					}
				}
				return nil
			})
		})
	}
}

// P6: with only two digests there is no majority, so both nodes keep running and raise an alarm.
func TestTwoDigestsRaiseAnAlarm(t *testing.T) {
	t.Parallel()
	all := trio(t, nil, frequentDigests...)
	master := waitMaster(t, all...)
	gone := others(all, master)[0]
	gone.halt()
	corruptState(master)
	rest := others(all, gone)
	for _, m := range rest {
		writeUntil(t, rest, m.cfg.NodeID+" raises an alarm", func() error {
			s := m.digests()
			return testkit.Check(s.Verdict == adminapi.VerdictDiffer && m.node.digests.Stats().Differs &&
				strings.Contains(m.log.String(), "digests differ"), "%+v", s)
		})
	}
	writeSome(t, waitMaster(t, rest...), 5)
}

// A single node verifies its running digest against the actual contents of its store. Setting
// digest-every to 0 disables the check.
func TestSingleNodeChecksOwnDigest(t *testing.T) {
	t.Parallel()
	m := single(t, frequentDigests...)
	writeSome(t, m, 50)
	testkit.Eventually(t, soon, "a checkpoint", func() error {
		s := m.digests()
		return testkit.Check(s.Verdict == adminapi.VerdictAgree && len(s.Nodes) == 1, "%+v", s)
	})
	off := single(t, "digest-every", "0")
	writeSome(t, off, 50)
	if s := off.digests(); s.Verdict != adminapi.VerdictNone || s.Index != 0 || len(s.Nodes) != 0 {
		t.Errorf("without checkpoints: %+v", s)
	}
}
