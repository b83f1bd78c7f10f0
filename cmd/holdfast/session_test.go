package main

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode"

	"github.com/holdfast/holdfast/holdfasttest"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
)

// keyspace is a server for "holdfast session discover" to search.
type keyspace struct {
	t       *testing.T
	addr    string
	client  *testkit.Client
	owner   string   // the test user
	secrets []string // must not be printed
}

func newKeyspace(t *testing.T) *keyspace {
	t.Helper()
	addr := holdfasttest.Start(t).Addr()
	return &keyspace{t: t, addr: addr, owner: "42", client: testkit.MustDial(t, addr)}
}

func (k *keyspace) do(args ...string) testkit.Reply {
	k.t.Helper()
	reply := k.client.MustDo(k.t, args...)
	if reply.Err() != nil {
		k.t.Fatalf("%q: %v", args, reply)
	}
	return reply
}

// secret returns random text of n bytes that must not be printed, not even in part.
func (k *keyspace) secret(n int) string {
	text := (rand.Text() + rand.Text() + rand.Text())[:n]
	k.secrets = append(k.secrets, text[:8], text[n-8:])
	return text
}

// add stores each value under prefix and a new ID of 32 bytes.
func (k *keyspace) add(prefix string, values ...string) {
	k.t.Helper()
	command := []string{"MSET"}
	for _, value := range values {
		command = append(command, prefix+k.secret(32), value)
	}
	k.do(command...)
}

// discover searches for the test user and returns the output, and the options of each printed
// policy. It checks that the output is safe, and that the server accepts the printed commands.
func (k *keyspace) discover(code int, flags ...string) (output string, policies []string) {
	k.t.Helper()
	o := runProgram(k.t, nil, nil, append([]string{"session", "discover", "--owner", k.owner, "--server", k.addr}, flags...)...)
	if o.code != code || o.stderr != "" || strings.ContainsFunc(o.stdout, func(r rune) bool { return r != '\n' && !unicode.IsPrint(r) }) {
		k.t.Fatalf("got %+v, want exit code %d and plain text", o, code)
	}
	if i := slices.IndexFunc(k.secrets, func(s string) bool { return strings.Contains(o.stdout, s) }); i >= 0 {
		k.t.Errorf("the output reveals %q:\n%s", k.secrets[i], o.stdout)
	}
	for line := range strings.Lines(o.stdout) {
		line = strings.TrimSpace(line)
		command, _ := resp.SplitLine(line)
		if options, ok := strings.CutPrefix(line, "SESSION POLICY SET web "); ok {
			policies = append(policies, options)
			k.do(command...)
			k.do("SESSION", "POLICY", "DEL", "web")
		}
	}
	return o.stdout, policies
}

// expect checks that exactly these policies are printed, in this order, and returns the output.
func (k *keyspace) expect(want ...string) string {
	k.t.Helper()
	output, got := k.discover(exitOK)
	if !slices.Equal(got, want) {
		k.t.Errorf("want the policies %q, got:\n%s", want, output)
	}
	return output
}

func wantText(t *testing.T, output string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(output, text) {
			t.Errorf("the output lacks %q:\n%s", text, output)
		}
	}
}

func recordedSession(t *testing.T, name string) string {
	t.Helper()
	value, err := os.ReadFile(filepath.Join(testkit.Root(), "store/ownerpath/testdata/sessions", name+".bin"))
	if err != nil {
		t.Fatal(err)
	}
	return string(value)
}

// P7: one recorded session is enough to derive its library's policy, and nothing of it is printed.
func TestDiscoverRecordedSessions(t *testing.T) {
	k := newKeyspace(t)
	k.secrets = []string{"b1946ac9", "en-US", "shop.example.com", "Mozilla", "A-1001", "ababab", "$2a$"}
	for db, c := range []struct {
		name, prefix string
		idLength     int
		want         string
	}{
		{"express", "sess:", 32, "OWNER @json/passport/user TOMBSTONE 86400"},
		{"php", "PHPREDIS_SESSION:", 26, "OWNER @phpsession/uid TOMBSTONE 86400"},
		{"laravel", "laravel:", 40, "IDLENGTH 40 OWNER @php/@php/login_web_59ba36addc2b2f9401580f014c7f58ea4e30989d TOMBSTONE 86400"},
		{"symfony", "sf_s", 26, "OWNER @phpsession/_sf2_attributes/_security_main/@php/2/0/username TOMBSTONE 86400"},
		{"django", ":1:django.contrib.sessions.cache", 32, "OWNER @pickle/_auth_user_id TOMBSTONE 86400"},
		{"flask-pickle", "session:", 36, "OWNER @pickle/_user_id TOMBSTONE 0"},
		{"flask-msgpack", "session:", 43, "OWNER @msgpack/_user_id TOMBSTONE 0"},
		{"warden", "rack:session:", 64, "OWNER @marshal/warden.user.user.key/0/0 TOMBSTONE 86400"},
		{"gitea", "", 16, "IDLENGTH 16 OWNER @gob/uid TOMBSTONE 86400"},
		{"scs", "scs:session:", 43, "OWNER @gob/Values/user TOMBSTONE 86400"},
	} {
		k.do("SELECT", strconv.Itoa(db))
		k.do("SET", c.prefix+k.secret(c.idLength), recordedSession(t, c.name))
		output, policies := k.discover(exitOK)
		if want := "PREFIX " + cmp.Or(c.prefix, `""`) + " " + c.want; policies[0] != want {
			t.Errorf("%s: want %s first, got:\n%s", c.name, want, output)
		}
		wantText(t, output, fmt.Sprintf("SELECT %d\n", db), "keys 1, owned 1, anonymous 0, unreadable 0", "use TOMBSTONE 0", "Add TOUCHAFTER 60",
			"holdfast session revoke --owner USER", "BLOCK 10")
		if warned := strings.Contains(output, "compare the session cookie"); len(policies) == 1 && warned != (c.name == "php" || c.name == "scs") {
			t.Errorf("%s: the warning about lockouts must appear only if the application decides:\n%s", c.name, output)
		}
		k.do("FLUSHDB")
	}
	const field = "sessionAttr:SPRING_SECURITY_CONTEXT"
	k.do("HSET", "spring:session:sessions:"+k.secret(36), field, recordedSession(t, "spring"))
	k.expect("PREFIX spring:session:sessions: OWNER " + field + "/@java/authentication/principal/username TOMBSTONE 86400")
}

// The session is found among many other keys, of any type and size, and nothing is changed.
func TestDiscoverSearchesEveryKey(t *testing.T) {
	k := newKeyspace(t)
	k.add("sess:", slices.Repeat([]string{`{"cookie":{}}`}, 3*1000)...)
	k.add("sess:", `{"passport":{"user":42}}`)
	k.add("blob:", `{"user":42,"padding":"`+strings.Repeat("x", 2<<20)+`"}`)
	k.do("RPUSH", "queue", "42")
	k.do("SELECT", "3")
	k.do("HSET", "login:"+k.secret(32), "csrf", k.secret(32), "data", `{"uid":"42"}`)
	changes := func() string {
		return testkit.ParseInfo(string(k.do("INFO", "persistence").Text))["rdb_changes_since_last_save"]
	}
	before := changes()
	runProgram(t, nil, nil, "session", "discover", "--owner", "42", "--server", k.addr)
	if after := changes(); after != before || after == "" {
		t.Errorf("the number of changes went from %q to %q", before, after)
	}
	output := k.expect("PREFIX sess: OWNER @json/passport/user TOMBSTONE 86400", "PREFIX login: OWNER data/@json/uid TOMBSTONE 86400")
	wantText(t, output, "keys 3001, owned 1, anonymous 3000", "SELECT 3\n", "search completely: 1.")
	if _, got := k.discover(exitOK, "--db", "3", "--prefix", "log"); len(got) != 1 || !strings.HasPrefix(got[0], "PREFIX log OWNER") {
		t.Errorf("with --db and --prefix: got %q", got)
	}
}

// Paths that a visitor may control rank last and are never merged with the login's path, even if
// they occur in other keys.
func TestDiscoverRanksPaths(t *testing.T) {
	k := newKeyspace(t)
	k.add("sess:", `{"me":{"a":42,"b":42},"uid":42}`, `{"me":{"a":42,"b":7},"uid":7}`, `{"oldInput":{"user":"42"}}`, `{"n":42}`)
	var want []string
	for _, path := range []string{"uid", "me/b", "me/a", "n", "oldInput/user"} {
		want = append(want, "PREFIX sess: OWNER @json/"+path+" TOMBSTONE 86400")
	}
	wantText(t, k.expect(want...), "there are several candidates", "a visitor controls the value")
}

// P7: member names cannot reveal a token or inject anything into a terminal, a shell or redis-cli.
func TestDiscoverDistrustsMemberNames(t *testing.T) {
	k := newKeyspace(t)
	const hostile = `"\u001b[2J":42,"a\nFLUSHALL":42,"a;reboot":42,"a\" MAXAGE \"1":42,"a MAXAGE 1":42`
	k.do("SET", "sess:quietriver", "{"+hostile+`,"quietriver":42,"bob@example.com":42}`)
	token := k.secret(32)
	k.do("HSET", "online:user", token, "42")
	k.do("HSET", "online:visits", token, "7")
	k.secrets = append(k.secrets, "quietriver", "FLUSHALL", "reboot", "bob")
	wantText(t, k.expect(`PREFIX sess: OWNER "@json/a MAXAGE 1" TOMBSTONE 86400`), "unsafe to print: 7.")
}

func TestDiscoverAddsIDLengthOnlyIfSafe(t *testing.T) {
	const without, with = "PREFIX sess: OWNER @json/uid TOMBSTONE 86400", "PREFIX sess: IDLENGTH 32 OWNER @json/uid TOMBSTONE 86400"
	k := newKeyspace(t)
	k.add("sess:", `{"uid":42}`)
	k.add("sess:lock:", k.secret(20))
	wantText(t, k.expect(without), "some keys are unreadable") // one session proves nothing
	k.add("sess:", slices.Repeat([]string{`{"uid":7}`}, 3*1000)...)
	wantText(t, k.expect(with), "unreadable 0")
	k.add("sess:x", `{"uid":8}`)
	k.expect(without)
}

func TestDiscoverExplainsFailure(t *testing.T) {
	k := newKeyspace(t)
	k.add("sess:", `{"passport":{"user":7}}`)
	output, policies := k.discover(exitFailed)
	if wantText(t, output, "No session of this user", "spelled", "encrypted"); policies != nil {
		t.Errorf("got %q for readable sessions of another user", policies)
	}
	k.add("authelia-session", k.secret(60), k.secret(60))
	if _, policies = k.discover(exitFailed); !slices.Equal(policies, []string{"PREFIX authelia-session IDLENGTH 32 TOMBSTONE 86400"}) {
		t.Errorf("got %q for encrypted sessions", policies)
	}
}

// Sessions in different encodings or with different layouts get one policy, but keys whose IDs have
// another length do not join it.
func TestDiscoverMergesPaths(t *testing.T) {
	k := newKeyspace(t)
	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	_, _ = w.Write([]byte(`{"uid":7}`))
	_ = w.Close()
	k.add("sess:", `{"uid":42}`, `{"account":{"id":42}}`, compressed.String())
	k.add("sess:order-", `{"user":42}`)
	output := k.expect("PREFIX sess: OWNER @json/uid OWNER @json/account/id OWNER @gzip/@json/uid TOMBSTONE 86400",
		"PREFIX sess: OWNER @json/user TOMBSTONE 86400")
	wantText(t, output, "keys 4, owned 3,", "Check that a login sets each", "only at another path: 1.")
}

// A form login and an OIDC login get one policy, which ends both sessions.
func TestDiscoverCombinesLoginMethods(t *testing.T) {
	const prefix, field = "spring:session:sessions:", "sessionAttr:SPRING_SECURITY_CONTEXT"
	k := newKeyspace(t)
	for _, name := range []string{"spring-json", "spring-json-oidc"} {
		k.do("HSET", prefix+k.secret(36), field, recordedSession(t, name))
	}

	output, policies := k.discover(exitOK)
	wantText(t, output, "Spring Security", "keys 2, owned 2,", "Check that a login sets each")
	wantText(t, policies[0], "/principal/username ", "/principal/idToken/claims/sub ")

	k.do(strings.Fields("SESSION POLICY SET web " + policies[0])...)
	k.do("SESSION", "REVOKE", "web", "42")
	if left := k.do("DBSIZE").Int(); left != 0 {
		t.Errorf("%d sessions survived the policy %s", left, policies[0])
	}
}

// A path stays out of the login's policy if a visitor may control it, or if it names somebody else
// in any session.
func TestDiscoverKeepsDoubtfulPathsApart(t *testing.T) {
	k := newKeyspace(t)
	k.add("sess:", `{"passport":{"user":42}}`, `{"passport":{"user":7},"viewedUser":8}`,
		`{"viewedUser":42}`, `{"loginHint":"42"}`, `{"page":42}`)

	output, policies := k.discover(exitOK)
	if len(policies) != 4 || policies[0] != "PREFIX sess: OWNER @json/passport/user TOMBSTONE 86400" {
		t.Errorf("want four separate policies, got:\n%s", output)
	}
	wantText(t, output, "only at another path: 3.")
}

func TestDiscoverFindsBareOwner(t *testing.T) {
	k := newKeyspace(t)
	k.owner = "0b9f6c1e-5f0e-4c1d-9a77-0b6e3c2d1a91"
	k.secrets = []string{k.owner}
	k.add("fastapi_users_token:", k.owner, "7d444840-9dc0-11d1-b245-5ffdce74fad2")
	wantText(t, k.expect("PREFIX fastapi_users_token: OWNER @text TOMBSTONE 86400"), "keys 2, owned 2,")
}

func TestDiscoverReportsOwnerInUnknownFormat(t *testing.T) {
	k := newKeyspace(t)
	k.owner = "alice"
	k.do("HSET", "redisson:tomcat_session:"+k.secret(32), "user", "\x03alic\xe5")
	output, _ := k.discover(exitFailed)
	wantText(t, output, `no path can read them: 1 (database 0, prefix "redisson:tomcat_session:")`, "Kryo")

	// The warning matters most if another session of the user is readable.
	k.owner = "0b9f6c1e-5f0e-4c1d-9a77-0b6e3c2d1a91"
	k.add("sess:", `{"uid":"`+k.owner+`"}`, `{"uid":"other"}`,
		"\x81\xa3uid\xc4\x10\x0b\x9f\x6c\x1e\x5f\x0e\x4c\x1d\x9a\x77\x0b\x6e\x3c\x2d\x1a\x91")
	output, _ = k.discover(exitOK)
	wantText(t, output, `no path can read them: 1 (database 0, prefix "sess:")`)
}

// A library that writes to ended sessions gets a warning and no tombstones. Other applications in
// the same database are not affected.
func TestDiscoverWarnsAboutDamagedLayouts(t *testing.T) {
	const express = "PREFIX sess: OWNER @json/passport/user TOMBSTONE 86400"
	k := newKeyspace(t)
	id := k.secret(36)
	for warning, commands := range map[string][]string{
		"indexed repository":      {"HSET app:sessions:" + id + " user 42", "SET app:sessions:expires:" + id + " x"},
		"ASP.NET Core":            {"HSET app:sessions:" + id + " user 42 absexp -1 sldexp 1 data x"},
		"deleting and recreating": {"HSET app:sessions:" + id + " user 42 _class com.example.Login"},
	} {
		k.do("FLUSHDB")
		k.add("sess:", `{"passport":{"user":42}}`)
		for _, command := range commands {
			k.do(strings.Fields(command)...)
		}
		wantText(t, k.expect(express, "PREFIX app:sessions: OWNER user TOMBSTONE 0"), warning)
	}
}

// Rails compresses large sessions. The policy covers both sizes, whichever exist so far.
func TestDiscoverCoversBothRailsSizes(t *testing.T) {
	k := newKeyspace(t)
	for _, sizes := range []string{"small", "large", "small large"} {
		k.do("FLUSHDB")
		for size := range strings.FieldsSeq(sizes) {
			k.add("_session_id:2::", recordedSession(t, "rails-"+size))
		}
		output := k.expect("PREFIX _session_id: OWNER @marshal/value/warden.user.user.key/0/0 " +
			"OWNER @marshal/value/@zlib/@marshal/warden.user.user.key/0/0 TOMBSTONE 86400")
		wantText(t, output, "anonymous 0, unreadable 0")
	}
}

// The policy covers the cache formats 7.0 and 7.1, whichever exist so far, and precedes other
// paths.
func TestDiscoverCoversRailsCacheFormats(t *testing.T) {
	const want = "PREFIX _session_id: OWNER @rails/@marshal/warden.user.user.key/0/0 " +
		"OWNER @rails/@marshal/0/warden.user.user.key/0/0 TOMBSTONE 86400"
	k := newKeyspace(t)
	for _, names := range []string{
		"70-small", "70-large-versioned", "71-small-versioned", "71-large", "70-large 71-small",
	} {
		k.do("FLUSHDB")
		k.add("sess:", `{"uid":42}`, `{"uid":7}`)
		for name := range strings.FieldsSeq(names) {
			k.add("_session_id:2::", recordedSession(t, "rails"+name))
		}
		output := k.expect(want, "PREFIX sess: OWNER @json/uid TOMBSTONE 86400")
		n := len(strings.Fields(names))
		wantText(t, output, "Rails with Devise", fmt.Sprintf("keys %d, owned %[1]d,", n))
	}
	k.add("_session_id:2::", recordedSession(t, "rails-small"))
	output, _ := k.discover(exitOK)
	wantText(t, output, "keys 3, owned 3,")
}
