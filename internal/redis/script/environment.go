package script

import "github.com/holdfast/holdfast/internal/redis/lua"

// initGlobals builds two read-only global tables: one for EVAL scripts, and one for function
// libraries, which receive keys and arguments as parameters instead of KEYS and ARGV.
func (r *runner) initGlobals() {
	s := r.state
	text := s.StringLibrary()
	meta := s.NewTable(0, 1)
	meta.SetField("__index", lua.TableValue(text))
	s.SetStringMeta(meta)
	libraries := []struct {
		name  string
		table *lua.Table
	}{
		{"string", text},
		{"table", s.TableLibrary()},
		{"math", s.MathLibrary()},
		{"bit", bitLibrary(s)},
		{"cjson", jsonLibrary(s, &r.json)},
		{"cmsgpack", msgpackLibrary(s)},
		{"struct", structLibrary(s)},
	}
	strict := r.strictMetatable()
	variables := func(api *lua.Table) *lua.Table {
		globals := s.BaseLibrary()
		for _, l := range libraries {
			globals.SetField(l.name, lua.TableValue(l.table))
		}
		globals.SetField("redis", lua.TableValue(api))
		globals.SetField("server", lua.TableValue(api))
		globals.SetMeta(strict)
		return globals
	}
	r.libraryGlobals = variables(r.newAPITable(r.commonAPI()...))
	loading := r.newAPITable(lua.Member{Name: "register_function", Call: r.registerFunction})
	loading.SetMeta(strict)
	r.callAPI, r.loadAPI = r.libraryGlobals.Field("redis"), lua.TableValue(loading)
	freeze(r.loadAPI)
	freeze(lua.TableValue(r.libraryGlobals))
	r.globals = variables(r.newAPITable(append(r.commonAPI(), r.evalAPI()...)...))
	for _, name := range []string{"KEYS", "ARGV"} {
		r.globals.SetField(name, lua.TableValue(s.NewTable(0, 0)))
	}
	freeze(lua.TableValue(r.globals))
}

// strictMetatable returns a metatable that raises an error when a missing field is read.
func (r *runner) strictMetatable() *lua.Table {
	meta := r.state.NewTable(0, 1)
	meta.SetField("__index", r.state.Func(func(s *lua.State, args []lua.Value) ([]lua.Value, error) {
		a := s.Arguments(args)
		name := a.String(2)
		if a.Err != nil {
			return nil, a.Err
		}
		return nil, s.Errorf("Script attempted to access nonexistent global variable '%s'", name)
	}))
	return meta
}

// freeze makes a table and all tables reachable from it read-only.
func freeze(v lua.Value) {
	t := v.Table()
	if t == nil || t.Frozen() {
		return
	}
	t.Freeze()
	for _, field := range t.All() {
		freeze(field)
	}
	freeze(lua.TableValue(t.Meta()))
}
