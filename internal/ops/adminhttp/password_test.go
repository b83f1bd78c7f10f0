package adminhttp

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

// newGuard returns a guard with the password "secret" and a clock that reads now.
func newGuard(now *time.Duration) *passwordGuard {
	pages := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	g := requirePassword(pages, func() (current, old string) { return "secret", "" }, nil).(*passwordGuard)
	g.now = func() time.Duration { return *now }
	return g
}

func statusFor(h http.Handler, host, path, authorization string) int {
	r, w := httptest.NewRequest(http.MethodGet, path, http.NoBody), httptest.NewRecorder()
	r.RemoteAddr = host + ":1234"
	r.Header.Set("Authorization", authorization)
	h.ServeHTTP(w, r)
	return w.Code
}

// The password is accepted as Basic authentication or a Bearer token. Only the health checks are
// exempt.
func TestPasswordIsRequired(t *testing.T) {
	basic := func(login string) string { return "Basic " + base64.StdEncoding.EncodeToString([]byte(login)) }
	g := newGuard(new(time.Duration))
	for _, tc := range []struct {
		path, authorization string
		want                int
	}{
		{"/metrics", basic("anyone:secret"), 200},
		{"/metrics", "bearer secret", 200},
		{"/metrics", basic("secret:"), 401},
		{"/metrics", basic("anyone:"), 401},
		{"/metrics", "Bearer secre", 401},
		{"/metrics", "Digest secret", 401},
		{"/", "", 401},
		{"/healthz/../metrics", "", 401},
		{"/healthz", "", 200},
		{"/readyz", "Bearer wrong", 200},
		{"/leader", "", 200},
	} {
		if got := statusFor(g, "10.0.0.1", tc.path, tc.authorization); got != tc.want {
			t.Errorf("%s with %q: status %d, want %d", tc.path, tc.authorization, got, tc.want)
		}
	}
}

// After a burst of failures, an address learns nothing from further guesses until time has passed.
// Its health checks and other addresses are unaffected.
func TestPasswordGuessesAreLimited(t *testing.T) {
	const attacker = "10.0.0.1"
	now := time.Hour
	g := newGuard(&now)
	expect := func(path, authorization string, want int) {
		t.Helper()
		if got := statusFor(g, attacker, path, authorization); got != want {
			t.Fatalf("%s with %q: status %d, want %d", path, authorization, got, want)
		}
	}
	for range failureBurst {
		expect("/", "", 401)
		expect("/", "Bearer secret", 200)
		expect("/", "Bearer wrong", 401)
	}
	expect("/", "Bearer wrong", 429)
	expect("/", "Bearer secret", 429)
	expect("/readyz", "", 200)
	admitted := 0
	for i := range 20 {
		if statusFor(g, fmt.Sprint("10.0.1.", i), "/", "Bearer secret") == 200 {
			admitted++
		}
	}
	if admitted < 15 { // a few may share the attacker's slot
		t.Errorf("only %d of 20 other addresses were admitted", admitted)
	}
	now += failureInterval
	expect("/", "Bearer secret", 200)
	expect("/", "Bearer wrong", 401)
	expect("/", "Bearer wrong", 429)
}
