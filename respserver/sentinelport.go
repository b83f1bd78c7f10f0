package respserver

import (
	"slices"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// SentinelPortSpecs returns the commands of the Sentinel port, except COMMAND and those in package
// sentinelapi. They match Redis Sentinel 7.2, which has no SELECT, ECHO, RESET, MULTI or CONFIG.
// QUIT is added because many proxies end their health checks with it.
func SentinelPortSpecs() []*command.Spec {
	keep := map[string]bool{"ping": true, "auth": true, "hello": true, "quit": true}
	specs := []*command.Spec{infoSpec(), shutdownSpec(), aclSpec(fixedUserSpecs()...), sentinelClientSpec()}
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

func requireTrusted(do handler) handler {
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
