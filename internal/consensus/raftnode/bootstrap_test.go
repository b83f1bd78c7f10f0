package raftnode_test

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/leadership"
	"github.com/holdfast/holdfast/internal/consensus/peernet"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/testkit"
)

// Nodes bootstrap a single cluster regardless of their start order and of delays and crashes.
func TestBootstrapSurvivesCrashesInAnyOrder(t *testing.T) {
	t.Parallel()
	for _, order := range [][]string{{"n2", "n3", "n1"}, {"n1", "n2", "n3"}, {"n3", "n2", "n1"}} {
		t.Run(strings.Join(order, ""), func(t *testing.T) {
			t.Parallel()
			simulate(t, func(t *testing.T) {
				c := newCluster(t, nil)
				for i, id := range order {
					c.start(id)
					pause(testElection)
					for _, m := range c.live() {
						if i < 2 && m.node.RaftStarted() {
							t.Fatalf("%s started Raft with %d of 3 nodes", m.id, i+1)
						}
					}
					c.kill(order[0])
					c.start(order[0])
				}
				for _, id := range order { // restart each node at whichever stage it has reached
					c.kill(id)
					c.start(id)
				}
				c.put("k", "v")
			})
		})
	}
}

func TestBootstrapReportsMissingPeers(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, nil)
		m := c.start("n1")
		c.eventually("the node waits for n2 and n3", func() bool {
			v := m.node.View()
			return v.Local.Waiting == "waiting for n2, n3" && !v.Ready && v.Leader == "" && v.Local.State == "forming"
		})
		if err := m.node.Apply([]byte("a=b"), time.Second).Error(); !errors.Is(err, raft.ErrNotLeader) {
			t.Errorf("Apply before Raft starts: got %v, want ErrNotLeader", err)
		}
		if err := confirm(m, time.Second); !errors.Is(err, leadership.ErrNotMaster) {
			t.Errorf("Confirm before Raft starts: got %v, want ErrNotMaster", err)
		}
	})
}

// A node that has lost its disk does not bootstrap, vote or count toward a quorum, and reports why.
// Once a majority of intact nodes is back, it rejoins automatically as a voter.
func TestWipedNodeIsInactiveUntilReadmitted(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		c.put("k", "v")
		l := c.leader()
		rest := c.others(l)
		wiped, gone := rest[0], rest[1]
		c.kill(wiped.id)
		c.put("precious", "v")
		c.kill(gone.id)
		c.kill(l.id)
		if err := os.RemoveAll(wiped.cfg.Dir); err != nil {
			t.Fatal(err)
		}
		c.start(wiped.id)
		c.start(gone.id) // this node has its data but cannot form a quorum with the wiped node
		c.eventually("the wiped node reports why it waits", func() bool {
			w := wiped.node.View().Local.Waiting
			return strings.Contains(w, "data directory is empty") && strings.Contains(w, "no confirmed master") &&
				strings.Contains(w, l.cfg.Bind)
		})
		pause(4 * testElection)
		for _, m := range []*member{wiped, gone} {
			if v := m.node.View(); v.Local.RaftLeader || v.Leader != "" || m == wiped && m.node.RaftStarted() {
				t.Errorf("%s: %+v", m.id, v)
			}
		}
		c.start(l.id) // two intact nodes form a quorum
		if got := c.leaderAmong(l.id, gone.id).fsm.get("precious"); got != "v" {
			t.Errorf("precious is %q", got)
		}
		c.awaitVoters("n1", "n2", "n3")
		c.awaitValue(wiped, "precious", "v")
		c.put("after", "v")
		c.awaitValue(wiped, "after", "v")
		c.kill(gone.id) // the rejoined node's vote is now needed
		c.put("counts", "v")
	})
}

// A node with the wrong secret cannot take part in bootstrapping.
func TestWrongSecretCannotBootstrap(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, nil)
		c.start("n1")
		c.start("n2")
		c.members["n3"].cfg.Secret = "wrong"
		c.start("n3")
		pause(4 * testElection)
		for _, m := range c.live() {
			if m.node.RaftStarted() {
				t.Errorf("%s bootstrapped a cluster", m.id)
			}
		}
		c.kill("n3")
		c.members["n3"].cfg.Secret = c.members["n1"].cfg.Secret
		c.start("n3")
		c.leader()
	})
}

// Garbage sent to the Raft port does not disrupt the cluster.
func TestGarbageAtTheRaftPortIsHarmless(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		l := c.leader()
		for i := range 200 {
			conn, err := c.wires.dial(t.Context(), "stranger", l.cfg.Bind)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			if i%2 == 0 {
				if _, err := conn.Write([]byte(strings.Repeat("GET / HTTP/1.1\r\n", i))); err != nil {
					t.Fatal(err)
				}
			}
		}
		c.put("k", "v")
		if got := c.leader(); got != l {
			t.Errorf("the leader changed from %s to %s", l.id, got.id)
		}
	})
}

// P7: a client that lacks the secret cannot partition the nodes by occupying every handshake slot.
func TestIdleConnectionsDoNotBlockPeers(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, nil)
		for _, id := range c.ids {
			if err := c.start(id).node.Handle("echo", func(net.Conn, string) {}); err != nil {
				t.Fatal(err)
			}
		}
		// Wait for both nodes, since a quorum may have formed without one of them.
		for _, id := range []string{"n1", "n2"} {
			c.eventually(id+" is ready", func() bool { v := c.members[id].node.View(); return v.Ready && v.Leader != "" })
		}
		for range 200 {
			conn, err := c.wires.dial(t.Context(), "stranger", c.members["n2"].cfg.Bind)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
		}
		for range 10 {
			conn, err := c.members["n1"].node.Dial(t.Context(), "n2", "echo")
			if err != nil {
				t.Fatal(err)
			}
			_ = conn.Close()
		}
	})
}

// A node whose directory belongs to another cluster stops with an error, and the cluster it
// contacted is unaffected.
func TestNodeOfAnotherClusterStops(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		a, b := startCluster(t, nil), startCluster(t, nil)
		a.leader()
		b.leader()
		b.kill("n3")
		a.kill("n3")
		stray := a.members["n3"]
		stray.cfg.Dir = b.members["n3"].cfg.Dir
		a.start("n3")
		stray.stopsWith(t, peernet.ErrForeignCluster)
		a.put("k", "v")
	})
}

// A second process with the same ID is rejected and stops. The first keeps running.
func TestSecondProcessWithSameIDStops(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		l := c.leader()
		first := c.others(l)[0]
		c.put("k", "v")
		c.kill(first.id)
		second := &member{id: first.id, wires: c.wires, cfg: first.cfg}
		second.cfg.Dir = filepath.Join(testkit.MemoryDir(t), "copy")
		if err := os.CopyFS(second.cfg.Dir, os.DirFS(first.cfg.Dir)); err != nil {
			t.Fatal(err)
		}
		c.start(first.id)
		c.eventually("the first process is ready", func() bool { return first.node.View().Ready })
		second.cfg.Bind, second.cfg.Advertise = c.freeAddr(), c.freeAddr()
		if err := second.start(); err != nil {
			t.Fatal(err)
		}
		defer func() {
			second.stop()
			<-second.ended
			_ = second.node.Close()
		}()
		second.stopsWith(t, peernet.ErrDuplicate)
		c.put("k2", "v")
		c.awaitValue(first, "k2", "v")
	})
}

// After a power failure, the peers presume the old process alive for a time that depends on their
// election timeout. A node that restarts sooner waits for that time to pass, even if its own
// election timeout is now shorter.
func TestRestartedNodeIsNotADuplicate(t *testing.T) {
	t.Parallel()
	const long = 4 * time.Second
	for _, own := range []time.Duration{long, testElection} {
		t.Run(own.String(), func(t *testing.T) {
			t.Parallel()
			simulate(t, func(t *testing.T) {
				c := startCluster(t, func(cfg *raftnode.Config) { cfg.ElectionTimeout = long })
				m := c.others(c.leader())[0]
				c.put("k", "v")
				c.awaitValue(m, "k", "v")
				id := m.id
				c.wires.isolate(id, c.ids...) // the peers never see the connections close
				c.kill(id)
				m.id, c.tweak = "new route", nil
				m.cfg.Dial, m.cfg.ElectionTimeout = c.wires.dialer(m.id), own
				c.start(id)
				c.put("k", "w")
				c.awaitValue(m, "k", "w")
			})
		})
	}
}

// A node sends notices to an address that another cluster has taken over. That cluster does not
// mistake the sender for its own member with the same ID.
func TestNoticeDoesNotClaimANodeID(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		old := startCluster(t, nil)
		old.put("k", "old")
		old.kill("n2")
		old.kill("n3")
		c := emptyCluster(t)
		c.wires = old.wires
		n1 := c.listed(nil).members["n1"]
		n1.cfg.Bind = old.members["n3"].cfg.Bind
		n1.cfg.Peers[0].Addr = n1.cfg.Bind
		c.startAll().put("k", "v")
		c.kill("n2")
		old.start("n2")
		pause(10 * testElection)
		n2 := c.start("n2")
		pause(2 * peernet.MinGracePeriod)
		c.put("k", "w")
		c.awaitValue(n2, "k", "w")
	})
}

// Connections of custom kinds reach their handlers with the peer's authenticated ID.
func TestHandledKindsReachTheirHandler(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, nil)
		got := make(chan string, 1)
		for _, id := range c.ids {
			m := c.start(id)
			err := m.node.Handle("echo", func(conn net.Conn, peer string) {
				b := make([]byte, 2)
				if _, err := conn.Read(b); err == nil {
					got <- peer + string(b)
				}
			})
			if err != nil {
				t.Fatal(err)
			}
			if m.node.Handle("raft", func(net.Conn, string) {}) == nil {
				t.Error("the Raft connection kind could be overridden")
			}
		}
		c.leader()
		var conn net.Conn
		c.eventually("a connection", func() (ok bool) {
			var err error
			conn, err = c.members["n1"].node.Dial(t.Context(), "n2", "echo")
			return err == nil
		})
		defer conn.Close()
		if _, err := conn.Write([]byte("hi")); err != nil {
			t.Fatal(err)
		}
		if s := <-got; s != "n1hi" {
			t.Errorf("got %q", s)
		}
		if _, err := c.members["n1"].node.Dial(t.Context(), "n2", "nothing"); err == nil {
			t.Error("a kind without a handler was accepted")
		}
	})
}
