package acl_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/acl"
)

func user(tb testing.TB, rules ...string) *acl.User {
	tb.Helper()
	u, err := acl.New("u").With(rules...)
	if err != nil {
		tb.Fatalf("%q: %v", rules, err)
	}
	return u
}

// pw is the hash of the password "pw".
const pw = "30c952fab122c3f9759f02a6d95c3758b246b4fee239957b2d4fee46e26170c4"

// ACL LIST prints rules in the same order as Redis and omits rules that are overridden by later
// ones.
func TestRuleListingMatchesRedis(t *testing.T) {
	for rules, want := range map[string]string{
		"":                          "off resetchannels -@all",
		"on nopass ~* &* +@all":     "on nopass ~* &* +@all",
		"on >pw allkeys":            "on #" + pw + " ~* resetchannels -@all",
		"+GET ~b &c ~a":             "off ~b ~a resetchannels &c -@all +get",
		"%R~a %W~b %rw~c %W~a":      "off ~a %W~b ~c resetchannels -@all",
		"%R~* %W~* ~x":              "off %RW~* ~x resetchannels -@all",
		"+client|id +client":        "off resetchannels -@all +client",
		"+@all -@dangerous +info":   "off resetchannels +@all -@dangerous +info",
		"+select|0 +select|1":       "off resetchannels -@all +select|0 +select|1",
		"+select|0 +select":         "off resetchannels -@all +select",
		"+get (~a +set) (%W~b )":    "off resetchannels -@all +get (~a resetchannels -@all +set) (%W~b resetchannels -@all)",
		"(+get) clearselectors":     "off resetchannels -@all",
		"( ~a  +get )":              "off resetchannels -@all (~a resetchannels -@all +get)",
		"on >pw ~a +get (~b) reset": "off sanitize-payload resetchannels -@all",
		">pw nopass":                "off nopass resetchannels -@all",
		"nopass >pw >pw":            "off #" + pw + " resetchannels -@all",
		">pw <pw":                   "off resetchannels -@all",
		// Only ASCII whitespace separates rules.
		"+get|a\u00a0+@all":                               "off resetchannels -@all +get|a\u00a0+@all",
		"(~a\u00a0~b +get)":                               "off resetchannels -@all (~a\u00a0~b resetchannels -@all +get)",
		"skip-sanitize-payload":                           "off skip-sanitize-payload resetchannels -@all",
		"+json.get +ft.search +@json +script|load +psync": "off resetchannels -@all +json.get +ft.search +@json +script|load +psync",
	} {
		u := user(t, strings.Split(rules, " ")...)
		if got := strings.Join(u.Rules(), " "); got != want {
			t.Errorf("%s:\n got %s\nwant %s", rules, got, want)
		}
		if again := user(t, u.Rules()...); again.String() != u.String() {
			t.Errorf("%s: reapplying the listed rules yields %s", rules, again)
		}
	}
}

// Users are equal if they have the same credentials and permissions, regardless of how their rules
// are written.
func TestSameAsComparesPermissions(t *testing.T) {
	const rules = "on >pw >other ~a %R~b &c &d -@all +get +set +select|0 +select|1 (~x +del)"
	for other, same := range map[string]bool{
		"on #" + pw + " >other %R~b ~a &d &c +select|1 +set +select|0 +get (+del ~x) sanitize-payload": true,
		"off >pw >other ~a %R~b &c &d +get +set +select|0 +select|1 (~x +del)":                         false,
		"on >pw ~a %R~b &c &d +get +set +select|0 +select|1 (~x +del)":                                 false,
		"on >pw >other ~a ~b &c &d +get +set +select|0 +select|1 (~x +del)":                            false,
		"on >pw >other ~a %R~b &c +get +set +select|0 +select|1 (~x +del)":                             false,
		"on >pw >other ~a %R~b &c &d +get +set +select|0 (~x +del)":                                    false,
		"on >pw >other ~a %R~b &c &d +get +set +select|0 +select|1 (~x +del +get)":                     false,
		"on >pw >other ~a %R~b &c &d +get +set +select|0 +select|1":                                    false,
	} {
		a, b := user(t, strings.Fields(rules)...), user(t, strings.Fields(other)...)
		if a.SameAs(b) != same || b.SameAs(a) != same {
			t.Errorf("SameAs(%s) = %v, want %v", other, !same, same)
		}
	}
}

// An invalid rule produces the same error text as in Redis, with any password redacted.
func TestInvalidRulesReturnRedisErrors(t *testing.T) {
	for rules, want := range map[string]string{
		"nonsense":      "'nonsense': Syntax error",
		"+nonsense":     "'+nonsense': Unknown command or category name in ACL",
		"+@nonsense":    "'+@nonsense': Unknown command or category name in ACL",
		"-select|0":     "'-select|0': Unknown command or category name in ACL",
		"+config|nope":  "'+config|nope': Unknown command or category name in ACL",
		"+config|get|x": "'+config|get|x': Allowing first-arg of a subcommand is not supported",
		"+get|":         "'+get|': Syntax error",
		"%~a":           "'%~a': Syntax error",
		"%X~a":          "'%X~a': Syntax error",
		"~* ~a":         "'~a': Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any effect. Try 'resetkeys' to start with an empty list of patterns",
		"&* &a":         "'&a': Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have any effect. Try 'resetchannels' to start with an empty list of channels",
		"<secret":       "'<(redacted)': The password you are trying to remove from the user does not exist",
		"#secret":       "'#(redacted)': The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters",
		"(~a on)":       "'(~a on)': Syntax error",
	} {
		_, err := acl.New("u").With(strings.Split(rules, " ")...)
		if want = "Error in ACL SETUSER modifier " + want; err == nil || err.Error() != want {
			if rules != "(~a on)" || err == nil || !strings.HasSuffix(err.Error(), ": Syntax error") {
				t.Errorf("%s: got %v, want %s", rules, err, want)
			}
		}
	}
	if _, err := acl.New("u").With("on", "(~a", "+get"); err == nil || err.Error() != "Unmatched parenthesis in acl selector starting at '(~a'." {
		t.Errorf("unclosed selector: %v", err)
	}
}

func call(command string, keys ...acl.Key) *acl.Call {
	return &acl.Call{Command: acl.Lookup(command), Args: [][]byte{[]byte(command), []byte("0")}, Keys: keys}
}

func key(name string, use acl.Access) acl.Key { return acl.Key{Name: []byte(name), Access: use} }

// A single selector must permit the whole call. If none does, the denial comes from the selector
// that matched best.
func TestOneSelectorMustPermitWholeCall(t *testing.T) {
	const rw = acl.Read | acl.Write
	onAll := func(c *acl.Call, use acl.Access) *acl.Call {
		c.AllKeys = use
		return c
	}
	u := user(t, "+get", "~r:*", "&news", "+publish", "+select|0", "(%W~w:* +set +get)", "(%R~a* %W~b* +copy)", "(%R~* %W~c* +sort)")
	for _, c := range []struct {
		call *acl.Call
		want acl.Denial
		at   int
	}{
		{call("get", key("r:1", acl.Read)), acl.Permitted, 0},
		{call("get", key("x", acl.Read)), acl.DeniedKey, 0},
		{call("get", key("w:1", acl.Read)), acl.DeniedKey, 0},
		{call("set", key("w:1", acl.Write)), acl.Permitted, 0},
		{call("set", key("w:1", rw)), acl.DeniedKey, 0},
		{call("set", key("r:1", acl.Write)), acl.DeniedKey, 0},
		{call("copy", key("a", acl.Read), key("b", acl.Write)), acl.Permitted, 0},
		{call("copy", key("a", acl.Read), key("a", acl.Write)), acl.DeniedKey, 1},
		{call("del", key("r:1", acl.Write)), acl.DeniedCommand, 0},
		{call("select"), acl.Permitted, 0},
		{call("echo"), acl.DeniedCommand, 0},
		{call("auth"), acl.Permitted, 0},
		{&acl.Call{}, acl.DeniedCommand, 0},
		{onAll(call("sort", key("x", acl.Read)), acl.Read), acl.Permitted, 0},
		{onAll(call("sort", key("x", acl.Read)), rw), acl.DeniedAllKeys, 0},
		{onAll(call("get", key("r:1", acl.Read)), acl.Read), acl.DeniedAllKeys, 0},
		{&acl.Call{Command: acl.Lookup("publish"), Channels: [][]byte{[]byte("news")}}, acl.Permitted, 0},
		{&acl.Call{Command: acl.Lookup("publish"), Channels: [][]byte{[]byte("old")}}, acl.DeniedChannel, 0},
	} {
		if got, at := u.Check(c.call); got != c.want || at != c.at {
			t.Errorf("%s: got %d at %d, want %d at %d", c.call.Args, got, at, c.want, c.at)
		}
	}
}

// A client's subscription pattern must be identical to the ACL pattern, because otherwise it could
// match channels that the ACL pattern does not.
func TestChannelPatternsMustMatchLiterally(t *testing.T) {
	u := user(t, "+psubscribe", "&news.*")
	for pattern, want := range map[string]acl.Denial{"news.*": acl.Permitted, "news.a": acl.DeniedChannel, "*": acl.DeniedChannel} {
		c := &acl.Call{Command: acl.Lookup("psubscribe"), Channels: [][]byte{[]byte(pattern)}, Patterns: true}
		if got, _ := u.Check(c); got != want {
			t.Errorf("pattern %s: unexpected result %d", pattern, got)
		}
	}
}

// Permits returns true only if a call's keys and channels cannot affect the result.
func TestPermitsRequiresAllKeysAndChannels(t *testing.T) {
	u := user(t, "+@all", "-@dangerous", "~*", "&*")
	if u.Unrestricted() || !u.Permits(acl.Lookup("get")) || u.Permits(acl.Lookup("flushall")) {
		t.Error("with all keys and channels allowed, only the command should matter")
	}
	if user(t, "+@all", "~a*", "&*").Permits(acl.Lookup("get")) || user(t, "+@all", "~*").Permits(acl.Lookup("get")) {
		t.Error("Permits = true although keys or channels are restricted")
	}
	if d := acl.Default(); !d.Unrestricted() || !d.Permits(0) || user(t, "+@all", "-get", "~*", "&*").Permits(acl.Lookup("get")) {
		t.Error("want the default user unrestricted and -get denied")
	}
}

// Passwords are stored as hashes, and every login fails for a user that has no password.
func TestPasswordsAreStoredHashed(t *testing.T) {
	u := user(t, acl.HashRule(">pw"), ">other")
	if !u.Accepts(pw) || !u.Accepts(acl.Hash("other")) || u.Accepts(acl.Hash(pw)) || u.Accepts("") {
		t.Error("want exactly the two configured passwords accepted")
	}
	if acl.New("u").Accepts("") || !acl.Default().Accepts(acl.Hash("any")) {
		t.Error("want a new user to reject, and a nopass user to accept, any password")
	}
	if got := acl.HashRule("<pw"); got != "!"+pw {
		t.Error(got)
	}
	if strings.Contains(u.String(), "other") {
		t.Error(u)
	}
}

// With does not modify its receiver.
func TestUserIsImmutable(t *testing.T) {
	u := user(t, "~a", "%R~b", "&c", "+get", "+select|0", ">pw", "(+set)")
	before := u.String()
	for _, r := range []string{"%W~b", "~d", "&e", "-get", "+select|1", "+select", "<pw", ">x", "(+get)", "clearselectors", "reset"} {
		if _, err := u.With(r); err != nil {
			t.Error(r, err)
		}
		if u.String() != before {
			t.Fatalf("%s changed the user:\n%s\n%s", r, before, u)
		}
	}
}

func TestUserLimitsAreEnforced(t *testing.T) {
	many := func(format string, n int) []string {
		rules := make([]string, n)
		for i := range rules {
			rules[i] = fmt.Sprintf(format, i)
		}
		return rules
	}
	for name, rules := range map[string][]string{
		"patterns": many("~%d", 5000), "passwords": many(">%d", 300), "selectors": many("(~%d)", 70), "first arguments": many("+select|%d", 5000),
		"bytes": {"~" + strings.Repeat("x", 300_000)},
	} {
		if _, err := acl.New("u").With(rules...); err == nil || !strings.HasPrefix(err.Error(), "a user cannot") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A user set is sorted by name and immutable.
func TestUserSetIsImmutable(t *testing.T) {
	names := func(s *acl.Users) string {
		var list []string
		for u := range s.All() {
			list = append(list, u.Name())
		}
		return strings.Join(list, " ")
	}
	var none *acl.Users
	a := none.With(acl.New("b")).With(acl.New("a")).With(acl.New("c"))
	b := acl.NewUsers(a.Find("a"), a.Find("c")).With(acl.Default())
	if names(a) != "a b c" || names(b) != "a c default" || names(none) != "" {
		t.Errorf("%q, %q, %q", names(a), names(b), names(none))
	}
	if a.Find("b") == nil || b.Find("b") != nil || none.Find("b") != nil || a.Len() != 3 {
		t.Error("Find")
	}
	for _, name := range []string{"", "a b", "a\x00", strings.Repeat("x", 256)} {
		if a.CheckAdd(acl.New(name)) == nil {
			t.Errorf("invalid name %q was accepted", name)
		}
	}
}

// An ACL file survives a round trip. Parse errors identify the invalid lines and contain no
// passwords.
func TestACLFileRoundTrip(t *testing.T) {
	all := acl.NewUsers(acl.Default(), user(t, "on", ">pw", "~a", "+get", "(~b +set)"))
	text := acl.FormatFile(all)
	users, err := acl.ParseFile("f", "\n"+strings.ReplaceAll(text, "\n", " \r\n\n"), false)
	if err != nil || acl.FormatFile(acl.NewUsers(users...)) != text {
		t.Errorf("%v: %s", err, users)
	}
	// Valkey's alldbs rule is accepted and ignored.
	users, err = acl.ParseFile("f", "user u on nopass ~a &* alldbs +@all (~b resetchannels alldbs -@all +get)", false)
	if err != nil || !strings.HasSuffix(users[0].String(), " ~a &* +@all (~b resetchannels -@all +get)") {
		t.Errorf("%v: %s", err, users)
	}
	for line, want := range map[string]string{
		"user u on nopass ~a db=1 +@all": "database permissions are not supported",
		"user u on nopass role=reader":   "roles are not supported",
		"role reader ~a +@read":          "roles are not supported",
	} {
		if _, err = acl.ParseFile("f", line, false); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", line, err)
		}
	}
	_, err = acl.ParseFile("f", "user a on >secret1 secret2\n\nuser b +nope\nuser c\nuser c\nx\nuser", false)
	want := "f:1: Syntax error. f:3: Error in ACL SETUSER modifier '+nope': Unknown command or category name in ACL. " +
		"WARNING: Duplicate user 'c' found on line 5. f:6: should start with user keyword followed by the username. " +
		"f:7: should start with user keyword followed by the username. " +
		"WARNING: ACL errors detected, no change to the previously active ACL rules was performed"
	if err == nil || err.Error() != want {
		t.Errorf("got %v\nwant %s", err, want)
	}
}

// If acl-pubsub-default is set to allchannels, new users and selectors start with access to all
// channels.
func TestNewUsersMayUseAllChannels(t *testing.T) {
	for rules, want := range map[string]string{
		"on ~a +get":          "on ~a &* -@all +get",
		"on resetchannels &a": "on resetchannels &a -@all",
		// Redis rejects a channel pattern after allchannels.
		"&a reset":                              "",
		"resetchannels reset (+get)":            "off sanitize-payload &* -@all (&* -@all +get)",
		"resetchannels (resetchannels &b +get)": "off resetchannels -@all (resetchannels &b -@all +get)",
	} {
		users, err := acl.ParseFile("f", "user u "+rules, true)
		if err != nil || want == "" {
			if (err == nil) != (want != "") {
				t.Errorf("%s: %v", rules, err)
			}
			continue
		}
		if got := strings.Join(users[0].Rules(), " "); got != want {
			t.Errorf("%s:\n got %s\nwant %s", rules, got, want)
		}
	}
}

// Every command has an ID and categories. A rule for a container command also applies to its
// subcommands.
func TestCommandLookup(t *testing.T) {
	if got := acl.Lookup("client|kill").Categories(); !slices.Equal(got, []string{"admin", "slow", "dangerous", "connection"}) {
		t.Error(got)
	}
	if acl.Lookup("nope") != 0 || acl.Lookup("GET") != 0 || acl.Lookup("get").Name() != "get" {
		t.Error("want Lookup to find only known lowercase names")
	}
	if user(t, "+client", "-client|kill", "~*", "&*").Permits(acl.Lookup("client|kill")) || !user(t, "+client", "~*", "&*").Permits(acl.Lookup("client|id")) {
		t.Error("want a container rule to apply to its subcommands")
	}
}

// The ACL rules recommended by other applications are accepted, even though they name commands that
// Holdfast does not implement.
func TestThirdPartyRulesAreAccepted(t *testing.T) {
	for program, rules := range map[string]string{
		"Redis replica":  "+psync +replconf +ping",
		"Redis Sentinel": "allchannels +multi +slaveof +ping +exec +subscribe +config|rewrite +role +publish +info +client|setname +client|kill +script|kill",
		"redis_exporter": "-@all +@connection +memory -readonly +strlen +config|get +xinfo +pfcount -quit +zcard +type +xlen -readwrite -command +client " +
			"-wait +scard +llen +hlen +arcount +get +eval +slowlog +cluster|info +cluster|slots +cluster|nodes -hello -echo +info +latency +scan -reset -auth -asking",
		"redis_exporter for Sentinel": "-@all +@connection -command +client -hello +info -auth +sentinel|masters +sentinel|replicas +sentinel|slaves " +
			"+sentinel|sentinels +sentinel|ckquorum",
	} {
		u := user(t, strings.Fields(rules)...)
		if d, _ := u.Check(call("auth")); d != acl.Permitted {
			t.Errorf("%s cannot log in", program)
		}
	}
}

// FuzzRules checks that any accepted rule set can be printed and parsed back into the same user.
func FuzzRules(f *testing.F) {
	for _, s := range []string{"on >pw ~a %R~b &c +get -@all +select|0", "(~a +get) clearselectors", "( ~a", "%RW~* ~x", "reset +@all -client|id", "+config|get|x %R"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		u, err := acl.New("u").With(strings.Split(text, " ")...)
		if err != nil {
			return
		}
		again, err := acl.New("u").With(u.Rules()...)
		if err != nil || again.String() != u.String() {
			t.Fatalf("%q is printed as %q, which parses to %v, %v", text, u, again, err)
		}
		read, err := acl.ParseFile("f", u.String(), false)
		if err != nil || len(read) != 1 || read[0].String() != u.String() {
			t.Fatalf("%q as a file: %v", u, err)
		}
		for _, name := range []string{"get", "select", "client|id", ""} {
			c := call(name, key("a", acl.Read), key("", acl.Write))
			if got, want := fmt.Sprint(again.Check(c)), fmt.Sprint(u.Check(c)); got != want {
				t.Fatalf("%q: %s returns %s, but %s after a round trip", u, name, want, got)
			}
		}
	})
}

func BenchmarkCheck(b *testing.B) {
	c := call("get", key("session:12345", acl.Read))
	for name, u := range map[string]*acl.User{
		"all": acl.Default(), "pattern": user(b, "~session:*", "+@read"), "ten patterns": user(b, "~a:*", "~b:*", "~c:*", "~d:*", "~e:*", "~f:*", "~g:*", "~h:*", "~i:*", "~session:*", "+get"),
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if d, _ := u.Check(c); d != acl.Permitted {
					b.Fatal(d)
				}
			}
		})
	}
}

// All of a user's patterns share one work budget per check. Access is denied once the budget is
// exhausted.
func TestPatternsShareWorkBudget(t *testing.T) {
	var rules []string
	for i := range 100 {
		rules = append(rules, "~*:"+strconv.Itoa(i))
	}
	u := user(t, append(rules, "+get")...)
	for size, want := range map[int]acl.Denial{1 << 10: acl.Permitted, 1 << 20: acl.DeniedKey} {
		name := strings.Repeat("k", size) + ":99"
		if got, _ := u.Check(call("get", key(name, acl.Read))); got != want {
			t.Errorf("a key of %d bytes: got %v, want %v", size, got, want)
		}
	}
}
