package sessions_test

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/integration/sessions"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// An attacker with a copy of the cookie holds a request for longer than TOMBSTONE.
func (f *policyFixture) revocationOutlastsTombstone(t *testing.T) {
	f.reset(t)
	sites := f.where(func(s *site) bool { return s.hasOwner() && s.hasTombstone() })
	var finish []func() *browser
	for _, s := range sites {
		s.setPolicy(t, "TOMBSTONE", "1")
		finish = append(finish, s.race(t, byRevoke))
	}
	f.finishAfterTombstone(t, sites, finish)
}

// The attacker holds a request and logs out, so the revocation finds no session. The request ends
// after both TOMBSTONE and the block have passed.
func (f *policyFixture) logoutDoesNotEvadeRevocation(t *testing.T) {
	f.reset(t)
	sites := f.where(func(s *site) bool { return s.hasOwner() && s.hasTombstone() })
	var finish []func() *browser
	for _, s := range sites {
		s.setPolicy(t)
		finish = append(finish, s.race(t, byLogout))
		s.revoke(t, 0, "BLOCK", "1")
		s.setPolicy(t, "TOMBSTONE", "1") // only now, because a slow machine could miss that second
	}
	f.finishAfterTombstone(t, sites, finish)
}

// finishAfterTombstone lets each site's held request finish once a TOMBSTONE of one second has
// passed, and checks that the request does not restore its session.
func (f *policyFixture) finishAfterTombstone(t *testing.T, sites []*site, finish []func() *browser) {
	t.Helper()
	waitOut(t, 1, f.now)
	for i, s := range sites {
		old := finish[i]()
		s.list(t, 0)
		s.wantEnded(t, old)
	}
}

// The attacker again logs out first, but needs no slow backend. Node.js does not limit the time to
// send a response, so the attacker holds the request by not reading a download. The bystander,
// whose sessions are not revoked, is the control.
func (f *policyFixture) stalledDownloadDoesNotEvadeRevocation(t *testing.T) {
	f.reset(t)
	s := f.site("web")
	s.setPolicy(t)
	attacker, control := s.browser(owner).logIn(t), s.browser(bystander).logIn(t)

	var downloads []io.Reader
	for _, b := range []*browser{attacker, control} {
		resp, err := b.clone().client.Get(s.url + "/download")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { resp.Body.Close() })
		downloads = append(downloads, resp.Body)
		byLogout(t, s, b.clone())
	}

	s.revoke(t, 0, "BLOCK", "1")
	s.setPolicy(t, "TOMBSTONE", "1")
	waitOut(t, 1, f.now)
	wantAnonymous(t, attacker, control)

	if _, err := io.Copy(io.Discard, io.MultiReader(downloads...)); err != nil {
		t.Fatal(err)
	}
	wantLoggedIn(t, control)
	wantAnonymous(t, attacker)
}

// Django's SentinelClient reads sessions from a replica. If that replica is cut off from its peers,
// it misses a revocation, and so must not answer from its own copy.
func TestIsolatedReplicaDoesNotServeRevokedSession(t *testing.T) {
	needFull(t)
	t.Parallel()
	if !testkit.Sandbox(t) {
		return
	}
	network := testkit.NewNetwork(t, 3)
	django := sessions.Library{Name: "django", Program: "python/django_app.py", PyPI: true}

	for name, flags := range map[string][]string{"default": nil, "redis": {"--replica-mode", "redis"}} {
		t.Run(name, func(t *testing.T) {
			network.MustSet()
			c := harness.StartStableCluster(t, testkit.ClusterOptions{Network: network, Args: flags})
			s := fixtureFor(t, c).startSite(t, django, 0, "REPLICA_READS=1")
			s.setPolicy(t)
			attacker, other := s.browser(owner).logIn(t), s.browser(bystander).logIn(t)

			network.MustSet(network.Isolate(replicaInUse(t, c))...)
			s.revoke(t, 1, "BLOCK", "600")
			for range 3 {
				wantAnonymous(t, attacker)
			}

			network.MustSet()
			c.WaitHealthy(clusterTimeout)
			wantAnonymous(t, attacker)
			wantLoggedIn(t, other)
		})
	}
}

// replicaInUse returns the index of the replica that has a client whose last command was GET.
func replicaInUse(t *testing.T, c *testkit.Cluster) int {
	t.Helper()
	master := c.WaitMaster(clusterTimeout)
	for i, n := range c.Nodes {
		clients := string(harness.MustQuery(t, n, "CLIENT", "LIST").Text)
		if i != master && strings.Contains(clients, " cmd=get ") {
			return i
		}
	}
	t.Fatal("the application does not read from a replica")
	return 0
}

// Rack also accepts the stored form of a session ID as a cookie, and then saves the session under a
// new key. The copy evades neither a revocation nor MAXAGE.
func (f *policyFixture) rackCopyEndsWithSession(t *testing.T) {
	f.reset(t)
	for _, s := range f.where(func(s *site) bool { return strings.HasSuffix(s.Program, ".rb") }) {
		s.setPolicy(t)
		attacker := s.browser(owner).logIn(t).withRackID()
		release := s.hold(t, attacker)
		s.revoke(t, 1)
		release(anyStatus)
		s.list(t, 0)
		wantAnonymous(t, attacker)

		s.setPolicy(t, "MAXAGE", strconv.Itoa(maxAge))
		s.hold(t, s.browser(owner).logIn(t).withRackID())(http.StatusOK)
		s.list(t, 1)
	}
}

// withRackID returns a browser whose cookies hold the stored form of b's session ID.
func (b *browser) withRackID() *browser {
	c := b.clone()
	address, _ := url.Parse(b.app.url)
	cookies := c.client.Jar.Cookies(address)
	for _, cookie := range cookies {
		cookie.Value = fmt.Sprintf("2::%x", sha256.Sum256([]byte(cookie.Value)))
	}
	c.client.Jar.SetCookies(address, cookies)
	return c
}

// BLOCK needs no tombstones, so this includes the policies with TOMBSTONE 0.
func (f *policyFixture) blockStopsRequestsInFlight(t *testing.T) {
	f.reset(t)
	for _, s := range f.where((*site).hasOwner) {
		s.setPolicy(t)
		for _, page := range []string{"/slow", "/slow-renew", "/slow-login"} {
			if page == "/slow-renew" && s.Program == gitea {
				continue // only a login changes the ID
			}
			victim := s.browser(owner).logIn(t)
			attacker := victim.clone()
			if page == "/slow-login" {
				attacker = s.browser(owner) // knows the old password
			}
			release := s.holdPage(t, attacker, page+attacker.credentials())
			s.revoke(t, 1, "BLOCK", "600")
			release(anyStatus)
			s.list(t, 0)
			wantAnonymous(t, attacker, victim)
			s.browser(bystander).logIn(t)

			s.revoke(t, 0, "BLOCK", "0")
			wantAnonymous(t, attacker)
			byLogout(t, s, victim.logIn(t))
		}
	}
}

// This is the control for BLOCK, and a documented limit: no tombstone covers a new ID. Spring
// Session is the exception, because it renames the key, which no longer exists.
func (f *policyFixture) idChangeEscapesWithoutBlock(t *testing.T) {
	f.reset(t)
	for _, s := range f.where(func(s *site) bool { return s.hasOwner() && s.Program != gitea }) {
		s.setPolicy(t)
		attacker := s.browser(owner).logIn(t)
		release := s.holdPage(t, attacker, "/slow-renew")
		s.revoke(t, 1)
		if s.isSpring() {
			release(anyStatus)
			wantAnonymous(t, attacker)
		} else {
			release(http.StatusOK)
			wantLoggedIn(t, attacker)
		}
	}
}
