package sessions_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/integration/internal/clientlib"
	"github.com/holdfast/holdfast/integration/sessions"
	"github.com/holdfast/holdfast/internal/testkit"
)

// application is a running test application from this directory. All session applications serve the
// same pages, which return the session's user and visit count:
//
//	POST /login?user=NAME   creates a session
//	GET  /                  reads the session
//	POST /visit             increments the visit count
//	POST /logout            deletes the session
//	POST /everywhere        deletes all of the user's sessions, if Library.Everywhere is set
//
// Applications with a session policy also have pages that load the session and then request WORK:
//
//	POST /slow                   increments the visit count
//	POST /slow-login?user=NAME   creates a session
//	POST /slow-renew             moves the session to a new ID
//
// The status is 401 without a session, and 500 if the session could not be read or stored.
//
// The other applications handle all paths alike:
//
//   - Lock applications try to acquire a lock. On success they request the URL in WORK and release
//     the lock; otherwise they return 409.
//   - Rate limiters count the visits per ?user=ADDRESS and return 429 above LIMIT.
//   - Queue applications enqueue ?job=NUMBER. Their workers request WORK?job=NUMBER.
//
// Applications are configured through environment variables:
//
//	PORT                    port to listen on
//	LIFETIME                TTL in seconds of an idle session, a lock or a visit counter
//	DB                      database number
//	SENTINELS, MASTER_NAME  for libraries that support Sentinel
//	REDIS_ADDR              for libraries that do not
//	CLUSTER                 node addresses for Redis Cluster clients
type application struct {
	sessions.Library
	test     testing.TB
	process  *testkit.Process
	url      string
	database int
	browsers []*browser
}

// browser simulates one user of an application. Its methods are not safe for concurrent use unless
// documented otherwise.
type browser struct {
	app    *application
	user   string
	client http.Client // holds the cookies
	visits int         // visit count in the most recent response

	mu sync.Mutex
	// responses holds the time of the most recent response with each status. It is guarded by mu.
	responses map[int]time.Duration
	failure   string // error from the most recent failed visit; guarded by mu
}

// page is a response body.
type page struct {
	User    string
	Visits  int
	Results []any // only from Laravel's /cache
}

// responseTimeout is longer than every library's own timeout. Otherwise a request that the browser
// had abandoned could still modify the session later.
const responseTimeout = 90 * time.Second

// command returns the command line that runs the library's test application.
func command(t testing.TB, l sessions.Library, port int) (path string, args []string) {
	t.Helper()
	if l.Program == sessions.Spring {
		java := append(clientlib.SpringBoot(t, 4),
			"--spring.data.redis.sentinel.master=${MASTER_NAME}", "--spring.data.redis.sentinel.nodes=${SENTINELS}",
			"--spring.data.redis.database=${DB}", "--spring.session.timeout=${LIFETIME}s")
		return java[0], append(java[1:], l.Args...)
	}

	dir, err := filepath.Abs(".")
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, l.Program)
	switch filepath.Ext(file) {
	case ".js":
		testkit.InstallNode(t, filepath.Join(dir, "demo")) // for node/passport.js
		testkit.InstallNode(t, filepath.Dir(file))
		return "node", append([]string{file}, l.Args...)
	case ".py":
		if l.PyPI {
			python := append(clientlib.Python(t, file), l.Args...)
			return python[0], python[1:]
		}

		// Debian installs its Python packages for this interpreter.
		return "/usr/bin/python3", append([]string{file}, l.Args...)
	case ".php":
		return "php", []string{"-q", "-d", "opcache.enable_cli=1", "-S", testkit.Loopback(port), file}
	case ".rb":
		return "ruby", append([]string{file}, l.Args...)
	}
	return testkit.Program(t, filepath.Join("integration/sessions", l.Program)), l.Args
}

// start starts the application and waits until it responds.
func (a *application) start(t testing.TB, port int, environment ...string) {
	t.Helper()
	path, args := command(t, a.Library, port)
	a.url = "http://" + testkit.Loopback(port)
	a.process = testkit.NewProcess(t, testkit.Command{
		Name: fmt.Sprint("application-", port), Path: path, Args: args, Dir: t.TempDir(),
		Env: append([]string{
			"PORT=" + strconv.Itoa(port), "DB=" + strconv.Itoa(a.database),
			"LIFETIME=" + strconv.Itoa(int(lifetime.Seconds())), "TMPDIR=" + t.TempDir(),
		}, environment...),
	})
	a.process.Start()
	anonymous := a.browser("10.0.0.9")
	testkit.Eventually(t, time.Minute, a.title()+" responds", func() error {
		if !a.process.Running() {
			t.Fatalf("%s exited: %s", a.title(), a.process.Tail(2000))
		}
		_, _, err := anonymous.get(http.MethodGet, "/?job=0&user="+anonymous.user)
		return err
	})
}

// title returns the application's name for use in messages.
func (a *application) title() string { return a.Name + " " + a.Version }

// browser returns a browser that is not logged in.
func (a *application) browser(user string) *browser {
	jar, _ := cookiejar.New(nil) // never fails without options
	return &browser{
		app: a, user: user, client: http.Client{Jar: jar, Timeout: responseTimeout}, responses: map[int]time.Duration{},
	}
}

// get requests a page. It returns an error for a 5xx status.
func (b *browser) get(method, path string) (status int, p page, err error) {
	req, err := http.NewRequest(method, b.app.url+path, nil)
	if err != nil {
		return 0, p, err
	}
	req.Header.Set("Accept", "application/json") // request JSON error pages as well
	resp, err := b.client.Do(req)
	if err != nil {
		return 0, p, err
	}
	defer resp.Body.Close()
	switch {
	case resp.StatusCode == http.StatusOK:
		err = json.NewDecoder(resp.Body).Decode(&p)
	case resp.StatusCode >= http.StatusInternalServerError:
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 500))
		err = fmt.Errorf("%s: %s", resp.Status, text)
	}
	return resp.StatusCode, p, err
}

// post sends a POST request and records the time and status of the response.
func (b *browser) post(path string) (status int, p page, err error) {
	status, p, err = b.get(http.MethodPost, path)
	b.mu.Lock()
	defer b.mu.Unlock()
	if err != nil {
		b.failure = err.Error()
	} else {
		b.responses[status] = testkit.Now()
	}
	return status, p, err
}

// must requests a page, retrying as long as the application fails because there is no master. It
// fails the test unless the response has status want.
func (b *browser) must(t testing.TB, method, path string, want int) page {
	t.Helper()
	var p page
	var status int
	what := fmt.Sprintf("%s: %s %s for %s", b.app.title(), method, path, b.user)
	testkit.Eventually(t, recoveryTimeout, what, func() (err error) {
		status, p, err = b.get(method, path)
		return err
	})
	if status != want {
		t.Fatalf("%s: status %d, want %d", what, status, want)
	}
	return p
}

// visit increments the visit count and returns an error if the session is missing or incorrect. A
// failed request is not an error, because only the duration of an outage is checked.
func (b *browser) visit() error {
	status, p, err := b.post("/visit")
	switch {
	case err != nil:
		return nil //nolint:nilerr // a failed request is only an outage
	case status == http.StatusUnauthorized:
		return fmt.Errorf("%s: %s was logged out", b.app.title(), b.user)
	}
	return b.check(p, b.visits+1)
}

// check returns an error if the session belongs to another user or its visit count is too low. The
// count may exceed minVisits because a failed visit may still have been stored.
func (b *browser) check(p page, minVisits int) error {
	b.visits = max(b.visits, p.Visits)
	return testkit.Check(p.User == b.user && p.Visits >= minVisits,
		"%s: the session of %s has user %q and %d visits, want at least %d", b.app.title(), b.user, p.User, p.Visits, minVisits)
}

// checkResponse checks that, since the given time, some call to post has received a response with
// the given status. It is safe for concurrent use.
func (b *browser) checkResponse(status int, after time.Duration) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return testkit.Check(b.responses[status] > after, "%s: no status %d for %s: %s", b.app.title(), status, b.user, b.failure)
}

// logIn logs in the given number of users. If the application supports logging out everywhere, each
// user has two browsers.
func (a *application) logIn(t testing.TB, users int) {
	t.Helper()
	for n := range users {
		each := 1
		if a.Everywhere {
			each = 2
		}
		for range each {
			b := a.browser("user" + strconv.Itoa(n))
			a.report(b.check(b.must(t, http.MethodPost, "/login"+b.credentials(), http.StatusOK), 0))
			a.browsers = append(a.browsers, b)
		}
	}
}

// report fails the test if err is not nil.
func (a *application) report(err error) {
	if err != nil {
		a.test.Error(err)
	}
}

// browse visits the application with each browser in turn until ctx is done.
func (a *application) browse(ctx context.Context, visit func(b *browser) error) {
	const pause = 20 * time.Millisecond // leaves CPU time for the other applications
	for {
		for _, b := range a.browsers {
			a.report(visit(b))
			testkit.Pause(ctx, pause)
			if ctx.Err() != nil {
				return
			}
		}
	}
}

// logOut logs out half of the users, checks that the other sessions are intact, and returns how
// many sessions remain.
func (a *application) logOut(t testing.TB) (left int) {
	t.Helper()
	ended := map[string]bool{}
	for n, b := range a.browsers {
		switch {
		case ended[b.user]:
			continue // logged out through another browser
		case a.Everywhere && n%4 == 0:
			b.must(t, http.MethodPost, "/everywhere", http.StatusOK)
			ended[b.user] = true
		case !a.Everywhere && n%2 == 0:
			b.must(t, http.MethodPost, "/logout", http.StatusOK)
			ended[b.user] = true
		}
	}
	for _, b := range a.browsers {
		if ended[b.user] {
			b.must(t, http.MethodGet, "/", http.StatusUnauthorized)
		} else {
			a.report(b.check(b.must(t, http.MethodGet, "/", http.StatusOK), b.visits))
			left++
		}
	}
	return left
}

// expire checks that the applications' database holds at least minSessions sessions and that the
// libraries set the expected TTL on each. It then shortens the TTLs and checks that all users are
// logged out.
func expire(t testing.TB, c *testkit.Client, minSessions int, applications ...*application) {
	t.Helper()
	c.MustDo(t, "SELECT", strconv.Itoa(applications[0].database))
	var keys []string
	for _, key := range c.MustDo(t, "KEYS", "*").Strings() {
		left := time.Duration(c.MustDo(t, "PTTL", key).Int()) * time.Millisecond
		if left < 0 {
			continue // a session index has no TTL
		}
		if applications[0].Program == sessions.Spring && left <= 5*time.Minute {
			continue // the indexed repository keeps an ended session for its event listeners
		}
		keys = append(keys, key)
		if (left - lifetime).Abs() > lifetime/6 { // some libraries add a margin
			t.Errorf("%s: session TTL is %v, want about %v", applications[0].title(), left, lifetime)
		}
	}
	if len(keys) < minSessions {
		t.Fatalf("%s: %d keys have a TTL, want one for each of %d sessions", applications[0].title(), len(keys), minSessions)
	}
	expireKeys(t, c, keys)
	for _, a := range applications {
		for _, b := range a.browsers {
			b.must(t, http.MethodGet, "/", http.StatusUnauthorized)
		}
	}
}

// expireKeys sets a 1 ms TTL on keys and waits for them to expire.
func expireKeys(t testing.TB, c *testkit.Client, keys []string) {
	t.Helper()
	for _, key := range keys {
		c.MustDo(t, "PEXPIRE", key, "1")
	}
	testkit.Eventually(t, recoveryTimeout, "the last key expires", func() error {
		left := c.MustDo(t, "PTTL", keys[len(keys)-1]).Int()
		return testkit.Check(left < 0, "%d ms left", left)
	})
}

// The browser detects a session that is missing, belongs to another user or has a visit count that
// is too low. It allows for a failed request having been counted.
func TestBrowserDetectsWrongSessions(t *testing.T) {
	responses := []struct {
		status int
		body   string
		ok     bool
	}{
		{http.StatusOK, `{"user": "ada", "visits": 1}`, true},
		{http.StatusInternalServerError, `{"error": "no master"}`, true},
		{http.StatusOK, `{"user": "ada", "visits": 3}`, true},
		{http.StatusOK, `{"user": "ada", "visits": 3}`, false},
		{http.StatusOK, `{"user": "bob", "visits": 4}`, false},
		{http.StatusUnauthorized, `{}`, false},
	}
	next := 0
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(responses[next].status)
		_, _ = io.WriteString(w, responses[next].body)
	}))
	defer server.Close()
	b := (&application{url: server.URL}).browser("ada")
	for next = range responses {
		if err := b.visit(); (err == nil) != responses[next].ok {
			t.Errorf("response %d: %v", next, err)
		}
	}
}
