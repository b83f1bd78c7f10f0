package command_test

import (
	"fmt"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

// P6: at level 1, @text fails wherever release 0.1.0 would fail to parse it.
func TestTextOwnerRequiresLevelTwo(t *testing.T) {
	const scope = "PREFIX token: OWNER @json/user OWNER @text"
	m := newPolicyMemory(t)
	m.want(t, "+OK", "SET token:a ann")

	m.setLevel(1)
	refused := "-" + string(resp.ErrPolicyLevel)
	m.want(t, refused, "SESSION POLICY SET api "+scope+" TOMBSTONE 60")
	m.want(t, refused, "SESSION DRYRUN "+scope)
	m.want(t, "+OK", "SESSION POLICY SET other PREFIX @text OWNER ~2text TOMBSTONE 60")

	m.setLevel(2)
	m.want(t, "+OK", "SESSION POLICY SET api "+scope+" TOMBSTONE 60")
	m.want(t, "*", "SESSION REVOKE api ann")
	m.want(t, ":0", "EXISTS token:a")
}

// A session that may belong to a user counts as unreadable from level 2 on, both in a dry run and
// in a policy's table. Level 1 keeps the results of release 0.1.0.
func TestDoubtfulSessionsAreUnreadable(t *testing.T) {
	const scope = "PREFIX s: OWNER user OWNER context/@json/principal/username"
	for level, want := range map[int]struct{ owned, anonymous, unreadable int }{1: {1, 3, 0}, 2: {0, 1, 3}} {
		m := newPolicyMemory(t)
		m.setLevel(level)
		m.want(t, "+OK", "SESSION POLICY SET web "+scope+" TOMBSTONE 60")

		m.want(t, ":1", "HSET s:kryo user", "\x03alic\xe5")
		m.want(t, ":1", "HSET s:oidc context", `{"principal":{"@class":"OidcUser","sub":"alice"}}`)
		m.want(t, ":1", "HSET s:binary context", "\xac\xed\x00\x05")
		m.want(t, ":1", "HSET s:visitor cart 1")

		counts := fmt.Sprintf("owned\r\n:%d\r\n$9\r\nanonymous\r\n:%d\r\n$10\r\nunreadable\r\n:%d\r\n",
			want.owned, want.anonymous, want.unreadable)
		m.want(t, "*8\r\n$4\r\nkeys\r\n:4\r\n$5\r\n"+counts, "SESSION DRYRUN "+scope)

		reply := m.run("", byteArgs([]string{"SESSION", "REVOKE", "web", "alice"}))
		if got := reply.Elems()[5].Int64(); got != int64(want.unreadable) {
			t.Errorf("level %d: the revocation reports %d unreadable keys, want %d", level, got, want.unreadable)
		}

		// Nobody escapes a revocation by choosing a name that looks like an encoding.
		m.want(t, "*", "SESSION REVOKE web", "\x03alic\xe5")
		m.want(t, ":1", "HSET s:kryo user", "\x03alic\xe5")
		m.want(t, ":0", "EXISTS s:kryo")
	}
}
