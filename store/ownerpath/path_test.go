package ownerpath_test

import (
	"strings"
	"testing"

	"github.com/holdfast/holdfast/store/ownerpath"
)

func mustParse(tb testing.TB, text string) *ownerpath.Path {
	tb.Helper()
	p, err := ownerpath.Parse(text)
	if err != nil {
		tb.Fatal(err)
	}
	return p
}

func TestParseFindsHashField(t *testing.T) {
	for text, want := range map[string]string{
		"@json" + strings.Repeat("/a", 15): "",
		strings.Repeat("a", 512):           strings.Repeat("a", 512),
		"data/@json/user":                  "data",
		"~2a~1b~01@":                       "@a/b~1@",
	} {
		p := mustParse(t, text)
		if got, ok := p.Field(); string(got) != want || ok != (want != "") || p.String() != text {
			t.Errorf("%q: got path %q with field %q, %v, want field %q", text, p, got, ok, want)
		}
	}
}

func TestParseExplainsErrors(t *testing.T) {
	for text, want := range map[string]string{
		"":                                 "empty step",
		"@json//a":                         "step 2 of the owner path: empty step",
		"@yaml/a":                          `unknown format "@yaml"; use one of @json, @php,`,
		"passport/user":                    `member "user" follows hash field "passport" without a format`,
		"@zlib/a":                          `member "a" follows @zlib`,
		"@rails/a":                         `member "a" follows @rails`,
		"@text/a":                          "@text must be the last step",
		"@text/@json":                      "@text must be the last step",
		"@json/a~":                         "invalid escape",
		"@json/~~0":                        "invalid escape",
		strings.Repeat("a", 513):           "longer than 512 bytes",
		"@json" + strings.Repeat("/a", 16): "more than 16 steps",
	} {
		if _, err := ownerpath.Parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}
