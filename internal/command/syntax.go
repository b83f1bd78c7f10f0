package command

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"strings"
)

// Argument is one argument of a command as COMMAND DOCS shows it, derived from the syntax.
type Argument struct {
	Name     string // its name in the syntax
	Type     string // string integer double key pattern unix-time pure-token oneof block
	Token    string // the literal word before it, or the word it is; empty for none
	Key      int    // the key specification it belongs to, -1 for none
	Optional bool
	Multiple bool
	Tokens   bool       // the literal word is repeated, too
	Args     []Argument // of oneof and block
}

// errSyntaxText says that Spec.Syntax cannot be read.
var errSyntaxText = errors.New("its syntax has brackets that do not match")

// argumentTypes are the types of arguments that are no plain strings, by their names.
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
	"unix-time-seconds": "unix-time", "unix-time-milliseconds": "unix-time",
}

// Arguments reads the syntax. Words in capitals are literal, other words are names of arguments.
// [a] is optional, <a | b> and [a | b] are a choice. A bracket that ends with ... repeats what it
// contains, or what is before it if that is the same.
func (s *Spec) Arguments() ([]Argument, error) {
	p := syntaxParser{words: syntaxWords(s.Syntax), textBounds: s.TextBounds}
	args := p.sequence()
	if p.bad || len(p.words) > 0 {
		return nil, errSyntaxText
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

// markKeys finds the key specifications of arguments. The first of args is at pos. Behind an
// optional one no place is known.
func (s *Spec) markKeys(args []Argument, pos int) {
	for i := range args {
		a := &args[i]
		if a.Optional && a.Token != "" {
			s.markOption(a)
			pos = math.MinInt
			continue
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

// markOption finds the key specification of the value of an option.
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

// syntaxWords cuts a syntax into words and brackets.
func syntaxWords(text string) []string {
	for _, mark := range []string{"[", "]", "<", ">", "|"} {
		text = strings.ReplaceAll(text, mark, " "+mark+" ")
	}
	return strings.Fields(text)
}

// syntaxParser reads a syntax word by word.
type syntaxParser struct {
	words []string // what is left
	bad   bool     // a bracket was left open
	// textBounds says that the ends of a range are strings: see Spec.
	textBounds bool
}

// sequence reads arguments up to a closing bracket, a bar or the end.
func (p *syntaxParser) sequence() []Argument {
	var args []Argument
	for len(p.words) > 0 && !slices.Contains([]string{"]", ">", "|"}, p.words[0]) {
		word := p.words[0]
		p.words = p.words[1:]
		switch {
		case word == "[":
			args = p.optional(args)
		case word == "<":
			args = append(args, p.group(">"))
		case word == "...":
			args = repeated(args, len(args))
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

// optional reads what a square bracket contains and adds it to what is before it.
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

// group reads the alternatives up to the closing bracket as one argument.
func (p *syntaxParser) group(closing string) Argument {
	alternatives := []Argument{asOne(p.sequence())}
	for len(p.words) > 0 && p.words[0] == "|" {
		p.words = p.words[1:]
		alternatives = append(alternatives, asOne(p.sequence()))
	}
	if len(p.words) == 0 || p.words[0] != closing {
		p.bad = true
		return Argument{Key: -1}
	}
	p.words = p.words[1:]
	if len(alternatives) == 1 {
		return alternatives[0]
	}
	return Argument{Name: alternatives[0].Name, Type: "oneof", Key: -1, Args: alternatives}
}

// hasValue reports whether the next word is the value of the literal word before it.
func (p *syntaxParser) hasValue() bool {
	return len(p.words) > 0 && (p.words[0] == "<" || !slices.Contains([]string{"[", "]", ">", "|", "..."}, p.words[0]) && !isLiteral(p.words[0]))
}

// value reads the value of a literal word.
func (p *syntaxParser) value() Argument {
	word := p.words[0]
	p.words = p.words[1:]
	if word == "<" {
		return p.group(">")
	}
	return p.argument(word)
}

// repeated makes the last n arguments one that may be given several times.
func repeated(args []Argument, n int) []Argument {
	if n == 0 {
		return args
	}
	first := len(args) - n
	one := asOne(slices.Clone(args[first:]))
	one.Multiple = true
	return append(args[:first], one)
}

// asOne is args as a single argument.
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
	if p.textBounds && slices.Contains([]string{"start", "stop", "min", "max"}, word) {
		return Argument{Name: word, Type: "string", Key: -1}
	}
	return Argument{Name: word, Type: cmp.Or(argumentTypes[word], "string"), Key: -1}
}

// sameArgument reports whether again is the same as before. It need not repeat the literal word of
// that.
func sameArgument(again, before Argument) bool {
	return again.Name == before.Name && again.Type == before.Type && len(again.Args) == len(before.Args) &&
		(again.Token == before.Token || again.Token == "")
}

// isLiteral reports whether a word of a syntax is typed as it is.
func isLiteral(word string) bool {
	return strings.ToUpper(word) == word && strings.ToLower(word) != word
}
