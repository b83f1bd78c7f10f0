package importer

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store"
)

// P8: a promotion has failed, and its source is gone since. The standby follows another cluster
// then, and takes over from that one at once. If the first source returns, it takes writes again.
func TestPromotionsDoNotWaitForAClusterThatIsGone(t *testing.T) {
	t.Parallel()
	gone, first, second := neighbour(t), neighbour(t), neighbour(t)
	second.follow(t, gone)
	second.leave(t)
	left := fence{Addr: testkit.Loopback(testkit.Ports(t)), Cluster: gone.cfg.Cluster.ID()}
	second.alter(t, func(now *store.Import) { now.Fence = []fence{left} })
	gone.app.MustDo(t, "STANDBY", "FENCE", second.addr, "CLUSTER", second.cfg.Cluster.ID(), "AFTER", "0")
	if _, err := second.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	second.follow(t, first)
	second.promote(t)
	second.app.MustDo(t, "SET", "k", "v")
	if said := second.app.MustDo(t, "STANDBY", "STATUS").String(); !strings.Contains(said, "at "+left.Addr+", send STANDBY UNFENCE") {
		t.Errorf("the status does not say what to do about the first source: %s", said)
	}
	gone.refuses(t, second.addr)
	left.Addr = gone.addr
	second.alter(t, func(now *store.Import) { now.Fence = []fence{left} })
	testkit.Eventually(t, soon, "the first source takes writes", func() error {
		_, err := gone.app.Do("SET", "k", "own")
		return err
	})
	first.refuses(t, second.addr)
}

// P1: the clocks of the second data centre are an hour ahead. All sessions that end within an hour
// would be lost by a promotion, so it needs the consent of the operator. The fence of the source is
// about an instant of its own time.
func TestClocksOfDataCentresMayDiffer(t *testing.T) {
	t.Parallel()
	first, second := neighbour(t), neighbourBy(t, hourAhead{})
	first.app.MustDo(t, "SET", "k", "v", "EX", "7200")
	second.follow(t, first)
	for _, err := range []error{
		second.Promote(t.Context(), adminapi.PromoteOptions{}),
		second.alone(t.Context(), errSilent, second.agrees()),
	} {
		if err == nil || !strings.Contains(err.Error(), "ahead of that in the other cluster") {
			t.Errorf("a promotion meets %v", err)
		}
	}
	first.app.MustDo(t, "SET", "k", "w", "KEEPTTL")
	second.leave(t)
	cut := first.cfg.Log.Now()
	say := second.agrees()
	say.Early = true
	if err := second.alone(t.Context(), errSilent, say); err != nil {
		t.Fatal(err)
	}
	second.alter(t, func(now *store.Import) { now.Sentinel = []string{first.addr} })
	second.told(t)
	if f := first.cfg.Store.Fence(); !f.Forked || f.CompleteUntil == 0 || f.CompleteUntil > cut {
		t.Errorf("the connection ended at %d, and the fence of the source is %+v", cut, f)
	}
}

// hourAhead is a wall clock that is wrong.
type hourAhead struct{ clock.System }

func (c hourAhead) WallMilli() int64 { return c.System.WallMilli() + time.Hour.Milliseconds() }

// P1: the source was recovered from the files of one node, which may lack acknowledged writes that
// the standby has. It keeps these, and can take over with them.
func TestStandbysDoNotFollowARecoveredCluster(t *testing.T) {
	t.Parallel()
	first, second := neighbour(t), neighbour(t)
	first.app.MustDo(t, "SET", "k", "v")
	second.follow(t, first)
	testkit.Eventually(t, soon, "it says why it does not follow", func() error {
		second.alter(t, func(now *store.Import) { now.Standby.Mark = "before-7" })
		second.disconnect()
		said := second.app.MustDo(t, "STANDBY", "STATUS").String()
		return testkit.Check(strings.Contains(said, errRecovered.Error()), "%s", said)
	})
	short, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if err := second.byPlan(short, adminapi.PromoteOptions{}); !errors.Is(err, errSilent) {
		t.Errorf("a promotion by plan: %v", err)
	}
	if _, err := second.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	second.follow(t, first) // the operator gives them up
}

// P1: two operators promote a standby at the same time. One of them hears that it is done.
func TestOneOfTwoPromotionsTakesOver(t *testing.T) {
	t.Parallel()
	first, second := neighbour(t), neighbour(t)
	second.follow(t, first)
	var errs [2]error
	var both sync.WaitGroup
	for i := range errs {
		both.Go(func() { errs[i] = second.Promote(t.Context(), adminapi.PromoteOptions{}) })
	}
	both.Wait()
	if errs[0] == nil == (errs[1] == nil) || !errors.Is(errors.Join(errs[:]...), errPromoted) {
		t.Errorf("they hear %v", errs)
	}
	second.app.MustDo(t, "SET", "k", "v")
	first.refuses(t, second.addr)
}

// P1, P8: the first cluster is gone for hours, and the second one has taken over. Then the sessions
// move on to a third one, which knows nothing of the first. When that returns with its old clients,
// it refuses their writes nevertheless.
func TestClustersHearOfPromotionsHoursLater(t *testing.T) {
	t.Parallel()
	first, second, third := neighbour(t), neighbour(t), neighbour(t)
	second.follow(t, first)
	second.leave(t)
	second.forcePromote(t)
	third.follow(t, second)
	third.forcePromote(t)
	third.date(t.Context(), second.addr) // it still follows, and must not change what the promotion has noted
	if moves := third.cfg.Store.Import().Standby.Moves; moves != 2 {
		t.Errorf("the sessions have moved %d times, want 2", moves)
	}
	third.alter(t, func(now *store.Import) { now.Standby.Unfenced = nil }) // it tells the second one, and that tells the first
	third.disconnect()
	third.told(t)
	if err := second.Follow(t.Context(), []string{third.addr}, true); err == nil || !strings.Contains(err.Error(), "STANDBY STOP") {
		t.Errorf("it follows the third cluster, and forgets the first: %v", err)
	}
	second.alter(t, func(now *store.Import) { now.Sentinel = []string{first.addr} })
	second.told(t)
	first.refuses(t, third.addr)
}

// P1, P8: the second cluster has taken over from the first one, and is lost before that hears of
// it. The third one has followed the second, and takes over. It tells the first cluster although
// the second one never returns.
func TestStandbysTellTheSourceOfALostSource(t *testing.T) {
	t.Parallel()
	first, second, third := neighbour(t), neighbour(t), neighbour(t)
	second.follow(t, first)
	second.leave(t)
	second.forcePromote(t)
	unreached := second.cfg.Store.Import().Sentinel
	third.follow(t, second)
	third.leave(t)
	third.forcePromote(t)
	third.alter(t, func(now *store.Import) {
		now.Standby.Unfenced = parseUnfenced(strings.ReplaceAll(formatUnfenced(now.Standby.Unfenced), strings.Join(unreached, ","), first.addr), 0)
	}) // it returns
	testkit.Eventually(t, soon, "the first cluster has heard", func() error {
		now := third.cfg.Store.Import()
		return testkit.Check(len(now.Standby.Unfenced) == 0, "%+v", now)
	})
	first.refuses(t, third.addr)
	if now := third.cfg.Store.Import(); now.Phase != store.ImportTakenOver {
		t.Errorf("it does not tell the second cluster any more: %+v", now)
	}
}

// P1, P8: the second cluster has taken over from the first one, which is still gone. The sessions
// can move on by plan, and back. The cluster that has them tells the first one when it returns.
func TestSessionsMoveWhileAClusterIsGone(t *testing.T) {
	t.Parallel()
	first, second, third := neighbour(t), neighbour(t), neighbour(t)
	second.follow(t, first)
	second.leave(t)
	second.forcePromote(t)
	unreached := second.cfg.Store.Import().Sentinel
	third.follow(t, second)
	for _, move := range [][2]*dataCentre{{second, third}, {third, second}} {
		move[1].promote(t)
		move[1].app.MustDo(t, "SET", "k", "v")
		move[0].refuses(t, move[1].addr)
		move[0].follow(t, move[1])
	}
	second.alter(t, func(now *store.Import) {
		now.Standby.Unfenced = parseUnfenced(strings.ReplaceAll(formatUnfenced(now.Standby.Unfenced), strings.Join(unreached, ","), first.addr), 0)
	}) // it returns
	second.told(t)
	first.refuses(t, second.addr)

	// Then the second one is lost, and the first takes over again. The third may hear of it late,
	// and tells what was before.
	before := unfencedCluster{ID: first.cfg.Cluster.ID(), Nodes: []string{first.addr}, Since: second.cfg.Store.Import().CompleteUntil}
	fence := &store.Fence{Addrs: second.addr, Cluster: second.cfg.Cluster.ID(), Moves: second.cfg.Store.Import().Standby.Moves}
	first.lose(t)
	if err := first.Promote(t.Context(), adminapi.PromoteOptions{Since: first.cfg.Store.Fence().CompleteUntil}); err != nil {
		t.Fatal(err)
	}
	if err := third.passOn(t.Context(), before, fence); err != nil {
		t.Error(err)
	}
	first.app.MustDo(t, "SET", "k", "last")
}

// P8: nothing answers at the addresses of a data centre that is lost, not even with a refusal. All
// are asked at once, so an operator who promotes the standby hears of it after seconds.
func TestAddressesOfADataCentreAreAskedAtOnce(t *testing.T) {
	t.Parallel()
	asks := neighbour(t)
	testkit.Retry(t, 5, func(t testing.TB) { // a slow machine needs longer than findTimeout
		const nodes = 3
		var asked sync.WaitGroup
		asked.Add(nodes)
		addrs := make([]string, nodes)
		for i := range addrs {
			l := listenTCP(t)
			t.Cleanup(func() { _ = l.Close() })
			addrs[i] = l.Addr().String()
			go func() {
				c, err := l.Accept()
				if err != nil {
					return
				}
				defer c.Close()
				asked.Done()
				asked.Wait() // nobody answers before all were asked
				_, _ = io.WriteString(c, "-ERR together\r\n")
				_, _ = io.Copy(io.Discard, c)
			}()
		}
		if _, err := asks.find(t.Context(), addrs, ""); strings.Count(err.Error(), "together") != nodes {
			t.Errorf("not all were asked at once: %v", err)
		}
	})
}
