package ownerpath_test

import (
	"math"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store/ownerpath"
)

// maxOvershoot covers the fixed charges that can follow the one that exceeds the limit.
const maxOvershoot = 8192

// An extreme is a value in which a visitor's data precedes the owner, 5. The parts opening and
// closing are repeated equally often.
type extreme struct{ name, path, prefix, opening, middle, closing, suffix string }

var extremes = []extreme{
	{"json-deep", "@json/1", "[", `[`, "", "]", ",5]"},
	{"json-keys", "@json/u", "{", `"\n":1.5,`, "", "", `"u":5}`},
	{"json-strings", "@json/1", "[[", `"",`, "", "", "0],5]"},
	{"json-short-strings", "@json/1", "[[", `"a\nb",`, "", "", "0],5]"},
	{"json-text", "@json/1", `["`, `x`, "", "", `",5]`},
	{"json-quotes", "@json/1", `["`, `\"`, "", "", `",5]`},
	{"json-backslashes", "@json/1", `["`, `\\`, "", "", `",5]`},
	{"json-spaces", "@json/0", `[`, ` `, "", "", `5]`},
	{"json-number", "@json/1", `[`, `1`, "", "", `.5,5]`},
	{"json-nested", "@json/@json/1", `"[\"`, `\u00e9`, "", "", `\",5]"`},
	{"php-deep", "@phpsession/u", "a|", "a:1:{i:0;", "N;", "}", "u|i:5;"},
	{"php-objects", "@phpsession/u", "a|", `O:1:"A":1:{s:1:"a";`, "N;", "}", "u|i:5;"},
	{"php-reference", "@phpsession/u", "a|N;", "b|R:1;", "", "", "c|i:5;u|R:2;"},
	{"pickle-deep", "@pickle/1", "\x80\x04", "]\x94", "N", "a", "K\x05\x86."},
	{"pickle-tuples", "@pickle/1", "\x80\x04N", "\x85", "", "", "K\x05\x86."},
	{"pickle-floats", "@pickle/1", "\x80\x04(", "G12345678", "", "", "tK\x05\x86."},
	{"pickle-keys", "@pickle/u", "\x80\x04}(U\x01a\x94N", "h\x00N", "", "", "U\x01uK\x05u."},
	{"msgpack-deep", "@msgpack/1", "\x92", "\x92", "\xc0", "\xd312345678", "\x05"},
	{"marshal-deep", "@marshal/1", "\x04\b[\a", "[\x06", "0", "", "i\x0a"},
	{"marshal-wrapped", "@marshal/2", "\x04\b[\b:\a@a", "I[\x06", "0", "\x06;\x000", "i\x0a"},
}

func (e extreme) value(size int) []byte {
	n := size / len(e.opening+e.closing)
	return []byte(e.prefix + strings.Repeat(e.opening, n) + e.middle + strings.Repeat(e.closing, n) + e.suffix)
}

func TestDepthAndSizeDoNotHideOwner(t *testing.T) {
	for _, e := range extremes {
		if got := read(t, e.path, string(e.value(512<<10))); got != "=5" {
			t.Errorf("%s: got %q, want =5", e.name, got)
		}
	}
}

// P7: a huge value stops at the limit and allocates no more than it is charged for.
func TestWorkLimitBoundsHugeValues(t *testing.T) {
	limits := []int64{4 << 20, typicalLimit}
	if testing.Short() {
		limits = limits[:1]
	}
	for _, e := range extremes {
		p, value := mustParse(t, e.path), e.value(32<<20)
		for _, limit := range limits {
			var got ownerpath.Result
			cost := testkit.Measure(func() { got = p.Read(nil, value, limit) })
			want := "=5"
			if got.Work > limit || limit < int64(len(value)) {
				want = unreadable
			}
			// The last charge can be for an allocation that the limit then prevents.
			if outcome(got) != want || got.Work > 2*limit+maxOvershoot || cost.Bytes > min(got.Work, limit) {
				t.Errorf("%s, limit %d: got %q for %d work and %d bytes, want %q", e.name, limit, outcome(got), got.Work, cost.Bytes, want)
			}
		}
	}
}

// BenchmarkExtremes calibrates the costs: ns/work should stay below 2.
func BenchmarkExtremes(b *testing.B) {
	for _, e := range extremes {
		b.Run(e.name, func(b *testing.B) { benchmarkRead(b, e.path, e.value(4<<20)) })
	}
}

func benchmarkRead(b *testing.B, path string, value []byte) {
	b.Helper()
	p, buf := mustParse(b, path), make([]byte, 256)
	var work int64
	cost := testkit.Measure(func() {
		for b.Loop() {
			work += p.Read(buf, value, math.MaxInt64).Work
		}
	})
	b.ReportMetric(float64(cost.CPU)/float64(b.N), "cpu-ns/op")
	b.ReportMetric(float64(cost.CPU)/float64(work), "ns/work")
	b.ReportMetric(float64(work)/float64(b.N*len(value)), "work/byte")
}
