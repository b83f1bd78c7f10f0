package ownerpath_test

import (
	"encoding/binary"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store/ownerpath"
)

// maxOvershoot covers the fixed charges that can follow the one that exceeds the limit.
const maxOvershoot = 8192

const (
	// The start of a gob value of the type []any, and of another one within it, up to the length.
	gobSlice  = "\x0c\xff\x81\x02\x01\x02\xff\x82\x00\x01\x10\x00\x00\x01\xff\x82\x00"
	gobNested = "\x01x\xff\x82\x01\x00"
	gobFive   = "\x03int\x04\x02\x00\x0a"
	// The definition of type T struct{ A *T; U int }.
	gobStruct = "\x01\xff\x81\x03\x01\x02\xff\x82\x00\x01\x02\x01\x01A\x01\xff\x82\x00\x01\x01U\x01\x04\x00\x00\x00"

	// The same for Java's Object[].
	javaVersion = "\x00\x00\x00\x00\x00\x00\x00\x01"
	javaArray   = "\xac\xed\x00\x05ur\x00\x13[Ljava.lang.Object;" + javaVersion + "\x02\x00\x00xp"
	javaNested  = "uq\x00\x7e\x00\x00"
	javaPair    = javaArray + "\x00\x00\x00\x02"
	javaFive    = "t\x00\x015"
	// The start of an object that has one field and an annotation.
	javaObject = "sr\x00\x01A" + javaVersion + "\x03\x00\x01L\x00\x01at\x00\x01Lxp"
)

// A padding is a value in which a visitor's data precedes the owner, 5. The parts opening and
// closing are repeated equally often, and "#" in the prefix stands for that number in four bytes.
type padding struct{ name, path, prefix, opening, middle, closing, suffix string }

var paddings = []padding{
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
	{"json-markers", "@json/u", "{", `"@c":"a",`, "", "", `"u":5}`},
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
	{"marshal-strings", "@marshal/2", "\x04\b[\b:\x06E", "[\aI\"\x06a\x06;\x00T", "0", "", "i\x0a"},
	{"gob-deep", "@gob/1", gobSlice + "\x02", gobNested + "\x01", "\x00", "", gobFive},
	{"gob-nils", "@gob/1", gobSlice + "\x02" + gobNested + "\xfc#", "\x00", "", "", gobFive},
	{"gob-numbers", "@gob/1", gobSlice + "\x02" + gobNested + "\xfc#", "\x01x\x0e\x01\x00\xf812345678\xf812345678", "", "", gobFive},
	{"gob-recursive", "@gob/U", gobStruct + "\x01\xff\x82\x01", "\x01", "\x00", "\x00", "\x01\x0a\x00"},
	{"gob-empty-structs", "@gob/1", gobStruct + "\x01\xff\x83\x02\x01\x02\xff\x84\x00\x01\xff\x82\x00\x00" +
		"\x01\xff\x85\x02\x01\x02\xff\x86\x00\x01\x10\x00\x00\x01\xff\x86\x00\x02\x01x\xff\x84\x01\x00\xfc#", "\x00", "", "", gobFive},
	{"java-deep", "@java/1", javaPair, javaNested + "\x00\x00\x00\x01", "p", "", javaFive},
	{"java-nulls", "@java/1", javaPair + javaNested + "#", "p", "", "", javaFive},
	{"java-cycles", "@java/1", javaPair + javaNested + "#", "q\x00\x7e\x00\x01", "", "", javaFive},
	{"java-objects", "@java/1", javaPair + javaObject, "sq\x00\x7e\x00\x02", "px", "x", javaFive},
	{"java-classes", "@java/1", javaPair, javaObject, "p", "x", javaFive},
	{"java-blocks", "@java/1", javaPair + javaObject + "p", "w\x00", "x", "", javaFive},
}

func (e padding) value(size int) []byte {
	n := size / len(e.opening+e.closing)
	prefix := strings.Replace(e.prefix, "#", string(binary.BigEndian.AppendUint32(nil, uint32(n))), 1)
	return []byte(prefix + strings.Repeat(e.opening, n) + e.middle + strings.Repeat(e.closing, n) + e.suffix)
}

func TestDepthAndSizeDoNotHideOwner(t *testing.T) {
	defer debug.SetMaxStack(debug.SetMaxStack(1 << 20))
	for _, e := range paddings {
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
	for _, e := range paddings {
		p, value := mustParse(t, e.path), e.value(32<<20)
		for _, limit := range limits {
			var got ownerpath.Result
			cost := testkit.Measure(func() { got = p.Read(nil, value, limit, ownerpath.NewestLevel) })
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
	for _, s := range costlySessions(4 << 20) {
		b.Run(s.Name, func(b *testing.B) { benchmarkRead(b, s.Path, []byte(s.Value)) })
	}
}

func benchmarkRead(b *testing.B, path string, value []byte) {
	b.Helper()
	p, buf := mustParse(b, path), make([]byte, 256)
	var work int64
	cost := testkit.Measure(func() {
		for b.Loop() {
			work += p.Read(buf, value, typicalLimit, ownerpath.NewestLevel).Work
		}
	})
	b.ReportMetric(float64(cost.CPU)/float64(b.N), "cpu-ns/op")
	b.ReportMetric(float64(cost.CPU)/float64(work), "ns/work")
	b.ReportMetric(float64(work)/float64(b.N*len(value)), "work/byte")
}
