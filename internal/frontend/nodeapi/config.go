package nodeapi

import (
	"context"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/glob"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Settings backs the CONFIG command. Errors are sent to the client with the prefix "ERR ", unless
// they are of type resp.Error.
type Settings interface {
	// Match returns the settings that match any of the case-insensitive glob patterns. It subtracts
	// the cost of matching from work.
	Match(patterns []string, work *glob.Work) []config.Setting
	// Set changes the given settings atomically. If ctx is canceled before Set completes, the
	// outcome is unknown.
	Set(ctx context.Context, pairs []config.Setting) error
	// Rewrite saves the changes made by Set to the configuration file.
	Rewrite() error
}

func configSpec() *command.Spec {
	get := command.LocalSpec("get", -3, command.FlagsAdmin, "2.0.0", configGet).WithDocs("parameter [parameter ...]", "Returns the configuration parameters that match the given patterns.")
	get.Complexity = "O(N) when N is the number of configuration parameters provided"
	set := command.LocalSpec("set", -4, command.FlagsAdmin, "2.0.0", configSet).WithDocs("parameter value [parameter value ...]", "Sets configuration parameters at runtime.")
	set.Complexity, set.Tips = get.Complexity, []string{"request_policy:all_nodes", "response_policy:all_succeeded"}
	set.Secret = func(args [][]byte, i int) bool { return i%2 == 1 && config.IsSecret(string(args[i-1])) }
	set.Audit.Describe = describeSet
	reset := command.LocalSpec("resetstat", 2, command.FlagsAdmin, "2.0.0", configResetStat).WithDocs("", "Resets the statistics reported by INFO.")
	rewrite := command.LocalSpec("rewrite", 2, command.FlagsAdmin|command.FlagDurable, "2.8.0", configRewrite).WithDocs("", "Saves changed parameters to the configuration file.")
	return command.ContainerSpec("config", "2.0.0", "5.0.0", "A container for server configuration commands.", get.Unaudited(), set, reset, rewrite)
}

// describeSet lists the directives of CONFIG SET as the object, and their values as the detail.
func describeSet(r *command.Result) command.Description {
	var names, values []string
	for i := 2; i+1 < len(r.Args); i += 2 {
		name, value := strings.ToLower(string(r.Args[i])), r.Args[i+1]
		if !config.IsKnown(name) || slices.Contains(names, name) {
			break // CONFIG SET rejects such a call
		}
		names = append(names, name)

		switch {
		case !r.Accepted():
		case len(value) > 0 && config.IsSecret(name): // the removal of a password must be visible
			values = append(values, name+"="+command.Redacted)
		default:
			values = append(values, name+"="+command.Shown(value))
		}
	}
	return command.Description{Object: strings.Join(names, " "), Detail: strings.Join(values, " ")}
}

// configGetWork limits the pattern matching of CONFIG GET to about a second.
const configGetWork = 300_000_000

func configGet(c Conn, args [][]byte) resp.Value {
	work, patterns := glob.Work(configGetWork), make([]string, len(args)-2)
	for i := range patterns {
		patterns[i] = string(args[i+2])
	}
	var pairs []resp.Value
	for _, p := range c.Node().Settings.Match(patterns, &work) {
		pairs = append(pairs, resp.BulkString(p.Name), resp.BulkString(p.Value))
	}
	if work <= 0 {
		return resp.Err(resp.ErrPattern)
	}
	return resp.Map(pairs...)
}

// configSet implements CONFIG SET. It changes either all of the named parameters or none.
func configSet(c Conn, args [][]byte) resp.Value {
	if len(args)%2 != 0 {
		return resp.Err(resp.ErrSyntax)
	}
	pairs := make([]config.Setting, 0, len(args)/2-1)
	for i := 2; i < len(args); i += 2 {
		pairs = append(pairs, config.Setting{Name: strings.ToLower(string(args[i])), Value: string(args[i+1])})
	}
	return c.RunChange(func(ctx context.Context) error { return c.Node().Settings.Set(ctx, pairs) })
}

func configResetStat(c Conn, _ [][]byte) resp.Value {
	c.Node().ResetStats()
	return resp.OK
}

func configRewrite(c Conn, _ [][]byte) resp.Value {
	return resp.ErrOr(c.Node().Settings.Rewrite(), resp.OK)
}
