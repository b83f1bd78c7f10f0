package config

import (
	"errors"
	"fmt"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/redisconf"
)

// Args reads a command line: the paths of files, and --directive value or --directive=value, in any
// order. As with redis-server, a directive of Redis that takes several words takes all up to the
// next flag: --bind 127.0.0.1 ::1. No error contains a value, which may be secret.
func Args(args []string) (files []string, flags []Setting, err error) {
	for len(args) > 0 {
		word := args[0]
		args = args[1:]
		if !strings.HasPrefix(word, "-") {
			files = append(files, word)
			continue
		}
		name, value, joined := strings.Cut(strings.TrimPrefix(word, "--"), "=")
		if !strings.HasPrefix(word, "--") || name == "" {
			return nil, nil, errors.New("a flag is a directive behind two dashes: --port 6379")
		}
		many, known := takesWords(name)
		if !known {
			return nil, nil, fmt.Errorf("flags: %w", Unknown(name))
		}
		if !joined {
			if len(args) == 0 {
				return nil, nil, fmt.Errorf("flag --%s needs a value", name)
			}
			n := 1
			for many && n < len(args) && !strings.HasPrefix(args[n], "--") {
				n++
			}
			value = oneString(args[:n])
			args = args[n:]
		}
		flags = append(flags, Setting{name, value})
	}
	return files, flags, nil
}

// takesWords reports whether there is a directive of this name, and whether redis-server takes
// several words for it.
func takesWords(name string) (many, known bool) {
	if lower := strings.ToLower(name); lower == includeWord || lower == loadModule {
		return lower == loadModule, true
	}
	theirs, ok := redisconf.Find(name)
	if d := find(name); d != nil {
		return ok && d.kind.multi() || d.Name == "user" || d.Name == "rename-command", true
	}
	return ok && theirs.Takes == redisconf.Words, ok
}

// oneString is the value that words make. A single word may itself hold several.
func oneString(words []string) string {
	if len(words) == 1 {
		return words[0]
	}
	return redisconf.Join(words...)
}
