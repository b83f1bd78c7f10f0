package sessions_test

import (
	"net/http"
	"strconv"
	"testing"
)

// With TOUCHAFTER, these libraries write a session only if it changes or is due for renewal.
func (f *policyFixture) pageViewSkipsRenewal(t *testing.T) {
	f.reset(t)
	for _, name := range []string{"web", "php", "laravel", "rack", "flask"} {
		s := f.site(name)
		s.setPolicy(t, "MAXAGE", strconv.Itoa(maxAge))
		b := s.browser(owner).logIn(t)
		key := s.cappedKey(t)
		expireTime := func() int64 { return s.do(t, "PEXPIRETIME", key).Int() }

		// Once MAXAGE is lifted, the next renewal exceeds the tolerance.
		s.setPolicy(t, "MAXAGE", "0", "TOUCHAFTER", "180")
		capped := expireTime()
		wantLoggedIn(t, b)
		if expireTime() <= capped {
			t.Errorf("%s: a page view did not renew a session that was due", name)
		}

		recent := expireTime() - 1000
		s.do(t, "PEXPIREAT", key, strconv.FormatInt(recent, 10))
		wantLoggedIn(t, b)
		if got := expireTime(); got != recent {
			t.Errorf("%s: a page view extended the session by %d ms", name, got-recent)
		}

		b.must(t, http.MethodPost, "/visit", http.StatusOK)
		if expireTime() <= recent {
			t.Errorf("%s: a changed session was not written", name)
		}
	}
}
