package script

import (
	"sync"

	"github.com/holdfast/holdfast/internal/redis/lua"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Host is the interface through which a script accesses the server.
type Host interface {
	Budget
	// Call executes a command. It must not retain args.
	Call(args [][]byte) resp.Value
	// Permits reports whether the script's user may run a command, and whether the command exists.
	Permits(args [][]byte) (permitted, known bool)
	// Random64 returns the seed for math.random.
	Random64() uint64
}

// Budget tracks a script's remaining work and memory. Commands that the script calls are charged to
// the same budget.
type Budget interface {
	// Spend charges the given amount of work, measured in nominal nanoseconds.
	Spend(work int64)
	// Left returns the remaining work. The script is aborted once the result is negative.
	Left() int64
	// MemoryLeft returns the memory limit minus the bytes held by the script's commands. It does
	// not account for the script's Lua values, which the engine counts separately.
	MemoryLeft() int64
}

// MaxSource is the maximum length of a script or library, in bytes.
const MaxSource = lua.MaxSource

// Errors returned when a script exceeds a limit. The script's effects must be rolled back.
var (
	ErrWork   = lua.ErrWork
	ErrMemory = lua.ErrMemory
)

// Engine compiles and runs scripts. It is safe for concurrent use. It holds only caches, which
// never affect a script's result.
type Engine struct {
	version   string
	idle      sync.Pool // holds *runner values
	scripts   cache[*Script]
	libraries cache[*Library]
}

// New returns an Engine that reports the given Redis version to scripts.
func New(version string) *Engine {
	e := &Engine{version: version}
	e.idle.New = func() any { return newRunner(e) }
	return e
}

// Compile compiles a script. name is the script's SHA-1 digest. The error can be sent to the client
// as is.
func (e *Engine) Compile(name, text string) (*Script, error) {
	return e.scripts.get(text, func() (*Script, error) { return compile(name, text) })
}

// Library compiles a function library. The error can be sent to the client as is. If the library's
// code ran and failed, the library is returned along with the error, so that the caller can still
// charge for Library.Work.
func (e *Engine) Library(code string) (*Library, error) {
	return e.libraries.get(code, func() (*Library, error) { return e.compileLibrary(code) })
}

// cache holds compiled code. It is safe for concurrent use.
type cache[T interface{ Size() int }] struct {
	mu      sync.Mutex
	entries map[string]T // keyed by source; guarded by mu
	bytes   int          // size of the sources and compiled code; guarded by mu
}

// maxCacheBytes limits the size of a cache. When a cache fills up, it is cleared and scripts are
// recompiled on demand. This is rare, because the cache can hold all the scripts that a cluster can
// store, unless their code is unusually dense.
const maxCacheBytes = 32 << 20

func (c *cache[T]) get(text string, compile func() (T, error)) (T, error) {
	c.mu.Lock()
	compiled, cached := c.entries[text]
	c.mu.Unlock()
	if cached {
		return compiled, nil
	}
	compiled, err := compile()
	if err != nil {
		return compiled, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	size := len(text) + compiled.Size()
	if c.entries == nil || c.bytes+size > maxCacheBytes {
		c.entries, c.bytes = map[string]T{}, 0
	}
	c.entries[text] = compiled
	c.bytes += size
	return compiled, nil
}

// Run runs s against h. It returns ErrWork or ErrMemory if the script exceeds a limit. Run does not
// retain keys or args.
func (e *Engine) Run(h Host, s *Script, keys, args [][]byte) (resp.Value, error) {
	r := e.idle.Get().(*runner)
	var reply resp.Value
	err := r.run(h, func() {
		r.globals.Replace("KEYS", r.stringArray(keys))
		r.globals.Replace("ARGV", r.stringArray(args))
		results, err := r.state.Run(s.chunk, r.globals)
		reply = r.result(results, err, s.name)
	})
	return reply, err
}
