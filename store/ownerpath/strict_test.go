package ownerpath_test

import (
	"strings"
	"testing"

	"github.com/holdfast/holdfast/store/ownerpath"
)

const (
	uuid       = "0b9f6c1e-5f0e-4c1d-9a77-0b6e3c2d1a91"
	binaryUUID = "\x0b\x9f\x6c\x1e\x5f\x0e\x4c\x1d\x9a\x77\x0b\x6e\x3c\x2d\x1a\x91"

	springPath    = "@json/authentication/principal/username"
	springContext = `{"@class":"org.springframework.security.core.context.SecurityContextImpl","authentication":`
)

// doubtful lists values that may belong to a logged-in user whom the path does not name. Release
// 0.1.0 does not take them for unreadable.
var doubtful = []struct{ path, value string }{
	// Instances of classes.
	{springPath, springContext + `{"principal":{"@class":"o.s.DefaultOidcUser","idToken":{}}}}`},
	{springPath, springContext + `{"@class":"com.example.ApiToken","subject":"ann"}}`},
	{"@json/u", `{"$id":"1","$type":"App.Login, App","name":"ann"}`},
	{"@json/u", `{"name":"ann","py/object":"app.Login"}`},
	{"@json/u", `{"@type":"oidc"}`},
	{"@json/1/u", `["com.example.Login",{"name":"ann"}]`},

	// Records that describe a user.
	{"@json/passport/user/id", `{"passport":{"user":{"sub":"ann"}}}`},
	{"@json/currentUser/profile/id", `{"currentUser":{"profile":{"sub":"ann"}}}`},
	{"@json/user/@json/id", `{"user":"{\"sub\":\"ann\"}"}`},
	{"@json/principal/id", `{"principal":{"@class":"java.util.HashMap","sub":"ann"}}`},
	{"@json/user/1", `{"user":["ann"]}`},
	{"user/@json/id", `{"sub":"ann"}`},
	{"@phpsession/user/id", `user|a:1:{s:3:"sub";i:5;}`},
	{"@pickle/user/id", "\x80\x02}U\x04user}U\x03subK\x05ss."},
	{"@msgpack/user/id", "\x81\xa4user\x81\xa3sub\x05"},
	{"@marshal/user/id", "\x04\b{\x06:\x09user{\x06:\x08subi\x0a"},

	// Binary encodings.
	{"field", "\x03alic\xe5"}, // Kryo
	{"field", "alic\xe5"},     // Kryo without a class
	{"field", "\x09\x54"},     // Kryo's Long
	{"field", "\xac\xed\x00\x05t\x00\x03ann"},
	{"@text", "\x80\x04\x8c\x03ann."},
	{"@text", "Vann\np0\n."},
	{"@text", "\xa3ann"},
	{"@text", "\xcc\x80"},
	{"@text", "\x04\b\"\x08ann"},
	{"@text", binaryUUID},
	{"@msgpack/u", "\x81\xa1u\xc4\x10" + binaryUUID},
	{"@php/u", `a:1:{s:1:"u";s:16:"` + binaryUUID + `";}`},
	{"@pickle/u", "\x80\x03}U\x01uC\x08\x00\x00\x00\x00\x00\x00\x00*s."},

	// Text encodings.
	{"field", `"ann"`},
	{"field", `["java.lang.Long",42]`},
	{"field", `s:3:"ann";`},
	{"field", `i:42;`},
	{"@text", `{"user":42}`},
	{"@text", ` { "user": 42 } `},
	{"@text", `a:1:{s:1:"u";i:5;}`},
	{"@text", `user|i:42;`},
	{"@json/user_id", `{"user_id":"\"ann\""}`}, // actix-session
}

func TestDoubtfulValuesAreUnreadableFromLevelTwo(t *testing.T) {
	for _, e := range doubtful {
		first, second := readAt(t, 1, e.path, e.value), readAt(t, 2, e.path, e.value)
		if first == unreadable || second != unreadable {
			t.Errorf("%s in %q: got %q at level 1 and %q at level 2", e.path, e.value, first, second)
		}
	}
}

// certain lists values that resemble the doubtful ones.
var certain = []struct{ path, value, want string }{
	{springPath, springContext + `null}`, anonymous},
	{springPath, springContext + `{"principal":{"@class":"o.s.User","username":"ann"}}}`, "=ann"},
	{"@json/u", `{"@class":"java.util.HashMap","cart":1}`, anonymous},
	{"@json/u", "{\"$type\":\"System.Collections.Generic.Dictionary`2\",\"cart\":1}", anonymous},
	{"@json/u", `{"cart":{"@class":"com.example.Cart"}}`, anonymous},
	{"@json/d/u", `{"@class":"com.example.Session","d":{"cart":1}}`, anonymous},
	{"@json/1/u", `["java.util.HashMap",{"cart":1}]`, anonymous},
	{"@json/1/u", `["example.com",{"cart":1}]`, anonymous},
	{"@json/id/1", `{"id":["java.lang.Long",42]}`, "=42"},

	{"@json/passport/user", `{"cookie":{},"passport":{}}`, anonymous},
	{"@json/passport/user/id", `{"cookie":{},"passport":{}}`, anonymous},
	{"@json/data/user", `{"data":{"cart":1}}`, anonymous},
	{"@json/user/id", `{"user":{}}`, anonymous},
	{"@json/user/id", `{"user":{"@class":"java.util.HashMap"}}`, anonymous},
	{"@json/user/id", `{"user":{"id":null,"name":"Guest"}}`, anonymous},
	{"@phpsession/user/id", `user|a:0:{}`, anonymous},
	{"@pickle/user/id", "\x80\x02}U\x04user}s.", anonymous},

	{"@text", "", anonymous},
	{"@text", uuid, "=" + uuid},
	{"@text", "{" + uuid + "}", "={" + uuid + "}"},
	{"@text", "auth0|42", "=auth0|42"},
	{"@text", "i:0#.f|membership|ann", "=i:0#.f|membership|ann"},
	{"@text", "[admin]", "=[admin]"},
	{"@text", `"Ann" <ann@example.com>`, `="Ann" <ann@example.com>`},
	{"@text", " ", "= "},
	{"field/@text", "Zoë 山田", "=Zoë 山田"},
	{"field/@json", `"ann"`, "=ann"},
	{"@gzip/@text", compress("@gzip", 1, "ann"), "=ann"},
}

func TestOrdinaryValuesStayReadable(t *testing.T) {
	for _, e := range certain {
		if got := readAt(t, 2, e.path, e.value); got != e.want {
			t.Errorf("%s in %q: got %q, want %q", e.path, e.value, got, e.want)
		}
	}
}

// The security contexts were written by the Jackson modules of Spring Security 7.2.
func TestRecordedSpringJSON(t *testing.T) {
	const oidcPath = "@json/authentication/principal/idToken/claims/sub"
	for _, c := range []struct{ name, path, want string }{
		{"spring-json", springPath, "=42"},
		{"spring-json", oidcPath, unreadable},
		{"spring-json-oidc", springPath, unreadable},
		{"spring-json-oidc", oidcPath, "=42"},
		{"spring-json-oidc", "@json/authentication/principal/idToken/claims/email", unreadable},
		{"spring-json-empty", springPath, anonymous},
		{"spring-json-empty", oidcPath, anonymous},
	} {
		if got := readAt(t, 2, c.path, string(librarySession(t, c.name))); got != c.want {
			t.Errorf("%s in %s: got %q, want %q", c.path, c.name, got, c.want)
		}
	}
}

// unowned classifies value under the paths, which are separated by spaces.
func unowned(t *testing.T, level int, paths, value string) ownerpath.Kind {
	t.Helper()
	var results []ownerpath.Result
	for path := range strings.FieldsSeq(paths) {
		results = append(results, mustParse(t, path).Read(nil, []byte(value), typicalLimit, level))
	}
	return ownerpath.Unowned(results, level)
}

func TestAnonymousPathDoesNotHideUnreadableMember(t *testing.T) {
	for _, c := range []struct {
		paths, value string
		want         ownerpath.Kind
	}{
		{"@json/passport/user @json/uid", `{"passport":{"user":{"id":5}}}`, ownerpath.Unreadable},
		{"@json/passport/user @json/uid", `{"passport":{},"uid":1.5}`, ownerpath.Unreadable},
		{"@json/u @json/v", `{"u":1,"u":2}`, ownerpath.Unreadable},
		{"@phpsession/u @phpsession/v", `u|d:1.5;`, ownerpath.Unreadable},
		{"@php/u @php/v", `a:1:{s:1:"u";d:1.5;}`, ownerpath.Unreadable},
		{"@pickle/u @pickle/v", "\x80\x02}U\x01u}s.", ownerpath.Unreadable},
		{"@msgpack/u @msgpack/v", "\x81\xa1u\x80", ownerpath.Unreadable},
		{"@marshal/u @marshal/v", "\x04\b{\x06:\x06u{\x00", ownerpath.Unreadable},
		{"@gob/u @gob/v", encodeGob(t, map[string]float64{"u": 1.5}), ownerpath.Unreadable},
		{"@java/0 @java/2", javaPair + javaObject + "pxp", ownerpath.Unreadable},

		{"@json/u @gzip/@json/u @text", `{"cart":1}`, ownerpath.Anonymous},
		{"@json/u @gzip/@json/u", compress("@gzip", 1, `{"cart":1}`), ownerpath.Anonymous},
		{"@json/d/u @json/d/@json/u", `{"d":"{}"}`, ownerpath.Anonymous},
		{"@json/user @json/user/id", `{"user":{}}`, ownerpath.Anonymous},
	} {
		for level, want := range map[int]ownerpath.Kind{1: ownerpath.Anonymous, 2: c.want} {
			if got := unowned(t, level, c.paths, c.value); got != want {
				t.Errorf("%s in %q at level %d: got kind %d, want %d", c.paths, c.value, level, got, want)
			}
		}
	}
}

// A logout removes one variable from the session. A path to a variable that the recorded session
// lacks sees what the documented path sees afterward.
func TestLoggedOutLibrarySessionsStayAnonymous(t *testing.T) {
	const railsPaths = "@marshal/value/warden.user.user.key/0/0 " +
		"@marshal/value/@zlib/@marshal/warden.user.user.key/0/0 " + rails71Path + " " + rails70Path
	logOut := strings.NewReplacer("warden.user", "warden.other", "/user", "/other_user", "/uid", "/other",
		"login_web", "login_other", "_security_main", "_security_other", "_user_id", "_other_id")

	for _, l := range libraries {
		paths := l.path
		switch {
		case l.name == "spring": // empties the hash field
			continue
		case strings.HasPrefix(l.name, "rails"):
			paths = railsPaths
		}
		if got := unowned(t, 2, logOut.Replace(paths), string(librarySession(t, l.name))); got != ownerpath.Anonymous {
			t.Errorf("%s: got kind %d, want anonymous", l.name, got)
		}
	}
}
