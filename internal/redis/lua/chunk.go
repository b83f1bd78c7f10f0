package lua

import "strings"

const (
	// MaxSource is the maximum source length that Compile accepts, in bytes.
	MaxSource = 1 << 20
	maxDepth  = 200 // nesting limit for statements and expressions, as in Lua
)

// Chunk is compiled source code. It is immutable, so multiple States may run it concurrently.
type Chunk struct {
	main *prototype
	size int
}

// Size returns the nominal size of the compiled code in bytes. It is the same on every machine.
func (c *Chunk) Size() int { return c.size }

// size returns the nominal size of p and its nested prototypes, including spare capacity.
func (p *prototype) size() int {
	const prototypeBytes, instructionBytes, nameBytes = 256, 16, 64
	size := prototypeBytes + instructionBytes*len(p.code) + nameBytes*(len(p.constants)+len(p.locals)+len(p.upvalues))
	for _, nested := range p.nested {
		size += nested.size()
	}
	return size
}

// Compile compiles source. The chunk name appears in error messages: "@name" denotes a file,
// "=name" is shown verbatim, and any other name is quoted as source text. Errors are of type
// *Error.
func Compile(name, source string) (chunk *Chunk, err error) {
	defer func() {
		if r := recover(); r != nil {
			failure, ok := r.(*Error) // raised by lexer.fail
			if !ok {
				panic(r) //nolint:forbidigo // not a syntax error, so it is a bug
			}
			chunk, err = nil, failure
		}
	}()
	c := &compiler{lexer: lexer{name: chunkID(name, 80), source: source, line: 1, lastLine: 1}, interned: map[string]Value{}}
	if len(source) > MaxSource {
		c.fail("source is too long")
	}
	b := c.openFunction(nil, name)
	b.proto.isVararg = true
	c.advance()
	b.statements()
	if c.token.kind != tokEOF {
		c.failExpected(tokEOF)
	}
	b.closeFunction()
	// The length of the source stands in for the size of the string constants.
	return &Chunk{b.proto, len(source) + b.proto.size()}, nil
}

// compiler holds the state shared by all functions of a chunk.
type compiler struct {
	lexer
	interned map[string]Value // ensures that equal strings share one object
	depth    int              // current nesting depth of statements and expressions
}

func (c *compiler) intern(s string) Value {
	v, ok := c.interned[s]
	if !ok {
		v = String(strings.Clone(s)) // clone s so that it does not keep the source alive
		v.str().hashCode()
		c.interned[s] = v
	}
	return v
}

func (c *compiler) enter() {
	if c.depth++; c.depth > maxDepth {
		c.fail("chunk has too many syntax levels")
	}
}

func (c *compiler) leave() { c.depth-- }

// chunkID formats a chunk name for error messages, truncating it to the given size in bytes.
func chunkID(name string, size int) string {
	if file, ok := strings.CutPrefix(name, "="); ok {
		return file[:min(len(file), size-1)]
	}
	if file, ok := strings.CutPrefix(name, "@"); ok {
		if maxLen := size - len(" '...' ") - 1; len(file) > maxLen {
			return "..." + file[len(file)-maxLen:]
		}
		return file
	}
	maxLen := size - len(` [string "..."] `) - 1
	line := name[:min(len(name), maxLen+1)]
	if end := strings.IndexAny(line, "\r\n"); end >= 0 {
		line = line[:end]
	}
	if line = line[:min(len(line), maxLen)]; len(line) < len(name) {
		line += "..."
	}
	return `[string "` + line + `"]`
}
