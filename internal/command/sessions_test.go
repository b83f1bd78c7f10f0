package command_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/script"
	"github.com/holdfast/holdfast/store"
)

// newPolicyMemory returns a memory with the SESSION command and with users, which policies require.
func newPolicyMemory(tb testing.TB) *memory {
	tb.Helper()
	m := newMemory(tb, 3)
	var err error
	m.table, err = command.Join(command.DataSpecs(), command.SessionSpecs(), command.PublishSpecs(), command.InternalSpecs(), []*command.Spec{{
		Name: "acl", Arity: -2, Sub: []*command.Spec{command.ACLSetUser(), command.ACLDelUser()},
	}})
	if err != nil {
		tb.Fatal(err)
	}
	users := command.ShareUsers()
	m.dispatch(m.table.ByName(users[0]), 0, byteArgs(users))
	return m
}

// want executes a command line, followed by more arguments, and checks the start of its reply.
func (m *memory) want(tb testing.TB, want, line string, more ...string) {
	tb.Helper()
	m.events = nil
	if got := m.run("", byteArgs(append(strings.Fields(line), more...))).Append(nil, 2); !strings.HasPrefix(string(got), want) {
		tb.Fatalf("%s: got %.200q, want %q", line, got, want)
	}
}

// revoked returns the start of the reply to SESSION REVOKE if all keys are readable.
func revoked(ended, remaining int) string {
	return fmt.Sprintf("*8\r\n$5\r\nended\r\n:%d\r\n$9\r\nremaining\r\n:%d\r\n$10\r\nunreadable\r\n:0\r\n", ended, remaining)
}

func (m *memory) finishIndexing() {
	for m.store.MaintenanceDue(m.now) {
		m.store.Update(m.now, 0, (*store.Tx).MaintainSessions)
	}
}

const passportPolicy = "SESSION POLICY SET web PREFIX sess: OWNER @json/passport/user TOMBSTONE 60 MAXAGE 43200"

// passportSession returns the key and the 600-byte value of a typical session.
func passportSession(i int) (key, value string) {
	head := `{"cookie":{"originalMaxAge":86400000,"expires":"2027-01-15T08:00:00.000Z","secure":true,"httpOnly":true,"path":"/"},"data":"`
	tail := fmt.Sprintf(`","passport":{"user":%d}}`, i/3)
	return fmt.Sprintf("sess:%032x", i), head + strings.Repeat("x", 600-len(head)-len(tail)) + tail
}

func (m *memory) logIn(tb testing.TB, sessions int) {
	tb.Helper()
	for i := range sessions {
		key, value := passportSession(i)
		m.want(tb, "+OK", "SET", key, value, "EX", "86400")
	}
}

// Redis has no SESSION command, so these scripts run only against the store.
func TestSessionScripts(t *testing.T) {
	for _, path := range script.Paths(t, "testdata/sessions") {
		s := parsed(t, path)
		t.Run(s.Name, func(t *testing.T) { s.Run(t, newPolicyMemory(t), script.Options{Proto: 3}) })
	}
}

// One command lists or ends at most 1,000 sessions, and none until all are indexed (P7).
func TestSessionCommandsAreBounded(t *testing.T) {
	const policy, value = "SESSION POLICY SET web PREFIX s: OWNER @json TOMBSTONE 60", "42"
	m := newPolicyMemory(t)
	m.want(t, "+OK", "MSET", numbered(2500, "s:%d", value)...)
	m.want(t, "+OK", policy)
	m.want(t, "-TRYAGAIN", "SESSION LIST web 42")
	m.want(t, "-TRYAGAIN", "SESSION REVOKE web 42")
	m.finishIndexing()
	m.want(t, "+OK", policy+" MAXAGE 60 MAXPEROWNER 1") // the scan for MAXAGE does not block commands
	m.want(t, "*1000\r\n", "SESSION LIST web 42")
	m.want(t, "+OK", "SET s:new", value)
	m.want(t, revoked(1000, 501), "SESSION REVOKE web 42")
	m.want(t, ":1\r\n", "EXISTS s:new")
	for i := range 15 {
		m.want(t, "+OK", fmt.Sprintf("SESSION POLICY SET p%d PREFIX %[1]d: IDLENGTH 1 TOMBSTONE 1", i))
	}
	m.want(t, "-ERR a cluster can have at most 16", "SESSION POLICY SET last PREFIX last IDLENGTH 1 TOMBSTONE 1")
}

// A visitor cannot hide a session by inflating it: the write either gets its owner or fails (P7).
func TestHugeSessionsCannotEscapeRevocation(t *testing.T) {
	const size, owner = 32<<20 - 100, `,"passport":{"user":42}}`
	m := newPolicyMemory(t)
	m.want(t, "+OK", passportPolicy)
	m.want(t, "+OK", "SET sess:long", `{"a":"`+strings.Repeat("x", size/2)+`"`+owner)
	m.want(t, "+OK", "SET sess:deep", `{"a":`+strings.Repeat("[", 100_000)+strings.Repeat("]", 100_000)+owner)
	m.want(t, "-"+string(resp.ErrSessionValue), "SET sess:dense", `{"a":[`+strings.Repeat(`"",`, size/3)+`0]`+owner)
	if _, work, _ := m.measure([]string{"EXPIRE", "sess:long", "100"}, 1); work > 10*store.KeyWork {
		t.Errorf("EXPIRE was charged %d, so it has read the value", work)
	}
	m.want(t, revoked(2, 0), "SESSION REVOKE web 42")
	m.want(t, ":0\r\n", "DBSIZE")
}

func TestLongOwnerCanBeRevoked(t *testing.T) {
	m, owner := newPolicyMemory(t), strings.Repeat("x", 100_000)
	m.want(t, "+OK", "SESSION POLICY SET web PREFIX s: OWNER @json TOMBSTONE 60")
	m.want(t, "+OK", "MSET", "s:a", `"`+owner+`a"`, "s:b", `"`+owner+`b"`)
	m.want(t, revoked(1, 0), "SESSION REVOKE web", owner+"a")
	m.want(t, "*1\r\n$3\r\ns:b", "KEYS *")
}

// SWAPDB fails as a whole if it cannot apply the tombstones within the work limit.
func TestSwapNeverExposesRevokedSessions(t *testing.T) {
	const keys = 5000
	m := newPolicyMemory(t)
	m.want(t, "+OK", "MSET", numbered(keys, "s:%d", "%d")...)
	m.want(t, "+OK", "SWAPDB 0 1")
	m.want(t, "+OK", "SESSION POLICY SET web PREFIX s: OWNER @json TOMBSTONE 60")
	m.want(t, "+OK", "SET s:42 42")
	m.want(t, revoked(1, 0), "SESSION REVOKE web 42")
	setWorkLimit := func(ms int64) {
		m.store.Update(m.now, 0, func(tx *store.Tx) { tx.ChangeSystem(func(s *store.System) { s.Settings.WorkLimitMilli = ms }) })
	}
	setWorkLimit(10)
	m.want(t, "-"+string(resp.ErrSessionSwap), "SWAPDB 0 1")
	m.want(t, ":0\r\n", "DBSIZE")
	setWorkLimit(1000)
	m.want(t, "+OK", "SWAPDB 0 1")
	m.want(t, fmt.Sprintf(":%d\r\n", keys-1), "DBSIZE")
}

// P7: tombstones use at most a tenth of the memory, and logouts cannot displace revocations.
func TestTombstonesStayWithinTheirShare(t *testing.T) {
	const limit, logouts = 100_000, 1000
	m := newPolicyMemory(t)
	setMaxMemory := func(bytes int64) {
		m.store.Update(m.now, 0, func(tx *store.Tx) { tx.ChangeSystem(func(s *store.System) { s.Settings.MaxMemory = bytes }) })
	}
	setMaxMemory(limit)
	m.want(t, "+OK", "SESSION POLICY SET web PREFIX s: OWNER @json TOMBSTONE 60")
	m.want(t, "+OK", "SET s:revoked 42")
	m.want(t, revoked(1, 0), "SESSION REVOKE web 42")
	m.want(t, revoked(0, 0), "SESSION REVOKE web 43 BLOCK 10")
	for i := range logouts {
		m.now++
		m.want(t, "+OK", fmt.Sprintf("SET s:%d 7", i))
		m.want(t, ":1", fmt.Sprintf("DEL s:%d", i))
	}
	if s := m.store.Stats(0).Sessions[0]; m.store.Used() > limit/10 || m.store.Used() < limit/11 || s.Tombstones+s.Dropped != logouts+2 {
		t.Errorf("%d bytes are used: %+v", m.store.Used(), s)
	}
	m.want(t, "+OK", "MSET s:revoked 42 s:blocked 43 s:0 7 s:999 7")
	m.want(t, "*1\r\n$3\r\ns:0\r\n", "KEYS *")
	m.want(t, "+OK", "FLUSHALL")
	setMaxMemory(limit / 2)
	if m.finishIndexing(); m.store.Used() > limit/20 {
		t.Errorf("%d bytes are used after maxmemory was halved", m.store.Used())
	}
}

// Sessions and tombstones stay within their memory budgets, and count as used memory.
func TestMemoryOfSessions(t *testing.T) {
	const sessions = 20_000
	m := newPolicyMemory(t)
	m.logIn(t, sessions)
	check := func(what string, budget int64) {
		with, counted := footprint(m.store), m.store.Used()
		m.want(t, ":1", "SESSION POLICY DEL web")
		actual, counted := (with-footprint(m.store))/sessions, (counted-m.store.Used())/sessions
		if t.Logf("a %s uses %d bytes and is counted as %d", what, actual, counted); actual > budget || counted < actual*3/4 {
			t.Errorf("want at most %d bytes, most of which are counted", budget)
		}
	}
	m.want(t, "+OK", passportPolicy)
	m.finishIndexing()
	check("session", 160)
	m.want(t, "+OK", passportPolicy)
	m.finishIndexing()
	for user := range sessions/3 + 1 {
		m.want(t, "*8", fmt.Sprint("SESSION REVOKE web ", user))
	}
	check("tombstone", 64)
}

// P7: the rules and the readers use little more memory or CPU time than they are charged for.
func TestCostAuditOfSessionPolicies(t *testing.T) {
	a, n := newAudit(t), auditHuge()
	check := func(args ...string) {
		t.Helper()
		if cost, work, covered := a.Check(func() (testkit.Cost, int64) {
			cost, work, _ := a.measure(args, 1)
			return cost, work
		}); !covered {
			t.Errorf("%s: allocated %d bytes in %v, but was charged %d", abbreviated(args), cost.Bytes, cost.CPU, work)
		}
	}
	for format, c := range map[string]struct {
		start  string
		tokens []string
	}{
		"json":       {`{"a":[`, []string{"[", `"",`, `"\u0041",`, `{"a":`, `0],"\u0075u":[`}},
		"php":        {`a:99999:{`, []string{"i:0;a:1:{", "i:0;N;", `s:1:"a";R:1;`}},
		"phpsession": {"", []string{"a|N;", "a|a:0:{}"}},
		"pickle":     {"\x80\x04}", []string{"(", "N", "N\x94", "NNs", "}\x94h\x00"}},
		"msgpack":    {"\xde\xff\xff", []string{"\x91", "\xc0", "\xa1a"}},
		"marshal":    {"\x04\x08{\x02\xff\xff", []string{"[\x06", "0", ":\x06a;\x00", "\"\x00@\x06"}},
	} {
		a.do(t, "SESSION", "POLICY", "SET", format, "PREFIX", format+":", "OWNER", "@"+format+"/u", "TOMBSTONE", "1", "MAXAGE", "1")
		for _, token := range c.tokens {
			check("SET", format+":k", c.start+strings.Repeat(token, n/len(token)))
		}
	}
	a.do(t, append([]string{"MSET"}, numbered(auditElements, "json:%d", `{"u":1}`)...)...)
	check("SET", "json:"+a.generator.HugeString(), `{"u":1}`)
	check(append([]string{"MSET"}, numbered(auditMany, "json:%d", `{"u":2%d}`)...)...)
	check(append([]string{"DEL"}, numbered(auditMany, "json:%d")...)...)
	check("SESSION", "LIST", "json", "1")
	check("SESSION", "REVOKE", "json", "1")
	check("SESSION", "DRYRUN", "PREFIX", "", "OWNER", "@json/u")
	a.do(t, strings.Fields("SESSION POLICY SET json PREFIX json: OWNER @json/u TOMBSTONE 1 MAXPEROWNER 1000")...)
	check(append([]string{"MSET"}, numbered(20, "json:new%d", `{"u":1}`)...)...)

	// While a policy is indexing, each lookup of an anonymous key reads its value.
	a.do(t, "SET", "pickle:k", "\x80\x04}"+strings.Repeat("N\x94", 50_000))
	a.do(t, "SWAPDB", "0", "1")
	a.do(t, "SWAPDB", "0", "1")
	check(append([]string{"EVAL", "return redis.call('exists', unpack(ARGV))", "0"}, numbered(auditElements, "pickle:k")...)...)
}

// BenchmarkSessionWrites measures a SET of 600 bytes among 100,000 sessions, and a logout followed
// by a login.
func BenchmarkSessionWrites(b *testing.B) {
	const sessions = 100_000
	for _, policy := range []bool{false, true} {
		m := newPolicyMemory(b)
		if policy {
			m.want(b, "+OK", passportPolicy)
		}
		m.logIn(b, sessions)
		run, calls := runner(b, m.table, m.store), make([][][]byte, sessions)
		for i := range calls {
			key, value := passportSession(i)
			calls[i] = byteArgs([]string{"SET", key, value, "EX", "86400"})
		}
		b.Run(fmt.Sprint("update/policy=", policy), func(b *testing.B) {
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				sink = run(calls[i%sessions])
			}
		})
		b.Run(fmt.Sprint("logout+login/policy=", policy), func(b *testing.B) {
			b.ReportAllocs()
			del := byteArgs([]string{"DEL", ""})
			for i := 0; b.Loop(); i++ {
				set := calls[i%sessions]
				del[1] = set[1]
				run(del)
				set[1][len("sess:")]++
				sink = run(set)
			}
		})
	}
}
