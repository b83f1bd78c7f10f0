package importer

import (
	"errors"
	"net"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store"
)

// P1: a Redis can die at the moment at which the cluster has taken over from it. Its Sentinels must
// hear of the cluster nevertheless, or they would lead applications to an old replica that takes
// writes.
func TestSentinelsOfADeadRedisLeadToTheCluster(t *testing.T) {
	t.Parallel()
	const name = "shop"
	old := testkit.StartRedis(t)
	sentinel := testkit.StartSentinel(t, old, name)
	i := startNode(t, NodeOptions{Sentinel: true})
	old.Kill9()
	taken := &store.Import{Phase: store.ImportTakenOver, Source: old.Addr(), Sentinel: []string{sentinel.Addr()}, Name: name}
	// A former master has died before the Sentinel forgot the old servers.
	m := i.importer
	self, _ := m.cfg.Cluster.Self()
	c, err := m.sentinelAt(sentinel.Addr()).Connect(t.Context())
	if err == nil {
		err = m.leadHere(t.Context(), c, sentinel.Addr(), name, &self)
		_ = c.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := i.importer.release(t.Context(), taken); err == nil {
		t.Error("a dead Redis was released")
	}
	asks := testkit.MustDial(t, sentinel.Addr())
	if known := asks.MustDo(t, "SENTINEL", "REPLICAS", name).String(); strings.Contains(known, strconv.Itoa(old.Port)) {
		t.Errorf("the Sentinel takes the old Redis for a replica: %s", known)
	}
	at := asks.MustDo(t, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", name).Elems
	if got := net.JoinHostPort(string(at[0].Text), string(at[1].Text)); got != i.DataAddr().String() {
		t.Errorf("the Sentinel names %s, want the cluster at %s", got, i.DataAddr())
	}
}

// P8: the entry with which the cluster takes over can have an unknown outcome, and be applied. Then
// the old servers are released at once, although their stream goes on.
func TestATakeoverInDoubtIsEnded(t *testing.T) {
	t.Parallel()
	old, i := testkit.StartRedis(t), newImporting(t)
	i.here.MustDo(t, "IMPORT", "START", old.Addr())
	i.wait("following")
	m := i.importer
	if err := m.change(t.Context(), func(now *store.Import) error { now.Phase = store.ImportTakenOver; return nil }); err != nil {
		t.Fatal(err)
	}
	if err := m.endCutover(t.Context(), errors.New("in doubt")); err != nil {
		t.Error(err)
	}
	i.wait("done")
}

// The cluster has taken over from a Redis that never returns. An operator can have it forget that,
// and begin something else, such as another import, or to follow another cluster.
func TestARedisThatNeverReturnsIsForgotten(t *testing.T) {
	t.Parallel()
	i, gone := newImporting(t), testkit.Loopback(testkit.Ports(t))
	err := i.importer.replace(t.Context(), func(*store.Import) (*store.Import, error) {
		return &store.Import{Phase: store.ImportTakenOver, Source: gone, Fence: []fence{{Addr: gone, Replicas: "0", Lag: "10"}}}, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	i.wait("taken over")
	if said := i.here.MustDo(t, "IMPORT", "ABORT").String(); !strings.Contains(said, gone) {
		t.Errorf("it does not say which Redis must not return: %s", said)
	}
	i.wait("done")
	i.here.MustDo(t, "SET", "k", "v")
}

// P1: a Redis may begin to send all keys again while a cut-over is prepared. If that began
// nevertheless and failed, the import would go on as if all keys were here.
func TestACutoverNeedsAllKeys(t *testing.T) {
	for phase := store.ImportCopying; phase <= store.ImportAborted; phase++ {
		now := store.Import{Phase: phase}
		if err := beginCutover(&now, nil); (err == nil) != (phase == store.ImportFollowing) || err != nil && now.Phase != phase {
			t.Errorf("phase %d: %v", phase, err)
		}
	}
}

// A cut-over closes the clients of the old Redis, and so does the node that finds the cluster taken
// over. They must not close each other's connections: applications would wait for another attempt.
func TestOldClientsAreClosedOnce(t *testing.T) {
	old, i := testkit.StartRedis(t), newImporting(t)
	i.here.MustDo(t, "IMPORT", "START", old.Addr())
	i.wait("following")
	m := i.importer
	if err := m.change(t.Context(), func(now *store.Import) error {
		now.Phase, now.Fence = store.ImportTakenOver, []fence{{Addr: old.Addr(), Replicas: "0", Lag: "10"}}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			if err := m.release(t.Context(), m.cfg.Store.Import()); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	i.wait("done")
}

// P8: nobody can write during the last pass over the keys of a Redis. If that stands still, it is
// given up.
func TestALastPassThatStandsStillIsGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Importer
		go func() {
			for range 10 {
				<-time.After(standstill / 2)
				m.keysScanned.Add(1)
			}
		}()
		began := time.Now()
		if err := m.await(make(lastPass)); err == nil || time.Since(began) < 5*standstill {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

// P1: an operator gives another Redis the part of the master while the cluster follows.
// Applications write there now, so the cluster follows that one. It never follows itself, as on the
// way back.
func TestTheNextMasterIsFollowed(t *testing.T) {
	t.Parallel()
	old := testkit.StartRedis(t)
	next := testkit.StartReplica(t, old)
	i, first, second := newImporting(t), testkit.MustDial(t, old.Addr()), testkit.MustDial(t, next.Addr())
	first.MustDo(t, "SET", "k", "1")
	i.here.MustDo(t, "IMPORT", "START", old.Addr())
	i.wait("following")
	second.MustDo(t, "REPLICAOF", "NO", "ONE")
	first.MustDo(t, "REPLICAOF", "127.0.0.1", strconv.Itoa(next.Port))
	second.MustDo(t, "SET", "k", "2")
	status := func(what, field, want string) {
		t.Helper()
		testkit.Eventually(t, soon, what, func() error {
			now := i.here.MustDo(t, "IMPORT", "STATUS").Map()
			return testkit.Check(strings.Contains(string(now[field].Text), want), "%v", now)
		})
	}
	status("the next master is followed", "redis", next.Addr())
	testkit.Eventually(t, soon, "its writes are here", func() error {
		got := i.here.MustDo(t, "GET", "k").String()
		return testkit.Check(got == `$"2"`, "%s", got)
	})
	host, port, _ := net.SplitHostPort(i.DataAddr().String())
	second.MustDo(t, "REPLICAOF", host, port)
	status("a Redis that follows the cluster is not followed", "trouble", "IMPORT ABORT")
}
