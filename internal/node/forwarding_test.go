package node

import (
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/ha/forward"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// If one write in a forwarded pipeline is rejected for lack of memory, the other commands are still
// executed in order.
func TestForwardedWritesAreRejectedIndividually(t *testing.T) {
	t.Parallel()
	m := single(t)
	c := m.dial()
	c.MustDo(t, "SET", "old", "v")
	n := m.node
	f := forward.NewExecutor(forward.ExecutorConfig{
		Removals: n.removals,
		FSM:      n.fsm, Proposer: n.proposer, Log: n.log, Role: n.roles.Role,
		NoMemory: func() error { return resp.ErrOOM }, Paused: n.data.Paused,
	})
	call := func(cmd ...string) command.Call {
		args := byteArgs(cmd)
		spec, err := n.table.Lookup(args)
		if err != nil {
			t.Fatal(err)
		}
		return command.Call{Spec: spec, Args: args}
	}
	b := command.NewBatch()
	b.Requests = []command.Request{
		{Call: call("EXISTS", "old")},
		{Call: call("SET", "new", "v")},
		{Call: call("DEL", "old")},
		{Call: call("EXEC"), Exec: &command.Exec{Queue: []command.Call{call("DEL", "new"), call("SET", "new", "v")}}},
		{Call: call("EXISTS", "old", "new")},
	}
	f.Submit(b)
	<-b.Done()
	oom := "-" + string(resp.ErrOOM) + "\r\n"
	for i, want := range []string{":1\r\n", oom, ":1\r\n", "-" + string(resp.ExecAborted(resp.ErrOOM)) + "\r\n", ":0\r\n"} {
		if r := &b.Requests[i]; string(r.Reply.Append(nil, 2)) != want || (r.Outcome == command.Rejected) != (want[0] == '-') {
			t.Errorf("request %d: outcome %d, %q, want %q", i, r.Outcome, r.Reply.Append(nil, 2), want)
		}
	}
}
