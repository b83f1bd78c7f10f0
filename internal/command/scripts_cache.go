package command

import (
	"strings"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/script"
	"github.com/holdfast/holdfast/store"
)

func allNodesTips() []string {
	return []string{"request_policy:all_nodes", "response_policy:all_succeeded"}
}

func (x *scripting) cacheSpecs() []*Spec {
	scripts := &Spec{
		Name: "script", Arity: -2, Since: "2.6.0", Complexity: "Depends on subcommand.", Summary: "Manages the script cache.",
	}
	exists := Reads(parseScriptNames, scriptsExist)
	scripts.Sub = []*Spec{
		{
			Name: "debug", Arity: 3, Flags: FlagNoScript, Since: "3.2.0", Complexity: "O(1)",
			Summary: "Always returns an error, because script debugging is not supported.", Syntax: "<YES | SYNC | NO>",
			Do: Locally(func(Conn, [][]byte) resp.Value { return resp.Err(resp.ErrScriptDebug) }),
		},
		{
			Name: "exists", Arity: -3, Flags: FlagNoScript | FlagNotReadOnly, Since: "2.6.0", Complexity: "O(N) in the number of scripts specified",
			Tips:    allShards("agg_logical_and"),
			Summary: "Checks which of the specified scripts are in the script cache.", Syntax: "sha1 [sha1 ...]", Do: exists,
		},
		{
			Name: "flush", Arity: -2, Flags: FlagNoScript, Since: "2.6.0", Complexity: "O(1)", Tips: allNodesTips(),
			Summary: "Empties the script cache.", Syntax: "[ASYNC | SYNC]", Audit: Audit{Always: true},
			Do: Replicates(parseFlushMode(2, resp.ErrScriptFlush), func(tx *store.Tx, _ none) resp.Value {
				tx.DropScripts(store.ScriptLoaded, store.ScriptRecent)
				return resp.OK
			}),
		},
		HelpSpec(scripts, "5.0.0"),
		killSpec("2.6.0", "Always replies NOTBUSY, because a running script stops early only when it exceeds work-limit."),
		{
			Name: "load", Arity: 3, Flags: FlagNoScript | FlagStale, Since: "2.6.0", Complexity: "O(N) in the length of the script",
			Tips: allNodesTips(), Summary: "Adds a script to the script cache and returns its SHA-1.", Syntax: "script",
			Do: Replicates(parseSubKey, x.load),
		},
	}
	return []*Spec{scripts}
}

// killSpec returns the KILL subcommand of SCRIPT or FUNCTION. It never kills anything, because all
// nodes would have to stop the script at the same instruction.
func killSpec(since, summary string) *Spec {
	return &Spec{
		Name: "kill", Arity: 2, Flags: FlagNoScript | FlagAllowBusy, Since: since, Complexity: "O(1)",
		Tips: allShards("one_succeeded"), Summary: summary,
		Do: Locally(func(Conn, [][]byte) resp.Value { return resp.Err(resp.ErrNotBusy) }),
	}
}

// parseFlushMode returns a parser that accepts an optional ASYNC or SYNC in args[at]. The two modes
// behave the same, because a flush only swaps pointers.
func parseFlushMode(at int, errSyntax error) func(args [][]byte) (none, error) {
	return func(args [][]byte) (none, error) {
		if len(args) > at+1 || len(args) > at && !is(args[at], "async") && !is(args[at], "sync") {
			return none{}, errSyntax
		}
		return none{}, nil
	}
}

// load implements SCRIPT LOAD. If the loaded scripts have reached their memory limit, the new
// script goes into the evictable EVAL cache instead.
func (x *scripting) load(tx *store.Tx, text []byte) resp.Value {
	name := script.SHA1(text)
	tx.Spend(int64(len(text)))
	if _, loaded, _ := lookupScript(tx.Scripts(), name); loaded {
		return resp.BulkString(name)
	}
	if err := spendCompile(&tx.Meter, len(text)); err != nil {
		return resp.Err(err)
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
	return resp.ArrayOf(names, func(name string) resp.Value {
		_, _, known := lookupScript(r.Scripts(), name)
		return resp.Flag(known)
	})
}
