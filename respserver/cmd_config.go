package respserver

import (
	"context"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

func configSpec() *command.Spec {
	get := withDocs(serverSpec("get", -3, flagsAdmin, "2.0.0", configGet), "parameter [parameter ...]", "Returns the configuration parameters that match the given patterns.")
	get.Complexity = "O(N) when N is the number of configuration parameters provided"
	set := withDocs(serverSpec("set", -4, flagsAdmin, "2.0.0", configSet), "parameter value [parameter value ...]", "Sets configuration parameters at runtime.")
	set.Complexity, set.Tips = get.Complexity, []string{"request_policy:all_nodes", "response_policy:all_succeeded"}
	set.Secret = func(args [][]byte, i int) bool { return i%2 == 1 && config.IsSecret(string(args[i-1])) }
	reset := withDocs(serverSpec("resetstat", 2, flagsAdmin, "2.0.0", configResetStat), "", "Resets the statistics reported by INFO.")
	rewrite := withDocs(serverSpec("rewrite", 2, flagsAdmin|command.FlagDurable, "2.8.0", configRewrite), "", "Saves changed parameters to the configuration file.")
	container := &command.Spec{
		Name: "config", Arity: -2, Group: "server", Since: "2.0.0", Complexity: dependsOnSubcommand,
		Summary: "A container for server configuration commands.", Sub: []*command.Spec{get, set, reset, rewrite},
	}
	container.Sub = append(container.Sub, command.HelpSpec(container, "5.0.0"))
	return container
}

func configGet(conn command.Conn, args [][]byte) resp.Value {
	// Limit the number and size of the patterns, because each is matched against every directive. A
	// request that names all directives (about 10 KiB) still fits.
	const maxPatterns, maxPatternBytes = 1024, 16 << 10
	size := 0
	for _, pattern := range args[2:] {
		size += len(pattern)
	}
	if len(args[2:]) > maxPatterns || size > maxPatternBytes {
		return resp.Err(resp.ErrConfigPatterns)
	}
	s := conn.(*client).srv
	seen := make(map[string]bool)
	var pairs []resp.Value
	for _, pattern := range args[2:] {
		for _, p := range s.cfg.Settings.Get(string(pattern)) {
			name := strings.ToLower(p.Name)
			if seen[name] {
				continue
			}
			seen[name] = true
			if strings.EqualFold(name, string(pattern)) {
				name = string(pattern) // Redis echoes the name as the client spelled it
			}
			pairs = append(pairs, resp.BulkString(name), resp.BulkString(p.Value))
		}
	}
	return resp.Map(pairs...)
}

// configSet implements CONFIG SET. It changes either all of the named parameters or none.
func configSet(conn command.Conn, args [][]byte) resp.Value {
	c := conn.(*client)
	if len(args)%2 != 0 {
		return resp.Err(resp.ErrSyntax)
	}
	pairs := make([]Pair, 0, len(args)/2-1)
	for i := 2; i < len(args); i += 2 {
		pairs = append(pairs, Pair{Name: strings.ToLower(string(args[i])), Value: string(args[i+1])})
	}
	return c.runChange(func(ctx context.Context) error { return c.srv.cfg.Settings.Set(ctx, pairs) })
}

// runChange calls change on behalf of the client's user. The call may contact the master and is
// canceled if the client disconnects.
func (c *client) runChange(change func(ctx context.Context) error) resp.Value {
	c.lc.waitStart.Store(c.srv.waitTick.Load())
	defer c.lc.waitStart.Store(0)
	ctx, stop := c.lc.untilDisconnect()
	defer stop()
	by := Caller{User: c.User(), Command: c.current.call.entry.name}
	return c.Outcome(ctx, change(context.WithValue(ctx, callerKey{}, by)))
}

func configResetStat(conn command.Conn, _ [][]byte) resp.Value {
	s := conn.(*client).srv
	s.stats.reset()
	s.outputs.ResetSent()
	s.stats.errors.reset()
	for i := range s.stats.shards {
		s.stats.shards[i].reset()
	}
	for _, e := range s.table.sorted {
		e.reset()
	}
	return resp.OK
}

func configRewrite(conn command.Conn, _ [][]byte) resp.Value {
	if err := conn.(*client).srv.cfg.Settings.Rewrite(); err != nil {
		return resp.Err(err)
	}
	return resp.OK
}
