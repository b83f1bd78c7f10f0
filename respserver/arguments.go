package respserver

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// argLayout names the arguments of a command. It is derived from the documented syntax.
type layout struct {
	places  []string            // arguments before the first option
	options map[string][]string // upper-case keywords and the arguments that follow each
}

// Arguments with these names are numbers or keywords rather than user data. A client may still send
// anything in place of a keyword.
var (
	countNames = []string{
		"bit", "count", "cursor", "db", "destination-db", "end", "index", "index1", "index2", "len", "limit", "milliseconds", "num-matches", "numfields",
		"numkeys", "numlocal", "numreplicas", "offset", "rank", "seconds", "start", "stop", "timeout", "ttl", "unix-time-milliseconds", "unix-time-seconds",
	}
	wordNames = []string{"category", "command", "command-name", "encoding", "event", "function", "operation", "parameter", "section"}
)

// channelArgs are arguments that may contain a key name.
var topicNames = []string{"channel", "pattern", "shardchannel"}

func layoutOf(s *command.Spec) layout {
	l := layout{options: map[string][]string{}}
	last := ""
	for _, name := range strings.FieldsFunc(s.Syntax, func(r rune) bool { return strings.ContainsRune("[]<>|. ", r) }) {
		switch {
		case name == strings.ToUpper(name):
			last = name
			l.options[name] = nil
		case last == "":
			l.places = append(l.places, name)
		default:
			l.options[last] = append(l.options[last], name)
		}
	}
	return l
}

// redacted replaces passwords, as in Redis.
const redacted = "(redacted)"

// Pseudo argument names that do not occur in any syntax.
const (
	itsName = "NAME"   // command or subcommand name
	itsWord = "OPTION" // keyword
	itsKey  = "KEY"
	maxWord = 32 // bytes
)

// formatArgs formats the first n arguments for SLOWLOG and MONITOR, truncating each to maxBytes.
// mode is the value of the shown-arguments directive.
func (e *entry) shown(args [][]byte, n, most int, what string) []string {
	names := e.namesOf(args[:min(n, len(args))])
	for _, k := range e.spec.KeysOf(nil, args) {
		if k.Pos < len(names) {
			names[k.Pos] = itsKey
		}
	}
	texts := make([]string, len(names))
	for i, name := range names {
		text := args[i]
		switch {
		case name != itsName && e.spec.Secret != nil && e.spec.Secret(args, i):
			text = []byte(redacted)
		// Shown verbatim.
		case what == config.ArgumentsAll, what == config.ArgumentsKeys && name == itsKey, harmless(name, text):
		case name == itsKey, slices.Contains(topicNames, name):
			text = resp.Beginning(text)
		case slices.Contains(wordNames, name):
			text = resp.OptionName(text)
		default:
			text = fmt.Appendf(nil, "(%d bytes)", len(text))
		}
		texts[i] = shortened(text, most)
	}
	return texts
}

// truncateArg truncates a long argument in the same format as Redis.
func shortened(text []byte, most int) string {
	if len(text) <= most {
		return string(text)
	}
	return string(text[:most]) + fmt.Sprintf("... (%d more bytes)", len(text)-most)
}

// argNames returns the syntax name of each argument, or "" where it is unknown.
func (e *entry) namesOf(args [][]byte) []string {
	names := make([]string, len(args))
	following := e.layout.places
	for i, arg := range args {
		if i == 0 || i == 1 && strings.Contains(e.name, "|") {
			names[i] = itsName
			continue
		}
		if next, option := e.layout.options[strings.ToUpper(string(arg[:min(len(arg), maxWord)]))]; option {
			names[i], following = itsWord, next
		} else if len(following) > 0 {
			names[i], following = following[0], following[1:]
		}
	}
	return names
}

// isHarmless reports whether an argument is a keyword, number or hash that reveals no user data.
func harmless(name string, arg []byte) bool {
	switch {
	case name == itsName, name == itsWord:
		return true
	case slices.Contains(countNames, name):
		_, err := resp.ParseInt(arg)
		return err == nil
	}
	return name == "sha1" && len(arg) == command.SHADigits && strings.Trim(string(arg), "0123456789abcdefABCDEF") == ""
}
