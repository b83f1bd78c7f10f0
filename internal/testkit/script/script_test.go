package script

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
)

// canned is a fake session with canned replies, messages and events.
type canned struct {
	replies map[string]resp.Value
	proto   int
	events  []string
	calls   []string
}

func (c *canned) Do(conn string, args []string) (testkit.Reply, error) {
	line := strings.Join(args, " ")
	c.calls = append(c.calls, conn+">"+line)
	v, ok := c.replies[line]
	if !ok {
		return testkit.Reply{}, io.EOF
	}
	return FromValue(v, c.proto)
}

func (c *canned) Send(conn string, args []string) error {
	c.calls = append(c.calls, conn+">"+strings.Join(args, " "))
	return nil
}

func (c *canned) Receive(conn string) (testkit.Reply, error) {
	return FromValue(resp.Push(resp.BulkString("message"), resp.BulkString("to "+conn)), c.proto)
}

func (c *canned) Close(conn string) error {
	c.calls = append(c.calls, conn+" close")
	return nil
}

func (c *canned) Closed(conn string) error {
	c.calls = append(c.calls, conn+" closed")
	return nil
}

func (c *canned) Pass(d time.Duration) error {
	c.calls = append(c.calls, "pass "+d.String())
	return nil
}

func (c *canned) Events() ([]string, error) {
	events := c.events
	c.events = nil
	return events, nil
}

func newCanned(proto int) *canned {
	return &canned{proto: proto, events: []string{"set(k)", "expire(k)"}, replies: map[string]resp.Value{
		"SET k v":      resp.OK,
		"KEYS *":       resp.Array(resp.BulkString("b"), resp.BulkString("a")),
		"TTL k":        resp.Int(99),
		"CONFIG":       resp.Map(resp.BulkString("a"), resp.BulkString("1")),
		"SILENCE":      resp.None,
		"NEW":          resp.Err(errors.New("unknown command")),
		"ECHO a b\x00": resp.BulkString("a b\x00"),
	}}
}

const sample = `# a comment
> SET k v
+OK
! set(k) expire(k)
@pass 60ms
@sorted
b> KEYS *
["a" "b"]
> TTL k
:<int 90..100>
> CONFIG
2 ["a" "1"]
3 map{"a": "1"}
@silent
> SILENCE
@since 7.2
> NEW
-ERR unknown command
> ECHO "a b\x00"
"a b\x00"
b<
2 ["message" "to b"]
3 push["message" "to b"]
b closed
c1 close
`

func TestRunExecutesEveryKindOfLine(t *testing.T) {
	s, err := ParseText("sample", sample)
	if err != nil {
		t.Fatal(err)
	}
	for proto := 2; proto <= 3; proto++ {
		c := newCanned(proto)
		s.Run(t, c, Options{Proto: proto})
		want := []string{
			"c1>SET k v", "pass 60ms", "b>KEYS *", "c1>TTL k", "c1>CONFIG", "c1>SILENCE", "c1>NEW", "c1>ECHO a b\x00", "b closed", "c1 close",
		}
		if !slices.Equal(c.calls, want) {
			t.Errorf("session received %q", c.calls)
		}
	}
	oracle := newCanned(2)
	s.Run(t, oracle, Options{Proto: 2, Oracle: true})
	if slices.Contains(oracle.calls, "c1>NEW") {
		t.Error("a command marked @since was sent to the oracle")
	}
}

// echo is a session that records the commands and replies with their names.
type echo struct{ names []string }

func (e *echo) Do(_ string, args []string) (testkit.Reply, error) {
	e.names = append(e.names, args[0])
	return testkit.Reply{Type: '+', Text: []byte(args[0])}, nil
}

// An oracle runs the commands that it has, and only the replies that it verifies are compared.
func TestOraclesCompareTheirOwnSteps(t *testing.T) {
	s, err := ParseText("t", "> A\n+wrong\n@changed 7.2\n> B\n+wrong\n@since 7.2\n> C\n+wrong\n@since 8.4\n> D\n+D\n@extension\n> E\n+wrong")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		server testkit.Oracle
		sent   string
		errors int
	}{{testkit.Oracle{}, "AB", 1}, {testkit.Redis72, "ABC", 2}, {testkit.Redis8, "ABCD", 0}, {testkit.Valkey9, "ABC", 0}} {
		session, f := &echo{}, &failures{TB: t}
		s.Run(f, session, Options{Proto: 2, Oracle: true, Server: c.server})
		if sent := strings.Join(session.names, ""); sent != c.sent || f.errors != c.errors {
			t.Errorf("%s ran %s with %d errors, want %s with %d", c.server, sent, f.errors, c.sent, c.errors)
		}
	}
}

// failures is a testing.TB that counts failures.
type failures struct {
	testing.TB
	errors, fatal int
}

func (f *failures) Helper()               {}
func (f *failures) Errorf(string, ...any) { f.errors++ }
func (f *failures) Fatalf(string, ...any) { f.fatal++; panic(f) }

// Every unexpected reply, unexpected event or session error fails the test.
func TestRunReportsMismatches(t *testing.T) {
	for text, want := range map[string]int{
		"> SET k v\n+OK":                             0,
		"> SET k v\n+KO":                             1,
		"> SET k v":                                  1,
		"> SET k v\n+OK\n!":                          1,
		"> SET k v\n+OK\n! set(k)":                   1,
		"> TTL k\n:<int 1..98>":                      1,
		"> TTL k\n:<int>\n> TTL k\n:98":              1,
		"> KEYS *\n[\"a\" \"b\"]":                    1,
		"@sorted\n> KEYS *\n[\"a\" \"b\"]":           0,
		"> CONFIG\n2 [\"a\" \"2\"]\n3 [\"a\" \"1\"]": 1,
		"> SET k v\n+OK\n@silent\n> SET k v\n+OK":    1,
		"> CLOSES":                                   -1,
	} {
		s, err := ParseText("t", text)
		if err != nil {
			t.Fatal(err)
		}
		f := &failures{TB: t}
		func() {
			defer func() { _ = recover() }()
			s.Run(f, newCanned(2), Options{Proto: 2})
		}()
		if want < 0 && f.fatal != 1 || want >= 0 && f.errors != want {
			t.Errorf("%q: %d failures, %d of them fatal, want %d", text, f.errors, f.fatal, want)
		}
	}
}

// An invalid or misplaced line causes an error that includes its line number.
func TestParseRejectsInvalidLines(t *testing.T) {
	for text, line := range map[string]string{
		"+OK":                "1:",
		"> A\n\n+OK":         "3:",
		"> A\n+OK\n+OK":      "3:",
		"> A\n2 +OK\n2 +OK":  "3:",
		"> A\n!\n+OK":        "3:",
		">":                  "1:",
		"> \"open":           "1:",
		"> \"x\"*y":          "1:",
		"@nosuch\n> A":       "1:",
		"@since\n> A":        "1:",
		"@since 7\n> A":      "1:",
		"> A\n@requires 7.2": "2:",
		"@sorted":            "1:",
		"@sorted\n+OK":       "2:",
		"@pass long":         "1:",
		"> A\n+OK\n@socket":  "3:",
		"@proto 4\n> A":      "1:",
		"c1 close\n+OK":      "2:",
	} {
		if _, err := ParseText("t", text); err == nil || !strings.HasPrefix(err.Error(), line) {
			t.Errorf("%q: got error %v, want one on line %s", text, err, line)
		}
	}
}

// Arguments are separated by spaces. Quoted arguments may contain arbitrary bytes.
func TestArgumentSplitting(t *testing.T) {
	s, err := ParseText("t", `> SET "a b"   plain "" "\x00\r\n" "x"*3 "ab"*2 é`)
	if err != nil {
		t.Fatal(err)
	}
	want := []string{"SET", "a b", "plain", "", "\x00\r\n", "xxx", "abab", "é"}
	if got := s.Commands()[0]; !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

// ParseText applies script-level directives.
func TestFileDirectives(t *testing.T) {
	s, err := ParseText("t", "# about connections\n@socket\n@proto 3\n> A\n+OK")
	if err != nil || !s.Socket || s.Proto != 3 || s.Name != "t" {
		t.Errorf("got %+v, %v", s, err)
	}
}

func TestEveryReplyHasARendering(t *testing.T) {
	all := resp.Array(resp.OK, resp.Err(resp.ErrSyntax), resp.Int(-5), resp.BulkString("a\r\n\"b"), resp.Null, resp.NullArray,
		resp.Map(resp.Simple("k"), resp.Zero), resp.Set(resp.One), resp.Push(resp.One), resp.Double(1.5), resp.Bool(true), resp.Verbatim("t"), resp.Empty)
	for proto, want := range map[int]string{
		2: `[+OK -ERR syntax error :-5 "a\r\n\"b" null nullarray [+k :0] [:1] [:1] "1.5" :1 "t" []]`,
		3: `[+OK -ERR syntax error :-5 "a\r\n\"b" null null map{+k: :0} set[:1] push[:1] ,1.5 #t txt"t" []]`,
	} {
		r, err := FromValue(all, proto)
		if got := Render(r); err != nil || got != want {
			t.Errorf("RESP%d: %v\n got %s\nwant %s", proto, err, got, want)
		}
	}
	if got := Render(testkit.Reply{}); got != "" {
		t.Errorf("zero Reply renders as %q", got)
	}
}

// Decode does not panic on arbitrary input.
func FuzzDecode(f *testing.F) {
	for _, text := range []string{"+OK\r\n", "+OK\r\n+OK\r\n", "$3\r\nab\r\n", "$-2\r\n", "*2\r\n:1\r\n", "%1\r\n+a\r\n", "*999999999\r\n", "?\r\n", "_\r\n", "=5\r\ntxt:a\r\n", "=1\r\nx\r\n"} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if r, err := Decode(b); err == nil {
			_ = Render(Sorted(r))
		}
	})
}

// Wildcards match correctly, even if there are several on one line.
func TestWildcards(t *testing.T) {
	for _, c := range []struct {
		want, got string
		match     bool
	}{
		{":<int>", ":5", true},
		{":<int>", ":-5", true},
		{":<int>", ":x", false},
		{":<int 1..9>", ":9", true},
		{":<int 1..9>", ":10", false},
		{":<int -9..-1>", ":-5", true},
		{"[:<int 1..2> :<int>]", "[:2 :7]", true},
		{"[:<int 1..2> :<int>]", "[:3 :7]", false},
		{`"<any>"`, `"what (ever)"`, true},
		{"-ERR <any>", "-ERR x", true},
		{"-ERR <any>", "+OK", false},
		{`"<float>"`, `"-1.25"`, true},
		{":<int 1..9>", ":99999999999999999999", false},
		{"a.c", "abc", false},
	} {
		if matches(c.want, c.got) != c.match {
			t.Errorf("%s against %s: want %v", c.got, c.want, c.match)
		}
	}
}

// Update rewrites stale replies and events. It preserves matching ones, comments, and steps marked
// @since or @differs.
func TestUpdateRewritesOnlyStaleExpectations(t *testing.T) {
	path := filepath.Join(t.TempDir(), "sample.txt")
	stale := strings.NewReplacer("+OK\n!", "+OLD\n!", "2 [\"a\" \"1\"]\n3 map{\"a\": \"1\"}\n", "", "! set(k) expire(k)", "! old(k)").Replace(sample)
	if stale == sample {
		t.Fatal("test setup did not modify the script")
	}
	if err := os.WriteFile(path, []byte(stale), 0o600); err != nil {
		t.Fatal(err)
	}
	err := Update(path, testkit.Oracle{}, func(proto int) (Session, error) { return newCanned(proto), nil })
	if err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != sample {
		t.Errorf("got\n%s\nwant\n%s", got, sample)
	}
}

// A session with a real Redis server supports every kind of step.
func TestSocketSessionAgainstRedis(t *testing.T) {
	server := testkit.StartRedis(t, "--notify-keyspace-events", "KEA", "--enable-debug-command", "yes")
	s, err := ParseText("socket", `> SET k v PX 30
+OK
! set(k) expire(k)
@pass 50ms
> GET k
null
! expired(k)
b> SUBSCRIBE ch
2 ["subscribe" "ch" :1]
3 push["subscribe" "ch" :1]
> PUBLISH ch hi
:1
b<
2 ["message" "ch" "hi"]
3 push["message" "ch" "hi"]
> CLIENT REPLY SKIP
@silent
> PING
> PING
+PONG
c> QUIT
+OK
c closed
b close
> PUBLISH ch hi
:<int 0..1>
`)
	if err != nil {
		t.Fatal(err)
	}
	for proto := 2; proto <= 3; proto++ {
		session, err := DialWatched(server.Addr(), proto)
		if err != nil {
			t.Fatal(err)
		}
		s.Run(t, session, Options{Proto: proto, Oracle: true})
		session.CloseAll()
	}
}
