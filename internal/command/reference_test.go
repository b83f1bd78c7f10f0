package command_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/script"
)

// Unknown-command and arity errors match Redis byte for byte, even for unusual names. Long
// arguments are truncated earlier than in Redis; see resp.UnknownCommand.
func TestLookupErrorsMatchRedis(t *testing.T) {
	long := strings.Repeat("a", 200)
	client := testkit.MustDial(t, startOracle(t).Addr())
	mem := newMemory(t, 2)
	for _, args := range [][]string{
		{"nosuch"},
		{"nosuch", "a", "b"},
		{"NoSuch", ""},
		{""},
		{"", "x"},
		{long, "x"},
		append([]string{"nosuch"}, slices.Repeat([]string{"abcdefgh"}, 20)...),
		append([]string{"nosuch", "a"}, slices.Repeat([]string{"abcdefg"}, 20)...),
		append([]string{"nosuch", "ab"}, slices.Repeat([]string{"abcde"}, 20)...),
		{"no\r\nsuch", "x\ny", "'quoted'"},
		{"nul\x00byte", "nul\x00arg", "after"},
		{"\xff\xfe", "\x01"},
		{"get"},
		{"GET", "a", "b"},
		{"set", "a"},
		{"object"},
		{"OBJECT", "nosuch"},
		{"object", "nul\x00byte"},
		{"object", "a\r\nb"},
		{"object", "FREQ|x", "x"},
		{"object", "encoding"},
		{"OBJECT", "ENCODING", "a", "b"},
		{"memory", "usage"},
		{"command", "getkeys"},
		{"command", "nosuch"},
		{"object|encoding", "x"},
		{"mset", "a", "b", "c"},
		{"expire", "k", "1", "a\r\nb"},
		{"expire", "k", "1", "a\x00b"},
	} {
		want, err := client.Do(args...)
		if err == nil {
			t.Fatalf("Redis accepted %q", args)
		}
		if got := ask(t, mem, args...); got.String() != want.String() {
			t.Errorf("%q\n got %s\nwant %s", args, got, want)
		}
	}
}

func ask(tb testing.TB, s script.Session, args ...string) testkit.Reply {
	tb.Helper()
	r, err := s.Do("c1", args)
	if err != nil {
		tb.Fatal(err)
	}
	return r
}

// Every command has all the metadata that the documentation and COMMAND DOCS show.
func TestSpecsAreComplete(t *testing.T) {
	for spec := range dataTable(t).Each() {
		for part, text := range map[string]string{
			"group": spec.Group, "since": spec.Since, "complexity": spec.Complexity, "summary": spec.Summary,
		} {
			if text == "" {
				t.Errorf("%s has no %s", spec.FullName(), part)
			}
		}
		if !strings.HasSuffix(spec.Summary, ".") {
			t.Errorf("%s: summary %q does not end in a period", spec.FullName(), spec.Summary)
		}
		if _, err := spec.Arguments(); err != nil {
			t.Errorf("%s: %v", spec.FullName(), err)
		}
		if spec.Deprecated == "" && spec.ReplacedBy != "" {
			t.Errorf("%s has a replacement but is not deprecated", spec.FullName())
		}
	}
}
