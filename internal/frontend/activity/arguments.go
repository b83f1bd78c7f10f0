package activity

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// argLayout holds the names of a command's arguments. It is derived from the documented syntax.
type argLayout struct {
	positional []string            // arguments before the first option
	options    map[string][]string // maps each upper-case keyword to the arguments that follow it
}

// Arguments with these names are numbers or keywords rather than user data. They still need
// checking, because a client can send anything in their place.
var (
	numericArgs = []string{
		"bit", "count", "cursor", "db", "destination-db", "end", "index", "index1", "index2", "len", "limit", "milliseconds", "num-matches", "numfields",
		"numkeys", "numlocal", "numreplicas", "offset", "rank", "seconds", "start", "stop", "timeout", "ttl", "unix-time-milliseconds", "unix-time-seconds",
	}
	keywordArgs = []string{"category", "command", "command-name", "encoding", "event", "function", "operation", "parameter", "section"}
)

// channelArgs lists the channel arguments, whose values may contain key names.
var channelArgs = []string{"channel", "pattern", "shardchannel"}

func parseLayout(s *command.Spec) argLayout {
	l := argLayout{options: map[string][]string{}}
	last := ""
	for _, name := range strings.FieldsFunc(s.Syntax, func(r rune) bool { return strings.ContainsRune("[]<>|. ", r) }) {
		switch {
		case name == strings.ToUpper(name):
			last = name
			l.options[name] = nil
		case last == "":
			l.positional = append(l.positional, name)
		default:
			l.options[last] = append(l.options[last], name)
		}
	}
	return l
}

// redacted is shown in place of a password, as in Redis.
const redacted = "(redacted)"

// Placeholder argument names that do not occur in any command's syntax.
const (
	argCommand    = "NAME" // command or subcommand name
	argKeyword    = "OPTION"
	argKey        = "KEY"
	maxKeywordLen = 32 // bytes
)

// formatArgs formats the first n arguments for SLOWLOG and MONITOR, truncating each to maxBytes.
// mode is the value of the shown-arguments directive.
func (e *Command) formatArgs(args [][]byte, n, maxBytes int, mode string) []string {
	names := e.argNames(args[:min(n, len(args))])
	for _, k := range e.spec.KeysOf(nil, args) {
		if k.Pos < len(names) {
			names[k.Pos] = argKey
		}
	}
	strs := make([]string, len(names))
	for i, name := range names {
		text := args[i]
		switch {
		case name != argCommand && e.spec.Secret != nil && e.spec.Secret(args, i):
			text = []byte(redacted)
		// These arguments are shown verbatim.
		case mode == config.ArgumentsAll, mode == config.ArgumentsKeys && name == argKey, isHarmless(name, text):
		case name == argKey, slices.Contains(channelArgs, name):
			text = resp.Redact(text)
		case slices.Contains(keywordArgs, name):
			text = resp.RedactOption(text)
		default:
			text = fmt.Appendf(nil, "(%d bytes)", len(text))
		}
		strs[i] = truncateArg(text, maxBytes)
	}
	return strs
}

// truncateArg truncates a long argument in the same format as Redis.
func truncateArg(text []byte, limit int) string {
	if len(text) <= limit {
		return string(text)
	}
	return string(text[:limit]) + fmt.Sprintf("... (%d more bytes)", len(text)-limit)
}

// argNames returns each argument's name in the command's syntax, or "" for arguments whose name is
// unknown.
func (e *Command) argNames(args [][]byte) []string {
	names := make([]string, len(args))
	following := e.layout.positional
	for i, arg := range args {
		if i == 0 || i == 1 && strings.Contains(e.name, "|") {
			names[i] = argCommand
			continue
		}
		if next, option := e.layout.options[strings.ToUpper(string(arg[:min(len(arg), maxKeywordLen)]))]; option {
			names[i], following = argKeyword, next
		} else if len(following) > 0 {
			names[i], following = following[0], following[1:]
		}
	}
	return names
}

// isHarmless reports whether an argument is a keyword, number or hash that reveals no user data.
func isHarmless(name string, arg []byte) bool {
	switch {
	case name == argCommand, name == argKeyword:
		return true
	case slices.Contains(numericArgs, name):
		_, err := resp.ParseInt(arg)
		return err == nil
	}
	return name == "sha1" && len(arg) == command.SHADigits && strings.Trim(string(arg), "0123456789abcdefABCDEF") == ""
}
