package script

import (
	"fmt"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/lua"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Flags are what a script has declared about itself.
type Flags uint8

// The flags.
const (
	NoWrites           Flags = 1 << iota // it does not write
	AllowOOM                             // it may run when memory is short
	AllowStale                           // it may run on a replica that has lost its master
	NoCluster                            // it does not run in Redis Cluster
	AllowCrossSlotKeys                   // it may use keys of several slots
	// Undeclared says that there is no declaration: each command is judged by itself.
	Undeclared
)

// flagNames are the names of the flags, by bit and in Redis's order.
var flagNames = [...]string{"no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"}

// Names are the names of the flags.
func (f Flags) Names() (names []string) {
	for i, name := range flagNames {
		if f&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return names
}

// flagOf is the flag with a name, 0 if there is none.
func flagOf(name string) Flags {
	for i := range flagNames {
		if flagNames[i] == name {
			return 1 << i
		}
	}
	return 0
}

// Script is a compiled script. It never changes, and is safe for concurrent use.
type Script struct {
	Flags Flags
	name  string // its SHA-1
	chunk *lua.Chunk
}

// Size returns the nominal memory of the compiled script in bytes.
func (s *Script) Size() int { return s.chunk.Size() }

// sourceName is how errors name the code of a script, and functionSource that of a library.
const (
	sourceName     = "@user_script"
	functionSource = "@user_function"
)

// compile compiles the text of a script. The error is the one to answer.
func compile(name, text string) (*Script, error) {
	flags, code, err := cutShebang(text)
	if err != nil {
		return nil, err
	}
	chunk, err := lua.Compile(sourceName, code)
	if err != nil {
		return nil, fmt.Errorf("Error compiling script (new function): %w", err) //nolint:staticcheck // as Redis says it
	}
	return &Script{Flags: flags, name: name, chunk: chunk}, nil
}

// cutShebang reads the first line of a script, if that is "#!lua flags=…". The code keeps the line
// break, so that lines have their numbers.
func cutShebang(text string) (flags Flags, code string, err error) {
	if !strings.HasPrefix(text, "#!") {
		return Undeclared, text, nil
	}
	end := strings.IndexByte(text, '\n')
	if end < 0 {
		return 0, "", resp.ErrShebang
	}
	words := strings.Fields(text[:end])
	if words[0] != "#!lua" {
		return 0, "", resp.ScriptEngine.Of(words[0])
	}
	for _, word := range words[1:] {
		list, known := strings.CutPrefix(word, "flags=")
		if !known {
			return 0, "", resp.ScriptOption.Of(word)
		}
		for name := range strings.SplitSeq(list, ",") {
			flag := flagOf(name)
			if flag == 0 {
				return 0, "", resp.ScriptFlag.Of(name)
			}
			flags |= flag
		}
	}
	return flags, text[end:], nil
}
