package command

import (
	"errors"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/glob"
	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/script"
	"github.com/holdfast/holdfast/store"
)

func (x *scripting) callSpecs() []*Spec {
	const syntax = "function numkeys [key [key ...]] [arg [arg ...]]"
	const complexity = "Depends on the function that is executed."
	call := scriptHandler(RouteReplicated, parseFunctionCall, x.callFunction)
	call.declared = x.functionFlags
	return []*Spec{
		{
			Name: "fcall", Arity: -3, Flags: scriptFlags | FlagMayReplicate, Keys: scriptKeys(KeyRW | KeyAccess | KeyUpdate),
			Since: "7.0.0", Complexity: complexity, Summary: "Executes a function from a loaded library.", Syntax: syntax,
			Do: call,
		},
		{
			Name: "fcall_ro", Arity: -3, Flags: scriptFlags, Keys: scriptKeys(KeyRO | KeyAccess),
			Since: "7.0.0", Complexity: complexity, Summary: "Executes a read-only function from a loaded library.", Syntax: syntax,
			Do: scriptHandler(RouteRead, parseFunctionCall, x.callFunction),
		},
	}
}

func (x *scripting) functionSpecs() []*Spec {
	functions := &Spec{
		Name: "function", Arity: -2, Since: "7.0.0", Complexity: "Depends on subcommand.", Summary: "Manages function libraries.",
	}
	writes := func(name string, arity int, flags Flags, summary, syntax string, do Handler) *Spec {
		return &Spec{
			Name: name, Arity: arity, Flags: flags | FlagNoScript, Since: "7.0.0", Complexity: "O(N) in the number of functions",
			Tips:    allShards("all_succeeded"),
			Summary: summary, Syntax: syntax, Do: do, Audit: Audit{Always: true},
		}
	}
	reads := func(name string, arity int, tips []string, summary, syntax string, do Handler) *Spec {
		return &Spec{
			Name: name, Arity: arity, Flags: FlagNoScript | FlagNotReadOnly, Since: "7.0.0", Complexity: "O(N) in the number of functions",
			Tips: tips, Summary: summary, Syntax: syntax, Do: do,
		}
	}
	stats := reads("stats", 2, []string{"nondeterministic_output", "request_policy:all_shards", "response_policy:special"},
		"Returns the number of loaded libraries and functions.", "", Reads(parseNone, functionStats))
	stats.Flags |= FlagAllowBusy
	functions.Sub = []*Spec{
		writes("delete", 3, 0, "Deletes a library and its functions.", "library-name", Writes(parseSubKey, deleteLibrary)).DescribedBy(DescribeArguments),
		reads("dump", 2, nil, "Serializes all libraries for FUNCTION RESTORE, in a Redis-compatible format.", "", Reads(parseNone, dumpFunctions)),
		writes("flush", -2, 0, "Removes every library.", "[ASYNC | SYNC]",
			Writes(parseFlushMode(2, resp.ErrFunctionFlush), func(tx *store.Tx, _ none) resp.Value {
				tx.DropScripts(store.ScriptLibrary, store.ScriptFunction)
				return resp.OK
			})),
		HelpSpec(functions, "7.0.0"),
		killSpec("7.0.0", "Always replies NOTBUSY, because a running function stops early only when it exceeds work-limit."),
		reads("list", -2, []string{"nondeterministic_output_order"}, "Lists the loaded libraries and their functions.", "[LIBRARYNAME library-name-pattern] [WITHCODE]",
			x.functionList()),
		writes("load", -3, FlagDenyOOM, "Loads a function library from source code.", "[REPLACE] function-code",
			Writes(parseFunctionLoad, x.loadLibrary)).DescribedBy(describeLoadedLibrary),
		writes("restore", -3, FlagDenyOOM, "Loads libraries from a FUNCTION DUMP payload produced by Holdfast or Redis.",
			"serialized-value [FLUSH | APPEND | REPLACE]",
			Writes(parseFunctionRestore, x.restoreFunctions)),
		stats,
	}
	return []*Spec{functions}
}

func parseFunctionCall(args [][]byte) (scriptCall, error) {
	c, err := parseScriptCall(args)
	if errors.Is(err, resp.ErrNotInteger) {
		err = resp.ErrFunctionKeys
	}
	return c, err
}

// findFunction returns the named function and its library. The error can be sent to the client.
func (x *scripting) findFunction(stored *store.Scripts, name string) (*script.Library, *script.Function, error) {
	library, known := stored.Get(store.ScriptFunction, strings.ToLower(name))
	if !known {
		return nil, nil, resp.ErrNoFunction
	}
	code, _ := stored.Get(store.ScriptLibrary, library)
	l, err := x.engine.Library(code)
	if err != nil {
		return nil, nil, err
	}
	if f := l.Find(name); f != nil {
		return l, f, nil
	}
	return l, nil, resp.ErrNoFunction // ToLower maps some non-ASCII letters to ASCII, but Find does not
}

func (x *scripting) functionFlags(stored *store.Scripts, name []byte) script.Flags {
	_, f, err := x.findFunction(stored, string(name))
	if err != nil {
		return 0
	}
	return f.Flags
}

func (x *scripting) callFunction(sc *ScriptContext, c scriptCall) resp.Value {
	l, f, err := x.findFunction(sc.r.Scripts(), string(c.script))
	if l != nil {
		sc.r.SpendOnCode(l.Name, cachedWork(l.Size()))
	}
	if err != nil {
		return resp.Err(err)
	}
	if err := sc.applyFlags(f.Flags); err != nil {
		return resp.Err(err)
	}
	return sc.runLimited(func() (resp.Value, error) { return x.engine.Call(sc, l, f, c.keys, c.args) })
}

// librariesOp is a FUNCTION LOAD or FUNCTION RESTORE call.
type librariesOp struct {
	codes   []string
	replace bool // overwrite existing libraries
	flush   bool // delete all libraries first
}

func parseFunctionLoad(args [][]byte) (op librariesOp, err error) {
	for _, option := range args[2 : len(args)-1] {
		if !is(option, "replace") {
			return op, resp.FunctionOption.With(string(option))
		}
		op.replace = true
	}
	op.codes = []string{string(args[len(args)-1])}
	return op, nil
}

func (x *scripting) loadLibrary(tx *store.Tx, op librariesOp) resp.Value {
	name, err := x.storeLibraries(tx, op, resp.LibraryExists)
	return resp.ErrOr(err, resp.BulkString(name))
}

func parseFunctionRestore(args [][]byte) (op librariesOp, err error) {
	switch {
	case len(args) > 4:
		return op, resp.UnknownSubcommand("function", args[1])
	case len(args) == 3 || is(args[3], "append"):
	case is(args[3], "replace"):
		op.replace = true
	case is(args[3], "flush"):
		op.flush = true
	default:
		return op, resp.ErrRestorePolicy
	}
	op.codes, err = rdb.ReadFunctions(args[2], store.MaxScriptBytes)
	switch {
	case errors.Is(err, rdb.ErrFooter):
		return op, resp.ErrPayload
	case err != nil:
		return op, resp.ErrLibraryPayload
	}
	return op, nil
}

func (x *scripting) restoreFunctions(tx *store.Tx, op librariesOp) resp.Value {
	_, err := x.storeLibraries(tx, op, resp.LibraryExistsUnquoted)
	return resp.ErrOr(err, resp.OK)
}

// storeLibraries stores the libraries atomically and returns the name of the last one. errExists is
// the error to return if a library already exists.
func (x *scripting) storeLibraries(tx *store.Tx, op librariesOp, errExists resp.Template) (name string, err error) {
	before := tx.Savepoint()
	if op.flush {
		tx.DropScripts(store.ScriptLibrary, store.ScriptFunction)
	}
	for _, code := range op.codes {
		if name, err = x.storeLibrary(tx, code, op.replace, errExists); err != nil {
			tx.UndoTo(before)
			return "", err
		}
	}
	return name, nil
}

func (x *scripting) storeLibrary(tx *store.Tx, code string, replace bool, errExists resp.Template) (name string, err error) {
	if err := spendCompile(&tx.Meter, len(code)); err != nil {
		return "", err
	}
	l, err := x.engine.Library(code)
	if l != nil {
		tx.Spend(l.Work)
	}
	if err != nil {
		return "", err
	}
	if _, exists := tx.Scripts().Get(store.ScriptLibrary, l.Name); exists && !replace {
		return "", errExists.With(l.Name)
	}
	tx.DropLibrary(l.Name)
	fits := tx.PutScript(store.ScriptLibrary, l.Name, code)
	for i := range l.Functions {
		f := l.Functions[i].Name
		if _, exists := tx.Scripts().Get(store.ScriptFunction, strings.ToLower(f)); exists {
			return "", resp.FunctionExists.With(f)
		}
		if tx.Left() < 0 {
			return "", resp.ErrWork
		}
		fits = fits && tx.PutScript(store.ScriptFunction, strings.ToLower(f), l.Name)
	}
	if !fits {
		return "", resp.ErrFunctionsFull
	}
	return l.Name, nil
}

func deleteLibrary(tx *store.Tx, name []byte) resp.Value {
	if !tx.DropLibrary(string(name)) {
		return resp.Err(resp.ErrNoLibrary)
	}
	return resp.OK
}

type functionListOp struct {
	pattern  []byte // nil matches all libraries
	withCode bool
}

func parseFunctionList(args [][]byte) (op functionListOp, err error) {
	for i := 2; i < len(args); i++ {
		switch {
		case !op.withCode && is(args[i], "withcode"):
			op.withCode = true
		case op.pattern == nil && is(args[i], "libraryname"):
			if i++; i == len(args) {
				return op, resp.ErrLibraryPattern
			}
			op.pattern = args[i]
		default:
			return op, resp.FunctionListArgument.With(string(args[i]))
		}
	}
	return op, nil
}

// functionList returns the FUNCTION LIST handler. The command runs on a frozen view because it has
// to compile the libraries after a restart, which is slow.
func (x *scripting) functionList() Handler {
	h := Reads(parseFunctionList, func(r *store.Reader, op functionListOp) resp.Value {
		return x.listFunctions(r.Scripts(), newMatcher(r, op.pattern), op)
	})
	h.Frozen = func(f *store.Frozen, _ int, args [][]byte) resp.Value {
		op, err := parseFunctionList(args)
		if err != nil {
			return resp.Err(err)
		}
		return x.listFunctions(f.System().Scripts, newFrozenMatcher(f, op.pattern), op)
	}
	return h
}

func (x *scripting) listFunctions(stored *store.Scripts, m matcher, op functionListOp) resp.Value {
	var list []resp.Value
	for name, code := range stored.All(store.ScriptLibrary) {
		if op.pattern != nil && !m.matchesWith(glob.MatchFoldWithin, name) {
			continue
		}
		l, err := x.engine.Library(code)
		if err != nil {
			return resp.Err(err)
		}
		if m.reader != nil {
			m.reader.Spend(int64(l.Size()) + describeWork*int64(1+len(l.Functions)))
		}
		about := []field{{"library_name", name}, {"engine", engineName}, {"functions", resp.ArrayOf(l.Functions, describe)}}
		if op.withCode {
			about = append(about, field{"library_code", code})
		}
		list = append(list, fields(about...))
	}
	return m.reply(resp.Array(list...))
}

const describeWork = 1000

const engineName = "LUA"

func describe(f script.Function) resp.Value {
	description := resp.Null
	if f.HasDescription {
		description = resp.BulkString(f.Description)
	}
	return fields(field{"name", f.Name}, field{"description", description}, field{"flags", simpleSet(f.Flags.Names())})
}

func dumpFunctions(r *store.Reader, _ none) resp.Value {
	var codes []string
	for _, code := range r.Scripts().All(store.ScriptLibrary) {
		r.Spend(valueWork + int64(len(code)))
		codes = append(codes, code)
	}
	return resp.Bulk(rdb.Functions(codes))
}

func functionStats(r *store.Reader, _ none) resp.Value {
	counts := fields(
		field{"libraries_count", int64(r.Scripts().Len(store.ScriptLibrary))},
		field{"functions_count", int64(r.Scripts().Len(store.ScriptFunction))},
	)
	return fields(field{"running_script", resp.Null}, field{"engines", fields(field{engineName, counts})})
}
