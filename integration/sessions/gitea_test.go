package sessions_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

const gitea = "gitea" // the Program of the library that startGitea runs

const giteaConfig = `[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = %d
DISABLE_SSH = true
[database]
DB_TYPE = sqlite3
PATH = %s
[security]
INSTALL_LOCK = true
MIN_PASSWORD_LENGTH = 6
[oauth2]
ENABLED = false
[cron.update_checker]
ENABLED = false
[log]
LEVEL = warn
[session]
PROVIDER = redis
PROVIDER_CONFIG = redis+sentinel://%s/%d?mastername=%s
SESSION_LIFE_TIME = %.0f
`

// startGitea runs an unmodified Gitea whose users have the IDs owner and bystander, and serves a's
// pages through it.
func (s *fixture) startGitea(t *testing.T, a *application, work string) {
	t.Helper()
	dir := t.TempDir()
	file, database := filepath.Join(dir, "app.ini"), filepath.Join(dir, "gitea.db")
	config := fmt.Sprintf(giteaConfig, s.port, database, strings.Join(s.Sentinels(), ","), a.database, testkit.MasterName, lifetime.Seconds())
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	environment := []string{"HOME=" + dir, "GITEA_WORK_DIR=" + dir, "GITEA_I_AM_BEING_UNSAFE_RUNNING_AS_ROOT=true"}
	execute := func(program string, args ...string) {
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Env = append(cmd.Environ(), environment...)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s %q: %v: %s", program, args, err, out)
		}
	}
	execute(gitea, "migrate", "--config", file)
	for _, id := range []string{bystander, owner} {
		execute("sqlite3", database, "DELETE FROM sqlite_sequence WHERE name = 'user'; INSERT INTO sqlite_sequence VALUES ('user', "+id+" - 1)")
		execute(gitea, "admin", "user", "create", "--config", file, "--username", "user"+id, "--email", id+"@example.com",
			"--password", "secret", "--must-change-password=false")
	}
	a.process = testkit.NewProcess(t, testkit.Command{
		Name: gitea, Path: gitea, Args: []string{"web", "--config", file}, Dir: dir, Env: environment,
	})
	a.process.Start()

	transport := &http.Transport{ExpectContinueTimeout: time.Hour, DisableKeepAlives: true}
	pages := httptest.NewServer(giteaPages{url: "http://" + testkit.Loopback(s.port), work: work, transport: transport})
	t.Cleanup(pages.Close)
	a.url = pages.URL
	s.port++
	wantAnonymous(t, a.browser(owner))
}

// giteaPages translates the pages of the test applications into requests to Gitea. It passes
// cookies through and keeps no state.
type giteaPages struct {
	url, work string
	transport *http.Transport
}

var giteaUser = regexp.MustCompile(`value="user(\d+)"`) // on the settings page

func (g giteaPages) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	resp, err := g.send(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	w.Header()["Set-Cookie"] = resp.Header["Set-Cookie"]
	var p page
	switch {
	case resp.StatusCode >= http.StatusInternalServerError:
		w.WriteHeader(resp.StatusCode)
	case resp.Header.Get("Location") == "/user/login":
		w.WriteHeader(http.StatusUnauthorized)
	default:
		if name := giteaUser.FindSubmatch(text); name != nil {
			p.User = string(name[1])
		}
	}
	_ = json.NewEncoder(w).Encode(p)
}

// send sends the request that corresponds to r. Gitea saves the session after every request.
func (g giteaPages) send(r *http.Request) (*http.Response, error) {
	method, path, form := http.MethodPost, "/user/settings", url.Values{}
	switch r.URL.Path {
	case "/login", "/slow-login":
		path, form = "/user/login", r.URL.Query()
		form.Set("user_name", "user"+form.Get("user"))
	case "/logout":
		path = "/user/logout"
	case "/login-form":
		method, path = http.MethodGet, "/user/login"
	case "/", "/visit":
		method = http.MethodGet
	}
	req, err := http.NewRequestWithContext(r.Context(), method, g.url+path, strings.NewReader(form.Encode()))
	if err != nil {
		return nil, err
	}
	req.Header = http.Header{"Cookie": r.Header["Cookie"], "Content-Type": {"application/x-www-form-urlencoded"}}
	if strings.HasPrefix(r.URL.Path, "/slow") {
		// The body is read only once Gitea asks for it, which is after it has loaded the session.
		req.Header.Set("Expect", "100-continue")
		req.Body, req.ContentLength = io.NopCloser(io.MultiReader(waitFor(g.work), req.Body)), 0
		req.TransferEncoding = []string{"chunked"}
	}
	return g.transport.RoundTrip(req)
}

// waitFor is a URL that acts as an empty reader. Read returns when the URL has responded.
type waitFor string

func (w waitFor) Read([]byte) (int, error) {
	resp, err := http.Get(string(w))
	if err != nil {
		return 0, err
	}
	resp.Body.Close()
	return 0, io.EOF
}

// Gitea does not cache sessions, but its "remember this device" cookie logs the user in again.
func (f *policyFixture) rememberMeSurvivesRevocation(t *testing.T) {
	f.reset(t)
	s := f.site("gitea")
	s.setPolicy(t)
	b := s.browser(owner)
	b.must(t, http.MethodPost, "/login"+b.credentials()+"&remember=on", http.StatusOK)
	s.revoke(t, 1)
	wantAnonymous(t, b)
	b.must(t, http.MethodGet, "/login-form", http.StatusOK)
	wantLoggedIn(t, b)
}

// At a login, Gitea creates an empty value under the ended session's ID and fails unless it can
// read that value back.
func (f *policyFixture) giteaWithoutOwner(t *testing.T) {
	f.reset(t)
	s := *f.site("gitea")
	at := slices.Index(s.policy, "OWNER")
	s.policy = slices.Concat(s.policy[:at], s.policy[at+2:])
	alone := &policyFixture{fixture: f.fixture, sites: []*site{&s}, rounds: f.rounds}
	t.Run("EndIsFinal", alone.endIsFinal)
	t.Run("BusySessionEndsAtMaxAge", alone.busySessionEndsAtMaxAge)
}
