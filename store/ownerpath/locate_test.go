package ownerpath_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/store/ownerpath"
)

func locate(field, value []byte, limit int64) (paths []string, found ownerpath.Found) {
	found = ownerpath.Locate(field, value, "42", limit)
	for _, p := range found.Paths {
		paths = append(paths, p.String())
	}
	return paths, found
}

func TestLocateFindsPathsOfLibraries(t *testing.T) {
	for _, l := range libraries {
		var field []byte
		if name, ok := mustParse(t, l.path).Field(); ok {
			field = name
		}
		paths, found := locate(field, librarySession(t, l.name), typicalLimit)
		if !slices.Contains(paths, l.path) || !found.Decoded || found.Partial {
			t.Errorf("%s: got %q (%+v), want %s", l.name, paths, found, l.path)
		}
	}
}

func TestLocateListsEveryPath(t *testing.T) {
	for _, c := range []struct{ value, want string }{
		{`42`, "@text"},
		{`"42"`, "@json"},
		{`{"u":"\"42\""}`, "@json/u/@json"},
		{`{"a":"42","b":[7,42],"c":"*","d":"421"}`, "@json/a @json/b/1"},
		{`{"@a/\u007e":{"b":"{\"c\":42}"}}`, "@json/~2a~1~0/b/@json/c"},
		{`{"u":42,"u":7}`, ""},
		{"O:1:\"U\":1:{s:5:\"\x00U\x00id\";i:42;}", "@php/id"},
		{"\x04\x08o:\x06U\x06:\x08@idi/", "@marshal/id"},
		{"\x04\x08{\x06:\x08@idi/", "@marshal/~2id"},
		{"\x80\x04](K\x07K*e.", "@pickle/1"},
		{"\x92\x07*", "@msgpack/1"},
		{"\x92\x07* and the rest of an encrypted value", ""},
	} {
		if paths, _ := locate(nil, []byte(c.value), typicalLimit); strings.Join(paths, " ") != c.want {
			t.Errorf("%q: got %q, want %s", c.value, paths, c.want)
		}
	}
	if paths, _ := locate([]byte("@a/b"), []byte("42"), typicalLimit); !slices.Equal(paths, []string{"~2a~1b"}) {
		t.Errorf("hash field: got %q", paths)
	}
}

// P7: a value that contains itself twice has more paths than could ever be visited.
func TestLocateIsBoundedOnCycles(t *testing.T) {
	const limit = 1 << 20
	for value, want := range map[string]string{
		"\x04\x08[\x08@\x00@\x00i/":                 "@marshal/2",
		"\x04\x08[\x08@\x00@\x00i\x06":              "",
		"a:3:{i:0;R:1;i:1;R:1;i:2;i:42;}":           "@php/2",
		"\x80\x04]\x94(h\x00h\x00K*e.":              "@pickle/2",
		"\x80\x04]\x94(h\x00h\x00h\x00h\x00K\x07e.": "",
	} {
		paths, found := locate(nil, []byte(value), limit)
		if first := append(paths, "")[0]; first != want || !found.Partial || found.Work > 2*limit {
			t.Errorf("%q: got %q first (%+v), want %q from a partial search", value, first, found, want)
		}
	}
}

func BenchmarkLocate(b *testing.B) {
	for _, l := range libraries {
		value := librarySession(b, l.name)
		b.Run(l.name, func(b *testing.B) {
			for b.Loop() {
				ownerpath.Locate(nil, value, "43", typicalLimit)
			}
		})
	}
}

func FuzzLocate(f *testing.F) {
	for _, l := range libraries {
		f.Add(librarySession(f, l.name))
	}
	f.Fuzz(func(t *testing.T, value []byte) {
		paths, _ := locate(nil, value, 1<<20)
		for _, path := range paths {
			if got := readAt(t, ownerpath.NewestLevel, path, string(value)); got != "=42" {
				t.Errorf("%q leads to %q", path, got)
			}
		}
	})
}
