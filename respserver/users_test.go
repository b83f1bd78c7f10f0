package respserver_test

import (
	"errors"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/frontend/topology"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit/decode"
	"github.com/holdfast/holdfast/internal/testkit/script"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/respserver"
)

const wrongPass = "!WRONGPASS invalid username-password pair or user is disabled."

// The server passes the ACL test script, which is also run against redis-server.
func TestACLScript(t *testing.T) {
	t.Parallel()
	s, err := script.Parse("../integration/testdata/acl.txt")
	if err != nil {
		t.Fatal(err)
	}
	w := startFullStack(t)
	for _, proto := range []int{2, 3} {
		session, err := script.Dial(w.addr, proto)
		if err != nil {
			t.Fatal(err)
		}
		s.Run(t, session, script.Options{Proto: proto})
		session.CloseAll()
	}
}

// P7: Once an ACL change is acknowledged, subscribers receive no messages that the new rules
// forbid. Subscribers that still have permission stay connected.
func TestRevokedSubscribersAreClosed(t *testing.T) {
	t.Parallel()
	hub := pubsub.NewHub(pubsub.Limits{})
	w := startFullStack(t, func(c *respserver.Config, _ *raftfsm.ProposerConfig) { c.Hub = hub })
	admin := w.dial(t)
	for i, change := range []string{"resetchannels", "resetchannels &news", "clearselectors", "DEL", "off"} {
		stays := i == 1 || i == 4
		admin.want("ACL SETUSER reader on >pw +subscribe resetchannels &news", "OK")
		if change == "clearselectors" {
			admin.want("ACL SETUSER reader -subscribe resetchannels (&news +subscribe)", "OK")
		}
		reader := w.dial(t)
		reader.send("AUTH reader pw", "SUBSCRIBE news")
		reader.wantAll("OK", "[subscribe news :1]")
		if change == "DEL" {
			admin.want("ACL DELUSER reader", ":1")
		} else {
			admin.want("ACL SETUSER reader "+change, "OK")
		}
		hub.Publish("news", []byte("secret"))
		if stays {
			reader.wantAll("[message news secret]")
		} else {
			reader.wantClosed()
		}
	}
}

// P7: Only unrestricted users can redirect invalidations to another user's connection.
func TestRedirectIsLimitedToSameUser(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	admin, p, same := w.dial(t), w.dial(t), w.dial(t)
	admin.want("ACL SETUSER shop on >pw +@all ~session:*", "OK")
	p.want("AUTH shop pw", "OK")
	same.want("AUTH shop pw", "OK")
	const redirect = "CLIENT TRACKING ON REDIRECT "
	p.want(redirect+strings.TrimPrefix(admin.do("CLIENT ID"), ":"), "!ERR The client ID you want redirect to does not exist")
	p.want(redirect+strings.TrimPrefix(same.do("CLIENT ID"), ":"), "OK")
	admin.want(redirect+strings.TrimPrefix(p.do("CLIENT ID"), ":"), "OK")
}

// P7: CLIENT TRACKING BCAST reveals key names, which may be tokens. Broadcasting is therefore
// limited to the user's key patterns and stops when they are revoked.
func TestBroadcastTrackingRespectsKeyPatterns(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	admin := w.dial(t)
	admin.want("ACL SETUSER shop on >pw +@all ~session:* %R~cart* ~a?c*", "OK")
	const noKey = "!NOPERM No permissions to access a key"
	for prefixes, want := range map[string]string{
		"": noKey, "PREFIX s": noKey, "PREFIX session:": "OK", "PREFIX session:1 PREFIX cart": "OK", "PREFIX session: PREFIX b": noKey, "PREFIX a?cd": noKey,
	} {
		p := w.dial(t)
		p.want("AUTH shop pw", "OK")
		p.do("HELLO 3")
		p.want("CLIENT TRACKING ON BCAST "+prefixes, want)
	}
	p := w.dial(t)
	p.want("AUTH shop pw", "OK")
	p.do("HELLO 3")
	p.want("CLIENT TRACKING ON BCAST PREFIX session:", "OK")
	admin.want("SET session:1 x", "OK")
	p.wantAll("<invalidate [session:1]>")
	admin.want("ACL SETUSER shop resetkeys", "OK")
	admin.want("SET session:2 x", "OK")
	p.wantClosed()
}

// P7: Key enumeration is limited to the user's key patterns in views, transactions and frozen
// views.
func TestKeyEnumerationRespectsKeyPatterns(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	admin := w.dial(t)
	admin.want("ACL SETUSER shop on >pw +@all ~shop:* (%R~cart:* +get)", "OK")
	admin.want("MSET shop:1 x cart:1 x other:1 x", "OK")
	p := w.dial(t)
	p.want("AUTH shop pw", "OK")
	checkVisible := func(reply string) {
		t.Helper()
		if !strings.Contains(reply, "shop:1") || !strings.Contains(reply, "cart:1") || strings.Contains(reply, "other") {
			t.Errorf("the user sees %s", reply)
		}
	}
	checkVisible(p.do("KEYS *"))
	checkVisible(p.do("SCAN 0 COUNT 1000"))
	p.do("MULTI")
	p.do("KEYS *")
	p.do("SET shop:1 y")
	checkVisible(p.do("EXEC"))
	for range 50 {
		if key := p.do("RANDOMKEY"); key != "shop:1" && key != "cart:1" {
			t.Fatalf("RANDOMKEY returned %s", key)
		}
	}
	var many strings.Builder
	for i := range 2000 {
		many.WriteString(" other:" + strconv.Itoa(i) + " x")
	}
	admin.want("MSET"+many.String(), "OK")
	checkVisible(p.do("KEYS *"))
	if all := admin.do("KEYS *"); strings.Count(all, "other:") != 2000 {
		t.Errorf("an unrestricted user sees %d of 2000 keys", strings.Count(all, "other:"))
	}
}

// Failed logins are delayed with backoff. Authenticated clients and valid logins from the same
// address are not delayed.
func TestFailedLoginDelaysOnlyItsConnection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, srv, dial := serveMemory(t, withPassword)
		started := time.Now()
		const many, at = 200, "10.0.0.9:1"
		flood := make([]*peer, many)
		for i := range flood {
			flood[i] = dial(at)
			flood[i].send("AUTH wrong")
		}
		synctest.Wait()
		for range many {
			good := dial(at)
			good.want("AUTH sesame", "OK")
			good.want("SET a 1", "OK")
			_ = good.conn.Close()
		}
		if elapsed := time.Since(started); elapsed != 0 {
			t.Errorf("other clients waited for %v", elapsed)
		}
		var waited []time.Duration
		for range 8 {
			flood[0].wantAll(wrongPass)
			waited = append(waited, time.Since(started))
			started = time.Now()
			flood[0].send("AUTH wrong")
		}
		if !slices.IsSorted(waited) || waited[0] < 10*time.Millisecond || waited[7] != time.Second {
			t.Errorf("the replies came after %v", waited)
		}
		if n := srv.Stats().Connected; n < many {
			t.Errorf("%d connections", n)
		}
	})
}

// FuzzBeforeLogin checks that an unauthenticated client can neither obtain data nor disrupt the
// server.
func FuzzBeforeLogin(f *testing.F) {
	for _, lines := range [][]string{
		{"AUTH x"},
		{"AUTH default x"},
		{"AUTH app x", "GET a"},
		{"HELLO 3 AUTH default x SETNAME me"},
		{"HELLO", "HELLO 2", "HELLO 9"},
		{"MULTI", "AUTH x", "EXEC"},
		{"RESET", "QUIT"},
		{"CLIENT REPLY OFF", "PING"},
		{"SUBSCRIBE a"},
		{"ACL WHOAMI"},
	} {
		var request []byte
		for _, l := range lines {
			request = append(request, encode(l)...)
		}
		f.Add(request)
	}
	f.Add([]byte("auth \"a b\" c\r\nhello 3 auth a b\r\n"))
	f.Fuzz(func(t *testing.T, request []byte) {
		synctest.Test(t, func(t *testing.T) {
			_, srv, dial := serveMemory(t, func(c *respserver.Config) { c.Runtime.Users = respserver.PortUsers(strings.Repeat("secret", 9)) })
			replies := allReplies(dial("10.0.0.9:1").conn, request)
			for len(replies) > 0 {
				v, n, err := decode.Reply(replies)
				if err != nil {
					t.Fatalf("%q is not a valid reply: %v", replies, err)
				}
				// Only QUIT and RESET may succeed.
				if got := formatReply(v); got != "OK" && got != "RESET" && !v.IsError() {
					t.Fatalf("a client without a password got %s", got)
				}
				replies = replies[n:]
			}
			if st := srv.Stats(); st.Panics != 0 {
				t.Fatalf("%+v", st)
			}
			dial("10.0.0.9:1").want("AUTH "+strings.Repeat("secret", 9), "OK")
		})
	})
}

// allReplies sends a request and returns all bytes received in response.
func allReplies(conn net.Conn, request []byte) []byte {
	go func() { _, _ = conn.Write(request) }() // a failure shows up in the replies
	_ = conn.SetReadDeadline(time.Now().Add(5 * time.Second))
	replies, err := io.ReadAll(conn)
	if errors.Is(err, io.ErrClosedPipe) {
		return nil
	}
	return replies
}

type swappableUsers struct{ atomic.Pointer[acl.Users] }

func (c *swappableUsers) Users() *acl.Users { return c.Load() }

// P7: A starting node uses its configured users until it has loaded the cluster's users. A login
// from that period stays valid only if the cluster has the same user and password.
func TestLoginsAreCheckedWhenTheClustersUsersAreKnown(t *testing.T) {
	t.Parallel()
	// With the fake clock, no tick closes the revoked connection before its next command.
	synctest.Test(t, func(t *testing.T) {
		interim, secret := respserver.PortUsers("").Interim(), respserver.PortUsers("secret")
		users := new(swappableUsers)
		users.Store(interim)
		r := startInMemory(t, func(c *respserver.Config) { c.Users = users })
		anonymous := r.dial(t)
		anonymous.want("SET a b", "OK")
		users.Store(secret)
		anonymous.want("GET a", "!NOAUTH Authentication required.")
		anonymous.wantClosed()

		users.Store(secret.Interim())
		valid := r.dial(t)
		valid.want("AUTH secret", "OK")
		users.Store(secret)
		valid.want("GET a", "b")
		// As in Redis, changing a password does not log anyone out.
		users.Store(respserver.PortUsers("another"))
		valid.want("GET a", "b")
	})
}

// P7: A node's user set is stale while the node is starting or partitioned from the master. A login
// with an outdated password is revoked once the node catches up. Valid logins persist, as in Redis.
func TestLoginWithStalePasswordIsRevoked(t *testing.T) {
	t.Parallel()
	// With the fake clock, no tick closes the revoked connection before its next command.
	synctest.Test(t, func(t *testing.T) {
		for _, role := range []topology.Role{{Loading: true}, {}} {
			users := new(swappableUsers)
			users.Store(respserver.PortUsers("old"))
			r := startInMemory(t, func(c *respserver.Config) { c.Users = users })
			r.node.setRole(role)
			stale := r.dial(t)
			stale.want("AUTH old", "OK")
			users.Store(respserver.PortUsers("new"))
			valid := r.dial(t)
			valid.want("AUTH new", "OK")
			r.node.setRole(topology.Role{LinkUp: true})
			stale.want("GET a", "!NOAUTH Authentication required.")
			stale.wantClosed()
			valid.want("GET a", "null")
			users.Store(respserver.PortUsers("newer"))
			valid.want("GET a", "null")
		}
	})
}

// P8: A node that is replaying its log may not know a new password yet, so it rejects a login with
// an error that clients retry.
func TestFailedLoginIsRetryableWhileLoading(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		users := new(swappableUsers)
		users.Store(respserver.PortUsers("old"))
		r := startInMemory(t, func(c *respserver.Config) { c.Users = users })
		r.node.setRole(topology.Role{Loading: true})
		c := r.dial(t)
		c.want("AUTH new", "!"+string(resp.ErrLoginLoading))
		c.wantClosed()
		r.node.setRole(topology.Role{LinkUp: true})
		r.dial(t).want("AUTH new", wrongPass)
	})
}

// P7: If a user is deleted and recreated with the same name, existing logins do not carry over.
func TestRecreatedUserDoesNotInheritLogins(t *testing.T) {
	t.Parallel()
	// With the fake clock, no tick runs between the changes and the next command.
	synctest.Test(t, func(t *testing.T) {
		users := new(swappableUsers)
		shop := func(born uint64, rules ...string) *acl.Users {
			u, err := acl.New("shop").With(append(rules, "on", "~*", "+@all")...)
			if err != nil {
				t.Fatal(err)
			}
			return acl.NewUsers(acl.Default(), u.WithCreatedAt(born))
		}
		users.Store(shop(1, ">leaked"))
		_, _, dial := serveMemory(t, func(c *respserver.Config) { c.Users = users })
		p := dial("10.0.0.9:1")
		p.want("AUTH shop leaked", "OK")
		users.Store(shop(1, ">changed"))
		p.want("GET a", "null")
		users.Store(shop(3, ">fresh"))
		p.want("GET a", "!NOAUTH Authentication required.")
		p.wantClosed()
	})
}
