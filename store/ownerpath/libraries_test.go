package ownerpath_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/holdfast/holdfast/store/ownerpath"
)

// libraries lists the sessions in testdata/sessions, all of which belong to user 42. The work is
// pinned because replicas must agree on it.
var libraries = []struct {
	name, path string
	work       int64
}{
	{"express", "@json/passport/user", 1466},
	{"php", "@phpsession/uid", 637},
	{"laravel", "@php/@php/login_web_59ba36addc2b2f9401580f014c7f58ea4e30989d", 879},
	{"symfony", "@phpsession/_sf2_attributes/_security_main/@php/2/0/username", 2834},
	{"django", "@pickle/_auth_user_id", 1600},
	{"flask-pickle", "@pickle/_user_id", 1660},
	{"flask-msgpack", "@msgpack/_user_id", 599},
	{"warden", "@marshal/warden.user.user.key/0/0", 1257},
	{"rails-small", "@marshal/value/warden.user.user.key/0/0", 602},
	{"rails-large", "@marshal/value/@zlib/@marshal/warden.user.user.key/0/0", 13316},
	{"gitea", "@gob/uid", 559},
	{"scs", "@gob/Values/user", 525},
	{"spring", "sessionAttr:SPRING_SECURITY_CONTEXT/@java/authentication/principal/username", 3265},
}

func librarySession(tb testing.TB, name string) []byte {
	tb.Helper()
	value, err := os.ReadFile(filepath.Join("testdata", "sessions", name+".bin"))
	if err != nil {
		tb.Fatal(err)
	}
	return value
}

func TestReadsLibrarySessionsWithoutAllocating(t *testing.T) {
	buf := make([]byte, 256)
	for _, l := range libraries {
		p, value := mustParse(t, l.path), librarySession(t, l.name)
		var got ownerpath.Result
		allocs := testing.AllocsPerRun(10, func() { got = p.Read(buf, value, typicalLimit) })
		if outcome(got) != "=42" || got.Work != l.work || allocs != 0 {
			t.Errorf("%s: got %q for %d work and %v allocations, want =42 for %d and 0", l.name, outcome(got), got.Work, allocs, l.work)
		}
	}
}

func TestTruncationNeverChangesOwner(t *testing.T) {
	for _, l := range libraries {
		value := string(librarySession(t, l.name))
		for n := range len(value) {
			if got := read(t, l.path, value[:n]); got[0] == '=' && got != "=42" {
				t.Errorf("%s cut at %d: got %q", l.name, n, got)
			}
		}
	}
}

func BenchmarkLibraries(b *testing.B) {
	for _, l := range libraries {
		b.Run(l.name, func(b *testing.B) { benchmarkRead(b, l.path, librarySession(b, l.name)) })
	}
}
