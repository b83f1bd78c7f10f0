package sessions_test

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"testing"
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
	waitOut(t, 1, f.now)
	for i, s := range sites {
		old := finish[i]()
		s.list(t, 0)
		s.wantEnded(t, old)
	}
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
