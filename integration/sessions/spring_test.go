package sessions_test

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"testing"

	"github.com/holdfast/holdfast/integration/sessions"
)

const springJSON = "spring-json" // the policy for sessions that Jackson has serialized

// A user has logged in to Spring both with the form and with OpenID Connect, which store different
// principals. A revocation is certain only if it ends both sessions.
func TestSpringWithTwoLoginMethods(t *testing.T) {
	needFull(t, "java")
	t.Parallel()
	const client = "--spring.security.oauth2.client."
	f := newPolicyFixture(t, []sessions.Library{{Name: springJSON, Program: sessions.Spring, Args: []string{
		"--spring.profiles.active=sso",
		client + "provider.sso.issuer-uri=" + startIdentityProvider(t),
		client + "registration.sso.client-id=shop",
		client + "registration.sso.client-secret=secret",
		client + "registration.sso.scope=openid",
	}}})
	s := f.sites[0]

	logInTwice := func(t *testing.T) (form, sso *browser) {
		t.Helper()
		f.reset(t)
		sso = s.browser(owner)
		sso.must(t, http.MethodGet, "/oauth2/authorization/sso", http.StatusOK)
		wantLoggedIn(t, sso)
		return s.browser(owner).logIn(t), sso
	}

	t.Run("MissingPathIsNotCertain", func(t *testing.T) {
		form, sso := logInTwice(t)
		first := slices.Index(s.policy, "OWNER")
		s.do(t, slices.Delete(slices.Clone(s.policy), first+2, first+4)...)

		reply := s.do(t, "SESSION", "REVOKE", s.Name, owner, "BLOCK", "600")
		wantAnonymous(t, form)
		wantLoggedIn(t, sso)
		if m := reply.Map(); m["unreadable"].Int() != 1 || m["certain"].Int() != 0 {
			t.Errorf("SESSION REVOKE = %v, want 1 unreadable and no certainty", reply)
		}
	})

	t.Run("DiscoverFindsBothPaths", func(t *testing.T) {
		form, sso := logInTwice(t)
		policy := s.discoveredPolicy(t)
		policy[3] = s.Name
		s.do(t, policy...)

		s.revoke(t, 2)
		wantAnonymous(t, form, sso)
	})

	t.Run("HeldRequestsAreDiscarded", func(t *testing.T) {
		form, sso := logInTwice(t)
		s.setPolicy(t)
		releaseForm, releaseSSO := s.hold(t, form), s.hold(t, sso)

		s.revoke(t, 2)
		releaseForm(http.StatusOK)
		releaseSSO(http.StatusOK)
		s.list(t, 0)
		wantAnonymous(t, form, sso)
	})
}

// startIdentityProvider starts an OpenID Connect provider that logs every browser in as the user
// named owner, and returns its issuer URL.
func startIdentityProvider(t *testing.T) string {
	t.Helper()
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)

	serve := func(path string, body func(*http.Request) map[string]any) {
		mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(body(r))
		})
	}
	serve("/.well-known/openid-configuration", func(*http.Request) map[string]any {
		return map[string]any{
			"issuer": server.URL, "authorization_endpoint": server.URL + "/authorize",
			"token_endpoint": server.URL + "/token", "jwks_uri": server.URL + "/keys",
			"subject_types_supported": []string{"public"},
		}
	})
	serve("/keys", func(*http.Request) map[string]any {
		modulus := base64.RawURLEncoding.EncodeToString(key.N.Bytes())
		return map[string]any{"keys": []map[string]string{{"kty": "RSA", "n": modulus, "e": "AQAB"}}}
	})

	// The authorization code is the nonce that the ID token must contain.
	mux.HandleFunc("/authorize", func(w http.ResponseWriter, r *http.Request) {
		result := url.Values{"code": {r.FormValue("nonce")}, "state": {r.FormValue("state")}}
		http.Redirect(w, r, r.FormValue("redirect_uri")+"?"+result.Encode(), http.StatusFound)
	})
	serve("/token", func(r *http.Request) map[string]any {
		const year2100 = 4102444800
		return map[string]any{"access_token": "unused", "token_type": "Bearer", "id_token": signToken(key, map[string]any{
			"iss": server.URL, "aud": "shop", "sub": owner, "nonce": r.FormValue("code"), "iat": 1, "exp": year2100,
		})}
	})
	return server.URL
}

// signToken returns a JSON Web Token with the given claims.
func signToken(key *rsa.PrivateKey, claims map[string]any) string {
	encode := base64.RawURLEncoding.EncodeToString
	payload, _ := json.Marshal(claims) // the client rejects the token if either step fails
	signed := encode([]byte(`{"alg":"RS256"}`)) + "." + encode(payload)

	digest := sha256.Sum256([]byte(signed))
	signature, _ := rsa.SignPKCS1v15(nil, key, crypto.SHA256, digest[:])
	return signed + "." + encode(signature)
}
