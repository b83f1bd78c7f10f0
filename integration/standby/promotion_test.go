package standby_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// fill creates the keys k0 to k99.
func (s *site) fill() {
	s.t.Helper()
	line := []string{"MSET"}
	for i := range 100 {
		line = append(line, "k"+strconv.Itoa(i), "v")
	}
	s.do(strings.Join(line, " "))
}

// P1: a planned promotion keeps all keys and their expire times, and failback copies only the keys
// that have changed since.
func TestFailbackCopiesOnlyChanges(t *testing.T) {
	t.Parallel()
	a, b := startSite(t, 1), startSite(t, 1)
	a.fill()
	b.operate("standby start --from " + a.Nodes[0].SentinelAddr())
	b.waitField("phase", "following")
	b.expect("SET k v", "standby of the cluster at "+a.addr)
	a.waitVerdict("The standby at 127.0.0.1 is ")
	b.waitVerdict("read-only: it replicates from the cluster at " + a.addr)

	a.do("SET k0 last PXAT 4000000000000")
	b.operate(promote)
	a.expect("SET k v", "its peer is at "+b.addr)
	a.refuse(forcePromote, "running and serving clients")
	b.expect("GET k0", "last")
	b.expect("PEXPIRETIME k0", ":4000000000000")
	b.do("SET k1 changed")
	b.do("DEL k2")

	a.follow(b)
	if copied := a.field("keys-copied"); copied != "1" {
		t.Errorf("failback copied %s keys, want 1", copied)
	}
	a.operate(promote)
	b.expectFenced()
	a.expect("GETSET k1 v", "changed")
	a.expect("DBSIZE", ":99")
}

// P1: replication and promotion keep working when either cluster loses its master, and a new
// master of the primary sends only the changed keys.
func TestStandbySurvivesFailovers(t *testing.T) {
	t.Parallel()
	a, b := startSite(t, 3), startSite(t, 3)
	a.fill()
	b.follow(a)
	b.waitCurrent()

	a.inbound.cut()
	a.master().Kill9()
	a.do("SET k1 changed")
	a.do("DEL k2")
	a.inbound.heal()
	b.waitReply("MGET k1 k2", `*[$"changed" $null]`)
	b.waitCurrent()
	if copied := b.field("keys-copied"); copied != "1" {
		t.Errorf("the standby copied %s keys from the new master, want 1", copied)
	}

	b.master().Kill9()
	a.do("SET k3 changed")
	b.operate(promote)
	a.expect("SET k v", "this cluster is fenced")
	b.expect("GET k3", "changed")
	b.expect("DBSIZE", ":99")
}

// P1, P8: if a promotion is interrupted after the primary has fenced itself, the primary accepts
// writes again as soon as the clusters can communicate, and the promotion can be repeated.
func TestInterruptedPromotionUnfencesPrimary(t *testing.T) {
	t.Parallel()
	for name, nodes := range map[string]int{"link cut": 1, "master killed": 3} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := startSite(t, 1), startSite(t, nodes)
			b.follow(a)
			b.inbound.cut()
			a.inbound.cutAfter(`"holds-epoch":true,"writable":false.*\r\n`) // the claim of a promoting standby
			master, done := b.master(), make(chan error, 1)
			go func() { _, err := b.query(master, "STANDBY", "PROMOTE"); done <- err }()
			a.waitField("phase", "fenced")
			if nodes > 1 {
				master.Kill9()
			}
			if err := <-done; err == nil {
				t.Fatal("the promotion succeeded without a response from the primary")
			}
			b.waitField("phase", "following")
			a.expectFenced()

			a.inbound.heal()
			a.waitReply("SET session bob", "+OK")
			b.inbound.heal()
			b.operate(promote)
			b.expect("GET session", "bob")
			a.expectFenced()
		})
	}
}

// P1: if one or both clusters lose their master at a random point of a promotion, one of them
// ends up accepting writes, and no acknowledged write is lost.
func TestInterruptedPromotionIsAtomic(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	from, to := startSite(t, 3), startSite(t, 3)
	for round := range 6 {
		to.follow(from)
		from.waitReply(fmt.Sprint("SET round ", round), "+OK")
		var victims []*testkit.Node
		for _, s := range [][]*site{{from}, {to}, {from, to}}[round%3] {
			victims = append(victims, s.master())
		}
		delay := rand.N(15 * time.Millisecond)
		t.Logf("round %d: killing %d masters after %v", round, len(victims), delay)
		if err := testkit.MustDial(t, to.master().Addr()).Send("STANDBY", "PROMOTE"); err != nil {
			t.Fatal(err)
		}
		testkit.Pause(t.Context(), delay)
		for _, n := range victims {
			n.Kill9()
		}
		from.start()
		to.start()
		eventually(t, "a cluster accepts writes", func() error {
			if from.checkReply("SET late v", "+OK") == nil {
				return nil
			}
			return to.checkReply("SET late v", "+OK")
		})
		eventually(t, "the standby is promoted", func() error {
			out, _ := to.run(promote, "")
			return testkit.Check(to.field("phase") == "primary", "%s", out)
		})
		to.waitReply("GET round", strconv.Quote(strconv.Itoa(round)))
		to.waitReply("GETDEL late", `"v"`)
		from.expectFenced()
		from, to = to, from
		eventually(t, "the node that the next round names has caught up", func() error {
			r, err := from.query(from.Nodes[0], "INFO", "persistence")
			return testkit.Check(strings.Contains(string(r.Text), "\nloading:0"), "%v", err)
		})
	}
}

// P1: of two concurrent promotions, exactly one succeeds.
func TestOnlyOneConcurrentPromotionSucceeds(t *testing.T) {
	t.Parallel()
	a, b := startPair(t)
	var errs [2]error
	var both sync.WaitGroup
	for i := range errs {
		both.Go(func() { _, errs[i] = b.query(b.Nodes[0], "STANDBY", "PROMOTE") })
	}
	both.Wait()
	if (errs[0] == nil) == (errs[1] == nil) {
		t.Errorf("the promotions returned %v", errs)
	}
	b.expect("GETSET session bob", "ann")
	a.expectFenced()
}

// P1, P8: after a forced promotion, the old primary is fenced as soon as either cluster can connect
// to the other. It gives up the writes that it accepted meanwhile only with --discard.
func TestForcedPromotionFencesPrimaryAfterPartition(t *testing.T) {
	t.Parallel()
	for i, name := range []string{"only the old primary is reachable", "only the new primary is reachable"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := startPair(t)
			partition(a, b)
			if out := b.operate(forcePromote); !strings.Contains(out, "has not been fenced yet") {
				t.Errorf("the promotion gave no warning: %s", out)
			}
			b.do("DEL session")
			a.do("SET diverged v")
			b.waitVerdict("has not been fenced and may still accept writes")

			[]*site{a, b}[i].inbound.heal()
			a.waitField("phase", "fenced")
			a.expectFenced()
			b.waitField("confirmed", "yes")

			b.inbound.heal()
			a.refuse("standby start --from "+b.addr, "--discard")
			a.follow(b, "--discard")
			a.expect("DBSIZE", ":0")
		})
	}
}

// P8: a primary that has lost its majority counts as lost although one of its nodes responds, even
// if that node has just restarted. The primary is fenced when it has a master again.
func TestPrimaryWithoutMajorityCountsAsLost(t *testing.T) {
	t.Parallel()
	opts := testkit.ClusterOptions{Size: 3, Args: []string{"--requirepass", "secret"}}
	a, b := newSite(t, opts), newSite(t, testkit.ClusterOptions{Args: opts.Args})
	a.password, b.password = "secret", "secret"
	a.start()
	b.start()
	a.do("SET session ann")
	b.follow(a)

	a.kill()
	a.Nodes[0].Start()
	eventually(t, "the node responds", func() error {
		r, err := a.query(a.Nodes[0], "PING")
		return testkit.Check(r.Type != 0 || errors.As(err, new(testkit.ReplyError)), "%v", err)
	})
	b.operate(forcePromote)
	b.expect("GETSET session bob", "ann")
	a.start()
	a.waitReply("GET session", "This cluster is fenced")
}

// P1: a forced promotion requires consent, and loses no write that the primary acknowledged before
// the time that it reports.
func TestForcedPromotionBoundsLoss(t *testing.T) {
	t.Parallel()
	a, b := startPair(t)
	a.do("SET replicated v")
	written := time.Now()
	b.waitCurrent()
	partition(a, b)
	a.do("SET lost v")
	lost := time.Now()
	a.kill()

	complete, err := time.Parse(time.RFC3339, b.field("complete-until"))
	const tolerance = 500 * time.Millisecond // between cluster time and the test's clock
	if err != nil || complete.Before(written.Add(-tolerance)) || complete.After(lost.Add(tolerance)) {
		t.Fatalf("complete-until is %v (%v), want a time between %v and %v", complete, err, written, lost)
	}
	b.expect("STANDBY PROMOTE SINCE "+lost.Add(time.Minute).Format(time.RFC3339), "NOSOURCE")
	b.refuse(promote+" --accept-loss 1", "more than --accept-loss allows")

	atLeast := time.Since(lost)
	out, err := b.run(promote, "yes\n")
	found := regexp.MustCompile(`UP TO (\d+) SECONDS`).FindStringSubmatch(out)
	if err != nil || found == nil {
		t.Fatalf("promotion with confirmation: %s (%v)", out, err)
	}
	if seconds, _ := strconv.ParseFloat(found[1], 64); seconds < atLeast.Seconds() {
		t.Errorf("a write from %v ago is lost, but the prompt predicted %v s", atLeast, seconds)
	}
	b.expect("MGET replicated lost", `*[$"v" $null]`)
	b.do("SET k v")
}

// P1: if the link fails in the middle of a command or a transaction, the promoted standby has none
// of its effects.
func TestPromotionDiscardsPartialCommand(t *testing.T) {
	t.Parallel()
	for name, line := range map[string]string{
		"command":     "HSET partial f v g last-bytes h v",
		"transaction": "EVAL redis.call('SET','partial','v');redis.call('DEL','session');redis.call('SET','z',ARGV[1]) 0 last-bytes",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := startPair(t)
			b.inbound.cut()
			a.inbound.cutAfter("last-by")
			a.do(line)
			a.inbound.waitCut()
			b.operate(forcePromote)
			b.expect("KEYS *", `*[$"session"]`)
			b.do("SET k v")
		})
	}
}

// P1, P8: if the new primary is lost, the fenced cluster can take over again, and the latest
// promotion prevails when both are running.
func TestLatestPromotionPrevails(t *testing.T) {
	t.Parallel()
	a, b := startPair(t)
	b.operate(promote)
	b.kill()
	a.operate(forcePromote)
	a.expect("GETSET session bob", "ann")
	b.start()
	b.waitField("phase", "fenced")
	b.expectFenced()
	a.waitField("confirmed", "yes")
	a.expect("GETSET session eve", "bob")
}

// P1: a standby whose clock is ahead would expire sessions early, so the preflight check blocks its
// promotion. The last recorded result counts after the primary is lost and the standby restarts.
func TestClockSkewBlocksPromotion(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	a, b := startSite(t, 1), newSite(t, testkit.ClusterOptions{Tags: []string{"faults"}})
	if err := os.MkdirAll(b.Nodes[0].DataDir, 0o700); err != nil {
		t.Fatal(err)
	}
	harness.InjectFaults(t, b.Nodes[0], map[string]any{"wall_offset_ms": time.Hour.Milliseconds()})
	b.start()
	a.do("SET session ann EX 7200")
	const finding = "ahead of the source's"
	if out := b.operate("standby start --from " + a.addr); !strings.Contains(out, finding) {
		t.Errorf("standby start gave no warning: %s", out)
	}
	b.waitField("phase", "following")
	b.waitVerdict(finding)
	b.refuse(promote, finding)
	a.do("SET k v")

	a.kill()
	b.kill()
	b.start()
	b.refuse(forcePromote, finding)
	b.operate(forcePromote + " --ignore-preflight")
	b.expect("GETSET session bob", "ann")
}

// counters returns all keys of the cluster with their integer values.
func (s *site) counters() map[string]int64 {
	s.t.Helper()
	all := map[string]int64{}
	for _, key := range s.do("KEYS *").Strings() {
		all[key], _ = strconv.ParseInt(string(s.do("GET "+key).Text), 10, 64)
	}
	return all
}

// P1, P8: in any order of commands and connection resets, as long as nobody accepts a loss, exactly
// one cluster accepts writes, and it has each acknowledged write once.
func TestRandomCommandsLoseNoWrites(t *testing.T) {
	t.Parallel()
	r := testkit.Rand(t)
	primary, other := startSite(t, 1), startSite(t, 1)
	other.follow(primary)
	want := map[string]int64{}
	for range harness.Pick(25, 100) {
		for range r.IntN(8) {
			if key := strconv.Itoa(r.IntN(10)); r.IntN(4) > 0 {
				want[key]++
				primary.do("INCR " + key)
			} else {
				delete(want, key)
				primary.do("DEL " + key)
			}
		}
		var reset sync.WaitGroup
		if link, delay := primary.inbound, time.Duration(r.IntN(10_000))*time.Microsecond; r.IntN(3) == 0 {
			reset.Go(func() { testkit.Pause(t.Context(), delay); link.heal() })
		}
		line := []string{"PROMOTE", "PROMOTE", "START " + primary.addr, "START " + primary.addr, "STOP"}[r.IntN(5)]
		_, err := other.try("STANDBY " + line)
		reset.Wait()
		t.Logf("%s at %s: %v", line, other.addr, err)
		if line == "PROMOTE" && err == nil {
			primary, other = other, primary
		}
		other.expect("SET k v", "READONLY")
		primary.waitReply("DEL k", ":0")
		if got := primary.counters(); !maps.Equal(got, want) {
			t.Fatalf("the primary has %v, want %v", got, want)
		}
	}
	if other.field("phase") == "fenced" {
		other.follow(primary)
	}
	other.waitCurrent()
	if got := other.counters(); !maps.Equal(got, want) {
		t.Errorf("the standby has %v, want %v", got, want)
	}
}
