package standby_test

import (
	"net/http"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// expectNoMaster fails the test if clients or load balancers can discover a master in the cluster.
func (s *site) expectNoMaster(readable int) {
	s.t.Helper()
	n := s.Nodes[0]
	s.expect("ROLE", "slave")
	if addr, err := testkit.QuerySentinel(n.SentinelAddr()); err == nil {
		s.t.Errorf("the Sentinel port names %s", addr)
	}
	for path, want := range map[string]int{"/leader": http.StatusServiceUnavailable, "/readable": readable, "/readyz": http.StatusOK} {
		if got, text := harness.MustHTTPGet(s.t, n.MetricsURL()+path); got != want {
			s.t.Errorf("%s returned %d %s, want %d", path, got, text, want)
		}
	}
}

// P1, P3: a fenced cluster does not serve a session that was revoked on the new primary, even on an
// existing connection. Neither a fenced cluster nor a standby presents itself as a master.
func TestFencedClusterServesNoRevokedSessions(t *testing.T) {
	t.Parallel()
	a, b := startPair(t)
	app := testkit.MustDial(t, a.Nodes[0].Addr())
	app.MustDo(t, "GET", "session")
	b.expectNoMaster(http.StatusOK)

	b.operate(promote)
	b.expect("DEL session", ":1")
	if r, err := app.Do("GET", "session"); err == nil {
		t.Errorf("the fenced cluster returned %s on an existing connection", r)
	}
	for range 2 {
		a.expectFenced()
		a.expectNoMaster(http.StatusServiceUnavailable)
		a.waitVerdict("FENCED: this cluster rejects reads and writes because its standby was promoted")
		a.kill()
		a.start()
	}
	if got, text := harness.MustHTTPGet(t, b.Nodes[0].MetricsURL()+"/leader"); got != http.StatusOK {
		t.Errorf("/leader of the new primary returned %d %s", got, text)
	}
}

// P1: a stopped standby is fenced, and continues from its position when it is started again.
func TestStoppedStandbyIsFencedAndResumes(t *testing.T) {
	t.Parallel()
	a, b := startPair(t)
	a.fill()
	b.waitCurrent()
	b.operate("standby stop")
	b.expectFenced()
	a.waitVerdict("the other cluster is not replicating")
	b.refuse("standby unfence --accept-loss", "already has a peer")
	b.refuse(forcePromote, "running and serving clients")

	a.do("DEL session")
	a.do("SET k1 changed")
	b.follow(a)
	b.expect("MGET session k1", `*[$null $"changed"]`)
	if copied := b.field("keys-copied"); copied != "1" {
		t.Errorf("the standby copied %s keys, want 1", copied)
	}
	a.waitVerdict("Healthy")
}

// P1: an operator's fence lasts until it is lifted, and cannot be lifted once the standby has taken
// over.
func TestOperatorFenceIsLiftedOnlyBeforePromotion(t *testing.T) {
	t.Parallel()
	a, b := startPair(t)
	a.operate("standby fence")
	b.waitCurrent()
	a.expectFenced()
	a.operate("standby unfence")
	a.do("SET session bob")

	a.operate("standby fence")
	b.operate(promote)
	b.expect("GETSET session eve", "bob")
	a.refuse("standby unfence --accept-loss", "already has a peer")
	a.expectFenced()
	a.follow(b)
	a.expect("GET session", "eve")
}

// P1: a cluster has at most one peer.
func TestThirdClusterIsRefused(t *testing.T) {
	t.Parallel()
	a, b := startPair(t)
	c := startSite(t, 1)
	for range 2 { // the second cluster of the pair is first a standby and then fenced
		for _, paired := range []*site{a, b} {
			c.refuse("standby start --discard --from "+paired.addr, "the source already has a peer")
			paired.refuse("standby start --discard --from "+c.addr, "this cluster already has a peer")
		}
		a.refuse("standby start --discard --from "+b.addr, "this cluster already has a peer")
		if b.field("phase") == "following" {
			b.operate(promote)
			a, b = b, a
		}
	}
	a.expect("GETSET session bob", "ann")
	c.do("SET k v")
}

// P1, P8: after dissolving a pair whose standby is lost, the primary accepts a new standby. If the
// old standby returns, it is fenced and does not affect the new pair or its status.
func TestDissolvedPrimaryAcceptsNewStandby(t *testing.T) {
	t.Parallel()
	a, old := startPair(t)
	old.kill()
	a.operate("standby dissolve")
	b := startSite(t, 1)
	b.follow(a)
	a.waitVerdict("Healthy")

	b.inbound.cut() // the primary now depends on the messages that it receives
	old.start()
	old.waitField("phase", "fenced")
	old.expectFenced()
	old.refuse(forcePromote, "running and serving clients")
	old.refuse("standby start --discard --from "+a.addr, "the source already has a peer")
	b.kill()
	a.waitField("problem", "no master responds")

	b.inbound.heal()
	b.start()
	b.operate(promote)
	b.expect("GETSET session bob", "ann")
	a.expectFenced()
	old.expectFenced()
}

// P1: if the primary's data directories are emptied, the standby keeps the only copy of the data
// and can take over without affecting the new cluster.
func TestStandbyIgnoresDifferentClusterAtSameAddress(t *testing.T) {
	t.Parallel()
	a, b := startPair(t)
	a.kill()
	if err := os.RemoveAll(a.Nodes[0].DataDir); err != nil {
		t.Fatal(err)
	}
	a.start()
	b.waitVerdict("a different cluster is running at this address")
	b.operate(forcePromote)
	b.expect("GETSET session bob", "ann")
	a.expect("SET k v", "+OK")
	a.expect("KEYS *", `*[$"k"]`)
}

// A collection that exceeds the size limit of a log entry reaches the standby in a full sync.
func TestStandbyCopiesCollectionAboveEntryLimit(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	a, b := startPair(t)
	const fields, batch = 36_000, 500 // 1 KB each
	app := testkit.MustDial(t, a.Nodes[0].Addr())
	value := func(i int) string { return strconv.Itoa(i) + strings.Repeat("x", 1000) }
	for first := 0; first < fields; first += batch {
		args := []string{"HSET", "big"}
		for i := first; i < first+batch; i++ {
			args = append(args, strconv.Itoa(i), value(i))
		}
		app.MustDo(t, args...)
	}
	b.waitReply("HLEN big", ":36000")

	a.inbound.cut()
	a.do("HSET big new v")
	a.Nodes[0].Term(harness.Timeout) // discards the stream, so the changed key is copied whole
	a.start()
	a.inbound.heal()
	b.waitReply("HLEN big", ":36001")
	b.operate(promote)
	if got := string(b.do("HGET big 35999").Text); got != value(fields-1) {
		t.Errorf("the last field has the value %.20s", got)
	}
	b.expect("DBSIZE", ":2")
}
