package sessions

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// newTestModel returns a model with n live sessions, created at time 0 with a TTL of one minute.
func newTestModel(n int) *model {
	b := newModels(Options{Sessions: n, Connections: 1, TTL: time.Minute, Seed: 1})[0]
	for b.vacant() > 0 {
		b.login().onReply(status("OK"), span{})
	}
	return b
}

func status(text string) testkit.Reply { return testkit.Reply{Type: '+', Text: []byte(text)} }

func number(n int64) testkit.Reply { return testkit.Reply{Type: ':', Text: fmt.Append(nil, n)} }

func bulk(text string) testkit.Reply { return testkit.Reply{Type: '$', Text: []byte(text)} }

func missing() testkit.Reply { return testkit.Reply{Type: '$', Null: true} }

// at returns a one-millisecond span that starts at the given time.
func at(sent time.Duration) span { return span{sent, sent + time.Millisecond} }

// wantFound checks that the model's findings match the given substrings one-to-one.
func wantFound(t *testing.T, b *model, substrings ...string) {
	t.Helper()
	if b.mismatches != len(substrings) {
		t.Fatalf("got %d findings: %v; want %d", b.mismatches, b.findings, len(substrings))
	}
	for i, w := range substrings {
		if !strings.Contains(b.findings[i], w) {
			t.Errorf("finding %q does not contain %q", b.findings[i], w)
		}
	}
}

// A read must return the acknowledged version before the expire time and null after it. Within a
// second of the expire time, either is accepted.
func TestModelChecksReads(t *testing.T) {
	t.Parallel()
	v := newValues(1)
	for _, k := range []struct {
		name  string
		reply testkit.Reply
		at    time.Duration
		found []string
	}{
		{"acknowledged version", bulk(v.value(0, 1)), 0, nil},
		{"null", missing(), 58 * time.Second, []string{"lost"}},
		{"null near expire time", missing(), 59*time.Second + 500*time.Millisecond, nil},
		{"value near expire time", bulk(v.value(0, 1)), 60*time.Second + 500*time.Millisecond, nil},
		{"value after expire time", bulk(v.value(0, 1)), 62 * time.Second, []string{"after expiring"}},
		{"unwritten version", bulk(v.value(0, 2)), 0, []string{"version 2 of session 0"}},
		{"another session", bulk(v.value(5, 1)), 0, []string{"version 1 of session 5"}},
		{"garbage", bulk("x"), 0, []string{"unrecognized"}},
	} {
		b := newTestModel(1)
		b.get(random()).onReply(k.reply, at(k.at))
		t.Run(k.name, func(t *testing.T) { wantFound(t, b, k.found...) })
		if gone := k.reply.Null; gone != (len(b.live) == 0) || gone != (len(b.ended) == 1) {
			t.Errorf("%s: %d live, %d ended", k.name, len(b.live), len(b.ended))
		}
	}
}

// Reading an old version after a newer one was acknowledged is reported as a lost write.
func TestModelDetectsLostWrites(t *testing.T) {
	t.Parallel()
	b := newTestModel(1)
	b.set(random()).onReply(status("OK"), at(time.Second))
	b.get(random()).onReply(bulk(b.values.value(0, 1)), at(2*time.Second))
	wantFound(t, b, "version 2 of session 0 was acknowledged, but its key holds version 1")
}

// The replies to EXPIRE and DEL reveal whether the session existed.
func TestModelChecksWrites(t *testing.T) {
	t.Parallel()
	b := newTestModel(2)
	b.expire(random()).onReply(number(1), at(30*time.Second))
	wantFound(t, b)
	moved := 0
	for _, s := range b.live {
		if s.earliest == 90*time.Second && s.latest == 90*time.Second+time.Millisecond {
			moved++
		}
	}
	if moved != 1 {
		t.Errorf("%d TTLs were renewed, want 1: %+v", moved, b.live)
	}
	b.expire(random()).onReply(number(0), at(31*time.Second))
	wantFound(t, b, "lost")
	b.del(random()).onReply(number(0), at(31*time.Second))
	wantFound(t, b, "lost", "lost")
	if len(b.live) != 0 || len(b.ended) != 2 {
		t.Errorf("%d live, %d ended", len(b.live), len(b.ended))
	}
}

// Deleted sessions are replaced by new ones with different keys.
func TestLoginsFillTheQuota(t *testing.T) {
	t.Parallel()
	b := newTestModel(3)
	b.del(random()).onReply(number(1), at(time.Second))
	gone := b.ended[0]
	b.set(random()).onReply(status("OK"), at(2*time.Second))
	wantFound(t, b)
	if b.vacant() != 0 {
		t.Errorf("%d sessions are missing", b.vacant())
	}
	for _, s := range b.live {
		if s.id == gone {
			t.Errorf("session ID %d was reused", gone)
		}
	}
}

// Every value in an MGET reply is checked, even if several of the sessions are gone.
func TestMGETChecksEveryValue(t *testing.T) {
	t.Parallel()
	b := newTestModel(4)
	cmd := b.mget(random())
	reply := testkit.Reply{Type: '*', Elems: []testkit.Reply{missing(), bulk(b.values.value(1, 1)), missing(), bulk("x")}}
	cmd.onReply(reply, at(time.Second))
	wantFound(t, b, "unrecognized", "session 2 is lost", "session 0 is lost")
	if len(b.live) != 2 || len(b.ended) != 2 {
		t.Errorf("live %+v, ended %v", b.live, b.ended)
	}
}

// A session is retired after a write with an unknown outcome. The final check accepts either
// outcome of that write but nothing else.
func TestModelAllowsEitherOutcome(t *testing.T) {
	t.Parallel()
	v := newValues(1)
	for _, k := range []struct {
		name   string
		doubt  func(b *model) command
		absent string // expected finding if the key is absent
		newer  string // expected finding if the key holds the next version
	}{
		{"SET", func(b *model) command { return b.set(random()) }, "lost", ""},
		{"EXPIRE", func(b *model) command { return b.expire(random()) }, "lost", "version 2"},
		{"DEL", func(b *model) command { return b.del(random()) }, "", "version 2"},
	} {
		for _, end := range []struct {
			reply testkit.Reply
			want  string
		}{{bulk(v.value(0, 1)), ""}, {missing(), k.absent}, {bulk(v.value(0, 2)), k.newer}, {bulk(v.value(0, 3)), "version 3"}} {
			b := newTestModel(1)
			k.doubt(b).onUnknown()
			if len(b.live) != 0 || len(b.doubts) != 1 || b.vacant() != 1 {
				t.Fatalf("%s: %d live, %d in doubt", k.name, len(b.live), len(b.doubts))
			}
			b.checks()[0].onReply(end.reply, at(time.Second))
			if end.want == "" {
				wantFound(t, b)
			} else {
				wantFound(t, b, end.want)
			}
		}
	}
}

// After a login with an unknown outcome, the key is either absent or holds the first version.
func TestLoginsMayBeInDoubt(t *testing.T) {
	t.Parallel()
	v := newValues(1)
	for want, reply := range map[string]testkit.Reply{"": missing(), " ": bulk(v.value(0, 1)), "unrecognized": bulk("x")} {
		b := newModels(Options{Sessions: 1, Connections: 1, TTL: time.Minute, Seed: 1})[0]
		b.login().onUnknown()
		b.checks()[0].onReply(reply, at(time.Second))
		if strings.TrimSpace(want) == "" {
			wantFound(t, b)
		} else {
			wantFound(t, b, want)
		}
	}
}

// The final check detects lost sessions, wrong or missing TTLs, and deleted sessions that reappear.
func TestFinalChecks(t *testing.T) {
	t.Parallel()
	for _, k := range []struct {
		name  string
		value testkit.Reply
		pttl  int64
		found []string
	}{
		{"consistent", testkit.Reply{}, 50_000, nil},
		{"lost", missing(), -2, []string{"lost", "key does not exist"}},
		{"lost EXPIRE", testkit.Reply{}, 48_000, []string{"earlier than acknowledged"}},
		{"TTL too long", testkit.Reply{}, 52_000, []string{"later than requested"}},
		{"no TTL", testkit.Reply{}, -1, []string{"lost its TTL"}},
	} {
		b := newTestModel(1)
		if k.value.Type == 0 {
			k.value = bulk(b.values.value(0, 1))
		}
		checks := b.checks()
		checks[0].onReply(k.value, at(10*time.Second))
		checks[1].onReply(number(k.pttl), at(10*time.Second))
		t.Run(k.name, func(t *testing.T) { wantFound(t, b, k.found...) })
	}
	b := newTestModel(3)
	for range 2 {
		b.del(random()).onReply(number(1), at(time.Second))
	}
	checks := b.checks()
	back := testkit.Reply{Type: '*', Elems: []testkit.Reply{missing(), bulk(b.values.value(b.ended[1], 1))}}
	checks[len(checks)-1].onReply(back, at(2*time.Second))
	wantFound(t, b, "reappeared")
}

// Every session belongs to exactly one connection.
func TestModelsDoNotOverlap(t *testing.T) {
	t.Parallel()
	all := newModels(Options{Sessions: 10, Connections: 3, TTL: time.Second})
	sum, seen := 0, map[string]bool{}
	for _, b := range all {
		sum += b.quota
		for range 5 {
			key := b.login().args[1]
			if seen[key] {
				t.Errorf("two connections use %s", key)
			}
			seen[key] = true
		}
	}
	if sum != 10 {
		t.Errorf("quotas add up to %d, want 10", sum)
	}
}
