package ownerpath_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/holdfast/holdfast/store/ownerpath"
)

// The paths for Rails' cache formats 7.0 and 7.1. Their sessions were written by the CacheStore of
// Rails 7.2.3. The large ones are compressed, and the versioned ones also have an expiration time.
const (
	rails70Path = "@rails/@marshal/0/warden.user.user.key/0/0"
	rails71Path = "@rails/@marshal/warden.user.user.key/0/0"
)

// libraries lists the sessions in testdata/sessions, all of which belong to user 42. The work at
// level 1 is pinned because replicas must agree on it.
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
	{"rails70-small", rails70Path, 416},
	{"rails70-small-versioned", rails70Path, 445},
	{"rails70-large", rails70Path, 19552},
	{"rails70-large-versioned", rails70Path, 19861},
	{"rails71-small", rails71Path, 398},
	{"rails71-small-versioned", rails71Path, 398},
	{"rails71-large", rails71Path, 19534},
	{"rails71-large-versioned", rails71Path, 19534},
	{"gitea", "@gob/uid", 559},
	{"scs", "@gob/Values/user", 525},
	{"spring", "sessionAttr:SPRING_SECURITY_CONTEXT/@java/authentication/principal/username", 3717},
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
		for level := 1; level <= ownerpath.NewestLevel; level++ {
			var got ownerpath.Result
			allocs := testing.AllocsPerRun(10, func() { got = p.Read(buf, value, typicalLimit, level) })

			// From level 2 on, an owner that is stored as a string is checked for being text.
			const checkWork = 12
			extra := got.Work - l.work
			if outcome(got) != "=42" || extra != 0 && (level == 1 || extra != checkWork) || allocs != 0 {
				t.Errorf("%s at level %d: got %q for %d work and %v allocations, want =42 for %d and 0",
					l.name, level, outcome(got), got.Work, allocs, l.work)
			}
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

// A session that is cut anywhere up to its payload must not pass for an anonymous one.
func TestTruncatedRailsHeaderIsUnreadable(t *testing.T) {
	for name, header := range map[string]int{
		"rails70-small": 1, "rails70-large": 1, "rails71-small": 15, "rails71-small-versioned": 17, "rails71-large-versioned": 17,
	} {
		value := string(librarySession(t, name))
		for n := 1; n <= header; n++ {
			if got := read(t, "@rails", value[:n]); got != unreadable {
				t.Errorf("%s cut at %d: got %q", name, n, got)
			}
		}
	}
}

func BenchmarkLibraries(b *testing.B) {
	for _, l := range libraries {
		b.Run(l.name, func(b *testing.B) { benchmarkRead(b, l.path, librarySession(b, l.name)) })
	}
}
