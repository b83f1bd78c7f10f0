package dice

import (
	"slices"
	"strings"
)

// passthroughScripts call the command in ARGV and return its reply.
var passthroughScripts = []string{
	"return redis.call(unpack(ARGV))",
	"return redis.pcall(unpack(ARGV))",
	"redis.setresp(3) return redis.pcall(unpack(ARGV))",
	"redis.pcall('append', 's1', 'x') return redis.call(unpack(ARGV))",
}

// inspectingScripts call the command in ARGV and return a description of its reply.
var inspectingScripts = []string{
	"local r = redis.pcall(unpack(ARGV)) return {type(r), type(r) == 'table' and #r or tostring(r)}",
	"redis.setresp(3) local r = redis.pcall(unpack(ARGV)) return {type(r), type(r) == 'table' and #r or tostring(r)}",
	"local ok, r = pcall(redis.call, unpack(ARGV)) return {ok, r}",
	"local ok, r = xpcall(function() return redis.call(unpack(ARGV)) end, function(e) return e.err end) return {ok, r}",
}

// unscriptable lists the commands that are never wrapped in a script: Holdfast scripts cannot call
// them, they are not data commands, or they return a map, whose order in Lua is unspecified.
var unscriptable = strings.Fields("SELECT OBJECT MEMORY XINFO XREAD XREADGROUP")

// scriptableSince72 lists the commands that scripts cannot call in Redis 7.0.
var scriptableSince72 = strings.Fields("BLPOP BRPOP BRPOPLPUSH BLMOVE BZPOPMIN BZPOPMAX")

// script wraps command in a random script, unless the command is unscriptable.
func (d Dice) script(command []string) []string {
	scripts, name := passthroughScripts, strings.ToUpper(command[0])
	if slices.Contains(unscriptable, name) || slices.Contains(scriptableSince72, name) && !d.oracle.Has("7.2") {
		return command
	}
	compared := !slices.Contains(unordered, name) && name != "XPENDING" && !strings.HasSuffix(name, "SCAN") && !strings.HasSuffix(name, "EXPIRETIME")
	// Only inspect replies that match Redis exactly, without the help of Normalize or Equivalent.
	if compared && !hasInvalidArgs(command) {
		scripts = slices.Concat(passthroughScripts, inspectingScripts)
	}
	return append([]string{"EVAL", d.pick(scripts...), "0"}, command...)
}

// unwrapScript returns the command wrapped by Dice.script, or args if it is not wrapped.
func unwrapScript(args []string) []string {
	if len(args) > 3 && (slices.Contains(passthroughScripts, args[1]) || slices.Contains(inspectingScripts, args[1])) {
		return args[3:]
	}
	return args
}
