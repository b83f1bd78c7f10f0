package node

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/primacy"
)

// absentPeer is a cluster that never responds, so the phase changes only if a test sets it.
var absentPeer = primacy.Peer{Kind: primacy.Holdfast, ID: "peer", Addr: "127.0.0.1:1", Nodes: "127.0.0.1:1"}

// setPhase commits a primacy state with the given phase, and waits until all nodes have applied
// it.
func setPhase(tb testing.TB, all []*member, phase primacy.Phase) {
	tb.Helper()
	n := waitMaster(tb, all...).node
	next := primacy.State{Phase: phase, Epoch: 1, HoldsEpoch: phase == primacy.Primary, Confirmed: true, Reason: "of a test", Peer: absentPeer}
	// The importer may increment the version between the read and the conditional write.
	testkit.Eventually(tb, soon, fmt.Sprintf("phase %v is committed", phase), func() error {
		if current := n.state.Primacy(); current != nil {
			next.Version = current.Version
		}
		args := command.PrimacySet(&next, &store.Import{Copying: phase == primacy.Syncing})
		b := command.NewBatch()
		b.Requests = append(b.Requests, command.Request{Call: command.Call{Spec: n.table.ByName(string(args[0])), Args: args}})
		n.proposer.Submit(b)
		<-b.Done()
		reply := b.Requests[0].Reply
		if reply.IsError() && resp.Error(reply.Bytes()) != resp.ErrImportChanged {
			tb.Fatalf("set phase %v: %s", phase, reply.Bytes())
		}
		return testkit.Check(!reply.IsError(), "%s", reply.Bytes())
	})
	// Also wait for a later entry, by which time the nodes have reacted to the change.
	waitMaster(tb, all...).dial().MustDo(tb, "PUBLISH", "unused", "")
	index := n.fsm.RepliedIndex()
	for _, m := range all {
		testkit.Eventually(tb, soon, "the phase is applied", func() error {
			return testkit.Check(m.node.fsm.Applied() >= index, "%s is behind", m.cfg.NodeID)
		})
	}
}

// replyText returns the reply to the last of the pipelined commands, which may be an error.
func replyText(tb testing.TB, c *testkit.Client, lines ...string) string {
	tb.Helper()
	var commands [][]string
	for _, line := range lines {
		commands = append(commands, strings.Fields(line))
	}
	replies, err := c.Pipeline(commands...)
	if err != nil {
		tb.Fatalf("%q: %v", lines, err)
	}
	return replies[len(replies)-1].String()
}

// P1: A cluster whose keys are incomplete or stale serves them by no route.
func TestUnreadableClusterServesNoKeys(t *testing.T) {
	t.Parallel()
	all := trio(t, map[string][]string{"n3": {"replica-mode", "redis"}})
	waitMaster(t, all...).dial().MustDo(t, "SET", "k", "secret")
	for _, c := range []struct {
		phase primacy.Phase
		want  string
	}{{primacy.Fenced, "is fenced"}, {primacy.Syncing, "LOADING"}, {primacy.Following, "secret"}} {
		setPhase(t, all, c.phase)
		for _, m := range all {
			for _, pipeline := range [][]string{
				{"GET k"},
				{"PUBLISH c m", "GET k"},
				{"MULTI", "GET k", "EXEC"},
				{"MULTI", "PUBLISH c m", "GET k", "EXEC"},
				{"EVAL return(redis.call('GET','k')) 0"},
				{"EVAL_RO return(redis.call('GET','k')) 0"},
				{"CLIENT TRACKING ON", "GET k"},
			} {
				if got := replyText(t, m.dial(), pipeline...); !strings.Contains(got, c.want) {
					t.Errorf("%v, %s: %q = %s, want %s", c.phase, m.cfg.NodeID, pipeline, got, c.want)
				}
			}
			m.dial().MustDo(t, "FUNCTION", "LIST")
		}
	}
}

// checkNoMaster fails the test if m, a node of a cluster that rejects writes, advertises a master.
func checkNoMaster(tb testing.TB, m, master *member) {
	tb.Helper()
	want := master.data()
	if m == master {
		want = absentPeer.Addr
	}
	conn, info := m.dial(), m.info()
	role := conn.MustDo(tb, "ROLE").Elems
	if got := info["master_host"] + ":" + info["master_port"]; info["role"] != "slave" || string(role[0].Text) != "slave" || got != want {
		tb.Errorf("%s is a %s of %s with ROLE %v, want a replica of %s", m.cfg.NodeID, info["role"], got, role, want)
	}
	if got := info["holdfast_leader"]; (got == "1") != (m == master) {
		tb.Errorf("%s: holdfast_leader:%s", m.cfg.NodeID, got)
	}
	if got := replyText(tb, conn, "HELLO"); !strings.Contains(got, "replica") {
		tb.Errorf("%s: HELLO = %s", m.cfg.NodeID, got)
	}
	if addr, err := masterOf(m.sentinel()); err == nil {
		tb.Errorf("the Sentinel port of %s names %s", m.cfg.NodeID, addr)
	}
	sentinel := testkit.MustDial(tb, m.sentinel())
	for _, query := range []string{"SENTINEL MASTERS", "SENTINEL REPLICAS " + testkit.MasterName, "INFO sentinel"} {
		if got := replyText(tb, sentinel, query); strings.Contains(got, "127.0.0.1") {
			tb.Errorf("%s: %s = %s", m.cfg.NodeID, query, got)
		}
	}
	if addr := m.node.cluster.MasterAddr(false); addr != "" {
		tb.Errorf("%s directs Redis Cluster clients to %s", m.cfg.NodeID, addr)
	}
}

// P3: A cluster that rejects writes advertises no master, and announces one when it takes over.
func TestOnlyWritableClusterAdvertisesMaster(t *testing.T) {
	t.Parallel()
	all := trio(t, nil)
	master := waitMaster(t, all...)
	var subscribers []*testkit.Client
	for _, m := range all {
		subscribers = append(subscribers, testkit.MustDial(t, m.sentinel()))
		subscribers[len(subscribers)-1].MustDo(t, "SUBSCRIBE", "+switch-master")
	}
	for _, phase := range []primacy.Phase{primacy.Fenced, primacy.Following} {
		setPhase(t, all, phase)
		for _, m := range all {
			checkNoMaster(t, m, master)
			if err := m.node.status.Readable(t.Context()); (err == nil) != (phase == primacy.Following) {
				t.Errorf("%v, %s: Readable() = %v", phase, m.cfg.NodeID, err)
			}
			if m.node.status.VerifyMaster(t.Context()) == nil {
				t.Errorf("%v: %s is confirmed as master", phase, m.cfg.NodeID)
			}
			if err := m.node.status.Ready(t.Context()); err != nil {
				t.Errorf("%v, %s: a supervisor would keep waiting for startup: %v", phase, m.cfg.NodeID, err)
			}
			if got := m.node.status.Cluster(t.Context()).Verdict; got.Level == status.Healthy {
				t.Errorf("%v, %s: status is %+v", phase, m.cfg.NodeID, got)
			}
		}
	}
	setPhase(t, all, primacy.Primary)
	want := fmt.Sprintf("%s 127.0.0.1 1 127.0.0.1 %d", testkit.MasterName, master.cfg.Port)
	for _, s := range subscribers {
		if got, err := s.Read(); err != nil || !strings.Contains(got.String(), want) {
			t.Errorf("got %v, %v; want the event %q", got, err, want)
		}
	}
	if err := master.node.status.VerifyMaster(t.Context()); err != nil {
		t.Errorf("after the promotion: %v", err)
	}
}

// Applications are disconnected whenever they lose the right to write or to read. Replicas, the
// peer and operators stay connected.
func TestFenceDisconnectsOnlyApplications(t *testing.T) {
	t.Parallel()
	clusterPort := testkit.Ports(t)
	m := single(t, "cluster-client-port", itoa(clusterPort))
	connect := func(line string) *testkit.Client {
		c := m.dial()
		replyText(t, c, line)
		return c
	}
	kept := []*testkit.Client{connect("CLIENT SETNAME holdfast-peer-x"), connect("STANDBY UNFENCE nosuch"), connect("IMPORT CUTOVER nosuch")}
	blocked := m.dial()
	if err := blocked.Send("BLPOP", "list", "0"); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, soon, "BLPOP blocks", func() error { return testkit.Check(m.node.state.WaiterCount() == 1, "no waiter") })
	applications := []*testkit.Client{blocked}
	for _, phase := range []primacy.Phase{primacy.Following, primacy.Fenced} {
		ofCluster := testkit.MustDial(t, testkit.Loopback(clusterPort))
		ofCluster.MustDo(t, "PING")
		applications = append(applications, ofCluster, connect("GET k"), connect("MULTI"), connect("SUBSCRIBE c"), connect("CLIENT TRACKING ON"))
		setPhase(t, []*member{m}, phase)
		for i, c := range applications {
			if err := c.WaitClosed(soon); err != nil {
				t.Errorf("%v: application %d: %v", phase, i, err)
			}
		}
		for _, c := range kept {
			c.MustDo(t, "PING")
		}
		applications = nil
	}
	if got := replyText(t, testkit.MustDial(t, testkit.Loopback(clusterPort)), "CLUSTER GETKEYSINSLOT 0 1"); !strings.Contains(got, "LOADING This cluster is fenced") {
		t.Errorf("CLUSTER GETKEYSINSLOT = %s", got)
	}
}

// P8: a client that saw the master of a read-only cluster as a replica is disconnected when the
// cluster starts to accept writes, so that it reads the role again.
func TestTakeoverDisconnectsReplicaClients(t *testing.T) {
	t.Parallel()
	m := single(t)
	setPhase(t, []*member{m}, primacy.Following)
	application, operator := m.dial(), m.dial()
	application.MustDo(t, "ROLE")
	replyText(t, operator, "ROLE", "IMPORT CUTOVER nosuch")
	setPhase(t, []*member{m}, primacy.Primary)
	if err := application.WaitClosed(soon); err != nil {
		t.Error(err)
	}
	operator.MustDo(t, "SET", "k", "v")
}

// A rollback and a promotion both need the data of a cluster that is already fenced.
func TestFencedClusterFeedsReplicas(t *testing.T) {
	t.Parallel()
	m := single(t)
	fill := []string{"MSET", "k", "secret"}
	for i := range 2000 { // enough keys for KEYS to use a frozen view
		fill = append(fill, itoa(i), "")
	}
	m.dial().MustDo(t, fill...)
	replicate := func() {
		redis := testkit.MustDial(t, testkit.StartRedis(t, "--replicaof", "127.0.0.1", itoa(m.cfg.Port)).Addr())
		testkit.Eventually(t, soon, "Redis has the data", func() error {
			got := replyText(t, redis, "GET k")
			return testkit.Check(strings.Contains(got, "secret"), "GET = %s", got)
		})
	}
	replicate()
	setPhase(t, []*member{m}, primacy.Fenced)
	replicate()
	if info := m.info(); info["redis_replicas"] != "2" || info["sync_full"] != "2" || info["sync_partial_ok"] != "0" {
		t.Errorf("want two replicas that never reconnected, got %v", info)
	}
	if got := replyText(t, m.dial(), "KEYS k"); !strings.Contains(got, "LOADING This cluster is fenced") {
		t.Errorf("KEYS = %s", got)
	}
}

// A primary is not healthy until it has heard from its standby, even if no poll has failed yet.
func TestPrimaryDoesNotAssumeWorkingStandby(t *testing.T) {
	t.Parallel()
	m := single(t)
	setPhase(t, []*member{m}, primacy.Primary)
	if got := m.node.status.Cluster(t.Context()).Verdict; !strings.HasPrefix(got.Advice, "The standby pair needs attention") {
		t.Errorf("got %+v", got)
	}
}

func TestStatusReportsClientPause(t *testing.T) {
	t.Parallel()
	m := single(t)
	m.dial().MustDo(t, "CLIENT", "PAUSE", "3600000", "WRITE")
	testkit.Eventually(t, soon, "status reports the pause", func() error {
		got := m.node.status.Cluster(t.Context()).Verdict
		return testkit.Check(strings.HasPrefix(got.Advice, "WRITES PAUSED"), "got %+v", got)
	})
}
