package respserver_test

import (
	"testing"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/respserver"
)

// A renamed command is available only under its new name, which is case-insensitive and also works
// in transactions. An empty name disables the command. A new name may be another command's old
// name.
func TestRenamedCommands(t *testing.T) {
	t.Parallel()
	p := start(t, func(c *respserver.Config) {
		c.Renamed = []config.Rename{{From: "get", To: "fetch"}, {From: "echo", To: "get"}, {From: "time", To: ""}}
	}).dial(t)
	p.want("SET a b", "OK")
	p.want("Fetch a", "b")
	p.want("GET a", "a")
	p.want("echo a", "!ERR unknown command 'echo', with args beginning with: 'a' ")
	p.want("TIME", "!ERR unknown command 'TIME', with args beginning with: ")
	p.want("MULTI", "OK")
	p.want("fetch a", "QUEUED")
	p.want("EXEC", "[b]")
}
