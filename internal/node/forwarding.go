package node

import (
	"context"
	"net"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/ha/forward"
)

// forwardKind identifies the peer connections on which nodes forward commands. A new wire format
// needs a new kind, so that older nodes reject the connection.
const forwardKind = "forward1"

// openRelay builds the relay, which forwards commands from this node's data port to the master, and
// the server for commands that other nodes forward to this one.
func (n *Node) openRelay(table *command.Table) error {
	executor := forward.NewExecutor(forward.ExecutorConfig{
		FSM: n.fsm, Proposer: n.proposer, Timeouts: &n.scripts.Timeouts, Log: n.log,
		Confirm: n.raft.Confirm, Role: n.roles.Role, ServingTerm: n.roles.ServingTerm,
		NoMemory: n.memory.Refusal, Denied: n.deniedInScript,
	})
	n.relay = forward.NewRelay(forward.RelayConfig{
		Self:        n.settings.Config().NodeID,
		Submit:      n.proposer.Submit,
		Expire:      n.proposer.Expire,
		Confirm:     n.raft.Confirm,
		Acked:       n.replication.CountAcked,
		Versions:    executor.Versions,
		Applied:     n.fsm.WaitApplied,
		Master:      n.masterID,
		HandingOver: n.roles.HandingOver,
		Dial:        func(ctx context.Context, id string) (net.Conn, error) { return n.raft.Dial(ctx, id, forwardKind) },
		DialTimeout: n.masterTimeout(),
		Timeouts:    &n.scripts.Timeouts,
	})
	server := forward.NewServer(forward.Config{
		Master:       executor,
		Table:        table,
		Databases:    func() int { return n.settings.Config().Databases },
		RepliedIndex: n.fsm.RepliedIndex,
		Acked:        n.replication.CountAcked,
		Conceal:      n.raft.Conceal,
		HoldAnswers:  n.roles.HoldAnswers,
		HandOver:     func(to string) error { return n.handovers.Request(to, n.commitTimeout()) },
		Execute:      n.serveRequest,
		Disconnected: n.endWaitsOf,
		Log:          n.log,
		Timeouts:     &n.scripts.Timeouts,
	})
	return n.raft.Handle(forwardKind, server.Serve)
}
