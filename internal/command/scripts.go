package command

import (
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/decimal"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/script"
	"github.com/holdfast/holdfast/store"
)

// RedisVersion is the Redis version reported to clients and scripts. Scripts can read it, so
// changing it requires a new apply level.
const RedisVersion = "7.2.4"

// ScriptSpecs returns the commands that run and manage scripts and functions.
func ScriptSpecs() []*Spec {
	x := &scripting{engine: script.New(RedisVersion)}
	return grouped("scripting", slices.Concat(x.runSpecs(), x.cacheSpecs(), x.callSpecs(), x.functionSpecs())...)
}

type scripting struct{ engine *script.Engine }

const scriptFlags = FlagNoScript | FlagStale | FlagSkipMonitor | FlagNoMandatoryKeys | FlagMovableKeys

func scriptKeys(f KeyFlags) []Keys { return []Keys{{Flags: f, First: 2, KeyNum: 1, Step: 1}} }

func (x *scripting) runSpecs() []*Spec {
	const byText, byName = "script numkeys [key [key ...]] [arg [arg ...]]", "sha1 numkeys [key [key ...]] [arg [arg ...]]"
	spec := func(name, since, syntax, summary string, parse func(args [][]byte) (scriptCall, error), run scriptRunner) *Spec {
		return &Spec{
			Name: name, Arity: -3, Flags: scriptFlags | FlagMayReplicate, Keys: scriptKeys(KeyRW | KeyAccess | KeyUpdate),
			Since: since, Complexity: "Depends on the script that is executed.",
			Summary: summary, Syntax: syntax, Do: scriptHandler(RouteReplicated, parse, run),
		}
	}
	reads := func(s *Spec) *Spec {
		s.Flags = scriptFlags
		s.Keys = scriptKeys(KeyRO | KeyAccess)
		s.Do.Route = RouteRead
		return s
	}
	eval := spec("eval", "2.6.0", byText, "Runs a Lua script.", parseScriptCall, x.eval)
	eval.Do.compile = x.compile
	evalRO := reads(spec("eval_ro", "7.0.0", byText, "Runs a read-only Lua script.", parseScriptCall, x.eval))
	eval.Do.scriptSource, evalRO.Do.scriptSource = true, true
	evalSha := spec("evalsha", "2.6.0", byName, "Runs a cached Lua script, identified by its SHA-1 digest.", parseShaCall, x.evalSha)
	eval.Do.declared, evalSha.Do.declared = sourceFlags, cachedFlags
	return []*Spec{
		eval,
		evalSha,
		evalRO,
		reads(spec("evalsha_ro", "7.0.0", byName, "Runs a cached read-only Lua script, identified by its SHA-1 digest.", parseShaCall, x.evalSha)),
	}
}

type scriptRunner func(sc *ScriptContext, c scriptCall) resp.Value

func scriptHandler(route Route, parse func(args [][]byte) (scriptCall, error), run scriptRunner) Handler {
	return Handler{Route: route, Check: checkOf(parse), Script: func(sc *ScriptContext, args [][]byte) resp.Value {
		c, err := parse(args)
		if err != nil {
			return resp.Err(err)
		}
		return run(sc, c)
	}}
}

type scriptCall struct {
	script     []byte // the source code, SHA-1 or function name, depending on the command
	keys, args [][]byte
}

func parseScriptCall(args [][]byte) (scriptCall, error) {
	n, ok := decimal.Parse(args[2])
	rest := args[3:]
	switch {
	case !ok:
		return scriptCall{}, resp.ErrNotInteger
	case n > int64(len(rest)):
		return scriptCall{}, resp.ErrTooManyKeys
	case n < 0:
		return scriptCall{}, resp.ErrKeysNegative
	}
	return scriptCall{script: args[1], keys: rest[:n], args: rest[n:]}, nil
}

// SHADigits is the length of a script's SHA-1 in hex.
const SHADigits = 40

func parseShaCall(args [][]byte) (scriptCall, error) {
	if len(args[1]) != SHADigits {
		return scriptCall{}, resp.ErrNoScript
	}
	return parseScriptCall(args)
}

// spendCompile charges for compiling a script of the given size. If it returns an error, the
// request is rolled back.
func spendCompile(m *store.Meter, size int) error {
	const byteWork = 100
	if size > script.MaxSource {
		m.Abort(resp.ErrScriptTooLong)
	} else {
		m.Spend(byteWork * int64(size))
	}
	return m.Err()
}

// cachedWork returns the cost of using compiled code of the given size. The charge limits how often
// a request can force a node to recompile code that was evicted from the node's cache.
func cachedWork(size int) int64 { return int64(size) / 2 }

func (x *scripting) eval(sc *ScriptContext, c scriptCall) resp.Value {
	name := script.SHA1(c.script)
	sc.Spend(int64(len(c.script)))
	text, loaded, known := lookupScript(sc.r.Scripts(), name)
	if !known {
		if err := spendCompile(&sc.r.Meter, len(c.script)); err != nil {
			return resp.Err(err)
		}
		text = string(c.script)
	}
	return x.run(sc, name, text, loaded, c)
}

func (x *scripting) evalSha(sc *ScriptContext, c scriptCall) resp.Value {
	var buf [maxName]byte
	name := string(fold(&buf, c.script))
	text, loaded, known := lookupScript(sc.r.Scripts(), name)
	if !known {
		return resp.Err(resp.ErrNoScript)
	}
	return x.run(sc, name, text, loaded, c)
}

// lookupScript returns the source of the script with the given SHA-1 and reports whether it was
// added by SCRIPT LOAD.
func lookupScript(s *store.Scripts, name string) (text string, loaded, known bool) {
	if text, known = s.Get(store.ScriptLoaded, name); known {
		return text, true, true
	}
	text, known = s.Get(store.ScriptRecent, name)
	return text, false, known
}

func sourceFlags(_ *store.Scripts, text []byte) script.Flags {
	return script.DeclaredFlags(string(text))
}

func cachedFlags(stored *store.Scripts, sha []byte) script.Flags {
	text, _, _ := lookupScript(stored, strings.ToLower(string(sha)))
	return script.DeclaredFlags(text)
}

// MayWrite reports whether a call with a valid arity may change data or publish a message, and must
// therefore wait during CLIENT PAUSE WRITE. It calls stored only to look up the flags of a script
// or function.
func (s *Spec) MayWrite(args [][]byte, stored func() *store.Scripts) bool {
	if s.Do.declared != nil {
		return s.Do.declared(stored(), args[1])&script.NoWrites == 0
	}
	return s.Do.Route == RouteWrite || s.Has(FlagMayReplicate)
}

// CompileScripts precompiles the scripts and libraries of a restored state. This may take seconds,
// so it stops early if proceed returns false. Precompiling is optional, but without it the first
// call to each script blocks other commands while the script compiles.
func (t *Table) CompileScripts(stored *store.Scripts, proceed func() bool) {
	if eval := t.ByName("eval"); eval != nil {
		eval.Do.compile(stored, proceed)
	}
}

func (x *scripting) compile(stored *store.Scripts, proceed func() bool) {
	for s := range stored.Each() {
		if !proceed() {
			return
		}
		switch s.Kind {
		case store.ScriptLoaded, store.ScriptRecent:
			// A compile error is reported later, when the script is called.
			_, _ = x.engine.Compile(s.Name, s.Text)
		case store.ScriptLibrary:
			_, _ = x.engine.Library(s.Text)
		default: // functions are compiled with their libraries
		}
	}
}

func (x *scripting) run(sc *ScriptContext, name, text string, loaded bool, c scriptCall) resp.Value {
	if sc.Left() < 0 {
		return resp.Err(resp.ErrWork)
	}
	s, err := x.engine.Compile(name, text)
	if err != nil {
		return resp.Err(err)
	}
	sc.r.SpendOnCode(name, cachedWork(s.Size()))
	if sc.tx != nil && !loaded {
		sc.tx.UseScript(name, text)
	}
	if err := sc.applyFlags(s.Flags); err != nil {
		return resp.Err(err)
	}
	return sc.runLimited(func() (resp.Value, error) { return x.engine.Run(sc, s, c.keys, c.args) })
}
