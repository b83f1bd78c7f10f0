package respserver

import (
	"slices"
	"strconv"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/aclapi"
	"github.com/holdfast/holdfast/internal/frontend/activity"
	"github.com/holdfast/holdfast/internal/frontend/infoapi"
	"github.com/holdfast/holdfast/internal/frontend/nodeapi"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// timeCommand returns cluster time, which has millisecond resolution.
func timeCommand(c *client, _ [][]byte) resp.Value {
	return timeReply(c.srv.cfg.Data.Time())
}

func timeReply(ms int64) resp.Value {
	return resp.Array(resp.BulkInt(ms/1000), resp.BulkInt(ms%1000*1000))
}

// debugCommand implements DEBUG SLEEP, the only supported DEBUG subcommand. Unlike in Redis, it
// does not block other connections.
func debugCommand(c *client, args [][]byte) resp.Value {
	allowed := c.srv.runtimeConfig().DebugCommand
	if allowed != "yes" && (allowed != "local" || !c.sock.IsLocal()) {
		return resp.Err(resp.ErrNoDebug)
	}
	if !command.IsKeyword(args[1], "SLEEP") || len(args) != 3 {
		return resp.Err(resp.SubcommandArity("debug", args[1]))
	}
	seconds, err := strconv.ParseFloat(string(args[2]), 64)
	if err != nil || seconds < 0 || seconds > maxSleep.Seconds() {
		return resp.Err(resp.ErrNotFloat)
	}
	t := time.NewTimer(time.Duration(seconds * float64(time.Second)))
	defer t.Stop()
	woken, unblocked := c.lc.block()
	defer unblocked()
	select {
	case <-t.C:
	case <-woken:
	case <-c.lc.ctx.Done():
	}
	return resp.OK
}

const maxSleep = time.Hour

// ServerSpecs returns the server management commands, except COMMAND, which is in package command.
func ServerSpecs() []*command.Spec {
	clock := command.LocalSpec("time", 1, command.FlagsAnytime|command.FlagFast, "2.6.0", timeCommand).WithDocs("", "Returns the current time according to the cluster's clock.")
	clock.Tips = []string{"nondeterministic_output"}
	clock.Do.InScript = func(r *store.Reader, _ [][]byte) resp.Value { return timeReply(r.Now()) }
	debugSpec := command.LocalSpec("debug", -2, command.FlagsAdmin|command.FlagSystem, "1.0.0", debugCommand).WithDocs("SLEEP seconds", "Blocks the connection for the given time. Intended for testing.")
	debugSpec.Complexity = "Depends on subcommand."
	modules := command.LocalSpec("list", 2, command.FlagAdmin|command.FlagNoScript, "4.0.0",
		func(*client, [][]byte) resp.Value { return resp.Empty }).WithDocs("", "Returns an empty list, because modules are not supported.").Unaudited()
	modules.Tips = []string{"nondeterministic_output_order"}
	list := []*command.Spec{
		command.ContainerSpec("module", "4.0.0", "5.0.0", "A container for module commands.", modules),
		infoapi.InfoSpec(), infoapi.RoleSpec(), clock, debugSpec, monitorSpec(),
		aclapi.Command(command.ACLSetUser(), command.ACLDelUser()),
	}
	return slices.Concat(list, nodeapi.Commands(), activity.Commands(), waitSpecs(), replicationSpecs())
}

// SentinelPortSpecs returns the commands of the Sentinel port, except COMMAND and those in package
// sentinelapi. They match Redis Sentinel 7.2, which has no SELECT, ECHO, RESET, MULTI or CONFIG.
// QUIT is added because many proxies end their health checks with it.
func SentinelPortSpecs() []*command.Spec {
	keep := map[string]bool{"ping": true, "auth": true, "hello": true, "quit": true}
	specs := []*command.Spec{infoapi.InfoSpec(), nodeapi.ShutdownSpec(), aclapi.Command(aclapi.FixedUserSpecs()...), sentinelClientSpec()}
	for _, s := range ConnectionSpecs() {
		if keep[s.Name] {
			s.Newer = s.Name == "quit"
			specs = append(specs, s)
		}
	}
	for _, s := range specs {
		for _, sub := range append(slices.Clip(s.Sub), s) {
			if slices.Contains(trustedOnly[s.Name], sub.Name) {
				sub.Do.Local = requireTrusted(sub.Do.Local)
			}
		}
	}
	return append(specs, SubscribeSpecs()...)
}

// trustedOnly lists the commands that can disrupt other clients or reveal client details or
// password hashes. It is keyed by top-level command.
var trustedOnly = map[string][]string{
	"shutdown": {"shutdown"},
	"client":   {"kill", "list", "pause", "unblock", "unpause"},
	"acl":      {"dryrun", "getuser", "list", "log", "users"},
}

func requireTrusted(do func(command.Conn, [][]byte) resp.Value) func(command.Conn, [][]byte) resp.Value {
	return func(conn command.Conn, args [][]byte) resp.Value {
		if !conn.(*client).Trusted() {
			return resp.Err(resp.ErrUntrusted)
		}
		return do(conn, args)
	}
}

func sentinelClientSpec() *command.Spec {
	s := clientSpec()
	s.Sub = slices.DeleteFunc(s.Sub, func(sub *command.Spec) bool { return sub.Name == "no-touch" })
	return s
}
