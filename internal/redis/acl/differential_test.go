package acl_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/testkit"
)

// generator produces random rules (some of them invalid) and random calls to check against those
// rules.
type generator struct{ *rand.Rand }

func (d generator) pick(words ...string) string { return words[d.IntN(len(words))] }

func (d generator) pattern() string {
	return d.pick("*", "a*", "*b", "a", "?", "[ab]*", "session:*", "", "[^a]", `\*`, "a*b*", "ab", "c d")
}

func (d generator) name() string {
	return d.pick("a", "b", "ab", "session:1", "", "*", "xa", "acb", "zzz")
}

func (d generator) category() string {
	return d.pick("all", "read", "write", "dangerous", "keyspace", "string", "slow", "fast", "connection", "admin", "pubsub", "nope", "ALL", "Read")
}

func (d generator) commandName() string {
	return d.pick("get", "set", "del", "exists", "copy", "mget", "publish", "subscribe", "psubscribe", "client", "client|id", "client|kill", "config",
		"config|get", "config|set", "select", "select|0", "ping", "acl|whoami", "psync", "xinfo|stream", "script|load", "nope", "client|nope",
		"config|get|x", "get|", "GET", "select|1", "lpush", "rename", "eval", "acl", "auth", "")
}

func (d generator) keyRule() string {
	return d.pick("~", "%R~", "%W~", "%RW~", "%wr~", "~", "~", "%X~", "%RR~") + d.pattern()
}

func (d generator) commandRule() string {
	return d.pick("+", "+", "-") + d.pick("@"+d.category(), d.commandName(), d.commandName())
}

func (d generator) selectorRule() string {
	switch d.IntN(10) {
	case 0, 1, 2:
		return d.keyRule()
	case 3:
		return "&" + d.pattern()
	case 4:
		return d.pick("allkeys", "resetkeys", "allchannels", "resetchannels", "allcommands", "nocommands", "AllKeys")
	}
	return d.commandRule()
}

func (d generator) rule() string {
	switch d.IntN(12) {
	case 0:
		return d.pick("on", "off", "nopass", "resetpass", "reset", "clearselectors", "sanitize-payload", "skip-sanitize-payload", "ON", "nonsense", "")
	case 1:
		return d.pick(">", ">", "<", "#", "!") + d.pick("one", "two", pw, strings.ToUpper(pw), "")
	case 2:
		rules := make([]string, d.IntN(4))
		for i := range rules {
			rules[i] = strings.ReplaceAll(d.selectorRule(), "c d", "cd")
		}
		return "(" + strings.Join(rules, " ") + ")"
	}
	return d.selectorRule()
}

// rules returns a random rule set. The set is kept short so that it has a fair chance of being
// valid.
func (d generator) rules() []string {
	rules := make([]string, 1+d.IntN(7))
	for i := range rules {
		rules[i] = d.rule()
	}
	return rules
}

// dryRun holds one call in two forms: as ACL DRYRUN arguments and as an acl.Call.
type dryRun struct {
	args     []string
	call     acl.Call
	keys     []string // key names, for the denial message
	channels []string
}

func tryKeys(args []string, uses ...acl.Access) dryRun {
	t := dryRun{args: args, call: acl.Call{Command: acl.Lookup(args[0])}}
	for i, use := range uses {
		t.keys = append(t.keys, args[i+1])
		t.call.Keys = append(t.call.Keys, acl.Key{Name: []byte(args[i+1]), Access: use})
	}
	return t
}

func tryChannels(args []string, n int) dryRun {
	t := dryRun{args: args, call: acl.Call{Command: acl.Lookup(args[0]), Patterns: args[0] == "psubscribe"}, channels: args[1 : n+1]}
	for _, c := range t.channels {
		t.call.Channels = append(t.call.Channels, []byte(c))
	}
	return t
}

func (d generator) try() dryRun {
	const rw = acl.Read | acl.Write
	a, b := d.name(), d.name()
	all := []dryRun{
		tryKeys([]string{"get", a}, acl.Read),
		tryKeys([]string{"set", a, "v"}, acl.Write),
		tryKeys([]string{"set", a, "v", "get"}, rw),
		tryKeys([]string{"getset", a, "v"}, rw),
		tryKeys([]string{"del", a, b}, acl.Write, acl.Write),
		tryKeys([]string{"exists", a, b}, 0, 0),
		tryKeys([]string{"copy", a, b}, acl.Read, acl.Write),
		tryKeys([]string{"mget", a, b}, acl.Read, acl.Read),
		tryKeys([]string{"rename", a, b}, rw, acl.Write),
		tryKeys([]string{"lpush", a, b}, acl.Write),
		tryKeys([]string{"select", d.pick("0", "1", "2")}),
		tryKeys([]string{"ping"}), tryKeys([]string{"auth", "x"}),
		tryChannels([]string{"publish", a, "m"}, 1),
		tryChannels([]string{"subscribe", a, b}, 2),
		tryChannels([]string{"psubscribe", d.pattern(), d.pattern()}, 2),
	}
	container := func(name, sub string, more ...string) dryRun {
		return dryRun{args: append([]string{name, sub}, more...), call: acl.Call{Command: acl.Lookup(name + "|" + sub)}}
	}
	all = append(all, container("client", "id"), container("client", "kill", "x"), container("config", "get", "x"), container("acl", "whoami"), container("script", "load", "x"))
	t := all[d.IntN(len(all))]
	for _, arg := range t.args {
		t.call.Args = append(t.call.Args, []byte(arg))
	}
	return t
}

// verdict returns the reply that ACL DRYRUN would give in redis-server 7.0.
func (t *dryRun) verdict(u *acl.User) string {
	switch d, at := u.Check(&t.call); d {
	case acl.Permitted, acl.DeniedAllKeys: // none of the generated calls reads all keys
	case acl.DeniedCommand:
		return fmt.Sprintf("This user has no permissions to run the '%s' command", t.call.Command.Name())
	case acl.DeniedKey:
		return fmt.Sprintf("This user has no permissions to access the '%s' key", t.keys[at])
	case acl.DeniedChannel:
		return fmt.Sprintf("This user has no permissions to access the '%s' channel", t.channels[at])
	}
	return "OK"
}

// withoutPasswords redacts the password in a Redis error, as Holdfast does.
func withoutPasswords(text string) string {
	const before = "Error in ACL SETUSER modifier '"
	rule, ok := strings.CutPrefix(text, before)
	end := strings.LastIndex(rule, "': ")
	if !ok || end < 1 || !strings.ContainsRune("><#!", rune(rule[0])) {
		return text
	}
	return before + rule[:1] + "(redacted)" + rule[end:]
}

// describeRedisUser formats an ACL GETUSER reply. It omits the command rules because Redis 7.0
// rewrites them in its own way.
func describeRedisUser(r testkit.Reply) string {
	m := r.Map()
	parts := []string{fmt.Sprint(m["flags"].Strings(), m["passwords"].Strings(), string(m["keys"].Text), "/", string(m["channels"].Text))}
	for _, s := range m["selectors"].Elems {
		parts = append(parts, string(s.Map()["keys"].Text)+" / "+string(s.Map()["channels"].Text))
	}
	return strings.Join(parts, "; ")
}

func describeUser(u *acl.User) string {
	parts := []string{fmt.Sprint(u.Flags(), u.Hashes(), u.Selectors()[0].Keys, "/", u.Selectors()[0].Channels)}
	for _, s := range u.Selectors()[1:] {
		parts = append(parts, s.Keys+" / "+s.Channels)
	}
	// Redis prints %RW~* as ~*, even though it cannot parse the resulting output.
	return strings.ReplaceAll(strings.Join(parts, "; "), "%RW~*", "~*")
}

// knownToDiffer reports whether any rule contains "%~". redis-server 7.0 accepts such rules, as
// well as key patterns without "~", but cannot print them.
func knownToDiffer(rules []string) bool {
	return slices.ContainsFunc(rules, func(r string) bool { return strings.Contains(r, "%~") })
}

// TestRandomRulesMatchRedis applies random rules to a real server and to this package. Both must
// return the same errors, describe the user identically and permit the same calls. The test also
// creates a second user on the server from the rules that this package prints, and checks that the
// server lists both users identically.
func TestRandomRulesMatchRedis(t *testing.T) {
	const sets, calls = 10_000, 6
	client := testkit.MustDial(t, testkit.StartRedis(t, "--logfile", "redis.log").Addr())
	d := generator{testkit.Rand(t)}
	accepted := 0
	for range sets {
		rules := d.rules()
		if knownToDiffer(rules) {
			continue
		}
		u, err := acl.New("u").With(rules...)
		commands := [][]string{{"ACL", "DELUSER", "u", "v"}, append([]string{"ACL", "SETUSER", "u"}, rules...)}
		tries := make([]dryRun, 0, calls)
		if err == nil {
			accepted++
			commands = append(commands, []string{"ACL", "GETUSER", "u"}, append([]string{"ACL", "SETUSER", "v"}, u.Rules()...), []string{"ACL", "LIST"})
			for range calls {
				tries = append(tries, d.try())
				commands = append(commands, append([]string{"ACL", "DRYRUN", "u"}, tries[len(tries)-1].args...))
			}
		}
		replies, failed := client.Pipeline(commands...)
		if failed != nil {
			t.Fatalf("%q: %v", rules, failed)
		}
		where := fmt.Sprintf("rules %q", rules)
		if err != nil {
			if got, want := err.Error(), withoutPasswords(strings.TrimPrefix(string(replies[1].Text), "ERR ")); got != want {
				t.Fatalf("%s:\n got %s\nwant %s", where, got, want)
			}
			continue
		}
		if replies[1].Err() != nil || replies[3].Err() != nil {
			t.Fatalf("%s: redis-server replied %s; for %q it replied %s", where, replies[1], u.Rules(), replies[3])
		}
		if got, want := describeUser(u), describeRedisUser(replies[2]); got != want {
			t.Fatalf("%s:\n got %s\nwant %s", where, got, want)
		}
		list := replies[4].Strings()
		if a, b := strings.TrimPrefix(list[1], "user u "), strings.TrimPrefix(list[2], "user v "); a != b {
			t.Fatalf("%s: printed as %s\n got %s\nwant %s", where, u, b, a)
		}
		for i := range tries {
			if got, want := tries[i].verdict(u), string(replies[5+i].Text); got != want {
				t.Fatalf("%s, call %q:\n got %s\nwant %s", where, tries[i].args, got, want)
			}
		}
	}
	if accepted < sets/10 {
		t.Errorf("only %d of %d rule sets were valid", accepted, sets)
	}
}
