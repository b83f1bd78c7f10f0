package respserver_test

import (
	"sync/atomic"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/respserver"
)

// P6: a command is rejected, even in a transaction, until the cluster has reached its apply level.
func TestCommandRequiresItsApplyLevel(t *testing.T) {
	added := &command.Spec{
		Name: "added", Arity: 1, Group: "server", Level: 2,
		Do: command.Locally(func(command.Conn, [][]byte) resp.Value { return resp.OK }),
	}
	table, err := command.Join(respserver.ConnectionSpecs(), respserver.TransactionSpecs(), []*command.Spec{added})
	if err != nil {
		t.Fatal(err)
	}

	var level atomic.Int32
	level.Store(1)
	p := start(t, func(c *respserver.Config) {
		c.Table = table
		c.Level = func() int { return int(level.Load()) }
	}).dial(t)

	p.want("ADDED", "!"+string(resp.ErrLevel))
	p.want("MULTI", "OK")
	p.want("ADDED", "!"+string(resp.ErrLevel))
	p.want("EXEC", "!"+string(resp.ErrExecAbort))

	level.Store(2)
	p.want("ADDED", "OK")
}
