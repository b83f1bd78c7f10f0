package sharding_test

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

const policy = "web PREFIX sess: OWNER @json/user TOMBSTONE 3600 MAXAGE 7200"

var withPolicy = []string{"--session-policy", policy}

func sessionOf(user string) string { return `{"user":"` + user + `"}` }

// login returns the command that saves a session without a TTL.
func login(id, user string) string { return "SET sess:" + id + " " + sessionOf(user) }

// A revocation during the copy reaches the staged sessions, and blocks move with the slots. While
// no shard serves the slots, a revocation fails.
func TestRevocationCoversMigratingSessions(t *testing.T) {
	long(t)
	f := startClusters(t, 2, layout{gated: true, flags: withPolicy})
	f[0].run("shard init").succeeds()
	var logins []string
	for _, user := range []string{"ann", "bob", "eve"} {
		logins = append(logins, login(low+user, user), login(high+user, user))
	}
	f[:1].pipeline(logins...)
	f[0].expect("SESSION REVOKE web ann BLOCK 3600", `"ended" :2`)
	f[0].run("shard add " + f[1].addr()).succeeds()
	m := startMigration(f[0], f[1], copying)
	if list := f[1].do("SESSION LIST web bob"); len(list.Elems) != 2 {
		t.Errorf("SESSION LIST = %s, want two sessions", list)
	}
	f[1].expect("SESSION REVOKE web bob", `"ended" :2`)
	m.advance(released)
	f[1].expect("SESSION REVOKE web eve", "INCOMPLETE")
	m.finish()
	f[0].expect("SESSION REVOKE web eve", `"ended" :1`)
	f.pipeline(append(logins, login(high+"new", "ann"))...)
	for _, s := range f {
		s.expect("KEYS *", "*[]")
	}
	id := f[1].slotMap().ID
	f[1].kill()
	f[0].expect("SESSION REVOKE web eve", "shard "+id)
}

// A revocation that spans shards is logged with its user by the node that the client is connected
// to, and as a SHARD REVOKE by each shard. The shards' polling of each other is not logged.
func TestRevocationIsAuditedOnEveryShard(t *testing.T) {
	long(t)
	f := startThirds(t, layout{flags: append([]string{"--user", "ops on >pw ~* +@all"}, withPolicy...)})
	for _, tag := range thirds {
		f.pipeline(login(tag+"ann", "ann"))
	}

	c := f[1].dial()
	c.expect("AUTH ops pw", "OK")
	c.expect("SESSION REVOKE web ann", `"ended" :3`)

	var events []string
	for _, s := range f {
		s.expect("SLOWLOG RESET", "OK") // events are logged in order, so this one marks the end
		var log []byte
		eventually(t, "the last event", func() (err error) {
			log, err = os.ReadFile(s.master().LogFile())
			return cmp.Or(err, testkit.Check(bytes.Contains(log, []byte("action=slowlog|reset")), "not logged"))
		})
		events = append(events, regexp.MustCompile(`user=.*action=\w+\|(revoke|watch|info|stage) .*`).FindAllString(string(log), -1)...)
	}

	total := len(events)
	events = slices.DeleteFunc(events, func(e string) bool { return strings.Contains(e, "action=shard|revoke") })
	if relayed := total - len(events); relayed < len(f) {
		t.Errorf("%d shards have logged their part, want %d", relayed, len(f))
	}
	want := "user=ops client=" + c.Addr() + " action=session|revoke"
	if len(events) != 1 || !strings.HasPrefix(events[0], want) || !strings.Contains(events[0], "ended=3") {
		t.Errorf("got events %q, want one with %q and ended=3", events, want)
	}
}

// A revocation is final: Rack could copy a session to another shard, which lacks its tombstone, so
// only a hash tag makes such sessions acceptable.
func TestRackSessionsMustStayInOneSlot(t *testing.T) {
	long(t)
	const refusal, rails = "cannot protect Rack", " OWNER @marshal/warden.user.user.key/0/0 TOMBSTONE 60"
	id := "2::" + strings.Repeat("a", 64)
	s := startFleet(t, 1, layout{flags: withPolicy})[0]
	s.expect("SESSION POLICY SET rails PREFIX rack:"+rails, refusal)
	s.expect("SESSION POLICY SET rails PREFIX {rack}:"+rails, "OK")
	s.expect(login(id, "ann"), refusal)
	s.expect("EXISTS sess:"+id, ":0")
	s.expect(login(low+id, "ann"), "OK")
	s.expect("SESSION REVOKE web ann", `"ended" :1`)
}

// P7: while slots move and masters are killed, a successful revocation leaves no session alive, no
// tombstone is lost, and MAXAGE does not start again.
func TestSessionPoliciesSurviveMigrationsAndFailovers(t *testing.T) {
	long(t)
	f := startFleet(t, 3, layout{nodes: 3, gated: true, flags: withPolicy})
	var saves, reads []string
	for i := range 200 {
		id := "kept" + strconv.Itoa(i)
		saves, reads = append(saves, login(id, id)), append(reads, "PEXPIRETIME sess:"+id)
	}
	f.pipeline(saves...)
	want, client := f.record(reads...), f.client()
	var revoked atomic.Int64
	stop := background(t, func(ctx context.Context) {
		for i, nodes := 0, f.nodes(); clock.Sleep(ctx, think); i++ {
			user := "user" + strconv.Itoa(i)
			for _, id := range logInAndRevoke(ctx, t, client, nodes[i%len(nodes)], user) {
				saves = append(saves, login(id, user))
				want.reads, want.replies = append(want.reads, "EXISTS sess:"+id), append(want.replies, "0")
				revoked.Add(1)
			}
		}
	})
	random := testkit.Rand(t)
	for i, s := range steps {
		m := startMigration(f[i%3], f[(i+1)%3], s)
		m.killAndFinish(f[(i+random.IntN(2))%3].master().Process)
		f.start()
		before := revoked.Load()
		eventually(t, "revocations succeed", func() error { return testkit.Check(revoked.Load() > before, "none did") })
	}
	f[0].run("shard rebalance").succeeds()
	stop()
	t.Logf("%d sessions were revoked", revoked.Load())
	f.checkSettled()
	f.pipeline(saves...)
	f.checkData(want)
}

// logInAndRevoke saves several sessions of a user and revokes them on node n. If that succeeds, it
// checks that the sessions have ended, and returns their IDs.
func logInAndRevoke(ctx context.Context, t *testing.T, c *redis.ClusterClient, n *testkit.Node, user string) (ids []string) {
	t.Helper()
	for i := range 4 {
		if id := fmt.Sprintf("%d:%s", i, user); c.Set(ctx, "sess:"+id, sessionOf(user), 0).Err() == nil {
			ids = append(ids, id)
		}
	}
	if _, err := harness.Query(n, "SESSION", "REVOKE", "web", user); err != nil { //nolint:contextcheck // has its own timeout
		return nil
	}
	for _, id := range ids {
		if c.Exists(ctx, "sess:"+id).Val() != 0 {
			t.Errorf("session %s survived its revocation", id)
		}
	}
	return ids
}
