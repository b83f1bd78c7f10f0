package sessions_test

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/integration/sessions"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

const (
	owner     = "42" // the user whose sessions are ended
	bystander = "7"
	// maxAge is a MAXAGE in seconds that outlasts a test but is shorter than the libraries' TTL.
	maxAge      = 900
	expirySlack = 250 // milliseconds, from P4
)

// P1, P4: the policies in the guide work with unmodified libraries. The subtests share one cluster
// and one set of applications.
func TestSessionPolicies(t *testing.T) {
	t.Parallel()
	f := newPolicyFixture(t, policyLibraries)
	t.Run("UnchangedIDIsLockedOut", f.unchangedIDIsLockedOut)
	t.Run("VisitorHasNoMaxAge", f.visitorHasNoMaxAge)
	t.Run("PageViewSkipsRenewal", f.pageViewSkipsRenewal)
	t.Run("LocksAndCacheMatchRedis", f.locksAndCacheMatchRedis)
	t.Run("StalledDownloadDoesNotEvadeRevocation", f.stalledDownloadDoesNotEvadeRevocation)
	f.runCommon(t)
}

// P1, P4: the guide's other policies work with the applications that are too large for every run.
func TestSessionPoliciesOfLargeApplications(t *testing.T) {
	needFull(t, "gitea", "sqlite3", "puma")
	t.Parallel()
	f := newPolicyFixture(t, fullPolicyLibraries)
	f.rounds = 2
	t.Run("RememberMeSurvivesRevocation", f.rememberMeSurvivesRevocation)
	t.Run("GiteaWithoutOwner", f.giteaWithoutOwner)
	f.runCommon(t)
}

// P1, P4: the guide's policies work with Spring Boot, Spring Security and Spring Session.
func TestSessionPoliciesOfSpring(t *testing.T) {
	needFull(t, "java")
	t.Parallel()
	f := newPolicyFixture(t, springPolicyLibraries)
	f.rounds = 2
	f.runCommon(t)
}

// needFull skips the test unless the run is a full one and the programs are installed.
func needFull(t *testing.T, programs ...string) {
	t.Helper()
	if !testkit.Full() {
		t.Skip("runs only in make test-full")
	}
	testkit.Need(t, programs...)
}

// runCommon runs the subtests that apply to every library.
func (f *policyFixture) runCommon(t *testing.T) {
	t.Helper()
	t.Run("SessionReturnsWithoutPolicy", f.sessionReturnsWithoutPolicy)
	t.Run("DiscoverFindsDocumentedPolicy", f.discoverFindsDocumentedPolicy)
	t.Run("RevokeEndsOnlyChosenSessions", f.revokeEndsOnlyChosenSessions)
	t.Run("LoginEndsOldestSession", f.loginEndsOldestSession)
	t.Run("EndIsFinal", f.endIsFinal)
	t.Run("RevocationOutlastsTombstone", f.revocationOutlastsTombstone)
	t.Run("LogoutDoesNotEvadeRevocation", f.logoutDoesNotEvadeRevocation)
	t.Run("RackCopyEndsWithSession", f.rackCopyEndsWithSession)
	t.Run("BlockStopsRequestsInFlight", f.blockStopsRequestsInFlight)
	t.Run("IDChangeEscapesWithoutBlock", f.idChangeEscapesWithoutBlock)
	t.Run("EndIsFinalAcrossFailover", f.endIsFinalAcrossFailover)
	t.Run("BusySessionEndsAtMaxAge", f.busySessionEndsAtMaxAge)
}

// Every policy in the guides, the reference and the README is one that a test runs.
func TestDocumentedPoliciesAreTested(t *testing.T) {
	var pages strings.Builder
	for _, page := range []string{policyGuide, policyReference, buttonGuide, "README.md"} {
		pages.WriteString(harness.ReadRepoFile(t, page))
	}
	text := strings.Replace(pages.String(), sampleDiscovery(t), "", 1)
	tested := slices.Concat(policyLibraries, springPolicyLibraries, fullPolicyLibraries,
		[]sessions.Library{fastapiUsers, {Name: springJSON}, {Name: oauth2Proxy}})
	for _, line := range regexp.MustCompile(`(?m)^ *SESSION POLICY SET .*`).FindAllString(text, -1) {
		if !slices.ContainsFunc(tested, func(l sessions.Library) bool {
			return slices.Equal(splitCommand(line), documentedPolicy(t, policyReference, l.Name))
		}) {
			t.Errorf("no test uses %s", line)
		}
	}
}

// An ending is a way to end the only session of a browser's user.
type ending func(t *testing.T, s *site, b *browser)

func byLogout(t *testing.T, _ *site, b *browser) {
	t.Helper()
	b.must(t, http.MethodPost, "/logout", http.StatusOK)
}

// byRevoke falls back to a logout if the policy has no OWNER.
func byRevoke(t *testing.T, s *site, b *browser) {
	t.Helper()
	if s.hasOwner() {
		s.revoke(t, 1)
	} else {
		byLogout(t, s, b)
	}
}

// byIdleTimeout needs a policy with MAXAGE set to maxAge.
func byIdleTimeout(t *testing.T, s *site, _ *browser) {
	t.Helper()
	key := s.cappedKey(t)
	s.do(t, "PEXPIRE", key, "1")
	testkit.Eventually(t, recoveryTimeout, "the session expires", func() error {
		return testkit.Check(s.do(t, "EXISTS", key).Int() == 0, "the key exists")
	})
}

// cappedKey returns the only key whose TTL is limited to maxAge.
func (s *site) cappedKey(t *testing.T) string {
	t.Helper()
	keys := slices.DeleteFunc(s.do(t, "KEYS", "*").Strings(), func(key string) bool {
		ttl := s.do(t, "TTL", key).Int()
		return ttl < 0 || ttl > maxAge
	})
	if len(keys) != 1 {
		t.Fatalf("%s: MAXAGE applies to %q, want one key", s.Name, keys)
	}
	return keys[0]
}

// race logs in and ends the session during a request. The returned function completes the request
// and returns a browser that has the old cookie.
func (s *site) race(t *testing.T, end ending) (finish func() *browser) {
	t.Helper()
	b := s.browser(owner).logIn(t)
	old := b.clone()
	release := s.hold(t, b)
	end(t, s, b)
	return func() *browser {
		t.Helper()
		release(s.lateStatus())
		return old
	}
}

// wantEnded checks that the browser is logged out and can log in again at once.
func (s *site) wantEnded(t *testing.T, b *browser) {
	t.Helper()
	wantAnonymous(t, b)
	byLogout(t, s, b.logIn(t))
}

// This is the control for the other subtests: the held request does undo a logout.
func (f *policyFixture) sessionReturnsWithoutPolicy(t *testing.T) {
	f.reset(t)
	for _, s := range f.sites {
		switch old := s.race(t, byLogout)(); {
		case s.Name == "django":
			wantAnonymous(t, old)
		case s.isSpring(): // the late write leaves a fragment, which fails every later request
			if _, _, err := old.get(http.MethodGet, "/"); err == nil || !strings.Contains(err.Error(), "creationTime") {
				t.Errorf("%s: error %v, want a missing creationTime", s.Name, err)
			}
		default:
			wantLoggedIn(t, old)
		}
	}
}

// This follows the guide's procedure, so the bystander's session predates the policy.
func (f *policyFixture) revokeEndsOnlyChosenSessions(t *testing.T) {
	f.reset(t)
	for _, s := range f.where((*site).hasOwner) {
		other := s.browser(bystander).logIn(t)
		wantAnonymous(t, s.browser(owner)) // some libraries store a session for a visitor
		selection := s.policy[slices.Index(s.policy, "PREFIX"):slices.Index(s.policy, "TOMBSTONE")]
		counts := s.do(t, append([]string{"SESSION", "DRYRUN"}, selection...)...)
		if m := counts.Map(); m["owned"].Int() != 1 || m["unreadable"].Int() != 0 {
			t.Errorf("%s: SESSION DRYRUN = %v, want 1 owned and 0 unreadable", s.Name, counts)
		}
		s.setPolicy(t)
		b := s.threeBrowsers(t)
		s.revoke(t, 2, "EXCEPT", string(s.list(t, 3)[1].Map()["id"].Text))
		s.list(t, 1)
		wantAnonymous(t, b[0], b[2])
		wantLoggedIn(t, b[1], other)

		s.do(t, "SESSION", "REVOKE", s.Name, bystander)
		wantAnonymous(t, other)
		s.do(t, "SESSION", "POLICY", "DEL", s.Name)
		wantLoggedIn(t, b[1])
	}
}

func (f *policyFixture) loginEndsOldestSession(t *testing.T) {
	f.reset(t)
	for _, s := range f.where((*site).hasOwner) {
		s.setPolicy(t, "MAXPEROWNER", "2")
		other := s.browser(bystander).logIn(t)
		b := s.threeBrowsers(t)
		wantAnonymous(t, b[0])
		wantLoggedIn(t, b[1], b[2], other)
	}
}

func (f *policyFixture) endIsFinal(t *testing.T) {
	f.reset(t)
	for _, s := range f.where((*site).hasTombstone) {
		s.setPolicy(t, "MAXAGE", strconv.Itoa(maxAge))
		s.wantEnded(t, s.race(t, byIdleTimeout)())
		s.setPolicy(t)
		for range harness.Pick(2, f.rounds) {
			s.wantEnded(t, s.race(t, byLogout)())
			s.wantEnded(t, s.race(t, byRevoke)())
		}
	}
}

// In each round, one master crash separates the end of every site's session from the late write.
func (f *policyFixture) endIsFinalAcrossFailover(t *testing.T) {
	f.reset(t)
	sites := f.where((*site).hasTombstone)
	for _, s := range sites {
		s.setPolicy(t)
	}
	for round := range harness.Pick(1, f.rounds) {
		finishFirst := f.sites[0].logOutEverywhere(t)
		var finish []func() *browser
		for i, s := range sites {
			finish = append(finish, s.race(t, []ending{byLogout, byRevoke}[(round+i)%2]))
		}
		f.failOver(t, func() {
			finishFirst()
			for i, s := range sites {
				s.wantEnded(t, finish[i]())
			}
		})
	}
}

// logOutEverywhere revokes three sessions that each have a request in flight. The returned function
// completes the requests and checks that the sessions stay ended.
func (s *site) logOutEverywhere(t *testing.T) (finish func()) {
	t.Helper()
	browsers := s.threeBrowsers(t)
	s.list(t, 3)
	var releases []func(int)
	for _, b := range browsers {
		releases = append(releases, s.hold(t, b))
	}
	s.revoke(t, 3)
	return func() {
		for i, b := range browsers {
			releases[i](http.StatusOK)
			s.list(t, 0)
			s.wantEnded(t, b)
		}
	}
}

// An application that keeps the session ID at login must choose between the race and a lockout.
func (f *policyFixture) unchangedIDIsLockedOut(t *testing.T) {
	f.reset(t)
	s := f.site("flask")
	s.setPolicy(t)
	b := s.race(t, byLogout)()
	wantLoggedIn(t, b)
	byLogout(t, s, b)
	b.logIn(t)

	s.setPolicy(t, "TOMBSTONE", "600")
	byLogout(t, s, b)
	b.must(t, http.MethodPost, "/login?user="+owner, http.StatusOK)
	wantAnonymous(t, b)
	s.browser(owner).logIn(t) // other browsers are not affected
	s.do(t, "SESSION", "POLICY", "DEL", s.Name)
	b.logIn(t)
}

// Flask keeps a visitor's key at login, so the key is older than the session.
func (f *policyFixture) visitorHasNoMaxAge(t *testing.T) {
	f.reset(t)
	s := f.site("flask")
	s.setPolicy(t, "MAXAGE", strconv.Itoa(maxAge))
	b := s.browser(owner)
	b.must(t, http.MethodGet, "/", http.StatusUnauthorized)
	key := s.do(t, "KEYS", "*").Strings()[0]
	if ttl := s.do(t, "TTL", key).Int(); ttl <= maxAge {
		t.Fatalf("a visitor's TTL is %d, want more than MAXAGE", ttl)
	}
	arrived := s.do(t, "PEXPIRETIME", key).Int() - lifetime.Milliseconds()
	testkit.Eventually(t, clusterTimeout, "the clock advances", func() error {
		return testkit.Check(f.now(t) > arrived+expirySlack, "too early")
	})
	b.logIn(t)
	since := s.list(t, 1)[0].Map()["since"].Int()
	if deadline := s.do(t, "PEXPIRETIME", key).Int(); since <= arrived || deadline != since+maxAge*1000 {
		t.Errorf("first visit at %d, session from %d to %d; want MAXAGE from the login", arrived, since, deadline)
	}
}

// busySession is a session that is used until it ends.
type busySession struct {
	site    *site
	browser *browser
	key     string
	since   int64 // Unix milliseconds
}

// The sessions start with a long MAXAGE, so that they outlast a full run's failover and restart on
// any machine. MAXAGE is then lowered to just above their age.
func (f *policyFixture) busySessionEndsAtMaxAge(t *testing.T) {
	f.reset(t)
	var busy []busySession
	for _, s := range f.where((*site).hasTombstone) {
		s.setPolicy(t, "MAXAGE", strconv.Itoa(maxAge))
		b := s.browser(owner).logIn(t)
		key := s.cappedKey(t)
		busy = append(busy, busySession{s, b, key, s.do(t, "PEXPIRETIME", key).Int() - maxAge*1000})
	}
	use := func() {
		for _, b := range busy {
			b.wantFixedDeadline(t)
		}
	}
	use()
	if testkit.Full() {
		f.failOver(t, use)
		for _, n := range f.Nodes {
			n.Kill9()
		}
		for _, n := range f.Nodes {
			n.Start()
		}
		f.WaitHealthy(clusterTimeout)
		use()
	}

	age := (f.now(t)-busy[0].since)/1000 + 2
	var releases []func(int)
	for _, b := range busy {
		releases = append(releases, b.site.hold(t, b.browser))
		b.site.setPolicy(t, "MAXAGE", strconv.FormatInt(age, 10))
	}
	active := slices.Clone(busy)
	for len(active) > 0 {
		active = slices.DeleteFunc(active, func(b busySession) bool { return f.hasEnded(t, b, b.since+age*1000) })
	}
	for i, b := range busy {
		releases[i](b.site.lateStatus())
		b.site.setPolicy(t, "MAXAGE", strconv.Itoa(maxAge))
		b.site.wantEnded(t, b.browser)
	}
}

// wantFixedDeadline checks that neither a request nor PERSIST extends the session.
func (b busySession) wantFixedDeadline(t *testing.T) {
	t.Helper()
	b.browser.must(t, http.MethodPost, "/visit", http.StatusOK)
	visited := b.site.do(t, "PEXPIRETIME", b.key).Int()
	b.site.do(t, "PERSIST", b.key)
	persisted := b.site.do(t, "PEXPIRETIME", b.key).Int()
	if want := b.since + maxAge*1000; visited != want || persisted != want {
		t.Fatalf("%s: expire time is %d after a visit and %d after PERSIST, want %d", b.site.Name, visited, persisted, want)
	}
}

// hasEnded uses the session and checks the outcome against the cluster time before and after the
// request, so the duration of the request does not matter.
func (f *policyFixture) hasEnded(t *testing.T, b busySession, deadline int64) bool {
	t.Helper()
	before := f.now(t)
	status, _, err := b.browser.clone().post("/visit")
	after, ended := f.now(t), status != http.StatusOK
	if err != nil && b.site.isSpring() && strings.Contains(err.Error(), "Session was invalidated") {
		err = nil // Spring Session fails if the key expires between loading and saving it
	}
	if err != nil || ended && after < deadline-expirySlack || !ended && before > deadline+expirySlack {
		t.Fatalf("%s: status %d, error %v, from %d to %d ms after MAXAGE", b.site.Name, status, err, before-deadline, after-deadline)
	}
	return ended
}

// PHP's session locks and Laravel's cache entries match the policies but are not sessions.
func (f *policyFixture) locksAndCacheMatchRedis(t *testing.T) {
	f.reset(t)
	redis := testkit.StartRedis(t)
	reference := &fixture{port: testkit.Ports(t), environment: []string{
		"SENTINELS=" + testkit.StartSentinel(t, redis, testkit.MasterName).Addr(),
		"MASTER_NAME=" + testkit.MasterName, "REDIS_ADDR=" + redis.Addr(),
	}}
	php, laravel := f.site("php"), f.site("laravel")
	for _, s := range []*site{php, laravel} {
		s.setPolicy(t, "MAXAGE", strconv.Itoa(maxAge), "MAXPEROWNER", "1")
	}

	cache := func(s *site) string {
		return fmt.Sprint(s.browser(owner).logIn(t).must(t, http.MethodPost, "/cache", http.StatusOK).Results)
	}
	if got, want := cache(laravel), cache(reference.startSite(t, laravel.Library, 0)); got != want || want == "[]" {
		t.Errorf("Laravel's cache returns %s, and %s with Redis", got, want)
	}

	for addr, store := range map[string]*fixture{redis.Addr(): reference, f.Nodes[f.direct].Addr(): f.fixture} {
		s := store.startSite(t, php.Library, php.database, "LOCKING=1")
		c := testkit.MustDial(t, addr)
		c.MustDo(t, "SELECT", strconv.Itoa(s.database))
		b := s.browser(owner).logIn(t)
		for range 3 { // each request recreates the lock key that the previous one deleted
			release := s.hold(t, b)
			locks := c.MustDo(t, "KEYS", "PHPREDIS_SESSION:*_LOCK").Strings()
			if len(locks) != 1 || c.MustDo(t, "TTL", locks[0]).Int() <= maxAge {
				t.Errorf("%s: lock keys are %q, want one whose TTL exceeds MAXAGE", addr, locks)
			}
			if _, _, err := b.post("/visit"); err == nil || !strings.Contains(err.Error(), "session lock") {
				t.Errorf("%s: concurrent request: error %v, want a failure to acquire the lock", addr, err)
			}
			release(http.StatusOK)
		}
	}
}
