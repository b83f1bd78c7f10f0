package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// writer increments its own key on whichever node the Sentinel ports report as master.
type writer struct {
	key   string
	acked atomic.Int64 // last acknowledged value
	count atomic.Int64 // number of acknowledged writes
}

// write sets the key to increasing values until the stop channel is closed. It rediscovers the
// master after a disconnect.
func (w *writer) write(all []*member, stop <-chan struct{}) {
	var sentinels []string
	for _, m := range all {
		sentinels = append(sentinels, m.sentinel())
	}
	f := testkit.NewSentinelClient(sentinels, soon)
	defer f.Close()
	for n := int64(1); ; n++ {
		select {
		case <-stop:
			return
		default:
		}
		if _, _, err := f.Do("SET", w.key, itoa(int(n))); err == nil {
			w.acked.Store(n)
			w.count.Add(1)
		} else {
			testkit.Pause(context.Background(), time.Millisecond) // leaves the CPU to the nodes
		}
	}
}

// startWriters runs n writers until the returned function is called.
func startWriters(all []*member, n int) (writers []*writer, halt func()) {
	stop := make(chan struct{})
	var wg sync.WaitGroup
	for i := range n {
		w := &writer{key: "w" + itoa(i)}
		writers = append(writers, w)
		wg.Go(func() { w.write(all, stop) })
	}
	return writers, sync.OnceFunc(func() { close(stop); wg.Wait() })
}

func total(writers []*writer) (n int64) {
	for _, w := range writers {
		n += w.count.Load()
	}
	return n
}

// equalDigests waits until all nodes have the same applied index and digest.
func equalDigests(t testing.TB, all []*member) {
	t.Helper()
	testkit.Eventually(t, soon, "equal indexes and digests", func() error {
		seen := map[string]string{}
		for _, m := range all {
			i := m.info()
			seen[i["raft_applied_index"]+" "+i["raft_digest"]] = m.cfg.NodeID
		}
		return testkit.Check(len(seen) == 1, "%v", seen)
	})
}

// P1, P2, P3, P8: if the master stops while clients are writing, another node takes over and is
// serving before subscribers receive the event. No acknowledged write is lost. The old master
// rejoins as a replica with the same state.
func TestFailover(t *testing.T) {
	t.Parallel()
	all := trio(t, nil, "replica-mode", "redis")
	master := waitMaster(t, all...)
	rest := others(all, master)
	events := testkit.MustDial(t, rest[0].sentinel())
	events.MustDo(t, "SUBSCRIBE", "+switch-master")
	writers, stop := startWriters(all, 4)
	defer stop()
	testkit.Eventually(t, soon, "writes succeed", func() error {
		return testkit.Check(total(writers) > 100, "%d", total(writers))
	})
	idle := master.dial()
	idle.MustDo(t, "PING")

	halted := testkit.Now()
	master.halt()
	if err := idle.WaitClosed(soon); err != nil {
		t.Errorf("a client of the old master: %v", err)
	}
	event, err := events.ReadWithin(soon)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("+switch-master arrived %v after the shutdown started", testkit.Now()-halted)
	next := switchedMaster(t, rest, event)
	if got := fmt.Sprintf("mymaster 127.0.0.1 %d 127.0.0.1 %d", master.cfg.Port, next.cfg.Port); string(event.Elems[2].Text) != got {
		t.Errorf("+switch-master payload is %s, want %s", event.Elems[2].Text, got)
	}
	follower := others(rest, next)[0]
	testkit.Eventually(t, soon, "the third node logs the new master", func() error {
		want := follower.cfg.NodeID + " follows " + next.cfg.NodeID
		return testkit.Check(strings.Contains(follower.log.String(), want), "%q is not in the log", want)
	})
	before := total(writers)
	testkit.Eventually(t, soon, "writes succeed at the new master", func() error {
		return testkit.Check(total(writers) > before+100, "%d of %d", total(writers), before)
	})
	master.start()
	waitHealthy(t, all)
	stop()
	equalDigests(t, all)
	for _, w := range writers {
		for _, m := range all { // every node, including the replicas, must have the write
			r, err := m.do("GET", w.key)
			if err != nil {
				t.Errorf("%s: GET returned %v", m.cfg.NodeID, err)
			} else if r.Int() < w.acked.Load() {
				t.Errorf("%s has %s = %v; %d was acknowledged", m.cfg.NodeID, w.key, r, w.acked.Load())
			}
		}
	}
}

// switchedMaster returns the new master named in a +switch-master event. It checks that the master
// is already serving, and that the Sentinel port that sent the event reports the same address.
func switchedMaster(t testing.TB, nodes []*member, event testkit.Reply) *member {
	t.Helper()
	fields := strings.Fields(string(event.Elems[2].Text))
	for _, m := range nodes {
		if len(fields) != 5 || fields[4] != itoa(m.cfg.Port) {
			continue
		}
		if r, err := m.do("ROLE"); err != nil || string(r.Elems[0].Text) != "master" {
			t.Errorf("ROLE on the new master returned %v, %v", r, err)
		}
		if _, err := m.do("SET", "announced", "1"); err != nil {
			t.Errorf("SET on the new master returned %v", err)
		}
		if addr, err := masterOf(nodes[0].sentinel()); err != nil || addr != m.data() {
			t.Errorf("the Sentinel port that announced %s reports %q, %v", m.data(), addr, err)
		}
		return m
	}
	t.Fatalf("the event names no running node: %v", event)
	return nil
}

// P3, P5: with two of three nodes down, the remaining one rejects writes, disconnects its Sentinel
// clients and reports no master until quorum is restored.
func TestLostQuorum(t *testing.T) {
	t.Parallel()
	for _, role := range []string{"master", "slave"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			testLostQuorum(t, role)
		})
	}
}

// testLostQuorum stops all nodes except one with the given role.
func testLostQuorum(t *testing.T, role string) {
	t.Helper()
	all := trio(t, nil)
	last := waitMaster(t, all...)
	last.dial().MustDo(t, "SET", "kept", "value")
	if role == "slave" {
		last = others(all, last)[0]
	}
	rest := others(all, last)
	sentinel := testkit.MustDial(t, last.sentinel())
	sentinel.MustDo(t, "PING")
	data := last.dial()
	data.MustDo(t, "PING")
	for _, m := range rest {
		m.halt()
	}
	if err := sentinel.WaitClosed(soon); err != nil {
		t.Errorf("a Sentinel client without quorum: %v", err)
	}
	if role == "master" {
		// A master without a quorum must disconnect its clients.
		if err := data.WaitClosed(soon); err != nil {
			t.Errorf("a client of the master without quorum: %v", err)
		}
	}
	checkNoQuorum(t, last)
	rest[0].start()
	next := waitMaster(t, last, rest[0])
	if r, err := next.do("GET", "kept"); err != nil {
		t.Errorf("GET returned %v after quorum is back", err)
	} else if string(r.Text) != "value" {
		t.Errorf("GET returned %v after quorum is back", r)
	}
}

// checkNoQuorum checks that m does not serve any request that requires a quorum.
func checkNoQuorum(t *testing.T, m *member) {
	t.Helper()
	for _, line := range []string{"SENTINEL GET-MASTER-ADDR-BY-NAME mymaster", "SENTINEL MASTERS", "HELLO 3", "SUBSCRIBE +switch-master", "ROLE"} {
		if r, err := doAt(m.sentinel(), strings.Fields(line)...); err == nil || strings.HasPrefix(r.String(), "-") {
			t.Errorf("%s returned %v without quorum", line, r)
		}
	}
	if r, err := doAt(m.sentinel(), "PING"); err != nil || string(r.Text) != "PONG" {
		t.Errorf("local PING returned %v, %v", r, err)
	}
	if r, err := doAt(m.sentinel(), "INFO", "sentinel"); err != nil || !strings.Contains(string(r.Text), "master0:") {
		t.Errorf("local INFO returned %v, %v", r, err)
	}
	// CKQUORUM counts the other nodes until they are reported as down, which is slightly later.
	testkit.Eventually(t, soon, "CKQUORUM fails", func() error {
		r, err := doAt(m.sentinel(), "SENTINEL", "CKQUORUM", "mymaster")
		return testkit.Check(err != nil && strings.HasPrefix(err.Error(), "NOQUORUM 1 usable"), "%v, %v", r, err)
	})
	if role, err := m.role(); err != nil || role != "slave" {
		t.Errorf("without quorum ROLE reports %s, %v", role, err)
	}
	if r, err := m.do("SET", "kept", "lost"); err == nil {
		t.Errorf("without quorum SET returned %v", r)
	} else if !strings.HasPrefix(err.Error(), "LOADING This node cannot reach a master") {
		t.Errorf("without quorum SET returned %v", err)
	}
	if err := m.node.status.VerifyMaster(t.Context()); err == nil {
		t.Error("/leader succeeded without quorum")
	}
	if err := m.node.status.Ready(t.Context()); err == nil {
		t.Error("/readyz succeeded without a master")
	}
	if v := m.node.discovery.View(); v.MasterKnown {
		t.Errorf("%s is named master without quorum", v.Master)
	}
}

// Cluster-wide settings that are changed on the master reach every node without causing a warning.
func TestReplicatedSettings(t *testing.T) {
	t.Parallel()
	all := trio(t, nil, "replica-mode", "redis")
	master := waitMaster(t, all...)
	if _, err := others(all, master)[0].do("CONFIG", "SET", "proto-max-bulk-len", "2mb"); err == nil {
		t.Error("a replica changed a cluster-wide setting")
	}
	if _, err := master.do("CONFIG", "SET", "proto-max-bulk-len", "2mb"); err != nil {
		t.Fatal(err)
	}
	// CONFIG GET shows a limit before the data port enforces it, so wait for a later entry.
	master.dial().MustDo(t, "SET", "later", "v")
	for _, m := range all {
		m.waitValue("later", "v")
		testkit.Eventually(t, soon, "the setting reaches "+m.cfg.NodeID, func() error {
			r, err := m.do("CONFIG", "GET", "proto-max-bulk-len")
			return errors.Join(err, testkit.Check(string(r.Map()["proto-max-bulk-len"].Text) == "2097152", "got %v", r))
		})
		c := m.dial()
		if err := c.SendBytes([]byte("*2\r\n$4\r\nECHO\r\n$3000000\r\n")); err != nil {
			t.Fatal(err)
		}
		if r, err := c.Read(); err != nil || !strings.Contains(r.String(), "invalid bulk length") {
			t.Errorf("%s: oversized bulk string returned %v, %v", m.cfg.NodeID, r, err)
		}
		if got := strings.Contains(m.log.String(), "configuration differs from the cluster's"); got {
			t.Errorf("%s warned about a deliberate change", m.cfg.NodeID)
		}
	}
	equalDigests(t, all)
}

// A node started with different replicated settings uses the cluster's values instead, so it never
// accepts a command that the other nodes would reject.
func TestClusterSettingsOverrideConfig(t *testing.T) {
	t.Parallel()
	all := trio(t, map[string][]string{"n2": {"max-entry-bytes", "2mb"}, "n3": {"max-entry-bytes", "3mb"}}, "max-entry-bytes", "2mb")
	var seed string
	testkit.Eventually(t, soon, "settings are equal", func() error {
		seen := map[string]bool{}
		for _, m := range all {
			r, err := m.do("CONFIG", "GET", "max-entry-bytes")
			if err != nil {
				return err
			}
			seed = string(r.Map()["max-entry-bytes"].Text)
			seen[seed] = true
		}
		return testkit.Check(len(seen) == 1, "%v", seen)
	})
	testkit.Eventually(t, soon, "the nodes report the difference", func() error {
		differs := 0
		for _, m := range all {
			if m.info()["settings_differ_from_cluster"] == "1" {
				differs++
			}
		}
		want := map[string]int{itoa(2 << 20): 1, itoa(3 << 20): 2}[seed]
		return testkit.Check(differs == want, "%d nodes differ from the cluster's %s", differs, seed)
	})
	limit := map[string]int{itoa(2 << 20): 2 << 20, itoa(3 << 20): 3 << 20}[seed]
	for range all { // repeat with a different master each time
		master := waitMaster(t, all...)
		if _, err := master.do("SET", "k", strings.Repeat("x", limit-1000)); err != nil {
			t.Errorf("%s rejected a command below the limit: %v", master.cfg.NodeID, err)
		}
		if _, err := master.do("MSET", "a", strings.Repeat("x", limit/2), "b", strings.Repeat("x", limit/2)); err == nil || !strings.Contains(err.Error(), "max-entry-bytes") {
			t.Errorf("a command above the limit on %s: %v", master.cfg.NodeID, err)
		}
		master.halt()
		waitMaster(t, others(all, master)...)
		master.start()
		waitHealthy(t, all)
	}
}

// Every node's address is recorded in the log, and is updated if the node restarts on different
// ports.
func TestMemberRecords(t *testing.T) {
	t.Parallel()
	all := trio(t, nil)
	master := waitMaster(t, all...)
	moved := others(all, master)[0]
	moved.halt()
	spare := testkit.Ports(t)
	moved.cfg.Port, moved.cfg.SentinelPort = spare, spare+1
	moved.start()
	for _, m := range all {
		testkit.Eventually(t, soon, m.cfg.NodeID+" has the new address", func() error {
			got := m.node.members.Committed()[moved.cfg.NodeID]
			return testkit.Check(got.DataPort == spare && got.SentinelPort == spare+1, "got %+v", got)
		})
	}
	waitHealthy(t, all)
	equalDigests(t, all)
	replicas, err := doAt(master.sentinel(), "SENTINEL", "REPLICAS", "mymaster")
	if err != nil || !strings.Contains(replicas.String(), moved.data()) {
		t.Errorf("the Sentinel port shows %v, %v", replicas, err)
	}
}
