// Package extreme generates calls with extreme arguments for the cost audit. It relies only on
// command syntax, so a new command is covered as soon as its syntax is declared.
package extreme

import (
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
)

// several is a repetition count that is large enough to exercise a command's batch code path, but
// small enough that the work charged for the repetitions does not mask other costs.
const several = 20

// Generator generates command calls with extreme arguments. All fields except Values must be set.
type Generator struct {
	Huge int // size of a huge argument in bytes
	Many int // repetition count for repeatable arguments
	// Values maps argument names to valid values, for arguments that need specific ones. The first
	// value is the default; the others are tried in turn.
	Values map[string][]string
}

// Calls generates invocations of the command described by spec: an ordinary call for each form of
// its syntax, calls that repeat each repeatable part, and a call for each extreme value of each
// argument. All key arguments are set to key. Many calls are invalid on purpose, because rejecting
// a call must also be cheap.
func (g *Generator) Calls(spec *command.Spec, key string) (calls [][]string) {
	args, _ := spec.Arguments() // Join has validated the syntax
	name := strings.Split(spec.FullName(), "|")
	repeated, varied := form{}, form{} // each argument is repeated and varied in only one form
	for _, f := range forms(args) {
		plain := builder{Generator: g, form: f, key: key}
		plain.addAll(args)
		calls = append(calls, slices.Concat(name, plain.call()))
		for _, a := range plain.repeatable {
			if repeated[a] {
				continue
			}
			repeated[a] = true
			for _, times := range []int{several, g.Many} {
				b := builder{Generator: g, form: f, key: key, repeat: a, times: times}
				b.addAll(args)
				calls = append(calls, slices.Concat(name, b.call()))
			}
		}
		for i, w := range plain.tokens {
			if w.arg == nil || varied[w.arg] {
				continue
			}
			varied[w.arg] = true
			for _, text := range g.extremes(w.arg) {
				calls = append(calls, slices.Concat(name, slices.Replace(plain.call(), i, i+1, text)))
			}
		}
	}
	return calls
}

// form is the set of optional arguments and alternatives that a call uses.
type form map[*command.Argument]bool

// forms returns the minimal form, one form for each optional argument and alternative, and one with
// all optional arguments.
func forms(args []command.Argument) []form {
	list, all := []form{{}}, form{}
	var walk func(args []command.Argument, path []*command.Argument, alternatives bool)
	walk = func(args []command.Argument, path []*command.Argument, alternatives bool) {
		for i := range args {
			a := &args[i]
			inner := append(slices.Clip(path), a)
			all[a] = true
			if a.Optional && a.Type != "oneof" || alternatives {
				f := form{}
				for _, p := range inner {
					f[p] = true
				}
				list = append(list, f)
			}
			walk(a.Args, inner, a.Type == "oneof")
		}
	}
	walk(args, nil, false)
	if len(list) > 2 {
		list = append(list, all)
	}
	return list
}

// token is one argument of a call.
type token struct {
	text string
	arg  *command.Argument // nil for a keyword
}

// builder builds the tokens for one form.
type builder struct {
	*Generator
	form         form
	key          string
	repeat       *command.Argument // the argument to repeat, or nil
	round, times int               // current repetition and total number of repetitions
	tokens       []token
	repeatable   []*command.Argument
}

func (b *builder) addAll(args []command.Argument) {
	for i := range args {
		if a := &args[i]; !a.Optional || b.form[a] {
			b.add(a)
		}
	}
}

func (b *builder) add(a *command.Argument) {
	if a.Multiple {
		b.repeatable = append(b.repeatable, a)
	}
	if a != b.repeat {
		b.addOnce(a, true)
		return
	}
	for b.round = 0; b.round < b.times; b.round++ {
		b.addOnce(a, b.round == 0 || a.Tokens)
	}
	b.round = 0
}

func (b *builder) addOnce(a *command.Argument, withToken bool) {
	if a.Token != "" && withToken {
		b.tokens = append(b.tokens, token{text: a.Token})
	}
	switch a.Type {
	case "pure-token":
	case "block":
		b.addAll(a.Args)
	case "oneof":
		chosen := 0
		for i := len(a.Args) - 1; i >= 0; i-- {
			if b.form[&a.Args[i]] {
				chosen = i
			}
		}
		b.add(&a.Args[chosen])
	default:
		b.tokens = append(b.tokens, token{text: b.ordinary(a), arg: a})
	}
}

// ordinary returns the default value of an argument.
func (b *builder) ordinary(a *command.Argument) string {
	switch values := b.Values[a.Name]; {
	case a.Type == "key":
		return b.key
	case len(values) > 0:
		return values[0]
	case a.Type == "unix-time":
		return "40000000000"
	case a.Type == "pattern":
		return "*"
	case a.Type == "string":
		return strconv.Itoa(b.round)
	}
	return "1"
}

// call returns the tokens as strings, with numkeys, numfields and numids set to the actual counts.
func (b *builder) call() []string {
	call := make([]string, len(b.tokens))
	for i, w := range b.tokens {
		call[i] = w.text
		if w.arg == nil || !slices.Contains([]string{"numkeys", "numfields", "numids"}, w.arg.Name) {
			continue
		}
		n := 0
		for _, next := range b.tokens[i+1:] {
			if next.arg != nil && "num"+next.arg.Name+"s" == w.arg.Name {
				n++
			}
		}
		call[i] = strconv.Itoa(n)
	}
	return call
}

// HugeString returns the huge value that Calls uses for strings and keys.
func (g *Generator) HugeString() string { return strings.Repeat("h", g.Huge) }

// extremes returns the values to try in place of an argument's default.
func (g *Generator) extremes(a *command.Argument) []string {
	var values []string
	if special := g.Values[a.Name]; len(special) > 0 {
		values = slices.Clone(special[1:])
	}
	switch a.Type {
	case "key":
		return []string{g.HugeString()}
	case "string":
		return append(values, g.HugeString())
	case "pattern":
		return append(values, g.HugeString(), "*"+g.HugeString(), "["+g.HugeString()+"]*", strings.Repeat("*h", 20)+"x")
	}
	large := strconv.Itoa(8 * g.Huge)
	return append(values, "0", large, "-"+large, "1."+strings.Repeat("1", g.Huge))
}
