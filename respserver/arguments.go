package respserver

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// layout says what the arguments of a command are. It is read off the syntax that documents show.
type layout struct {
	places  []string            // what stands behind the name, up to the first option
	options map[string][]string // the words of the command, in upper case, with what follows each
}

// Arguments with these names are numbers or words that belong to the request, not to the data. But what
// stands in the place of a word may be anything.
var (
	countNames = []string{
		"bit", "count", "cursor", "db", "destination-db", "end", "index", "index1", "index2", "len", "limit", "milliseconds", "num-matches", "numfields",
		"numkeys", "numlocal", "numreplicas", "offset", "rank", "seconds", "start", "stop", "timeout", "ttl", "unix-time-milliseconds", "unix-time-seconds",
	}
	wordNames = []string{"category", "command", "command-name", "encoding", "event", "function", "operation", "parameter", "section"}
)

// topicNames are arguments that may contain the name of a key.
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

// redacted stands for a password, as in Redis.
const redacted = "(redacted)"

// Names of arguments that no syntax has.
const (
	itsName = "NAME"   // of the command
	itsWord = "OPTION" // a word of the syntax
	itsKey  = "KEY"
	maxWord = 32 // bytes; no word of a syntax has more
)

// shown returns what SLOWLOG and MONITOR show of the first n arguments of a command, each up to most bytes.
// what is the value of shown-arguments.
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
		case what == config.ArgumentsAll, what == config.ArgumentsKeys && name == itsKey, harmless(name, text): // as it is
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

// shortened cuts a long argument, as Redis does.
func shortened(text []byte, most int) string {
	if len(text) <= most {
		return string(text)
	}
	return string(text[:most]) + fmt.Sprintf("... (%d more bytes)", len(text)-most)
}

// namesOf returns what each argument is, "" where the syntax does not say it.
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

// harmless reports whether an argument is a word or a number that contains no data.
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
