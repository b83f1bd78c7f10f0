package script

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/lua"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Flags are the flags that a script or function declares.
type Flags uint8

// Script flags.
const (
	NoWrites           Flags = 1 << iota // does not write
	AllowOOM                             // may run when the server is out of memory
	AllowStale                           // may run on a replica that has lost its master
	NoCluster                            // must not run in Redis Cluster
	AllowCrossSlotKeys                   // may access keys in multiple slots
	// Undeclared marks a script without a shebang line. Its commands are checked individually.
	Undeclared
)

// flagNames holds the flag names in bit order, which is also the order in which Redis lists them.
var flagNames = [...]string{"no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"}

// Names returns the names of the flags that are set.
func (f Flags) Names() (names []string) {
	for i, name := range flagNames {
		if f&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return names
}

func parseFlag(name string) Flags {
	if i := slices.Index(flagNames[:], name); i >= 0 {
		return 1 << i
	}
	return 0
}

// Script is a compiled script. It is immutable and safe for concurrent use.
type Script struct {
	Flags Flags
	name  string // SHA-1 digest
	chunk *lua.Chunk
}

// Size returns the nominal size of the compiled script in bytes.
func (s *Script) Size() int { return s.chunk.Size() }

// Chunk names, which appear in error messages.
const (
	sourceName     = "@user_script"
	functionSource = "@user_function"
)

func compile(name, text string) (*Script, error) {
	flags, code, err := cutShebang(text)
	if err != nil {
		return nil, err
	}
	chunk, err := lua.Compile(sourceName, code)
	if err != nil {
		return nil, fmt.Errorf("Error compiling script (new function): %w", err) //nolint:staticcheck // matches Redis
	}
	return &Script{Flags: flags, name: name, chunk: chunk}, nil
}

// DeclaredFlags returns the flags of a script without compiling it, or 0 if its shebang line is
// invalid.
func DeclaredFlags(text string) Flags {
	flags, _, _ := cutShebang(text)
	return flags
}

// cutShebang parses the optional first line "#!lua flags=…". The returned code starts with the
// newline that ends this line, so that line numbers are preserved.
func cutShebang(text string) (flags Flags, code string, err error) {
	if !strings.HasPrefix(text, "#!") {
		return Undeclared, text, nil
	}
	end := strings.IndexByte(text, '\n')
	if end < 0 {
		return 0, "", resp.ErrShebang
	}
	fields, ok := resp.SplitLine(text[:end])
	if !ok {
		return 0, "", resp.ErrShebangQuotes
	}
	if fields[0] != "#!lua" {
		return 0, "", resp.ScriptEngine.With(fields[0])
	}
	for _, word := range fields[1:] {
		list, known := strings.CutPrefix(word, "flags=")
		if !known {
			return 0, "", resp.ScriptOption.With(word)
		}
		if list == "" {
			continue
		}
		for name := range strings.SplitSeq(list, ",") {
			flag := parseFlag(name)
			if flag == 0 {
				return 0, "", resp.ScriptFlag.With(name)
			}
			flags |= flag
		}
	}
	return flags, text[end:], nil
}
