package script

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/lua"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Library is a compiled function library.
type Library struct {
	Name      string
	Functions []Function // sorted by name
	Work      int64      // cost of running the registration code
	chunk     *lua.Chunk
}

// Function describes a function registered by a library.
type Function struct {
	Name           string
	Description    string
	HasDescription bool // distinguishes an empty description from none
	Flags          Flags
	hasName        bool
}

// Size returns the nominal size of the compiled library in bytes.
func (l *Library) Size() int {
	const functionBytes = 64
	size := l.chunk.Size()
	for i := range l.Functions {
		size += functionBytes + len(l.Functions[i].Name) + len(l.Functions[i].Description)
	}
	return size
}

// Find returns the function with the given name, ignoring case, or nil.
func (l *Library) Find(name string) *Function {
	for i := range l.Functions {
		if f := &l.Functions[i]; strings.EqualFold(f.Name, name) {
			return f
		}
	}
	return nil
}

type registry struct {
	functions []Function
	bodies    map[string]lua.Value // keyed by function name
}

// parseLibraryHeader parses the first line of a library, "#!lua name=…". The returned body starts
// with the newline that ends this line, so that line numbers are preserved. The error can be sent
// to the client as is.
func parseLibraryHeader(code string) (name, body string, err error) {
	if !strings.HasPrefix(code, "#!") {
		return "", "", resp.ErrLibraryMissing
	}
	end := strings.IndexByte(code, '\n')
	if end < 0 {
		return "", "", resp.ErrLibraryLine
	}
	fields, ok := resp.SplitLine(code[:end])
	if !ok {
		return "", "", resp.ErrLibraryLine
	}
	for i, word := range fields[1:] {
		const key = "name="
		switch {
		case len(word) < len(key) || !strings.EqualFold(word[:len(key)], key):
			return "", "", resp.LibraryOption.With(word)
		case i > 0:
			return "", "", resp.ErrLibraryTwice
		}
		name = word[len(key):]
	}
	switch engine := fields[0][len("#!"):]; {
	case len(fields) == 1:
		return "", "", resp.ErrLibraryNoName
	case !isValidName(name):
		return "", "", resp.ErrLibraryName
	case !strings.EqualFold(engine, "lua"):
		return "", "", resp.LibraryEngine.With(engine)
	}
	return name, code[end:], nil
}

func isValidName(text string) bool {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_"
	return text != "" && strings.Trim(text, allowed) == ""
}

// Limits on a library's top-level code, which registers the library's functions. The limits are not
// configurable, because once a library has been accepted, every node must always be able to compile
// it.
const (
	maxLibraryWork  = 50_000_000 // nominal nanoseconds
	maxLibraryBytes = 8 << 20
)

// loadHost is the Host used during function registration. It rejects all commands.
type loadHost struct{ left int64 }

func (l *loadHost) Call([][]byte) resp.Value { return resp.Err(resp.ErrScriptCommand) }

func (l *loadHost) Permits([][]byte) (permitted, known bool) { return false, false }

func (l *loadHost) Spend(work int64) { l.left -= work }

func (l *loadHost) Left() int64 { return l.left }

func (l *loadHost) MemoryLeft() int64 { return maxLibraryBytes }

func (l *loadHost) Random64() uint64 { return 0 }

// compileLibrary compiles a library and runs its code, which registers the functions.
func (e *Engine) compileLibrary(code string) (*Library, error) {
	name, body, err := parseLibraryHeader(code)
	if err != nil {
		return nil, err
	}
	chunk, err := lua.Compile(functionSource, body)
	if err != nil {
		return nil, fmt.Errorf("Error compiling function: %w", err) //nolint:staticcheck // matches Redis
	}
	l := &Library{Name: name, chunk: chunk}
	r, h := e.idle.Get().(*runner), &loadHost{left: maxLibraryWork}
	exceeded := r.run(h, func() {
		err = r.register(l)
		l.Functions = r.registry.functions
	})
	l.Work = min(maxLibraryWork-h.left, maxLibraryWork)
	raised, failed := errors.AsType[*lua.Error](err)
	switch {
	case exceeded != nil:
		return l, resp.ErrLibraryLimit
	case failed:
		return l, resp.Error("ERR Error registering functions: " + errorMessage(raised))
	case len(l.Functions) == 0:
		return l, resp.ErrNoFunctions
	}
	slices.SortFunc(l.Functions, func(a, b Function) int { return strings.Compare(a.Name, b.Name) })
	return l, nil
}

// register runs a library's top-level code.
func (r *runner) register(l *Library) error {
	r.registry = registry{bodies: map[string]lua.Value{}}
	r.setLibraryAPI(r.loadAPI)
	_, err := r.state.Run(l.chunk, r.libraryGlobals)
	r.setLibraryAPI(r.callAPI)
	return err
}

func (r *runner) setLibraryAPI(api lua.Value) {
	r.libraryGlobals.Replace("redis", api)
	r.libraryGlobals.Replace("server", api)
}

// Call calls function f of library l against h. It returns ErrWork or ErrMemory if the function
// exceeds a limit. The library's top-level code runs again before each call, so no state persists
// between calls.
func (e *Engine) Call(h Host, l *Library, f *Function, keys, args [][]byte) (resp.Value, error) {
	r := e.idle.Get().(*runner)
	var reply resp.Value
	err := r.run(h, func() {
		err := r.register(l)
		var results []lua.Value
		if err == nil {
			results, err = r.state.RunFunction(r.registry.bodies[f.Name], r.stringArray(keys), r.stringArray(args))
		}
		reply = r.result(results, err, f.Name)
	})
	return reply, err
}

func (r *runner) registerFunction(_ *lua.State, args []lua.Value) ([]lua.Value, error) {
	f, body, errMsg := r.parseRegistration(args)
	switch {
	case errMsg != "":
	case !isValidName(f.Name):
		errMsg = strings.TrimPrefix(string(resp.ErrLibraryName), "ERR ")
	case !r.registry.bodies[f.Name].IsNil():
		errMsg = "Function already exists in the library"
	}
	if errMsg != "" {
		return nil, r.raise(errMsg)
	}
	const entryBytes = 256 // approximate size of the two registry entries
	r.state.AddExternal(entryBytes + int64(len(f.Name)+len(f.Description)))
	r.state.Spend(int64(len(f.Name)))
	r.state.Pin(body)
	r.registry.functions = append(r.registry.functions, f)
	r.registry.bodies[f.Name] = body
	return nil, nil
}

// parseRegistration parses the arguments of redis.register_function: a name and a callback, or a
// table of named arguments.
func (r *runner) parseRegistration(args []lua.Value) (f Function, body lua.Value, errMsg string) {
	switch len(args) {
	case 1:
		if t := args[0].Table(); t != nil {
			return r.parseNamedArgs(t)
		}
		return f, body, "calling redis.register_function with a single argument is only applicable to Lua table (representing named arguments)."
	case 2:
		var ok bool
		if f.Name, ok = args[0].ToString(); !ok {
			return f, body, "first argument to redis.register_function must be a string"
		}
		if args[1].Kind() != lua.KindFunction {
			return f, body, "second argument to redis.register_function must be a function"
		}
		return f, args[1], ""
	}
	return f, body, "wrong number of arguments to redis.register_function"
}

func (r *runner) parseNamedArgs(t *lua.Table) (f Function, body lua.Value, errMsg string) {
	for key, value := range t.All() {
		name, ok := key.ToString()
		r.state.Spend(optionWork + int64(len(name)))
		if flags := value.Table(); flags != nil {
			r.state.Spend(optionWork * int64(flags.Len()))
		}
		switch {
		case !ok:
			errMsg = "named argument key given to redis.register_function is not a string"
		case strings.EqualFold(name, "callback"):
			if body = value; body.Kind() != lua.KindFunction {
				errMsg = "callback argument given to redis.register_function must be a function"
			}
		default:
			errMsg = f.set(strings.ToLower(name), value)
		}
		if errMsg != "" {
			return f, body, errMsg
		}
	}
	switch {
	case !f.hasName:
		errMsg = "redis.register_function must get a function name argument"
	case body.IsNil():
		errMsg = "redis.register_function must get a callback argument"
	}
	return f, body, errMsg
}

// set applies one named argument of redis.register_function.
func (f *Function) set(name string, value lua.Value) (errMsg string) {
	switch name {
	case "function_name":
		if f.Name, f.hasName = value.ToString(); !f.hasName {
			return "function_name argument given to redis.register_function must be a string"
		}
	case "description":
		if f.Description, f.HasDescription = value.ToString(); !f.HasDescription {
			return "description argument given to redis.register_function must be a string"
		}
	case "flags":
		if value.Table() == nil {
			return "flags argument to redis.register_function must be a table representing function flags"
		}
		var ok bool
		if f.Flags, ok = parseFlags(value.Table()); !ok {
			return "unknown flag given"
		}
	default:
		return "unknown argument given to redis.register_function"
	}
	return ""
}

func parseFlags(t *lua.Table) (flags Flags, ok bool) {
	for i := 1; ; i++ {
		v := t.Index(i)
		if v.IsNil() {
			return flags, true
		}
		const tooLong = 32 // longer than any flag name
		name, _ := v.ToString()
		flag := parseFlag(strings.ToLower(name[:min(len(name), tooLong)]))
		if flag == 0 {
			return 0, false
		}
		flags |= flag
	}
}
