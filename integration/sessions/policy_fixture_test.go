package sessions_test

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/integration/sessions"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

const (
	policyGuide     = "docs/guides/session-policies.md"
	policyReference = "docs/reference/session-policies.md"
)

// policyLibraries lists the application for each policy in the reference, by the policy's name.
var policyLibraries = []sessions.Library{
	{Name: "web", Program: "node/passport.js"},
	{Name: "php", Program: "php/phpredis.php"},
	{Name: "laravel", Program: "php/laravel.php"},
	{Name: "symfony", Program: "php/symfony_security.php"},
	{Name: "django", Program: "python/django_app.py", PyPI: true},
	{Name: "rack", Program: "ruby/warden_app.rb"},
	{Name: "flask", Program: "python/flask_login_app.py", PyPI: true},
	{Name: "flask-renew", Program: "python/flask_login_app.py", Args: []string{"renew"}, PyPI: true},
	{Name: "scs", Program: "go/scs"},
}

// springPolicyLibraries continues policyLibraries with the policies for Spring Session.
var springPolicyLibraries = []sessions.Library{
	{Name: "spring", Program: sessions.Spring},
	{Name: "spring-noowner", Program: sessions.Spring},
}

// fullPolicyLibraries continues policyLibraries with the applications that only a full run tests.
var fullPolicyLibraries = []sessions.Library{
	{Name: "rails", Program: "ruby/rails_app.rb"},
	{Name: "gitea", Program: gitea},
	{Name: "fiber", Program: "go/fiber"},
	{Name: "gorilla", Program: "go/redistore"},
	{Name: "authelia", Program: "go/authelia"},
}

// anyStatus is the expected status of a held request whose outcome depends on the library.
const anyStatus = 0

// policyFixture is a stable cluster that is shared by several sites.
type policyFixture struct {
	*fixture

	sites  []*site
	rounds int // repetitions of each race in a full run
}

// site is an application together with its policy and the backend that its slow page calls.
type site struct {
	*application

	cluster *testkit.Cluster
	policy  []string           // the SESSION POLICY SET command in the reference
	slow    *application       // the instance that serves held requests
	held    chan chan struct{} // for each call to the backend, a channel to close to let it return
}

func newPolicyFixture(t *testing.T, libraries []sessions.Library) *policyFixture {
	t.Helper()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	f := &policyFixture{fixture: fixtureFor(t, c), rounds: 20}
	for database, l := range libraries {
		f.sites = append(f.sites, f.startSite(t, l, database))
	}
	return f
}

func (s *fixture) startSite(t *testing.T, l sessions.Library, database int, environment ...string) *site {
	t.Helper()
	held := make(chan chan struct{}, 1)
	backend := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		release := make(chan struct{})
		held <- release
		select {
		case <-release:
		case <-r.Context().Done():
		}
	}))
	t.Cleanup(backend.Close)
	start := func() *application {
		a := &application{Library: l, test: t, database: database}
		if l.Program == gitea {
			s.startGitea(t, a, backend.URL)
		} else {
			s.start(t, a, append(environment, "WORK="+backend.URL)...)
		}
		return a
	}
	a := start()
	slow := a
	if strings.HasSuffix(l.Program, ".php") {
		slow = start() // PHP's built-in server handles one request at a time
	}
	return &site{application: a, cluster: s.Cluster, policy: documentedPolicy(t, policyReference, l.Name), slow: slow, held: held}
}

// documentedPolicy returns the command with which a guide sets the named policy.
func documentedPolicy(t *testing.T, guide, name string) []string {
	t.Helper()
	start := "\nSESSION POLICY SET " + name + " "
	return splitCommand(start + harness.Between(t, harness.ReadRepoFile(t, guide), start, "\n"))
}

// splitCommand splits a command line as redis-cli does.
func splitCommand(line string) []string {
	args, _ := resp.SplitLine(strings.TrimSpace(line))
	return args
}

func (f *policyFixture) site(name string) *site {
	return f.where(func(s *site) bool { return s.Name == name })[0]
}

func (f *policyFixture) where(keep func(*site) bool) []*site {
	return slices.DeleteFunc(slices.Clone(f.sites), func(s *site) bool { return !keep(s) })
}

// reset deletes all keys and policies.
func (f *policyFixture) reset(t *testing.T) {
	t.Helper()
	for _, s := range f.sites {
		s.do(t, "SESSION", "POLICY", "DEL", s.Name)
		s.do(t, "FLUSHDB")
	}
}

// failOver kills the master, calls during once there is a new master, and restarts the killed node.
func (f *policyFixture) failOver(t *testing.T, during func()) {
	t.Helper()
	testkit.Eventually(t, clusterTimeout, "the node for direct connections is a replica", func() error {
		isMaster := f.WaitMaster(clusterTimeout) == f.direct
		if isMaster {
			_, _ = harness.Query(f.Nodes[f.direct], "FAILOVER") // fails if one is in progress
		}
		return testkit.Check(!isMaster, "it is the master")
	})
	killed := f.killMaster(t)
	f.WaitMaster(clusterTimeout)
	during()
	killed.Start()
	f.WaitHealthy(clusterTimeout)
}

// now returns the cluster time in Unix milliseconds.
func (f *policyFixture) now(t *testing.T) int64 {
	t.Helper()
	return unixMilli(harness.DoOnMaster(t, f.Cluster, "TIME"))
}

// waitOut waits until more than the given number of seconds has passed on the cluster clock.
func waitOut(t *testing.T, seconds int64, now func(*testing.T) int64) {
	t.Helper()
	end := now(t) + seconds*1000 + expirySlack
	testkit.Eventually(t, clusterTimeout, "the clock advances", func() error {
		return testkit.Check(now(t) > end, "too early")
	})
}

// unixMilli converts a reply to TIME.
func unixMilli(r testkit.Reply) int64 { return r.Elems[0].Int()*1000 + r.Elems[1].Int()/1000 }

// do runs a command in the site's database.
func (s *site) do(t *testing.T, args ...string) testkit.Reply {
	t.Helper()
	return harness.PipelineOnMaster(t, s.cluster, []string{"SELECT", strconv.Itoa(s.database)}, args)[1]
}

func (s *site) isSpring() bool     { return s.Program == sessions.Spring }
func (s *site) hasOwner() bool     { return slices.Contains(s.policy, "OWNER") }
func (s *site) hasTombstone() bool { return s.policy[slices.Index(s.policy, "TOMBSTONE")+1] != "0" }

// setPolicy sets the guide's policy with the given pairs of options and values added or replaced.
func (s *site) setPolicy(t *testing.T, options ...string) {
	t.Helper()
	policy := slices.Clone(s.policy)
	for option := range slices.Chunk(options, 2) {
		if i := slices.Index(policy, option[0]); i >= 0 {
			policy = slices.Delete(policy, i, i+2)
		}
		policy = append(policy, option...)
	}
	s.do(t, policy...)
}

// list returns the sessions of the user named owner, and fails unless there are want of them.
func (s *site) list(t *testing.T, want int) []testkit.Reply {
	t.Helper()
	reply := s.do(t, "SESSION", "LIST", s.Name, owner)
	if len(reply.Elems) != want {
		t.Fatalf("%s: SESSION LIST = %v, want %d sessions", s.Name, reply, want)
	}
	return reply.Elems
}

// revoke runs SESSION REVOKE, and fails unless it ends want sessions.
func (s *site) revoke(t *testing.T, want int64, options ...string) {
	t.Helper()
	reply := s.do(t, append([]string{"SESSION", "REVOKE", s.Name, owner}, options...)...)
	if m := reply.Map(); m["ended"].Int() != want || m["remaining"].Int() != 0 || m["unreadable"].Int() != 0 {
		t.Fatalf("%s: SESSION REVOKE = %v, want %d ended and no others", s.Name, reply, want)
	}
	if certain := reply.Map()["certain"].Int() == 1; certain != s.hasTombstone() {
		t.Errorf("%s: SESSION REVOKE = %v, want certainty only with tombstones", s.Name, reply)
	}
}

// hold starts a request and waits until the application has loaded the session. The returned
// function lets the request save the session, and fails unless the response has the given status.
func (s *site) hold(t *testing.T, b *browser) (release func(want int)) {
	t.Helper()
	return s.holdPage(t, b, "/slow")
}

// holdPage is like hold, for any of the slow pages.
func (s *site) holdPage(t *testing.T, b *browser, path string) (release func(want int)) {
	t.Helper()
	tab := &browser{app: s.slow, client: b.client}
	var status int
	done := make(chan error, 1)
	go func() {
		var err error
		status, _, err = tab.get(http.MethodPost, path)
		done <- err
	}()
	var resume chan struct{}
	select {
	case resume = <-s.held:
	case err := <-done:
		t.Fatalf("%s: the request was not held: status %d, error %v", s.Name, status, err)
	}
	return func(want int) {
		t.Helper()
		close(resume)
		if err := <-done; status == 0 || want != anyStatus && (err != nil || status != want) {
			t.Fatalf("%s: held request: status %d, error %v; want status %d", s.Name, status, err, want)
		}
	}
}

// lateStatus returns the status of a request whose session ended while it was in flight. Only
// Django notices, because it checks that the key still exists before saving.
func (s *site) lateStatus() int {
	if s.Name == "django" {
		return http.StatusBadRequest
	}
	return http.StatusOK
}

// threeBrowsers logs in the user named owner from three browsers.
func (s *site) threeBrowsers(t *testing.T) []*browser {
	t.Helper()
	return []*browser{s.browser(owner).logIn(t), s.browser(owner).logIn(t), s.browser(owner).logIn(t)}
}

// logIn logs in, checks that the session was stored, and returns b.
func (b *browser) logIn(t *testing.T) *browser {
	t.Helper()
	b.must(t, http.MethodPost, "/login"+b.credentials(), http.StatusOK)
	wantLoggedIn(t, b)
	return b
}

// credentials returns the query string for the login pages.
func (b *browser) credentials() string { return "?password=secret&user=" + b.user }

// clone returns a browser with a copy of b's cookies.
func (b *browser) clone() *browser {
	c := b.app.browser(b.user)
	address, _ := url.Parse(b.app.url)
	c.client.Jar.SetCookies(address, b.client.Jar.Cookies(address))
	return c
}

func wantLoggedIn(t *testing.T, browsers ...*browser) {
	t.Helper()
	for _, b := range browsers {
		if err := b.check(b.must(t, http.MethodGet, "/", http.StatusOK), 0); err != nil {
			t.Fatal(err)
		}
	}
}

// wantAnonymous checks that the browsers are not logged in, without changing their cookies.
func wantAnonymous(t *testing.T, browsers ...*browser) {
	t.Helper()
	for _, b := range browsers {
		b.clone().must(t, http.MethodGet, "/", http.StatusUnauthorized)
	}
}
