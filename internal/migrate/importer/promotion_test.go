package importer

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store"
)

// P1: the promotion of a standby fails, and the source is fenced for a third cluster before that
// was taken back. Then the source goes on to refuse writes, and the standby cannot take over: its
// keys are old.
func TestAFailedPromotionLeavesTheFenceOfAnother(t *testing.T) {
	t.Parallel()
	const third = "192.0.2.1:6379"
	var addr [2]string
	var failed *Importer
	for i := range addr {
		at := startNode(t, NodeOptions{})
		addr[i], failed = at.DataAddr().String(), at.importer
	}
	source := testkit.MustDial(t, addr[0])
	const members = 12_000 // are copied in parts
	many := []string{"SADD", "many"}
	for i := range members {
		many = append(many, fmt.Sprint(i))
	}
	source.MustDo(t, many...)
	here := testkit.MustDial(t, addr[1])
	here.MustDo(t, "STANDBY", "START", addr[0])
	testkit.Eventually(t, soon, "the standby follows", func() error {
		now := string(here.MustDo(t, "STANDBY", "STATUS").Map()["phase"].Text)
		return testkit.Check(now == "following", "%s", now)
	})
	if keys, n := here.MustDo(t, "DBSIZE").Int(), here.MustDo(t, "SCARD", "many").Int(); keys != 1 || n != members {
		t.Errorf("the standby has %d keys, and %d members", keys, n)
	}
	pass, err := failed.turn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	err = failed.change(t.Context(), func(now *store.Import) error {
		now.Phase, now.Fence = store.ImportFenced, []fence{{Addr: addr[0], Cluster: now.Cluster}}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	source.MustDo(t, "STANDBY", "FENCE", third, "FORKED")
	pass()
	testkit.Eventually(t, soon, "the failed promotion is over", func() error {
		now := failed.cfg.Store.Import()
		return testkit.Check(!isOpen(now), "%+v", now)
	})
	for i, args := range [][]string{{"SET", "k", "v"}, {"STANDBY", "PROMOTE", "SINCE", "2026-01-01T00:00:00Z"}} {
		if _, err := testkit.MustDial(t, addr[i]).Do(args...); err == nil || !strings.Contains(err.Error(), third) {
			t.Errorf("%s: got %v, want that the sessions are at %s", args[0], err, third)
		}
	}
}

// lose has the cluster believe that the other one is at addresses where nobody answers.
func (d *dataCentre) lose(t *testing.T) {
	t.Helper()
	f := *d.cfg.Store.Fence()
	f.Addrs = testkit.Loopback(testkit.Ports(t))
	f.Forked = true
	if err := d.submit(t.Context(), command.FenceSet(f.Number, &f)); err != nil {
		t.Fatal(err)
	}
}

// told waits until the cluster need not tell of its promotion any more.
func (d *dataCentre) told(t *testing.T) {
	t.Helper()
	testkit.Eventually(t, soon, "the other cluster has heard", func() error {
		now, trouble := d.cfg.Store.Import(), d.trouble.Load()
		if trouble == nil {
			trouble = new(string)
		}
		return testkit.Check(now.Phase == store.ImportDone, "%+v: %s", now, *trouble)
	})
}

// P1, P8: a cluster takes over, and dies before it knows that the other one has heard. That one
// takes over again. When the first of them returns, both tell each other. Only the one that was the
// last goes on.
func TestTheLastPromotionStands(t *testing.T) {
	t.Parallel()
	first, second := neighbour(t), neighbour(t)
	second.follow(t, first)
	second.promote(t)
	second.told(t)
	second.alter(t, func(now *store.Import) {
		now.Phase, now.Standby.Forked, now.Sentinel = store.ImportTakenOver, true, []string{testkit.Loopback(testkit.Ports(t))}
	})
	first.lose(t)
	if err := first.Promote(t.Context(), adminapi.PromoteOptions{Since: first.cfg.Store.Fence().CompleteUntil}); err != nil {
		t.Fatal(err)
	}
	before := store.Import{Mode: store.ImportStandby, Phase: store.ImportTakenOver, Standby: store.StandbyState{Moves: 1}} // a cluster that has heard of that need not know this
	if err := first.tell(t.Context(), &before); !errors.Is(err, errImportEnded) || first.cfg.Store.Import().Phase != store.ImportTakenOver {
		t.Errorf("everybody seems to have heard of the second promotion: %v", err)
	}
	first.app.MustDo(t, "SET", "k", "first")
	second.alter(t, func(now *store.Import) { now.Sentinel = []string{first.addr} })
	second.told(t)
	second.refuses(t, first.addr) // although the first one does not reach it
	first.alter(t, func(now *store.Import) { now.Sentinel = []string{second.addr} })
	first.told(t)
	first.app.MustDo(t, "SET", "k", "last")
}

// P1: the fence of a cluster says until when its keys are complete. That does not change if it
// hears of the promotion once more. If it has taken writes since, these are not given up without a
// word.
func TestFencesKnowWhatIsBehindThem(t *testing.T) {
	t.Parallel()
	first, second := neighbour(t), neighbour(t)
	second.follow(t, first)
	second.promote(t)
	second.told(t)
	before := *first.cfg.Store.Fence()
	if before.Forked || before.Mark == "" {
		t.Errorf("after a promotion by plan the fence is %+v", before)
	}
	again := func(now *store.Import) { now.Phase = store.ImportTakenOver }
	second.alter(t, again)
	second.told(t)
	if now := *first.cfg.Store.Fence(); now != before {
		t.Errorf("the fence was %+v, and is %+v", before, now)
	}
	first.app.MustDo(t, "STANDBY", "UNFENCE")
	first.app.MustDo(t, "SET", "own", "v")
	second.alter(t, again)
	second.told(t)
	if now := first.cfg.Store.Fence(); !now.Forked || !isAbout(now.CompleteUntil, second.cfg.Store.Import().CompleteUntil) {
		t.Errorf("the fence of a cluster with writes of its own is %+v", now)
	}
	if err := first.Follow(t.Context(), []string{second.addr}, false); !errors.Is(err, resp.ErrStandbyDiverged) {
		t.Errorf("it gives up its own writes: %v", err)
	}
}

// P1: the source of a standby becomes a standby itself. It may be far behind the cluster that has
// the sessions, so nobody may follow it. That cluster does not follow it either, even without keys:
// nobody would take writes.
func TestStandbysAreNotFollowed(t *testing.T) {
	t.Parallel()
	first, second, third := neighbour(t), neighbour(t), neighbour(t)
	second.follow(t, first)
	third.follow(t, first)
	third.promote(t)
	third.told(t)
	if err := third.Follow(t.Context(), []string{first.addr}, false); err == nil {
		t.Error("the cluster that has the sessions follows a fenced one")
	}
	first.follow(t, third)
	if _, _, err := second.whereabouts(t.Context(), second.cfg.Store.Import()); err == nil || !strings.Contains(err.Error(), third.addr) {
		t.Errorf("got %v, want that the sessions are at %s", err, third.addr)
	}
}
