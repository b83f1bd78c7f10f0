package sessions_test

import (
	"net/http"
	"net/url"
	"strconv"
	"testing"

	"github.com/holdfast/holdfast/integration/sessions"
)

var fastapiUsers = sessions.Library{Name: "fastapi", Program: "python/fastapi_users_app.py", PyPI: true}

// The documented policy works with fastapi-users. The library never rewrites a token, so there is
// no race to test.
func TestFastAPIUsersPolicy(t *testing.T) {
	needFull(t)
	t.Parallel()
	const uuid = "00000000-0000-0000-0000-00000000002a" // of the user named owner
	s := newPolicyFixture(t, []sessions.Library{fastapiUsers}).sites[0]
	logIn := func(user string) *browser {
		t.Helper()
		b := s.browser(user)
		resp, err := b.client.PostForm(s.url+"/login", url.Values{"username": {user}, "password": {"secret"}})
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		wantLoggedIn(t, b)
		return b
	}

	other := logIn(bystander)
	s.setPolicy(t, "MAXPEROWNER", "2")
	browsers := []*browser{logIn(owner), logIn(owner), logIn(owner)}
	wantAnonymous(t, browsers[0])
	wantLoggedIn(t, browsers[1:]...)

	reply := s.do(t, "SESSION", "REVOKE", s.Name, uuid)
	if m := reply.Map(); m["ended"].Int() != 2 || m["certain"].Int() != 1 {
		t.Errorf("SESSION REVOKE = %v, want 2 ended with certainty", reply)
	}
	wantAnonymous(t, browsers...)
	wantLoggedIn(t, other)
	logIn(owner).must(t, http.MethodPost, "/logout", http.StatusNoContent)

	s.do(t, "FLUSHDB")
	s.setPolicy(t, "MAXAGE", strconv.Itoa(maxAge))
	logIn(owner)
	s.cappedKey(t)
}
