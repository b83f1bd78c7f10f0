package node

import (
	"context"
	"net"
	"time"

	"github.com/holdfast/holdfast/internal/ha/forward"
	"github.com/holdfast/holdfast/respserver"
)

// forwardKind identifies the peer connections on which nodes forward commands. A new wire format
// needs a new kind, so that older nodes reject the connection.
const forwardKind = "forward1"

// masterWait returns how long a command waits for a master. The wait should outlast a failover
// (P8), but must end before the data port abandons the command and reports it as in doubt.
func masterWait(electionTimeout time.Duration) time.Duration {
	const elections, shortest, longest = 8, 2 * time.Second, respserver.DefaultCommandTimeout * 2 / 3
	return min(max(elections*electionTimeout, shortest), longest)
}

// openRelay builds the relay, which forwards commands from this node's data port to the master, and
// the server for commands that other nodes forward to this one.
func (r *replica) openRelay(later *Node) (*forward.Relay, error) {
	executor := forward.NewExecutor(forward.ExecutorConfig{
		FSM: r.fsm, Proposer: r.proposer, Removals: r.removals, Timeouts: &r.requests.Timeouts, Log: r.log,
		Confirm: r.raft.Confirm, Role: r.roles.Role, ServingTerm: r.roles.ServingTerm,
		NoMemory: r.memory.Refusal, Denied: later.deniedInScript,
		Paused: func(writes bool) bool { return later.data.Paused(writes) },
	})
	relay := forward.NewRelay(forward.RelayConfig{
		Self:        r.settings.Config().NodeID,
		Submit:      r.proposer.Submit,
		Execute:     executor.Submit,
		Expire:      r.proposer.Expire,
		Confirm:     r.raft.Confirm,
		Acked:       r.replication.CountAcked,
		Versions:    executor.Versions,
		Applied:     r.fsm.WaitApplied,
		Level:       r.fsm.Level,
		Master:      later.masterID,
		Isolated:    r.roles.Isolated,
		Dial:        func(ctx context.Context, id string) (net.Conn, error) { return r.raft.Dial(ctx, id, forwardKind) },
		DialTimeout: r.masterTimeout(),
		MasterWait:  masterWait(r.settings.Config().ElectionTimeout),
		Timeouts:    &r.requests.Timeouts,
	})
	server := forward.NewServer(forward.Config{
		Master:       executor,
		Table:        r.table,
		Databases:    func() int { return r.settings.Config().Databases },
		RepliedIndex: r.fsm.RepliedIndex,
		Acked:        r.replication.CountAcked,
		Conceal:      r.raft.Conceal,
		HoldAnswers:  r.roles.HoldAnswers,
		HandOver:     func(to string) error { return later.handovers.Request(to, r.commitTimeout()) },
		Execute:      later.serveRequest,
		Disconnected: later.endWaitsOf,
		Log:          r.log,
		Timeouts:     &r.requests.Timeouts,
	})
	return relay, r.raft.Handle(forwardKind, server.Serve)
}
