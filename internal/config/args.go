package config

import (
	"errors"
	"fmt"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/redisconf"
)

// Args parses a command line of file paths and --directive value or --directive=value flags, in any
// order. As in redis-server, a multi-argument Redis directive consumes everything up to the next
// flag: --bind 127.0.0.1 ::1. The value of --ephemeral is optional. Errors never contain values,
// which may be secret.
func Args(args []string) (files []string, flags []Setting, err error) {
	for len(args) > 0 {
		arg := args[0]
		args = args[1:]
		if !strings.HasPrefix(arg, "-") {
			files = append(files, arg)
			continue
		}
		name, value, joined := strings.Cut(strings.TrimPrefix(arg, "--"), "=")
		if !strings.HasPrefix(arg, "--") || name == "" {
			return nil, nil, errors.New("command-line directives start with two dashes, as in --port 6379")
		}
		many, known := flagArity(name)
		if !known {
			return nil, nil, fmt.Errorf("flags: %w", unknownDirective(name))
		}
		if !joined && isBareFlag(name, args) {
			value, joined = "yes", true
		}
		if !joined {
			if len(args) == 0 {
				return nil, nil, fmt.Errorf("flag --%s needs a value", name)
			}
			n := 1
			for many && n < len(args) && !strings.HasPrefix(args[n], "--") {
				n++
			}
			value = joinArgs(args[:n])
			args = args[n:]
		}
		flags = append(flags, Setting{name, value})
	}
	return files, flags, nil
}

// flagArity reports whether the directive exists and whether its flag takes multiple arguments.
func flagArity(name string) (many, known bool) {
	if lower := strings.ToLower(name); lower == includeKeyword || lower == loadModule {
		return lower == loadModule, true
	}
	redis, ok := redisconf.Find(name)
	if d := find(name); d != nil {
		return ok && d.kind.multi() || d.Name == "user" || d.Name == sessionPolicy || d.Name == "rename-command", true
	}
	return ok && redis.Syntax == redisconf.List, ok
}

// joinArgs combines arguments into one value. A single argument is left unquoted, because it may
// already be a list.
func joinArgs(args []string) string {
	if len(args) == 1 {
		return args[0]
	}
	return redisconf.Join(args...)
}
