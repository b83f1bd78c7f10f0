package adminhttp

import (
	"cmp"
	"crypto/sha256"
	"crypto/subtle"
	"hash/maphash"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/security/audit"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// A client address may fail failureBurst times in a row, and then once per failureInterval.
// Addresses are hashed into a fixed number of slots, which bounds both the memory and the total
// rate of guesses.
const (
	failureBurst    = 10
	failureInterval = time.Second
	failureSlots    = 1024
)

// passwordGuard requires a password for all paths except the health checks.
type passwordGuard struct {
	pages    http.Handler
	password func() (current, old string)
	audit    *audit.Trail
	now      func() time.Duration
	seed     maphash.Seed

	// mu is held during the comparison, so that concurrent guesses cannot exceed the limit.
	mu sync.Mutex
	// forgiven is the time at which each slot's failures will all have expired. Guarded by mu.
	forgiven [failureSlots]time.Duration
}

// requirePassword protects pages whenever password, which may be nil, returns a current password.
func requirePassword(pages http.Handler, password func() (current, old string), trail *audit.Trail) http.Handler {
	if password == nil {
		return pages
	}
	return &passwordGuard{pages: pages, password: password, audit: trail, now: clock.Mono, seed: maphash.MakeSeed()}
}

func (g *passwordGuard) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	status := http.StatusOK
	if current, old := g.password(); current != "" && !slices.Contains(checks, r.URL.Path) {
		status = g.authenticate(r, current, cmp.Or(old, current))
	}
	if _, guessed := presentedPassword(r); guessed && status != http.StatusOK {
		g.audit.Record(audit.Event{
			Client: r.RemoteAddr, Action: audit.ActionPassword, Outcome: audit.Denied, Via: audit.ViaMetrics, Anonymous: true,
		})
	}

	switch status {
	case http.StatusOK:
		g.pages.ServeHTTP(w, r)
	case http.StatusTooManyRequests:
		w.Header().Set("Retry-After", "1")
		http.Error(w, "too many failed logins from this address", status)
	default:
		w.Header().Set("WWW-Authenticate", `Basic realm="Holdfast", charset="UTF-8"`)
		http.Error(w, "the password in metrics-requirepass is required", status)
	}
}

// authenticate returns the HTTP status for r's credentials. It does not examine the password of a
// client that is over the limit, because any difference in the response would confirm a guess.
func (g *passwordGuard) authenticate(r *http.Request, current, old string) int {
	given, ok := presentedPassword(r)
	if !ok { // not a guess: browsers always try without credentials first
		return http.StatusUnauthorized
	}
	// Comparing hashes hides the password's length.
	givenSum, currentSum, oldSum := sha256.Sum256([]byte(given)), sha256.Sum256([]byte(current)), sha256.Sum256([]byte(old))
	host, _, _ := net.SplitHostPort(r.RemoteAddr) // clients without an IP address share a slot
	slot, now := maphash.String(g.seed, host)%failureSlots, g.now()

	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case g.forgiven[slot]-now > (failureBurst-1)*failureInterval:
		return http.StatusTooManyRequests
	case subtle.ConstantTimeCompare(givenSum[:], currentSum[:])|subtle.ConstantTimeCompare(givenSum[:], oldSum[:]) == 1:
		return http.StatusOK
	}
	g.forgiven[slot] = max(g.forgiven[slot], now) + failureInterval
	return http.StatusUnauthorized
}

// presentedPassword returns r's Basic authentication password or Bearer token.
func presentedPassword(r *http.Request) (password string, ok bool) {
	if _, password, ok := r.BasicAuth(); ok {
		return password, true
	}
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	return token, strings.EqualFold(scheme, "Bearer")
}
