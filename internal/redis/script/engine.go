package script

import (
	"sync"

	"github.com/holdfast/holdfast/internal/redis/lua"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Host is the server as a script sees it.
type Host interface {
	Budget
	// Call carries out a command. It does not keep the words.
	Call(words [][]byte) resp.Value
	// Permits reports whether the script's user may call a command, and whether there is such a command.
	Permits(words [][]byte) (permitted, known bool)
	// Random64 is the seed of the script's random numbers.
	Random64() uint64
}

// Budget is what a script may still use. Commands that the script calls are charged to it too.
type Budget interface {
	// Spend charges work in nominal nanoseconds.
	Spend(work int64)
	// Left returns the remaining work. The script is aborted when it is negative.
	Left() int64
	// MemoryLeft returns the memory limit minus the bytes that the script's commands hold. The
	// engine subtracts the memory of the script's values itself.
	MemoryLeft() int64
}

// Errors of a script that has exceeded a limit. Its effects must be rolled back.
var (
	ErrWork   = lua.ErrWork
	ErrMemory = lua.ErrMemory
)

// Engine compiles scripts and runs them. It is safe for concurrent use. What it keeps are copies:
// nothing that a script returns depends on them.
type Engine struct {
	version   string
	idle      sync.Pool // of *runner
	scripts   cache[*Script]
	libraries cache[*Library]
}

// New returns an Engine whose scripts see a version of Redis.
func New(version string) *Engine {
	e := &Engine{version: version}
	e.idle.New = func() any { return newRunner(e) }
	return e
}

// Compile returns the script with a name, which is its SHA-1. The error is the one to answer.
func (e *Engine) Compile(name, text string) (*Script, error) {
	return e.scripts.get(text, func() (*Script, error) { return compile(name, text) })
}

// Library returns a compiled library. The error is the one to answer. If the library's code has run
// and failed, the library is returned too, for its Work.
func (e *Engine) Library(code string) (*Library, error) {
	return e.libraries.get(code, func() (*Library, error) { return e.compileLibrary(code) })
}

// cache keeps what was compiled. It is safe for concurrent use.
type cache[T interface{ Size() int }] struct {
	mu    sync.Mutex
	kept  map[string]T // by the texts; guarded by mu
	bytes int          // of the texts and their code; guarded by mu
}

// maxKeptBytes limits the memory of a cache. A full cache is emptied, and scripts are compiled
// again when they are used. That is rare: there is room for all the scripts that a cluster keeps,
// unless their code is unusually dense.
const maxKeptBytes = 32 << 20

func (c *cache[T]) get(text string, compile func() (T, error)) (T, error) {
	c.mu.Lock()
	made, known := c.kept[text]
	c.mu.Unlock()
	if known {
		return made, nil
	}
	made, err := compile()
	if err != nil {
		return made, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	size := len(text) + made.Size()
	if c.kept == nil || c.bytes+size > maxKeptBytes {
		c.kept, c.bytes = map[string]T{}, 0
	}
	c.kept[text] = made
	c.bytes += size
	return made, nil
}

// Run runs a script for a host. The error is ErrWork or ErrMemory. keys and args are not kept.
func (e *Engine) Run(h Host, s *Script, keys, args [][]byte) (resp.Value, error) {
	r := e.idle.Get().(*runner)
	var reply resp.Value
	err := r.run(h, func() {
		r.globals.Replace("KEYS", r.strings(keys))
		r.globals.Replace("ARGV", r.strings(args))
		results, err := r.state.Run(s.chunk, r.globals)
		reply = r.result(results, err, s.name)
	})
	return reply, err
}
