package importer

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store"
)

// P1: the master of a standby can die during a promotion, when the other cluster refuses writes
// already. Then that one takes them again, and the next promotion succeeds. The Sentinel port leads
// to the other cluster, too, although it has a login of its own.
func TestOtherClustersAreOpenedAfterAPromotionThatHasFailed(t *testing.T) {
	t.Parallel()
	login := []string{"masterauth", "secret", "requirepass", "secret"}
	one := func() *testNode {
		return startNode(t, NodeOptions{Directives: login, Sentinel: true})
	}
	source, other := one(), one()
	app := testkit.MustDial(t, source.DataAddr().String())
	app.MustDo(t, "AUTH", "secret")
	app.MustDo(t, "SET", "k", "v")
	s := standby{other.importer}
	if err := s.Follow(t.Context(), []string{source.SentinelAddr().String()}, false); err != nil {
		t.Fatal(err)
	}
	follows := func() error {
		now := other.importer.cfg.Store.Import()
		return testkit.Check(now.Phase == store.ImportFollowing && len(now.Fence) == 0, "%+v", now)
	}
	testkit.Eventually(t, soon, "the standby follows", follows)

	pass, err := s.turn(t.Context()) // as a master that dies before it gives it back
	if err != nil {
		t.Fatal(err)
	}
	err = s.change(t.Context(), func(now *store.Import) error {
		now.Phase, now.Fence = store.ImportFenced, []fence{{Addr: source.DataAddr().String(), Cluster: now.Cluster}}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	app.MustDo(t, "STANDBY", "FENCE", s.here(), "AFTER", "0")
	if _, err := app.Do("SET", "k", "late"); err == nil || !strings.Contains(err.Error(), s.here()) {
		t.Errorf("a write behind the fence: %v", err)
	}
	pass()
	testkit.Eventually(t, soon, "the other cluster takes writes", func() error {
		_, err := app.Do("SET", "k", "after")
		return err
	})
	testkit.Eventually(t, soon, "the standby follows again", follows)
	if _, err := app.Do("STANDBY", "FENCE", s.here(), "AFTER", "1"); err == nil {
		t.Error("a late fence has closed the other cluster")
	}

	if err := s.Promote(t.Context(), adminapi.PromoteOptions{}); err != nil {
		t.Fatal(err)
	}
	here := testkit.MustDial(t, other.DataAddr().String())
	here.MustDo(t, "AUTH", "secret")
	if got := string(here.MustDo(t, "GETSET", "k", "here").Text); got != "after" {
		t.Errorf("k is %s after the promotion", got)
	}
	if _, err := app.Do("SET", "k", "there"); err == nil {
		t.Error("both clusters take writes")
	}
}

// P8: a cluster that has taken over tells the other one until that has heard. If that one has
// followed it and taken over again meanwhile, it must not be told any more: nobody would take
// writes.
func TestNobodyHearsOfAPromotionThatIsOver(t *testing.T) {
	t.Parallel()
	first, second := neighbour(t), neighbour(t)
	first.app.MustDo(t, "SET", "k", "v")
	second.follow(t, first)
	second.promote(t)
	first.follow(t, second)
	first.promote(t)
	s := second.standby
	if err := s.change(t.Context(), func(now *store.Import) error { now.Phase = store.ImportTakenOver; return nil }); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, soon, "it tells nobody any more", func() error {
		now := second.cfg.Store.Import()
		return testkit.Check(now.Phase == store.ImportDone, "%+v", now)
	})
	first.app.MustDo(t, "SET", "k", "w")
	if err := second.work(t.Context()); err != nil { // it did not stop to look for Sentinels there
		t.Errorf("a promotion that is over leaves work: %v", err)
	}
}

// dataCentre is a cluster of one node alongside others.
type dataCentre struct {
	standby
	addr string
	app  *testkit.Client
}

func neighbour(t *testing.T) *dataCentre {
	t.Helper()
	return neighbourBy(t, nil)
}

// neighbourBy is a neighbour with a clock of its own.
func neighbourBy(t *testing.T, c clock.Clock) *dataCentre {
	t.Helper()
	i := startNode(t, NodeOptions{Clock: c})
	addr := i.DataAddr().String()
	return &dataCentre{standby{i.importer}, addr, testkit.MustDial(t, addr)}
}

// follow makes the cluster the standby of another one.
func (d *dataCentre) follow(t *testing.T, other *dataCentre) {
	t.Helper()
	if err := d.Follow(t.Context(), []string{other.addr}, false); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, soon, "it follows", func() error {
		now := d.cfg.Store.Import()
		return testkit.Check(now.Phase == store.ImportFollowing && now.CompleteUntil != 0, "%+v", now)
	})
}

// agrees is what an operator says who gives up what the other cluster has accepted and this one
// lacks.
func (d *dataCentre) agrees() adminapi.PromoteOptions {
	return adminapi.PromoteOptions{Since: d.cfg.Store.Import().CompleteUntil}
}

// isAbout reports whether an instant of one cluster, ms, is one of another cluster of this machine.
func isAbout(at, other int64) bool { return at-other < 1000 && other-at < soon.Milliseconds() }

// leave makes the cluster follow nobody, and tell nobody of a promotion, until it is sent back to
// the other one.
func (d *dataCentre) leave(t *testing.T) {
	t.Helper()
	d.alter(t, func(now *store.Import) { now.Sentinel = []string{testkit.Loopback(testkit.Ports(t))} })
	d.disconnect()
}

func (d *dataCentre) promote(t *testing.T) {
	t.Helper()
	if err := d.Promote(t.Context(), adminapi.PromoteOptions{}); err != nil {
		t.Fatal(err)
	}
}

// forcePromote makes the cluster take over from one that does not answer.
func (d *dataCentre) forcePromote(t *testing.T) {
	t.Helper()
	if err := d.alone(t.Context(), errSilent, d.agrees()); err != nil {
		t.Fatal(err)
	}
}

// alter changes the record of the standby.
func (d *dataCentre) alter(t *testing.T, fn func(now *store.Import)) {
	t.Helper()
	if err := d.change(t.Context(), func(now *store.Import) error { fn(now); return nil }); err != nil {
		t.Fatal(err)
	}
}

// refuses checks that the cluster refuses a write, and says where the sessions are.
func (d *dataCentre) refuses(t *testing.T, where string) {
	t.Helper()
	if _, err := d.app.Do("SET", "other", "v"); err == nil || !strings.Contains(err.Error(), where) {
		t.Errorf("a write gets %v, want that the sessions are at %s", err, where)
	}
}

// P8: a cluster that has taken over, and dies before it knows that the other one has heard, tells
// it again when it returns. If that one had taken over by then, nobody would take writes. So it
// does not follow before.
func TestClustersAreFollowedWhenTheyTellNobody(t *testing.T) {
	t.Parallel()
	first, second := neighbour(t), neighbour(t)
	second.follow(t, first)
	second.promote(t)
	nodes := second.cfg.Store.Import().Sentinel
	second.alter(t, func(now *store.Import) {
		now.Phase, now.Sentinel = store.ImportTakenOver, []string{testkit.Loopback(testkit.Ports(t))}
	})
	soon, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := first.Follow(soon, []string{second.addr}, false); err == nil {
		t.Error("it follows a cluster that would fence it later")
	}
	first.refuses(t, second.addr)
	second.alter(t, func(now *store.Import) { now.Sentinel = nodes })
	first.follow(t, second)
	if now := second.cfg.Store.Import(); now.Phase != store.ImportDone {
		t.Errorf("the other cluster still tells of its promotion: %+v", now)
	}
}

// P1: applications that still write to a cluster which has stopped to follow must not lose that. It
// keeps its keys, can follow again, and takes writes when an operator says so.
func TestStoppedStandbysTakeNoWrites(t *testing.T) {
	t.Parallel()
	first, second := neighbour(t), neighbour(t)
	first.app.MustDo(t, "SET", "k", "v")
	for range 2 {
		second.follow(t, first)
		if said := second.app.MustDo(t, "STANDBY", "STOP").String(); said != "+OK" {
			t.Errorf("it says %s", said)
		}
		second.refuses(t, first.addr)
	}
	second.app.MustDo(t, "STANDBY", "UNFENCE")
	if got := string(second.app.MustDo(t, "GETSET", "k", "w").Text); got != "v" {
		t.Errorf("k is %q", got)
	}
}

// P1, P8: the cluster that has the sessions is lost. The fenced one takes over if an operator
// agrees to what may be missing, and the other one refuses writes when it returns.
func TestFencedClustersTakeOverAgain(t *testing.T) {
	t.Parallel()
	first, second := neighbour(t), neighbour(t)
	first.app.MustDo(t, "SET", "k", "v")
	second.follow(t, first)
	second.promote(t)
	fence := first.cfg.Store.Fence()
	if err := first.Promote(t.Context(), adminapi.PromoteOptions{Since: fence.CompleteUntil}); err == nil || !strings.Contains(err.Error(), "answers") {
		t.Errorf("it takes over from a cluster that answers: %v", err)
	}
	gone := *fence
	gone.Addrs = testkit.Loopback(testkit.Ports(t))
	if err := first.submit(t.Context(), command.FenceSet(fence.Number, &gone)); err != nil {
		t.Fatal(err)
	}
	if err := first.Promote(t.Context(), adminapi.PromoteOptions{}); err == nil || !strings.HasPrefix(err.Error(), "NOSOURCE ") {
		t.Errorf("it takes over without consent: %v", err)
	}
	first.refuses(t, gone.Addrs)
	if err := first.Promote(t.Context(), adminapi.PromoteOptions{Since: first.cfg.Store.Fence().CompleteUntil}); err != nil {
		t.Fatal(err)
	}
	first.app.MustDo(t, "SET", "k", "w")
	first.alter(t, func(now *store.Import) { now.Sentinel = []string{second.addr} }) // it returns
	testkit.Eventually(t, soon, "the other cluster hears of it", func() error {
		now := first.cfg.Store.Import()
		return testkit.Check(now.Phase == store.ImportDone, "%+v", now)
	})
	second.refuses(t, first.addr)
	if f := second.cfg.Store.Fence(); !f.Forked || !isAbout(f.CompleteUntil, first.cfg.Store.Import().CompleteUntil) {
		t.Errorf("the other cluster has the fence %+v", f)
	}
}

// P1, P8: an operator has fenced a cluster, with an address of its standby that the nodes there do
// not know. It can take over nevertheless.
func TestFencesMayHaveOtherAddressesOfACluster(t *testing.T) {
	t.Parallel()
	first, second := neighbour(t), neighbour(t)
	second.follow(t, first)
	_, port, _ := strings.Cut(second.addr, ":")
	first.app.MustDo(t, "STANDBY", "FENCE", "localhost:"+port, "FORKED")
	second.promote(t)
	second.app.MustDo(t, "SET", "k", "v")
	first.refuses(t, second.addr)
}

// P1: the directories of the source were emptied, and a new cluster runs there. The standby has the
// only copy of the sessions. It keeps that, and can take over.
func TestStandbysDoNotFollowAnEmptiedCluster(t *testing.T) {
	t.Parallel()
	first, second := neighbour(t), neighbour(t)
	first.app.MustDo(t, "SET", "k", "v")
	second.follow(t, first)
	emptied := neighbour(t)
	second.alter(t, func(now *store.Import) { now.Source, now.Sentinel = emptied.addr, []string{emptied.addr} })
	second.disconnect()
	testkit.Eventually(t, soon, "it says why it does not follow", func() error {
		said := second.app.MustDo(t, "STANDBY", "STATUS").String()
		return testkit.Check(strings.Contains(said, errReplaced.Error()), "%s", said)
	})
	short, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	_, err := second.awaitSource(short)
	if !errors.Is(err, errSilent) {
		t.Errorf("a promotion meets %v", err)
	}
	if err := second.alone(t.Context(), err, second.agrees()); err != nil {
		t.Fatal(err)
	}
	if got := string(second.app.MustDo(t, "GETSET", "k", "w").Text); got != "v" {
		t.Errorf("k is %q", got)
	}
	emptied.app.MustDo(t, "SET", "other", "v")
}

// P1: a standby that finds another node as the master cannot go on where it was. It gets what has
// changed since, and learns which keys are gone. If the rest does not fit together it copies all
// keys.
func TestStandbysCopyWhatHasChanged(t *testing.T) {
	t.Parallel()
	first, second := neighbour(t), neighbour(t)
	for i := range 100 {
		first.app.MustDo(t, "SET", "k"+strconv.Itoa(i), "v")
	}
	second.follow(t, first)
	for _, c := range []struct {
		name   string
		copied int64
		before func()
	}{
		{"one key has changed", 1, func() {}},
		{"a key is missing", 99, func() {
			del := command.Effect{Args: [][]byte{[]byte("DEL"), []byte("k7")}}
			if err := second.change(t.Context(), func(*store.Import) error { return nil }, del); err != nil {
				t.Fatal(err)
			}
		}},
	} {
		testkit.Eventually(t, soon, "the standby knows what it has", func() error {
			now := second.cfg.Store.Import()
			return testkit.Check(now.Phase == store.ImportFollowing && now.Standby.Mark != "", "%+v", now)
		})
		c.before()
		nodes := second.cfg.Store.Import().Sentinel
		second.alter(t, func(now *store.Import) {
			now.ReplicationID, now.Sentinel = "that of another node", []string{testkit.Loopback(testkit.Ports(t))}
		})
		second.disconnect()
		first.app.MustDo(t, "SET", "k1", c.name)
		first.app.MustDo(t, "DEL", "k2")
		second.alter(t, func(now *store.Import) { now.Sentinel = nodes })
		testkit.Eventually(t, soon, c.name, func() error {
			now, keys := second.cfg.Store.Import(), second.app.MustDo(t, "DBSIZE").Int()
			k1 := string(second.app.MustDo(t, "GET", "k1").Text)
			return testkit.Check(now.Phase == store.ImportFollowing && now.Keys == c.copied && keys == 99 && k1 == c.name, "%d keys, k1 is %q: %+v", keys, k1, now)
		})
	}

	second.promote(t)
	second.app.MustDo(t, "SET", "k1", "there")
	second.app.MustDo(t, "DEL", "k3")
	first.follow(t, second)
	if now, keys := first.cfg.Store.Import(), first.app.MustDo(t, "DBSIZE").Int(); now.Keys != 1 || keys != 98 {
		t.Errorf("the way back has copied %d keys, and there are %d", now.Keys, keys)
	}
}

// Whenever clients cannot write to a cluster, its status says so, and whom it follows.
func TestStatusSaysThatNobodyCanWrite(t *testing.T) {
	t.Parallel()
	for phase := store.ImportCopying; phase <= store.ImportAborted; phase++ {
		for way := store.ImportStream; way <= store.ImportStandby; way++ {
			for _, fence := range []*store.Fence{nil, {}, {Addrs: "b:1"}} {
				now := &store.Import{Phase: phase, Mode: way, Source: "a:1", CompleteUntil: int64(phase) - 1}
				c := status.Cluster{ID: "c", Quorum: true, Master: "n1", Nodes: []status.Node{{ID: "n1", Votes: true, Responding: true, Ready: true}}}
				c.Standby = partOf(now, fence, 1000)
				said := c.Judge().Advice
				says := strings.Contains(said, "is read-only") || strings.HasPrefix(said, "WRITES REJECTED")
				if barred := command.CheckWritable(now, fence) != nil; barred != says {
					t.Errorf("phase %d, way %d, fence %v: clients cannot write: %v, and it says %q", phase, way, fence, barred, said)
				}
			}
		}
	}
}
