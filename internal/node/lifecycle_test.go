package node

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/ha/mastership"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store"
)

// P8: at shutdown, a node answers the commands in flight, closes every connection, and leaves no
// command in doubt.
func TestShutdownAnswersCommandsInFlight(t *testing.T) {
	t.Parallel()
	m := single(t)
	const clients, depth = 8, 20
	var wg sync.WaitGroup
	var written atomic.Int64
	endings := make(chan string, clients)
	for i := range clients {
		c := m.dial()
		wg.Go(func() {
			var pipeline [][]string
			for range depth {
				pipeline = append(pipeline, []string{"INCR", "n" + itoa(i)})
			}
			for {
				replies, err := c.Pipeline(pipeline...)
				for _, r := range replies {
					if r.Err() != nil {
						endings <- r.String()
						return
					}
				}
				written.Add(int64(len(replies)))
				if err != nil {
					endings <- partial(len(replies), depth)
					return
				}
			}
		})
	}
	testkit.Eventually(t, soon, "writes succeed", func() error { return testkit.Check(written.Load() > 1000, "%d", written.Load()) })
	m.halt()
	wg.Wait()
	close(endings)
	for e := range endings {
		if e != "" {
			t.Errorf("a client's last pipeline ended with %s", e)
		}
	}
	m.start()
	m.waitRole("master")
	var sum int64
	for i := range clients {
		r, err := m.do("GET", "n"+itoa(i))
		if err != nil {
			t.Fatal(err)
		}
		sum += r.Int()
	}
	if acknowledged := written.Load(); sum != acknowledged {
		t.Errorf("%d writes were acknowledged, %d are stored", acknowledged, sum)
	}
}

// partial returns a description of a partially answered pipeline, or "" if either all or none of
// its commands were answered.
func partial(replies, depth int) string {
	if replies == 0 || replies == depth {
		return ""
	}
	return itoa(replies) + " of " + itoa(depth) + " replies"
}

// If a master steps down without a term change, for example because its disk stalls, its clients
// wait. It resumes serving them once it has committed an entry.
func TestMasterReturnsInTheSameTerm(t *testing.T) {
	t.Parallel()
	m := single(t)
	term := m.info()["raft_term"]
	idle := m.dial()
	idle.MustDo(t, "PING")
	// Simulate a brief loss of quorum.
	if _, err := m.node.roles.Report(mastership.Observed{}); err != nil {
		t.Fatal(err)
	}
	idle.MustDo(t, "SET", "k", "v")
	if got := m.info()["raft_term"]; got != term {
		t.Errorf("term changed from %s to %s", term, got)
	}
}

// If the Proposer closes its own gate, the master promptly reopens it so that it does not keep
// rejecting writes.
func TestClosedGateIsReopened(t *testing.T) {
	t.Parallel()
	m := single(t)
	for range 3 {
		m.node.proposer.StepDown()
		testkit.Eventually(t, soon, "writes succeed", func() error {
			_, err := m.do("SET", "k", "v")
			return err
		})
	}
}

// Maximum-size entries are committed even while a steady stream of key expirations is being
// proposed, some of which may be batched into the same entry.
func TestLargestEntriesCommitAlongsideTicks(t *testing.T) {
	t.Parallel()
	m := single(t, "max-entry-bytes", "2mb", "proto-max-bulk-len", "2mb")
	keys := make([]store.ExpiredKey, 500)
	for i := range keys {
		keys[i] = store.ExpiredKey{Key: "gone" + itoa(i), ExpireTime: 1}
	}
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	wg.Go(func() {
		// These keys do not exist, so nothing is deleted.
		for m.node.proposer.Expire(ctx, keys) == nil {
		}
	})
	c := m.dial()
	value := strings.Repeat("x", 2<<20-200)
	for range 20 {
		if _, err := c.Do("SET", "big", value); err != nil {
			t.Fatalf("SET of nearly max-entry-bytes returned %v; %+v, %+v", err, m.node.proposer.Stats(), m.node.raft.Stats())
		}
	}
	if _, err := m.do("MSET", "a", value, "b", value); err == nil || !strings.Contains(err.Error(), "max-entry-bytes") {
		t.Errorf("MSET of twice max-entry-bytes returned %v", err)
	}
}

// If a component reports an error from its own goroutine, the node stops with that error.
func TestComponentFailureStopsNode(t *testing.T) {
	t.Parallel()
	m := single(t)
	c := m.dial()
	c.MustDo(t, "SET", "k", "v")
	reason := errors.New("the reason")
	m.node.stopper.fail(reason)
	m.node.stopper.fail(errors.New("another"))
	if err := m.wait(soon); !errors.Is(err, reason) || !errors.Is(err, errState) {
		t.Errorf("the node exited with %v", err)
	}
	if err := c.WaitClosed(soon); err != nil {
		t.Error(err)
	}
}

// The node stops if any component exits.
func TestComponentExitStopsNode(t *testing.T) {
	t.Parallel()
	m := single(t)
	c := m.dial()
	if err := m.node.raft.Close(); err != nil {
		t.Error(err)
	}
	if err := m.wait(soon); err != nil {
		t.Errorf("the node exited with %v", err)
	}
	if err := c.WaitClosed(soon); err != nil {
		t.Error(err)
	}
}

// holdState blocks the state machine until free is called or the test finishes.
func (m *member) holdState() (free func()) {
	locked, release, done := make(chan struct{}), make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		m.node.state.View(0, 0, func(*store.Reader) {
			close(locked)
			<-release
		})
	}()
	<-locked
	free = sync.OnceFunc(func() {
		close(release)
		<-done
	})
	m.tb.Cleanup(free) // runs before the node is stopped
	return free
}

// P5: if the outcome of a change to cluster-wide settings is unknown, the client gets INDOUBT. The
// change takes effect if it is committed later.
func TestSettingInDoubt(t *testing.T) {
	t.Parallel()
	m := single(t, "election-timeout", "100ms")
	c := m.dial()
	free := m.holdState()
	if _, err := c.Do("CONFIG", "SET", "proto-max-bulk-len", "2mb"); err == nil || !strings.HasPrefix(err.Error(), "INDOUBT ") {
		t.Errorf("CONFIG SET returned %v", err)
	}
	free()
	testkit.Eventually(t, soon, "the setting takes effect", func() error {
		r, err := m.do("CONFIG", "GET", "proto-max-bulk-len")
		return errors.Join(err, testkit.Check(string(r.Map()["proto-max-bulk-len"].Text) == "2097152", "got %v", r))
	})
}

// If a client disconnects during a CONFIG SET of cluster-wide settings, the command stops waiting,
// but the change still takes effect.
func TestSettingOutlivesItsClient(t *testing.T) {
	t.Parallel()
	m := single(t, "election-timeout", "1s") // lets CONFIG SET wait for up to 20 s
	c, other := m.dial(), m.dial()
	free := m.holdState()
	if err := c.Send("CONFIG", "SET", "proto-max-bulk-len", "2mb"); err != nil {
		t.Fatal(err)
	}
	list := func() string { return string(other.MustDo(t, "CLIENT", "LIST").Text) }
	testkit.Eventually(t, soon, "CONFIG SET waits", func() error {
		return testkit.Check(strings.Contains(list(), "cmd=config|set"), "%s", list())
	})
	addr := c.Addr()
	_ = c.Close()
	testkit.Eventually(t, m.cfg.CommitTimeout()*3/4, "CONFIG SET stops waiting", func() error {
		return testkit.Check(!strings.Contains(list(), addr), "%s", list())
	})
	free()
	testkit.Eventually(t, soon, "the setting takes effect", func() error {
		r := other.MustDo(t, "CONFIG", "GET", "proto-max-bulk-len")
		return testkit.Check(string(r.Map()["proto-max-bulk-len"].Text) == "2097152", "got %v", r)
	})
}

// A node listens on every bind address. Optional addresses may be unavailable.
func TestSeveralAddresses(t *testing.T) {
	t.Parallel()
	m := single(t, "bind", "127.0.0.1 127.0.0.2 -192.0.2.1", "protected-mode", "no")
	for _, port := range []int{m.cfg.Port, m.cfg.SentinelPort} {
		if _, err := doAt("127.0.0.2:"+itoa(port), "PING"); err != nil {
			t.Error(err)
		}
	}
	var d net.Dialer
	conn, err := d.DialContext(t.Context(), "tcp", "127.0.0.2:"+itoa(m.cfg.MetricsPort))
	if err != nil {
		t.Fatal(err)
	}
	_ = conn.Close()
	for _, bind := range []string{"192.0.2.1", "-192.0.2.1", "127.0.0.1 192.0.2.1"} {
		err := Run(t.Context(), conf(t, "n1", testkit.Ports(t), "bind", bind), m.logger(), "test")
		if err == nil || !strings.Contains(err.Error(), "data port: ") {
			t.Errorf("bind %s: got %v", bind, err)
		}
	}
}

// A node runs even without any client ports. On its own, it has a quorum.
func TestNodeWithoutPorts(t *testing.T) {
	t.Parallel()
	m := &member{tb: t, cfg: *conf(t, "n1", testkit.Ports(t), "port", "0", "sentinel-port", "0", "metrics-port", "0")}
	m.start()
	testkit.Eventually(t, soon, "the node is master", func() error { return m.node.status.VerifyMaster(t.Context()) })
	if i := (&Instance{node: m.node}); i.Alive(soon) != nil || i.AwaitsPeers(t.Context()) {
		t.Errorf("Alive() = %v, AwaitsPeers() = %t", i.Alive(soon), i.AwaitsPeers(t.Context()))
	}
	m.halt()
}

// A group's goroutines stop together, when the group is stopped or when one of them exits. All of
// their errors are returned.
func TestGroupStopsTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		g := newGroup(ctx, stop)
		first, second := errors.New("first"), errors.New("second")
		g.start("a", func(context.Context) error { return first })
		g.start("b", func(ctx context.Context) error { <-ctx.Done(); <-time.After(time.Second); return second })
		g.start("c", func(ctx context.Context) error { <-ctx.Done(); return nil })
		<-ctx.Done()
		err := g.wait()
		if !errors.Is(err, first) || !errors.Is(err, second) || err.Error() != "a: first\nb: second" {
			t.Errorf("got %v", err)
		}
	})
	synctest.Test(t, func(t *testing.T) {
		ended := 0
		g := newGroup(t.Context(), func() { ended++ })
		g.start("a", func(ctx context.Context) error { <-ctx.Done(); return nil })
		synctest.Wait()
		if ended > 0 {
			t.Error("the group stopped prematurely")
		}
		if err := g.wait(); err != nil || ended != 1 {
			t.Errorf("got %v after %d exits", err, ended)
		}
	})
}

// SAVE and BGSAVE take a snapshot and update INFO and LASTSAVE. They succeed even if nothing has
// changed.
func TestSnapshotsOnDemand(t *testing.T) {
	t.Parallel()
	m := single(t)
	c := m.dial()
	before := c.MustDo(t, "LASTSAVE").Int()
	c.MustDo(t, "SET", "k", "v")
	c.MustDo(t, "SAVE")
	i := m.info()
	if i["rdb_saves"] != "1" || i["rdb_last_bgsave_status"] != "ok" || i["rdb_changes_since_last_save"] != "0" {
		t.Errorf("after SAVE INFO reports %s saves, %s, %s changes", i["rdb_saves"], i["rdb_last_bgsave_status"], i["rdb_changes_since_last_save"])
	}
	if after := c.MustDo(t, "LASTSAVE").Int(); after < before {
		t.Errorf("LASTSAVE went from %d to %d", before, after)
	}
	c.MustDo(t, "SAVE")
	c.MustDo(t, "SET", "k", "w")
	if got := m.info()["rdb_changes_since_last_save"]; got != "1" {
		t.Errorf("INFO reports %s changes after one write", got)
	}
	c.MustDo(t, "BGSAVE")
	testkit.Eventually(t, soon, "BGSAVE completes", func() error {
		got := m.info()["rdb_saves"]
		return testkit.Check(got == "3", "%s saves", got)
	})
	if _, err := c.Do("SHUTDOWN", "ABORT"); err == nil || !strings.Contains(err.Error(), "No shutdown in progress") {
		t.Errorf("SHUTDOWN ABORT returned %v", err)
	}
	m.halt()
	m.start() // restores the snapshot and replays the subsequent log
	m.waitRole("master")
	if r, err := m.do("GET", "k"); err != nil || string(r.Text) != "w" {
		t.Errorf("GET returned %v, %v after a restart", r, err)
	}
}

// Like the other ports, the Raft port listens on all bind addresses, in whatever order they are
// listed. Optional addresses may be unavailable.
func TestRaftPortFollowsBind(t *testing.T) {
	t.Parallel()
	all := trio(t, nil, "bind", "-192.0.2.1 127.0.0.2 127.0.0.1", "protected-mode", "no")
	for _, host := range []string{"127.0.0.1", "127.0.0.2"} {
		var d net.Dialer
		conn, err := d.DialContext(t.Context(), "tcp", host+":"+itoa(all[0].cfg.RaftPort))
		if err != nil {
			t.Fatal(err)
		}
		_ = conn.Close()
	}
}
