package ownerpath_test

import (
	"strings"
	"testing"

	"github.com/holdfast/holdfast/store/ownerpath"
)

const (
	typicalLimit = 100 << 20
	anonymous    = "anonymous"
	unreadable   = "unreadable"

	// What follows the type in Rails' cache format 7.1: no expiration time, and no version.
	railsForever = "\x00\x00\x00\x00\x00\x00\xf0\xbf"
	railsBare    = railsForever + "\xff\xff\xff\xff"
)

// outcome returns anonymous, unreadable, or "=" and the owner.
func outcome(r ownerpath.Result) string {
	return [...]string{anonymous, "=", unreadable}[r.Kind] + string(r.Owner)
}

// read returns the outcome at level 1, which shows what the decoders find even if it is not text.
// It checks that the newest level agrees, or else takes the value for unreadable.
func read(tb testing.TB, path, value string) string {
	tb.Helper()
	first, newest := readAt(tb, 1, path, value), readAt(tb, ownerpath.NewestLevel, path, value)
	if newest != first && newest != unreadable {
		tb.Errorf("%s in %.2000q: got %q at level 1, but %q at the newest level", path, value, first, newest)
	}
	return first
}

func readAt(tb testing.TB, level int, path, value string) string {
	tb.Helper()
	return outcome(mustParse(tb, path).Read(nil, []byte(value), typicalLimit, level))
}

var examples = []struct{ path, value, want string }{
	{"field", "ann", "=ann"},
	{"field", "", anonymous},
	{"field", strings.Repeat("x", 257), "=" + strings.Repeat("x", 257)},
	{"field/@json/u", `{"u":1}`, "=1"},

	{"@json", `42`, "=42"},
	{"@json/u", ``, anonymous},
	{"@json/u", `{"u":1,"u":2}`, unreadable},
	{"@json/u", `{"u":null,"\u0075":2}`, unreadable},
	{"@json/u", `{"u":1,"a":{"u":2}}`, "=1"},
	{"@json/u", `{"u":false}`, anonymous},
	{"@json/u", `{"u":true}`, unreadable},
	{"@json/u", "{}\n", anonymous},
	{"@json/u", `{"v":1}|{"u":1}`, unreadable},
	{"@json/u", `"compressed"`, unreadable},
	{"@json/u", `17`, unreadable},
	{"@json/u", `[{"u":1}]`, unreadable},
	{"@json/1", `[1]`, anonymous},
	{"@json/p/u", `{"p":""}`, anonymous},
	{"@json/d/@json/u", `{"d":{"u":1}}`, unreadable},
	{"@json/d/@json/u", `{"d":false}`, anonymous},
	{"@json/u", `{"a":NaN,"b":-Infinity,"\u0075":"\ud83d\uDE00\ud800"}`, "=😀\xed\xa0\x80"},
	{"@json/u", `{"u":123456789012345678901234567890}`, "=123456789012345678901234567890"},
	{"@json/u", `{"u":4`, unreadable},
	{"@json/u", `{"u":1.0}`, unreadable},
	{"@json/u", `{"u":{}}`, unreadable},
	{"@json/u", `{"u":"\x"}`, unreadable},
	{"@json/u", `{"a":1`, unreadable},
	{"@json/u", `lock-token`, unreadable},
	{"@json/p/u", `{"p":null}`, anonymous},
	{"@json/p/u", `{"p":[]}`, anonymous},
	{"@json/p/u", `{"p":false}`, anonymous},
	{"@json/01", `[1,2]`, unreadable},
	{"@json/d/@json/u", `{"d":"{\"u\":\"a\\nb\"}"}`, "=a\nb"},
	{"@json/d/@php/u", `{"d":"a:1:{s:1:\"u\";i:5;}"}`, "=5"},
	{"@json/d/@json/u", `{"d":""}`, anonymous},

	{"@php/@php/u", `a:1:{s:1:"u";i:5;}`, unreadable},
	{"@php/u", `a:1:{s:1:"u";b:0;}`, anonymous},
	{"@php/u", `a:0:{}a:1:{s:1:"u";i:5;}`, unreadable},
	{"@php/2", `O:1:"A":1:{i:0;i:5;}`, unreadable},
	{"@php/2", `C:1:"A":14:{a:1:{i:0;i:5;}}`, unreadable},
	{"@php/u", "O:1:\"B\":2:{s:4:\"\x00A\x00u\";N;s:1:\"u\";i:5;}", unreadable},
	{"@phpsession/u", `u|N;u|i:5;`, unreadable},
	{"@php/@php/u", `s:6:"cached";`, unreadable},
	{"@php/@php/u", `17`, unreadable},
	{"@php/u", "a:1:{s:4:\"\x00*\x00u\";i:5;}", anonymous},
	{"@php/u", "O:1:\"A\":1:{s:4:\"\x00A\x00u\";i:5;}", "=5"},
	{"@php/0", `C:1:"A":14:{a:1:{i:0;i:5;}}`, "=5"},
	{"@php/3", `a:4:{i:0;C:1:"A":4:{i:1;}i:1;i:5;i:2;i:666;i:3;R:4;}`, unreadable},
	{"@php/0", `a:1:{i:0;r:2;}`, unreadable},
	{"@php", `s:18446744073709551617:"a";`, unreadable},
	{"@phpsession/u", `a|s:8:";u|i:66;";b|i:5;u|R:2;`, "=5"},
	{"@phpsession/u", `host|1234`, unreadable},
	{"@phpsession", `u|i:5;`, unreadable},

	{"@pickle/u", "(dp1\nS'u'\np2\nL5L\ns.", unreadable},
	{"@pickle/u", "}.", unreadable},
	{"@pickle/u", "\x80\x02}.", anonymous},
	{"@pickle/u", "\x80\x02}.}.", unreadable},
	{"@pickle/u", "\x80\x03}(C\x01uNU\x01uK\x05u.", unreadable},
	{"@pickle/u", "\x80\x02cm\nCounter\n}U\x01uK\x05s\x85R.", unreadable},
	{"@pickle/u", "\x80\x02}cm\nStrEnum\nU\x01u\x85RK\x05s.", unreadable},
	{"@pickle/u", "\x80\x02}q\x01U\x01uq\x02h\x02s.", "=u"},
	{"@pickle/u", "\x80\x02}U\x01uK\x05s", unreadable},
	{"@pickle/u", "\x80\x02K\x05.", unreadable},
	{"@pickle", "\x80\x04Nr\xff\xff\xff\xff.", unreadable},
	{"@pickle", "\x80\x04\x8d\xff\xff\xff\xff\xff\xff\xff\xff.", unreadable},
	{"@pickle", "\x80\x04(.", unreadable},
	{"@pickle", "\x80\x04t.", unreadable},

	{"@msgpack/u/1", "\xdf\x00\x00\x00\x01\xc4\x01u\xdd\x00\x00\x00\x02\xc0\xff", "=-1"},
	{"@msgpack/u", "\x80", anonymous},
	{"@msgpack/u", "\x81\x01\x02encrypted", unreadable},
	{"@msgpack/u", "\x81\xd4\x00u\x05", unreadable},
	{"@msgpack/1", "\x82\xa11\xc0\x01\x05", unreadable},
	{"@msgpack/u", "\xdf\xff\xff\xff\xff", unreadable},
	{"@msgpack/u", `{"u":1}`, unreadable},

	{"@marshal/u", "\x04\bo:\x06A\x06:\a@ui\x0a", "=5"},
	{"@marshal/~2u", "\x04\bo:\x06A\x06:\a@ui\x0a", "=5"},
	{"@marshal/u", "\x04\b{\x06:\a@ui\x0a", anonymous},
	{"@marshal/v", "\x04\bo:\x06A\x06:\a@ui\x0a", unreadable},
	{"@marshal/u", "\x04\b{\a:\x06u0\"\x06ui\x0a", unreadable},
	{"@marshal/u/v", "\x04\bo:\x06A\x06:\a@u\"\ax\x9c", unreadable},
	{"@marshal/0/0/1", "\x04\b[\a@\x00i\x0a", "=5"},
	{"@marshal/0", "\x04\bU:\x06A[\x06i\x0a", unreadable},
	{"@marshal/0", "\x04\b[\x06@\x06", unreadable},
	{"@marshal", "\x04\b\"\xfa", unreadable},
	{"@marshal", "\x04\x09i\x0a", unreadable},

	{"@gob/0", gobSlice + "\x01\x00", anonymous},
	{"@gob/0", gobSlice + "\x00" + gobSlice + "\x01" + gobFive, unreadable},
	{"@gob/0", gobSlice + "\x01" + gobFive[:7], unreadable},
	{"@gob/0", gobSlice + "\x01\x01x\xff\x84\x01\x00\x00", unreadable},
	{"@gob/U", gobStruct + "\x03\xff\x82\x00", anonymous},
	{"@gob/V", gobStruct + "\x03\xff\x82\x00", unreadable},
	{"@gob/U", gobStruct + "\x05\xff\x82\x03\x0a\x00", unreadable},
	{"@gob/U", gobStruct + gobStruct + "\x03\xff\x82\x00", unreadable},
	{"@gob/u", "lock-token", unreadable},

	{"@java", "\xac\xed\x00\x05yt\x00\x0b\xc0\x80\xed\xa0\xbd\xed\xb8\x80\xed\xa0\x80", "=\x00😀\xed\xa0\x80"},
	{"@java/u", "\xac\xed\x00\x05p", anonymous},
	{"@java/u", "\xac\xed\x00\x05p" + javaFive, unreadable},
	{"@java/0/0/1", javaPair + "q\x00\x7e\x00\x01" + javaFive, "=5"},
	{"@java/1", javaPair + "q\x00\x7e\x00\x02" + javaFive, unreadable},
	{"@java/1", javaPair + "y" + javaFive, unreadable},
	{"@java/0/a", javaPair + javaObject + "pxp", anonymous},
	{"@java/0/b", javaPair + javaObject + "pxp", unreadable},
	{"@java/1", javaPair + "sr\x00\x01A" + javaVersion + "\x04\x00\x00xpx" + javaFive, unreadable},

	{"@rails/@marshal/0/u", "\x00\x04\b[\x06{\x00", anonymous},
	{"@rails/@marshal/u", "\x00\x04\b[\x06{\x00", unreadable},
	{"@rails/@marshal/u", "\x00\x11\x01" + railsBare + "\x04\b{\x00", anonymous},
	{"@rails", "\x00\x11\x01" + railsBare + "42", "=42"},
	{"@rails", "\x00\x11\x01" + railsForever + "\x00\x00\x00\x0042", "=42"},
	{"@rails", "\x00\x11\x01" + railsForever + "\x03\x00\x00\x0042", unreadable},
	{"@rails", "\x00\x11\x01" + railsForever + "\xff\xff\xff\x7f42", unreadable},
	{"@rails", "\x00\x11\x01" + railsForever + "\xfe\xff\xff\xff42", unreadable},
	{"@rails", "\x00\x11\x00" + railsBare + "42", unreadable},
	{"@rails", "\x00\x11\x02" + railsBare + "42", unreadable},
	{"@rails", "\x00\x11\x03" + railsBare + "42", unreadable},
	{"@rails", "\x00\x11\x04" + railsBare + "42", unreadable},
	{"@rails", "\x00\x11\x41" + railsBare + "42", unreadable},
	{"@rails", "\x00\x11\x81" + railsBare + "42", unreadable},
	{"@rails", "\x00\x11\x81" + railsBare + compress("@zlib", 1, "42"), "=42"},
	{"@rails", "\x00\x11\x82" + railsBare + compress("@zlib", 1, "42"), unreadable},
	{"@rails", "\x00\x12\x01" + railsBare + "42", unreadable},
	{"@rails", "\x01" + compress("@zlib", 1, "42") + "x", unreadable},
	{"@rails", "\x01" + compress("@zlib", 1, ""), unreadable},
	{"@rails", "\x02\x04\bi/", unreadable},
	{"@rails", "\x04\bi/", unreadable},
}

func TestReadClassifiesValues(t *testing.T) {
	for _, e := range examples {
		if got := read(t, e.path, e.value); got != e.want {
			t.Errorf("%s in %q: got %q, want %q", e.path, e.value, got, e.want)
		}
	}
}

// Read leaves the value alone, and its result depends neither on the buffer nor on a limit that is
// high enough. Any lower limit is reported as exceeded. The newest level differs from level 1 only
// in that more values are unreadable.
func FuzzRead(f *testing.F) {
	for _, e := range examples {
		f.Add(e.path, e.value, uint16(100))
	}
	for _, e := range doubtful {
		f.Add(e.path, e.value, uint16(100))
	}
	for _, e := range certain {
		f.Add(e.path, e.value, uint16(100))
	}
	for _, l := range libraries {
		f.Add(l.path, string(librarySession(f, l.name)), uint16(500))
	}
	for _, s := range costlySessions(200) {
		if len(s.Value) < 1000 {
			f.Add(s.Path, s.Value, uint16(1000))
		}
	}
	f.Fuzz(func(t *testing.T, path, text string, limit uint16) {
		p, err := ownerpath.Parse(path)
		if err != nil {
			return
		}
		const highLimit = 1 << 20 // some values cost any amount of work
		value := []byte(text)
		first := p.Read(nil, value, highLimit, ownerpath.NewestLevel)
		want := outcome(first)
		if (len(first.Owner) > 0) != (first.Kind == ownerpath.Owned) {
			t.Fatalf("invalid result %+v", first)
		}
		if clear(first.Owner); string(value) != text {
			t.Fatal("the value was modified, or the owner aliases it")
		}
		if first.Work > highLimit {
			return
		}
		if first.Kind != ownerpath.Owned && ownerpath.Unowned([]ownerpath.Result{first}, ownerpath.NewestLevel) != first.Kind {
			t.Fatalf("a single path does not decide the kind: %+v", first)
		}
		if old := p.Read(nil, value, highLimit, 1); want != unreadable && outcome(old) != want || old.Work > first.Work {
			t.Fatalf("level 1: got %q for %d, want %q for at most %d", outcome(old), old.Work, want, first.Work)
		}
		if got := p.Read([]byte("old"), value, first.Work, ownerpath.NewestLevel); outcome(got) != want || got.Work != first.Work {
			t.Fatalf("second read: got %q for %d, want %q for %d", outcome(got), got.Work, want, first.Work)
		}
		low := int64(limit) % first.Work
		if got := p.Read(nil, value, low, ownerpath.NewestLevel); got.Kind != ownerpath.Unreadable || got.Work <= low || got.Work > 2*low+maxOvershoot+2*int64(len(value)) {
			t.Fatalf("limit %d: got %+v", low, got)
		}
	})
}
