package lua

import "strings"

const (
	// MaxSource is the length of the longest source that Compile takes, in bytes.
	MaxSource = 1 << 20
	maxDepth  = 200 // of nested statements and expressions, as in Lua
)

// Chunk is a compiled source. It never changes, so all States may run it at the same time.
type Chunk struct {
	main *prototype
	size int
}

// Size returns the nominal memory of the compiled code in bytes. It is the same on every machine.
func (c *Chunk) Size() int { return c.size }

// size is the nominal memory of a function and those nested in it, including spare capacity.
func (p *prototype) size() int {
	const prototypeBytes, instructionBytes, nameBytes = 256, 16, 64
	size := prototypeBytes + instructionBytes*len(p.code) + nameBytes*(len(p.constants)+len(p.locals)+len(p.captures))
	for _, nested := range p.nested {
		size += nested.size()
	}
	return size
}

// Compile translates a source. The name is for error texts: after "@" comes that of a file, and any
// other name stands for the source itself. An error is an *Error.
func Compile(name, source string) (chunk *Chunk, err error) {
	defer func() {
		if r := recover(); r != nil {
			failure, ok := r.(*Error) // from scanner.fail
			if !ok {
				panic(r) //nolint:forbidigo // a broken invariant
			}
			chunk, err = nil, failure
		}
	}()
	c := &compiler{scanner: scanner{name: shortName(name, 80), source: source, line: 1, last: 1}, texts: map[string]Value{}}
	if len(source) > MaxSource {
		c.fail("source is too long")
	}
	b := c.begin(nil, name)
	b.proto.variadic = true
	c.advance()
	b.statements()
	if c.token.symbol != symEOF {
		c.expected(symEOF)
	}
	b.end()
	return &Chunk{b.proto, len(source) + b.proto.size()}, nil // the source stands for its strings
}

// compiler is what the functions of one source have in common.
type compiler struct {
	scanner
	texts map[string]Value // the strings, so that equal ones are the same object
	depth int              // of the present statement or expression
}

// text returns a string as a constant.
func (c *compiler) text(s string) Value {
	v, ok := c.texts[s]
	if !ok {
		v = String(strings.Clone(s)) // the source need not stay in memory
		v.text().digest()
		c.texts[s] = v
	}
	return v
}

// enter and leave count nested statements and expressions.
func (c *compiler) enter() {
	if c.depth++; c.depth > maxDepth {
		c.fail("chunk has too many syntax levels")
	}
}

func (c *compiler) leave() { c.depth-- }

// shortName is the name of a source as error texts show it, within size characters.
func shortName(name string, size int) string {
	if file, ok := strings.CutPrefix(name, "="); ok {
		return file[:min(len(file), size-1)]
	}
	if file, ok := strings.CutPrefix(name, "@"); ok {
		if room := size - len(" '...' ") - 1; len(file) > room {
			return "..." + file[len(file)-room:]
		}
		return file
	}
	room := size - len(` [string "..."] `) - 1
	line := name[:min(len(name), room+1)]
	if end := strings.IndexAny(line, "\r\n"); end >= 0 {
		line = line[:end]
	}
	if line = line[:min(len(line), room)]; len(line) < len(name) {
		line += "..."
	}
	return `[string "` + line + `"]`
}
