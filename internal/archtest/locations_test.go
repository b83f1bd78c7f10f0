package archtest_test

import (
	"bytes"
	"io/fs"
	"regexp"
	"slices"
	"testing"
)

// unpublished matches a use of the project's name as a place to download from. The module path
// alone does not match.
var unpublished = regexp.MustCompile(`(://|git@|go (get|install|run) (-\S+ )*|pkg\.go\.dev/)github\.com[/:]holdfast\b` +
	`|\.io/holdfast\b|githubusercontent\.com/holdfast\b|holdfast\.github\.io|--repo[ =]holdfast/`)

// The project does not control its name on any hosting service, so a link would lead users to an
// error or to a stranger's software.
func TestNothingPointsAtUnpublishedLocations(t *testing.T) {
	err := fs.WalkDir(tree(), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains([]string{".git", "bin", "data", "dist", "node_modules", "target", "testdata"}, entry.Name()):
			return fs.SkipDir
		case !entry.Type().IsRegular(), name == "internal/archtest/locations_test.go":
			return nil
		}

		text, err := fs.ReadFile(tree(), name)
		for line := range bytes.Lines(text) {
			if bytes.Contains(line, []byte("holdfast")) && unpublished.Match(line) {
				t.Errorf("%s points at an unpublished location: %s", name, line)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestUnpublishedLocationsAreRecognized(t *testing.T) {
	for text, want := range map[string]bool{
		"https://github.com/holdfast/holdfast/releases":  true,
		"repository: ghcr.io/holdfast/holdfast":          true,
		"go get -u github.com/holdfast/holdfast":         true,
		"gh attestation verify --repo holdfast/holdfast": true,
		`import "github.com/holdfast/holdfast"`:          false,
		"/etc/holdfast/holdfast.conf":                    false,
	} {
		if got := unpublished.MatchString(text); got != want {
			t.Errorf("%s: got %t, want %t", text, got, want)
		}
	}
}
