package redisconf_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/redisconf"
)

// Arguments survive a round trip through Join and Split, as does any line that Split accepts.
func FuzzSplitJoin(f *testing.F) {
	for _, seed := range []string{"", "a b", `a "b c" 'd\'e'`, `"\x41\n"`, "#x", `#\`, `a"`, "\\", `save ""`, "\ufeffport 1\r", "user x on >p\xff"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		args := strings.Split(text, "|")
		if got, err := redisconf.Split(redisconf.Join(args...)); err != nil || !slices.Equal(got, args) {
			t.Fatalf("%q round-tripped to %q, %v from %s", args, got, err, redisconf.Join(args...))
		}
		args, err := redisconf.Split(text)
		if err != nil {
			if !errors.Is(err, redisconf.ErrQuotes) {
				t.Fatal(err)
			}
			return
		}
		if again, err := redisconf.Split(redisconf.Join(args...)); err != nil || !slices.Equal(again, args) {
			t.Fatalf("%q round-tripped to %q, %v", args, again, err)
		}
	})
}

// The reader never panics, and every line has a location and either a name or an error.
func FuzzLines(f *testing.F) {
	f.Add("port 1\ninclude self\ndir /x\ninclude *\n\"")
	f.Add("\ufeffSENTINEL monitor a b 1 2\r\n")
	f.Fuzz(func(t *testing.T, text string) {
		files := redisconf.Files{
			Read: func(string) ([]byte, error) { return []byte(text), nil },
			Glob: func(pattern string) ([]string, error) { return []string{pattern, pattern}, nil },
		}
		lines, err := files.Lines("self")
		if err != nil && len(lines) > 0 {
			t.Fatalf("%d lines with %v", len(lines), err)
		}
		for _, l := range lines {
			if l.Number < 1 || l.File == "" || l.Err == nil && (len(l.Args) == 0 || l.Args[0] != strings.ToLower(l.Args[0])) {
				t.Fatalf("got %+v", l)
			}
		}
	})
}
