package command

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"strings"
)

// Argument describes an argument for COMMAND DOCS. It is derived from Spec.Syntax.
type Argument struct {
	Name     string
	Type     string // string, integer, double, key, pattern, unix-time, pure-token, oneof or block
	Token    string // keyword before the value, or the whole argument for a pure-token
	Key      int    // index of the argument's key specification, or -1
	Optional bool
	Multiple bool
	Tokens   bool       // the keyword is repeated with each value
	Args     []Argument // nested arguments of a oneof or block
}

var errUnbalanced = errors.New("syntax string has unbalanced brackets")

// argumentTypes maps argument names to their types. The default is string.
var argumentTypes = map[string]string{
	"seconds": "integer", "milliseconds": "integer", "increment": "integer", "decrement": "integer",
	"offset": "integer", "start": "integer", "end": "integer", "count": "integer", "cursor": "integer",
	"db": "integer", "destination-db": "integer", "index": "integer", "index1": "integer", "index2": "integer",
	"numfields": "integer", "slot": "integer", "ttl": "integer", "frequency": "integer",
	"numkeys": "integer", "stop": "integer", "num-matches": "integer", "len": "integer", "bit": "integer", "rank": "integer",
	"numreplicas": "integer", "numlocal": "integer", "timeout": "integer", "client-id": "integer", "protover": "integer",
	"number": "double", "pattern": "pattern",
	"limit": "integer", "port": "integer", "bits": "integer", "quorum": "integer", "current-epoch": "integer", "weight": "integer",
	"score": "double", "min": "double", "max": "double", "longitude": "double", "latitude": "double", "radius": "double",
	"width": "double", "height": "double",
	"ms": "integer", "min-idle-time": "integer", "entries-read": "integer", "entries-added": "integer",
	"unix-time-seconds": "unix-time", "unix-time-milliseconds": "unix-time",
}

// symbolNames names the keywords that contain no letters.
var symbolNames = map[string]string{"=": "equal", "~": "approximately", "*": "auto-id", "$": "new-id"}

// Arguments parses Spec.Syntax. Upper-case words are keywords, and other words are argument names.
// "[a]" is optional, and "<a | b>" and "[a | b]" list alternatives. A bracketed group that ends in
// "..." is repeatable. If the group repeats the preceding arguments, as in "key [key ...]", the two
// are merged into one argument.
func (s *Spec) Arguments() ([]Argument, error) {
	p := syntaxParser{tokens: tokenize(s.Syntax), lexBounds: s.LexBounds}
	args := p.sequence()
	if p.bad || len(p.tokens) > 0 {
		return nil, errUnbalanced
	}
	pos := 1
	if s.parent != nil {
		pos = 2
	}
	s.markKeys(args, pos)
	for i := range args {
		if args[i].Name == "timeout" && s.Do.Wait != nil {
			args[i].Type = "double"
		}
	}
	return args, nil
}

// markKeys links arguments to their key specifications. pos is the position of args[0] in a call.
// Positions after an optional argument are unknown, so they match no specification.
func (s *Spec) markKeys(args []Argument, pos int) {
	for i := range args {
		a := &args[i]
		if a.Optional && a.Token != "" {
			s.markOption(a)
			pos = math.MinInt
			continue
		}
		if at := slices.IndexFunc(s.Keys, func(k Keys) bool { return k.Keyword != "" && k.Keyword == a.Token }); at >= 0 {
			a.Type, a.Key = "key", at
		}
		if a.Type == "block" {
			s.markKeys(a.Args, pos)
		}
		at := slices.IndexFunc(s.Keys, func(k Keys) bool {
			first := k.First + k.KeyNum
			return k.Keyword == "" && k.Search == nil && k.Flags&KeyNotKey == 0 && first <= pos && pos <= first+max(k.Last, 0)
		})
		if at >= 0 && a.Type != "block" {
			a.Type, a.Key = "key", at
		}
		if pos++; a.Optional {
			pos = math.MinInt
		}
	}
}

// markOption links the value of an option to its key specification.
func (s *Spec) markOption(a *Argument) {
	call := [][]byte{nil, nil, []byte(a.Token), []byte("*")}
	at := slices.IndexFunc(s.Keys, func(k Keys) bool {
		return k.Search != nil && k.Search(call) > 0 || k.Keyword != "" && k.Keyword == a.Token
	})
	if at < 0 {
		return
	}
	if a.Key = at; !s.Keys[at].Derived {
		a.Type = "key"
	}
}

func tokenize(text string) []string {
	for _, mark := range []string{"[", "]", "<", ">", "|"} {
		text = strings.ReplaceAll(text, mark, " "+mark+" ")
	}
	return strings.Fields(text)
}

type syntaxParser struct {
	tokens    []string // remaining input
	bad       bool     // a bracket was not closed
	lexBounds bool
}

// sequence parses arguments up to a closing bracket, a bar, or the end of the input.
func (p *syntaxParser) sequence() []Argument {
	var args []Argument
	for len(p.tokens) > 0 && !slices.Contains([]string{"]", ">", "|"}, p.tokens[0]) {
		word := p.tokens[0]
		p.tokens = p.tokens[1:]
		switch {
		case word == "[":
			args = p.optional(args)
		case word == "<":
			args = append(args, p.group(">"))
		case word == "...":
			args = repeated(args, len(args))
		case symbolNames[word] != "":
			args = append(args, Argument{Name: symbolNames[word], Type: "pure-token", Token: word, Key: -1})
		case isLiteral(word) && p.hasValue():
			value := p.value()
			value.Token = word
			args = append(args, value)
		case isLiteral(word):
			args = append(args, Argument{Name: strings.ToLower(word), Type: "pure-token", Token: word, Key: -1})
		default:
			args = append(args, p.argument(word))
		}
	}
	return args
}

// optional parses the arguments inside square brackets and appends them to before.
func (p *syntaxParser) optional(before []Argument) []Argument {
	a := p.group("]")
	if a.Multiple {
		body := []Argument{a}
		if a.Type == "block" {
			body = a.Args
		}
		if n := len(body); n <= len(before) && slices.EqualFunc(body, before[len(before)-n:], sameArgument) {
			before = repeated(before, n)
			before[len(before)-1].Tokens = a.Token != ""
			return before
		}
	}
	a.Optional = true
	return append(before, a)
}

// group parses the alternatives up to the closing bracket into one argument.
func (p *syntaxParser) group(closing string) Argument {
	alternatives := []Argument{asOne(p.sequence())}
	for len(p.tokens) > 0 && p.tokens[0] == "|" {
		p.tokens = p.tokens[1:]
		alternatives = append(alternatives, asOne(p.sequence()))
	}
	if len(p.tokens) == 0 || p.tokens[0] != closing {
		p.bad = true
		return Argument{Key: -1}
	}
	p.tokens = p.tokens[1:]
	if len(alternatives) == 1 {
		return alternatives[0]
	}
	return Argument{Name: alternatives[0].Name, Type: "oneof", Key: -1, Args: alternatives}
}

// hasValue reports whether the next token is the value of the preceding keyword.
func (p *syntaxParser) hasValue() bool {
	return len(p.tokens) > 0 && (p.tokens[0] == "<" || !slices.Contains([]string{"[", "]", ">", "|", "..."}, p.tokens[0]) && !isLiteral(p.tokens[0]))
}

func (p *syntaxParser) value() Argument {
	word := p.tokens[0]
	p.tokens = p.tokens[1:]
	if word == "<" {
		return p.group(">")
	}
	return p.argument(word)
}

// repeated merges the last n arguments into one repeatable argument.
func repeated(args []Argument, n int) []Argument {
	if n == 0 {
		return args
	}
	first := len(args) - n
	one := asOne(slices.Clone(args[first:]))
	one.Multiple = true
	return append(args[:first], one)
}

func asOne(args []Argument) Argument {
	switch len(args) {
	case 0:
		return Argument{Key: -1}
	case 1:
		return args[0]
	}
	names := make([]string, len(args))
	for i := range args {
		names[i] = args[i].Name
	}
	return Argument{Name: strings.Join(names, "_"), Type: "block", Key: -1, Args: args}
}

func (p *syntaxParser) argument(word string) Argument {
	if p.lexBounds && slices.Contains([]string{"start", "stop", "end", "min", "max"}, word) {
		return Argument{Name: word, Type: "string", Key: -1}
	}
	return Argument{Name: word, Type: cmp.Or(argumentTypes[word], "string"), Key: -1}
}

// sameArgument reports whether the argument "again" is a repetition of "before", possibly without
// the keyword.
func sameArgument(again, before Argument) bool {
	return again.Name == before.Name && again.Type == before.Type && len(again.Args) == len(before.Args) &&
		(again.Token == before.Token || again.Token == "")
}

func isLiteral(word string) bool {
	return strings.ToUpper(word) == word && strings.ToLower(word) != word
}
