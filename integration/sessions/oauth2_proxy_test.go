package sessions_test

import (
	"crypto/sha1"
	"encoding/base64"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

const oauth2Proxy = "oauth2-proxy" // the program and its policy

// P4: the guide's policy works with an unmodified oauth2-proxy. The proxy rewrites a session only
// when it refreshes a token, which needs an identity provider, so the test makes that write itself.
func TestOAuth2ProxyPolicy(t *testing.T) {
	needFull(t, oauth2Proxy)
	t.Parallel()
	f := newFixture(t, nil)
	s := &site{application: f.startOAuth2Proxy(t), cluster: f.Cluster, policy: documentedPolicy(t, policyReference, oauth2Proxy)}
	s.setPolicy(t, "MAXAGE", strconv.Itoa(maxAge))
	b := s.browser(owner)
	b.client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	logIn := func(want int) {
		t.Helper()
		resp, err := b.client.PostForm(s.url+"/oauth2/sign_in", url.Values{"username": {owner}, "password": {"secret"}})
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		b.must(t, http.MethodGet, "/oauth2/auth", want)
	}

	logOut := func(t *testing.T, _ *site, b *browser) {
		t.Helper()
		b.must(t, http.MethodGet, "/oauth2/sign_out", http.StatusFound)
	}
	for _, end := range []ending{logOut, byIdleTimeout} {
		logIn(http.StatusAccepted)
		old, key := b.clone(), s.cappedKey(t)
		value := string(s.do(t, "GET", key).Text)
		end(t, s, b)
		s.do(t, "SET", key, value, "EX", "3600")
		old.must(t, http.MethodGet, "/oauth2/auth", http.StatusUnauthorized)
		b.must(t, http.MethodGet, "/oauth2/auth", http.StatusUnauthorized) // clears the cookie
	}

	// A login that still carries the cookie of an ended session reuses its ID, and so fails once.
	logIn(http.StatusAccepted)
	byIdleTimeout(t, s, b)
	logIn(http.StatusUnauthorized)
	logIn(http.StatusAccepted)
}

func (s *fixture) startOAuth2Proxy(t *testing.T) *application {
	t.Helper()
	dir, digest := t.TempDir(), sha1.Sum([]byte("secret"))
	users := filepath.Join(dir, "htpasswd")
	if err := os.WriteFile(users, []byte(owner+":{SHA}"+base64.StdEncoding.EncodeToString(digest[:])+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	args := []string{
		"--http-address=" + testkit.Loopback(s.port), "--upstream=static://200", "--htpasswd-file=" + users,
		"--client-id=unused", "--client-secret=unused", "--cookie-secure=false", "--cookie-secret=" + strings.Repeat("k", 32),
		"--session-store-type=redis", "--redis-use-sentinel", "--redis-sentinel-master-name=" + testkit.MasterName,
	}
	for _, sentinel := range s.Sentinels() {
		args = append(args, "--redis-sentinel-connection-urls=redis://"+sentinel)
	}
	a := &application{test: t, url: "http://" + testkit.Loopback(s.port)}
	a.Name = oauth2Proxy
	a.process = testkit.NewProcess(t, testkit.Command{Name: oauth2Proxy, Path: oauth2Proxy, Args: args, Dir: dir})
	a.process.Start()
	a.browser(owner).must(t, http.MethodGet, "/oauth2/auth", http.StatusUnauthorized)
	return a
}
