package glob_test

import (
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/glob"
)

// The expected results come from redis-server 7.0.15. They were obtained by running KEYS with the
// subject as the only key or, for the pattern *, with PSUBSCRIBE.
func TestMatchAgreesWithRedis(t *testing.T) {
	tests := []struct {
		pattern, s string
		want       bool
	}{
		{"", "", true},
		{"*", "", false},
		{"**", "", false},
		{"", "a", false},
		{"*", "a", true},
		{"**", "a", true},
		{"a", "a", true},
		{"a", "b", false},
		{"a", "ab", false},
		{"ab", "a", false},
		{"a*", "a", true},
		{"a**", "a", true},
		{"*a", "a", true},
		{"*a", "ba", true},
		{"*a", "ab", false},
		{"h?llo", "hello", true},
		{"h?llo", "hllo", false},
		{"?", "", false},
		{"?*", "a", true},
		{"*?", "ab", true},
		{"*?c", "abc", true},
		{"h[ae]llo", "hallo", true},
		{"h[ae]llo", "hillo", false},
		{"h[^e]llo", "hallo", true},
		{"h[^e]llo", "hello", false},
		{"h[a-b]llo", "hbllo", true},
		{"h[b-a]llo", "hbllo", true},
		{"h[a-b]llo", "hcllo", false},
		{"[a-]", "a", true},
		{"[a-]", "]", true},
		{"[a-]", "-", false},
		{"[-a]", "-", true},
		{"[]", "a", false},
		{"[]a", "a", false},
		{"[^]", "a", true},
		{"[^]a", "ba", true},
		{"[", "[", false},
		{"[^", "x", true},
		{"[abc", "b", true},
		{"[abc", "bc", false},
		{`[\]]`, "]", true},
		{`[\^a]`, "^", true},
		{`[a\-z]`, "-", true},
		{`[a\-z]`, "m", false},
		{`[\a-c]`, "b", false},
		{`[\`, `\`, true},
		{`\`, `\`, true},
		{`\\`, `\`, true},
		{`\*`, "*", true},
		{`\*`, "a", false},
		{`\?\[`, "?[", true},
		{`a\`, `a\`, true},
		{"[-+]sdown", "+sdown", true},
		{"[-+]sdown", "-sdown", true},
		{"[-+]sdown", "sdown", false},
		{"*.*.*", "a.b", false},
		{"*.*.*", "a.b.c", true},
		{"a*b*c", "abcbc", true},
		{"a*[bc]*d", "axxcd", true},
		{"A", "a", false},
		{"\xff?", "\xff\x00", true},
	}
	for _, tt := range tests {
		if got := glob.Match(tt.pattern, tt.s); got != tt.want {
			t.Errorf("Match(%q, %q) = %t, want %t", tt.pattern, tt.s, got, tt.want)
		}
		if got := glob.Match([]byte(tt.pattern), []byte(tt.s)); got != tt.want {
			t.Errorf("Match[[]byte](%q, %q) = %t, want %t", tt.pattern, tt.s, got, tt.want)
		}
	}
}

// MatchFoldWithin ignores case in both literals and classes, but only for ASCII letters.
func TestMatchFoldIgnoresCase(t *testing.T) {
	tests := []struct {
		pattern, s string
		want       bool
	}{
		{"MaxMemory", "maxmemory", true},
		{"max*Y", "MAXmemory", true},
		{"[A-Z]x", "mX", true},
		{"[^a]", "A", false},
		{"a", "b", false},
		{"\xc4", "\xe4", false},
	}
	for _, tt := range tests {
		work := glob.Work(1000)
		if got := glob.MatchFoldWithin(&work, tt.pattern, tt.s); got != tt.want {
			t.Errorf("MatchFoldWithin(%q, %q) = %t, want %t", tt.pattern, tt.s, got, tt.want)
		}
	}
}

// With naive backtracking this pattern takes exponential time, and the test would time out.
func TestMatchWorkIsBounded(t *testing.T) {
	pattern := strings.Repeat("a*", 2000) + "b"
	if glob.Match(pattern, strings.Repeat("a", 20_000)) {
		t.Error("matched a string without b")
	}
}

// Matching must not allocate, because KEYS and PUBLISH run it for every key and pattern.
func TestMatchDoesNotAllocate(t *testing.T) {
	pattern, s := []byte("sess:[a-f]*:?"), "sess:deadbeef:1"
	if n := testing.AllocsPerRun(100, func() {
		if !glob.Match(pattern, s) {
			t.Error("no match")
		}
	}); n != 0 {
		t.Errorf("%v allocations, want 0", n)
	}
}

// element is a pattern element in the reference model: a star or a set of accepted bytes.
type element struct {
	star bool
	set  [256]bool
}

// elements parses a pattern as specified in the package comment.
func elements(p string) []element {
	var list []element
	for p != "" {
		var e element
		c := p[0]
		p = p[1:]
		switch {
		case c == '*':
			e.star = true
		case c == '?':
			for i := range e.set {
				e.set[i] = true
			}
		case c == '[':
			p = e.readClass(p)
		case c == '\\' && p != "":
			e.set[p[0]] = true
			p = p[1:]
		default:
			e.set[c] = true
		}
		list = append(list, e)
	}
	return list
}

func (e *element) readClass(p string) (rest string) {
	p, negated := strings.CutPrefix(p, "^")
	for p != "" && p[0] != ']' {
		switch {
		case p[0] == '\\' && len(p) > 1:
			e.set[p[1]] = true
			p = p[2:]
		case len(p) > 2 && p[1] == '-':
			for c := int(min(p[0], p[2])); c <= int(max(p[0], p[2])); c++ {
				e.set[c] = true
			}
			p = p[3:]
		default:
			e.set[p[0]] = true
			p = p[1:]
		}
	}
	for i := range e.set {
		e.set[i] = e.set[i] != negated
	}
	return strings.TrimPrefix(p, "]")
}

// modelMatch is a slow but simple reference matcher that tracks all possible pattern positions.
func modelMatch(pattern, s string) bool {
	if s == "" {
		return pattern == ""
	}
	list := elements(pattern)
	at := make([]bool, len(list)+1)
	at[0] = true
	for i := range len(s) {
		next := make([]bool, len(list)+1)
		for j, e := range list {
			if at[j] && e.star {
				at[j+1] = true
				next[j] = true
			}
			if at[j] && !e.star && e.set[s[i]] {
				next[j+1] = true
			}
		}
		at = next
	}
	for j, e := range list {
		if at[j] && e.star {
			at[j+1] = true
		}
	}
	return at[len(list)]
}

// Match agrees with the reference model on any input.
func FuzzMatchAgreesWithModel(f *testing.F) {
	for _, seed := range [][2]string{
		{"a*b?[c-e]", "axxbyd"},
		{`[^\]a]*\*`, "b*"},
		{"[a-", "-"},
		{"**?*", "ab"},
		{"*a*a*b", "aaaaaab"},
	} {
		f.Add(seed[0], seed[1])
	}
	f.Fuzz(func(t *testing.T, pattern, s string) {
		if len(pattern)*len(s) > 1<<16 {
			t.Skip("input too large for the model")
		}
		if got, want := glob.Match(pattern, s), modelMatch(pattern, s); got != want {
			t.Errorf("Match(%q, %q) = %t, want %t", pattern, s, got, want)
		}
	})
}

func BenchmarkMatch(b *testing.B) {
	for b.Loop() {
		glob.Match("sess:*:[0-9]?", "sess:0123456789abcdef0123456789abcdef:42")
	}
}

// MatchWithin agrees with Match if the budget is large enough. Otherwise it returns false.
func TestBudgetLimitsMatching(t *testing.T) {
	long := strings.Repeat("a", 1000)
	for _, test := range []struct {
		pattern, s string
		minCost    glob.Work
	}{
		{"*" + long[:500] + "b", long, 200_000},
		{"*[" + strings.Repeat("b", 500) + "]", long, 500_000},
		{"a*", long, 2},
		{"**************b", "b", 15},
		{"[" + long, "a", 1000},
	} {
		enough := 4 * test.minCost
		if got, want := glob.MatchWithin(&enough, test.pattern, test.s), glob.Match(test.pattern, test.s); got != want || enough <= 0 {
			t.Errorf("%.20s: got %v with a sufficient budget, want %v; %d left", test.pattern, got, want, enough)
		}
		if used := 4*test.minCost - enough; used < test.minCost {
			t.Errorf("%.20s: cost %d, want at least %d", test.pattern, used, test.minCost)
		}
		little := test.minCost - 1
		if glob.MatchFoldWithin(&little, test.pattern, test.s) || little > 0 {
			t.Errorf("%.20s: an insufficient budget did not stop matching; %d left", test.pattern, little)
		}
	}
}

// Trailing stars are charged to the budget even after the whole subject has been consumed.
func TestTrailingStarsAreCharged(t *testing.T) {
	const stars = 1000
	work := glob.Work(2 * stars)
	if !glob.MatchWithin(&work, "a"+strings.Repeat("*", stars), "a") || work > stars {
		t.Errorf("got %d work left, want a match and at most %d", work, stars)
	}
}
