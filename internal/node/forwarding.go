package node

import (
	"context"
	"net"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/ha/forward"
)

// forwardKind names the connections on which nodes forward units. Another wire format needs
// another kind: a node refuses a kind that it does not know.
const forwardKind = "forward1"

// openRelay builds the relay from this node's data port to the master, and the server for the
// relays of the other nodes.
func (n *Node) openRelay(table *command.Table) error {
	here := &forwarded{
		log: n.log, raft: n.raft, fsm: n.fsm, proposer: n.proposer, role: n.roles.Role, serving: n.roles.servingTerm,
		noMemory: n.memory.Refusal, denied: n.deniedInScript, monitor: n.monitor,
	}
	n.relay = forward.NewRelay(forward.RelayConfig{
		Self:        n.settings.Config().NodeID,
		Submit:      n.proposer.Submit,
		Expire:      n.proposer.Expire,
		Confirm:     n.raft.Confirm,
		Acked:       n.replication.CountAcked,
		Versions:    here.Versions,
		Applied:     n.fsm.WaitApplied,
		Master:      n.roles.master,
		HandingOver: n.roles.handingOver,
		Dial:        func(ctx context.Context, id string) (net.Conn, error) { return n.raft.Dial(ctx, id, forwardKind) },
		DialBound:   n.masterBound(),
		Timeouts:    &n.monitor.Timeouts,
	})
	server := forward.NewServer(forward.Config{
		Master:       here,
		Table:        table,
		Databases:    func() int { return n.settings.Config().Databases },
		Answered:     n.fsm.Answered,
		Acked:        n.replication.CountAcked,
		Conceal:      n.raft.Conceal,
		HoldAnswers:  n.roles.holdAnswers,
		HandOver:     func(to string) error { return n.handovers.request(to, n.bound()) },
		Order:        n.order,
		Disconnected: n.endWaitsOf,
		Log:          n.log,
		Timeouts:     &n.monitor.Timeouts,
	})
	return n.raft.Handle(forwardKind, server.Serve)
}

// loseSilent closes the connections to nodes that no longer answer pings.
func (n *Node) loseSilent(v *cluster.View) {
	for i := range v.Peers {
		if !v.Peers[i].Contact {
			n.relay.Disconnect(v.Peers[i].ID)
		}
	}
}

// pollPause is the time between two looks at a state that another goroutine changes.
const pollPause = 2 * time.Millisecond
