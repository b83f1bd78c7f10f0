package redisconf_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/redisconf"
)

// Any words come back from the line that Join makes, and a line that can be split keeps its words
// when it is written again.
func FuzzWords(f *testing.F) {
	for _, seed := range []string{"", "a b", `a "b c" 'd\'e'`, `"\x41\n"`, "#x", `#\`, `a"`, "\\", `save ""`, "\ufeffport 1\r", "user x on >p\xff"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		words := strings.Split(text, "|")
		if got, err := redisconf.Split(redisconf.Join(words...)); err != nil || !slices.Equal(got, words) {
			t.Fatalf("%q came back as %q, %v from %s", words, got, err, redisconf.Join(words...))
		}
		words, err := redisconf.Split(text)
		if err != nil {
			if !errors.Is(err, redisconf.ErrQuotes) {
				t.Fatal(err)
			}
			return
		}
		if again, err := redisconf.Split(redisconf.Join(words...)); err != nil || !slices.Equal(again, words) {
			t.Fatalf("%q became %q, %v", words, again, err)
		}
	})
}

// No file makes the reader panic, and each line has a place and a name or an error.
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
			if l.Number < 1 || l.File == "" || l.Err == nil && (len(l.Words) == 0 || l.Words[0] != strings.ToLower(l.Words[0])) {
				t.Fatalf("got %+v", l)
			}
		}
	})
}
