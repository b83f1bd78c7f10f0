package standby_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store/session"
)

const (
	webPolicy = "web PREFIX sess: OWNER @json/user TOMBSTONE 600"
	maxAge    = " MAXAGE 3600"
)

// login writes a session without a TTL for each of the given IDs.
func (s *site) login(user string, ids ...string) {
	s.t.Helper()
	for _, id := range ids {
		s.do(fmt.Sprintf(`SET sess:%s {"user":%q}`, id, user))
	}
}

// A standby tracks sessions and tombstones without changing any key, and enforces its own policy
// once it is promoted.
func TestPromotedStandbyEnforcesPolicy(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"planned", "forced"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := startSite(t, 1), newSite(t, testkit.ClusterOptions{Args: []string{"--session-policy", webPolicy + maxAge}})
			b.start()
			a.do("SESSION POLICY SET " + webPolicy)
			a.login("ann", "copied")
			a.login("bob", "revoked")
			b.follow(a)
			a.login("eve", "deleted", "overwritten")
			a.expect("SESSION REVOKE web bob", `[$"ended" :1 $"remaining" :0 $"unreadable" :0 $"certain" :1]`)
			a.login("bob", "revoked")
			a.do("DEL sess:deleted")
			a.do("SET sess:overwritten {}")
			a.login("ann", "streamed")
			b.waitReply("TTL sess:streamed", ":-1")
			b.expect("TTL sess:copied", ":-1")
			b.expect("SESSION REVOKE web ann", "READONLY")

			if name == "forced" {
				b.waitField("complete-until", "Z")
				a.kill()
				b.do("STANDBY PROMOTE SINCE " + b.field("complete-until"))
			} else {
				b.operate(promote)
			}
			b.login("bob", "revoked")
			b.login("eve", "deleted", "overwritten")
			b.expect("EXISTS sess:revoked sess:deleted sess:overwritten", ":0")
			for _, key := range []string{"sess:copied", "sess:streamed"} {
				eventually(t, "MAXAGE applies to "+key, func() error {
					ttl := b.do("TTL " + key).Int()
					return testkit.Check(ttl > 3000 && ttl <= 3600, "the TTL is %d", ttl)
				})
			}
			b.expect("SESSION REVOKE web ann", `[$"ended" :2 $"remaining" :0 $"unreadable" :0 $"certain" :1]`)
			b.login("ann", "copied", "streamed", "new")
			b.expect("KEYS *", `*[$"sess:new"]`)
		})
	}
}

// A policy that is added only to the primary is reported by both kinds of promotion, even if the
// standby logs in as the restricted replication user.
func TestPromotionReportsMissingPolicy(t *testing.T) {
	t.Parallel()
	opts := testkit.ClusterOptions{Args: []string{"--user", "peer on >secret " + peerRules, "--masteruser", "peer", "--masterauth", "secret"}}
	a, b := newSite(t, opts), newSite(t, opts)
	a.start()
	b.start()
	a.do("CONFIG SET standby-addresses " + b.addr)
	a.login("ann", "1")
	b.follow(a)
	a.do("SESSION POLICY SET " + webPolicy)
	const finding = `session policies that this cluster lacks ("web")`
	b.refuse(promote, finding)
	b.waitField("preflight", finding)
	b.waitField("complete-until", "Z")

	a.kill()
	b.refuse(forcePromote, finding)
	b.do("SESSION POLICY SET " + webPolicy)
	b.do("STANDBY PROMOTE SINCE " + b.field("complete-until") + " IGNOREPREFLIGHT")
	b.expect("SESSION REVOKE web ann", `[$"ended" :1 $"remaining" :0 $"unreadable" :0 $"certain" :1]`)
}

// A revocation is final across a switchover and a failback, whether it reached the standby in the
// initial copy, in the stream, or only after the standby's policy had been corrected.
func TestSwitchoverKeepsRevocations(t *testing.T) {
	t.Parallel()
	const policy = "SESSION POLICY SET web PREFIX sess: OWNER @json/user TOMBSTONE 1"
	for name, standbyPolicy := range map[string]string{
		"same policy":         policy,
		"TOMBSTONE corrected": strings.Replace(policy, "TOMBSTONE 1", "TOMBSTONE 0", 1),
		"OWNER corrected":     strings.Replace(policy, "/user", "/id", 1),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := startSite(t, 1), startSite(t, 1)
			a.do(policy)
			b.do(standbyPolicy)
			revoke := func(s *site, user string) {
				s.login(user, user+"-revoked", user+"-logged-out")
				s.do("SESSION REVOKE web " + user + " EXCEPT " + session.IDOf([]byte("sess:"+user+"-logged-out")).String())
				s.do("DEL sess:" + user + "-logged-out")
				s.do("SESSION REVOKE web " + user + "-blocked BLOCK 3600")
				s.do("SESSION REVOKE web " + user + "-lifted BLOCK 3600")
			}
			check := func(s *site, users ...string) {
				t.Helper()
				s.do("SET ordinary-tombstones-have-expired 1 PX 2500")
				s.waitReply("EXISTS ordinary-tombstones-have-expired", ":0")
				for _, user := range users {
					s.login(user, user+"-revoked", user+"-logged-out")
					s.login(user+"-blocked", user+"-new")
					s.expect(fmt.Sprintf("EXISTS sess:%s-revoked sess:%[1]s-logged-out sess:%[1]s-new", user), ":0")
					s.login(user+"-lifted", user+"-lifted")
					s.expect("EXISTS sess:"+user+"-lifted", ":1")
				}
			}

			revoke(a, "copied")
			b.follow(a)
			revoke(a, "streamed")
			a.do("SESSION REVOKE web streamed-lifted BLOCK 0")
			b.waitCurrent()

			// The standby misses this command, so its next sync has to lift the block.
			b.operate("standby stop")
			a.do("SESSION REVOKE web copied-lifted BLOCK 0")
			b.follow(a)
			if standbyPolicy != policy {
				b.refuse(promote, `policies ("web") differ from the source's`)
				b.do(policy)
			}
			b.operate(promote)
			check(b, "copied", "streamed")

			revoke(b, "later")
			b.do("SESSION REVOKE web later-lifted BLOCK 0")
			a.follow(b)
			a.operate(promote)
			check(a, "copied", "streamed", "later")
		})
	}
}

// A Redis replica receives every removal and every expire time that results from a policy.
func TestRedisReplicaFollowsPolicy(t *testing.T) {
	t.Parallel()
	a := startSite(t, 1)
	redis := testkit.MustDial(t, testkit.StartRedis(t).Addr())
	redis.MustDo(t, "REPLICAOF", "127.0.0.1", fmt.Sprint(a.Nodes[0].Port))
	compare := func(ids ...string) {
		t.Helper()
		step := fmt.Sprint(a.do("INCR step").Int())
		eventually(t, "Redis has caught up", func() error {
			r, err := redis.Do("GET", "step")
			return testkit.Check(string(r.Text) == step, "%s (%v)", r, err)
		})
		a.expect("DBSIZE", fmt.Sprint(":", len(ids)+1))
		lines := []string{"DBSIZE"}
		for _, id := range ids {
			a.expect("EXISTS sess:"+id, ":1")
			lines = append(lines, "GET sess:"+id, "PEXPIRETIME sess:"+id)
		}
		for _, line := range lines {
			if got, want := redis.MustDo(t, strings.Fields(line)...), a.do(line); got.String() != want.String() {
				t.Fatalf("%s = %s on Redis, want %s", line, got, want)
			}
		}
	}
	a.login("ann", "1")
	compare("1")

	a.do("SESSION POLICY SET " + webPolicy + maxAge + " MAXPEROWNER 2")
	a.login("ann", "2")
	a.login("bob", "3", "4")
	a.do("PERSIST sess:3")
	a.do("EXPIRE sess:4 99999")
	compare("1", "2", "3", "4")
	for id := 1; id <= 4; id++ {
		if ttl := a.do(fmt.Sprint("TTL sess:", id)).Int(); ttl <= 0 || ttl > 3600 {
			t.Errorf("session %d has the TTL %d", id, ttl)
		}
	}

	a.login("ann", "5") // exceeds MAXPEROWNER
	compare("2", "3", "4", "5")
	a.do("SESSION REVOKE web bob")
	compare("2", "5")
	a.login("ann", "1") // blocked by a tombstone
	a.do("SET sess:3 {}")
	a.login("bob", "3", "4")
	compare("2", "5")
	a.do("SESSION POLICY SET " + webPolicy + " MAXAGE 1800")
	compare("2", "5")
	if stats := redis.MustDo(t, "INFO", "commandstats"); !strings.Contains(string(stats.Text), "cmdstat_del:") {
		t.Errorf("the removals were not streamed: %s", stats)
	}
}
