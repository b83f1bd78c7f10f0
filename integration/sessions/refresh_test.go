package sessions_test

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

const (
	refreshGuide = "docs/guides/refresh-tokens.md"
	longGrace    = "3600" // seconds; outlasts a test

	// The replies of refresh_rotate.
	rotated = "ok " + owner
	reused  = "reused " + owner
	invalid = "invalid"
)

// family is a family of refresh tokens. Tests use short names in place of random secrets.
type family struct {
	client *testkit.Client
	key    string
	grace  string
}

// newFamily loads the guide's library and issues the token "first".
func newFamily(t *testing.T, addr string) *family {
	t.Helper()
	f := &family{client: testkit.MustDial(t, addr), key: "refresh:" + rand.Text(), grace: longGrace}
	f.client.MustDo(t, "FUNCTION", "LOAD", "REPLACE", harness.Between(t, harness.ReadRepoFile(t, refreshGuide), "```lua\n", "```"))
	f.client.MustDo(t, "FCALL", "refresh_issue", "1", f.key, "app", owner, digest("first"), "2592000")
	return f
}

func digest(token string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(token))) }

func (f *family) rotation(client, old, next string) []string {
	return []string{"FCALL", "refresh_rotate", "1", f.key, client, digest(old), digest(next), f.grace}
}

func (f *family) rotate(t *testing.T, old, next, want string) {
	t.Helper()
	if got := strings.Join(f.client.MustDo(t, f.rotation("app", old, next)...).Strings(), " "); got != want {
		t.Fatalf("rotating token %q: got %q, want %q", old, got, want)
	}
}

// rotateConcurrently presents the first token on n connections and counts the replies. The new
// tokens are "0", "1" and so on.
func (f *family) rotateConcurrently(t *testing.T, addr string, n int) map[string]int {
	t.Helper()
	clients := make([]*testkit.Client, n)
	for i := range clients {
		clients[i] = testkit.MustDial(t, addr)
		if err := clients[i].Send(f.rotation("app", "first", strconv.Itoa(i))...); err != nil {
			t.Fatal(err)
		}
	}
	counts := map[string]int{}
	for _, c := range clients {
		reply, err := c.Read()
		if err != nil {
			t.Fatal(err)
		}
		counts[strings.Join(reply.Strings(), " ")]++
	}
	return counts
}

// P1: the guide's functions behave alike on Holdfast and Redis, and on Holdfast a master crash
// undoes no rotation or revocation.
func TestRefreshTokenRotation(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	master := c.Nodes[c.WaitMaster(clusterTimeout)]
	for server, addr := range map[string]string{"Holdfast": master.Addr(), "Redis": testkit.StartRedis(t).Addr()} {
		t.Run(server, func(t *testing.T) { testRotation(t, addr) })
	}

	live, stolen, revoked := newFamily(t, master.Addr()), newFamily(t, master.Addr()), newFamily(t, master.Addr())
	stolen.grace, revoked.grace = "0", "0"
	for _, f := range []*family{live, stolen, revoked} {
		f.rotate(t, "first", "second", rotated)
	}
	revoked.rotate(t, "first", "thief", reused)
	// The outcome of this rotation is unknown, so it is repeated after the failover.
	if err := live.client.Send(live.rotation("app", "second", "third")...); err != nil {
		t.Fatal(err)
	}
	master.Kill9()
	master = c.Nodes[c.WaitMaster(clusterTimeout)]
	client := testkit.MustDial(t, master.Addr())
	live.client, stolen.client, revoked.client = client, client, client
	live.rotate(t, "second", "third", rotated)
	stolen.rotate(t, "first", "thief", reused)
	revoked.rotate(t, "second", "third", invalid)

	client.MustDo(t, documentedPolicy(t, refreshGuide, "refresh")...)
	live.rotate(t, "third", "fourth", rotated)
	fresh := newFamily(t, master.Addr())
	client.MustDo(t, "SESSION", "REVOKE", "refresh", owner)
	live.rotate(t, "fourth", "fifth", invalid)
	fresh.rotate(t, "first", "second", invalid)
}

func testRotation(t *testing.T, addr string) {
	t.Helper()
	t.Run("RetryWithinGraceSucceeds", func(t *testing.T) {
		f := newFamily(t, addr)
		deadline := f.client.MustDo(t, "PEXPIRETIME", f.key).Int()
		f.rotate(t, "first", "lost", rotated)
		f.rotate(t, "first", "second", rotated)
		f.rotate(t, "second", "third", rotated)
		if got := f.client.MustDo(t, "PEXPIRETIME", f.key).Int(); got != deadline || got < 0 {
			t.Errorf("expire time went from %d to %d, want a fixed lifetime", deadline, got)
		}
		f.rotate(t, "first", "thief", reused) // only the last token used has a grace period
	})
	t.Run("ReuseAfterGraceRevokes", func(t *testing.T) {
		f := newFamily(t, addr)
		f.grace = "1"
		f.rotate(t, "first", "second", rotated)
		testkit.Eventually(t, clusterTimeout, "the grace period ends despite retries", func() error {
			reply := f.client.MustDo(t, f.rotation("app", "first", "thief")...)
			return testkit.Check(strings.Join(reply.Strings(), " ") == reused, "got %v", reply)
		})
		f.rotate(t, "second", "third", invalid)
		f.rotate(t, "thief", "third", invalid)
	})
	t.Run("ConcurrentRefreshesDoNotFork", func(t *testing.T) {
		f := newFamily(t, addr)
		if got := f.rotateConcurrently(t, addr, 16); got[rotated] != 16 {
			t.Fatalf("replies are %v, want 16 rotations", got)
		}
		f.rotate(t, "5", "second", rotated)
		f.rotate(t, "6", "fork", reused)

		f = newFamily(t, addr)
		f.grace = "0"
		if got := f.rotateConcurrently(t, addr, 16); got[rotated] != 1 || got[reused] != 1 {
			t.Errorf("replies without a grace period are %v, want one rotation and one reuse", got)
		}
	})
	t.Run("GuessChangesNothing", func(t *testing.T) {
		f := newFamily(t, addr)
		f.grace = "0"
		f.rotate(t, "guess", "thief", invalid)
		f.client.MustDo(t, f.rotation("other app", "first", "thief")...)
		for _, call := range [][]string{
			{"FCALL", "refresh_rotate", "1", f.key, "app", "generation", digest("thief"), "0"},
			{"FCALL", "refresh_issue", "1", f.key, "app", owner, digest("thief"), "60"},
		} {
			if reply, err := f.client.Do(call...); err == nil && reply.Err() == nil {
				t.Errorf("%q = %v, want an error", call, reply)
			}
		}
		f.rotate(t, "thief", "second", invalid)
		f.rotate(t, "first", "second", rotated)
	})
	t.Run("FamilyIsBounded", func(t *testing.T) {
		f := newFamily(t, addr)
		fill := []string{"HSET", f.key}
		for i := range 10000 {
			fill = append(fill, digest(strconv.Itoa(i)), "0")
		}
		f.client.MustDo(t, fill...)
		f.rotate(t, "first", "second", invalid)
	})
}
