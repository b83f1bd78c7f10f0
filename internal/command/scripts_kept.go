package command

import (
	"strings"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/script"
	"github.com/holdfast/holdfast/store"
)

// everyNode are the tips of commands that concern the scripts of all nodes.
func everyNode() []string {
	return []string{"request_policy:all_nodes", "response_policy:all_succeeded"}
}

// keepSpecs are the commands about known scripts.
func (x *scripting) keepSpecs() []*Spec {
	scripts := &Spec{
		Name: "script", Arity: -2, Since: "2.6.0", Complexity: "Depends on subcommand.", Summary: "Keeps scripts.",
	}
	exists := Reads(parseScriptNames, scriptsExist)
	scripts.Sub = []*Spec{
		{
			Name: "debug", Arity: 3, Flags: FlagNoScript, Since: "3.2.0", Complexity: "O(1)",
			Summary: "Is refused: scripts cannot be debugged here.", Syntax: "<YES | SYNC | NO>",
			Do: Locally(func(Conn, [][]byte) resp.Value { return resp.Err(resp.ErrScriptDebug) }),
		},
		{
			Name: "exists", Arity: -3, Flags: FlagNoScript | FlagUnmarked, Since: "2.6.0", Complexity: "O(N) in the number of scripts asked for",
			Tips:    []string{"request_policy:all_shards", "response_policy:agg_logical_and"},
			Summary: "Says which scripts are known.", Syntax: "sha1 [sha1 ...]", Do: exists,
		},
		{
			Name: "flush", Arity: -2, Flags: FlagNoScript, Since: "2.6.0", Complexity: "O(1)", Tips: everyNode(),
			Summary: "Forgets all scripts.", Syntax: "[ASYNC | SYNC]",
			Do: Replicates(parseFlushMode(resp.ErrScriptFlush), func(tx *store.Tx, _ none) resp.Value {
				tx.DropScripts(store.ScriptLoaded, store.ScriptRecent)
				return resp.OK
			}),
		},
		HelpSpec(scripts, "5.0.0"),
		killSpec("2.6.0", "Always answers NOTBUSY: only script-time-limit stops a script."),
		{
			Name: "load", Arity: 3, Flags: FlagNoScript | FlagStale, Since: "2.6.0", Complexity: "O(N) in the length of the script",
			Tips: everyNode(), Summary: "Keeps a script for EVALSHA.", Syntax: "script",
			Do: Replicates(parseSubKey, x.load),
		},
	}
	return []*Spec{scripts}
}

// killSpec is the subcommand KILL of SCRIPT and of FUNCTION. It stops nothing, because all
// nodes would have to stop the script at the same instruction.
func killSpec(since, summary string) *Spec {
	return &Spec{
		Name: "kill", Arity: 2, Flags: FlagNoScript | FlagAllowBusy, Since: since, Complexity: "O(1)",
		Tips: []string{"request_policy:all_shards", "response_policy:one_succeeded"}, Summary: summary,
		Do: Locally(func(Conn, [][]byte) resp.Value { return resp.Err(resp.ErrNotBusy) }),
	}
}

// parseFlushMode reads [ASYNC | SYNC], which makes no difference here.
func parseFlushMode(wrong error) func(args [][]byte) (none, error) {
	return func(args [][]byte) (none, error) {
		if len(args) > 3 || len(args) == 3 && !is(args[2], "async") && !is(args[2], "sync") {
			return none{}, wrong
		}
		return none{}, nil
	}
}

// load keeps a script. If the loaded scripts need too much memory already, it is kept as one that EVAL
// has brought.
func (x *scripting) load(tx *store.Tx, text []byte) resp.Value {
	name := script.SHA1(text)
	tx.Spend(int64(len(text)))
	if _, loaded, _ := knownScript(tx.Scripts(), name); loaded {
		return resp.BulkString(name)
	}
	if tx.Spend(compileWork * int64(len(text))); tx.Left() < 0 {
		return resp.Err(resp.ErrWork)
	}
	if _, err := x.engine.Compile(name, string(text)); err != nil {
		return resp.Err(err)
	}
	if !tx.PutScript(store.ScriptLoaded, name, string(text)) {
		tx.UseScript(name, string(text))
	}
	return resp.BulkString(name)
}

func parseScriptNames(args [][]byte) (names []string, err error) {
	for _, name := range args[2:] {
		names = append(names, strings.ToLower(string(name)))
	}
	return names, nil
}

func scriptsExist(r *store.Reader, names []string) resp.Value {
	list := make([]resp.Value, len(names))
	for i, name := range names {
		_, _, known := knownScript(r.Scripts(), name)
		list[i] = resp.Flag(known)
	}
	return resp.Array(list...)
}
