// Package mastership decides whether a node is the Redis master and what to do when that changes.
// It is a pure state machine without clocks, sockets or goroutines: the caller feeds it events and
// executes the actions it returns.
//
//	Follower ─ elected ─► Establishing ─ entry applied ─► Promoted ─ cluster agrees ─► Serving
//	    ▲                  │      ▲                          │                           │
//	    │                failed  retry                       │                           │
//	    │                  ▼      │                          │                           │
//	    │                  Elected                           │                           │
//	    └─────────────────────── leadership, quorum or the log is lost ──────────────────┘
//
// A handover is tracked separately (see Step), because it starts before the master changes and
// finishes afterward.
package mastership

import "time"

// Phase indicates how far a node has progressed toward becoming the master in a term.
type Phase uint8

// Phases, in order.
const (
	Follower     Phase = iota // not the Raft leader
	Elected                   // leader, with no establishing entry in flight
	Establishing              // leader, with the term's establishing entry in flight
	Promoted                  // the establishing entry is applied, and clients are served
	// Serving is like Promoted, but the cluster package has also confirmed the leadership.
	Serving
)

// Step is the current stage of a planned handover on the old master. During the handover, that
// node's Phase changes from Serving to Follower.
type Step uint8

// Handover steps. Every step except NoHandover runs a job that reports back with a Done event.
const (
	NoHandover Step = iota
	Preparing       // wait until the successor has caught up and responds; clients are not affected
	Pausing         // hold client commands and wait for the log to drain
	Electing        // transfer leadership and wait until the successor is the master
	Settling        // the handover failed: determine the current master
	Moving          // another node is the master: forward commands while eager clients disconnect
	Announcing      // hold client commands while clients learn of the new master
)

// Handover is the old master's view of a planned failover.
type Handover struct {
	Step    Step
	To      string // the successor
	Aborted bool   // FAILOVER ABORT was called in time
	// Leaving is set during shutdown: the node does not resume as master if the handover fails.
	Leaving bool
}

// Successor is the node that took over in a handover, and the term in which it became the master.
type Successor struct {
	ID   string
	Term uint64
}

// State is a node's mastership state. Times use the same clock as Observed.Now.
type State struct {
	Self     string
	Phase    Phase
	Term     uint64        // term that Phase refers to
	AgreeBy  time.Duration // deadline for the cluster package to confirm this node as master
	Why      string        // human-readable reason for the last promotion or step-down
	Handover Handover

	Successor Successor   // target of this node's last handover
	Held      HoldAnswers // handover in progress on another node

	LastMaster      string        // most recent master that this node reported to clients
	LastReported    time.Duration // last time at which LastMaster was still current
	MasterlessSince time.Duration // when the master became unknown; 0 while one is known

	Isolated     bool          // the node can reach neither a quorum nor a master
	ObservedAt   time.Duration // time of the last observation
	RunningSince time.Duration // when the process started or last resumed from a suspension
}

// Master reports whether the node serves clients as the master.
func (s *State) Master() bool { return s.Phase >= Promoted }

// ServingTerm returns the term in which the node is the master, or 0 if it is not the master.
func (s *State) ServingTerm() uint64 {
	if s.Master() {
		return s.Term
	}
	return 0
}

// HandingOver reports whether a handover from this node is affecting clients. Their commands are
// held, except in the Moving step.
func (s *State) HandingOver() bool { return s.Handover.Step >= Pausing }

// ForwardTarget returns the node to forward commands to. leader is the master that is reported to
// clients, or "" if there is none, and term is the current term. A successor starts accepting
// forwarded commands before it is reported to clients, and possibly before this node has noticed
// that it is no longer the leader.
func (s *State) ForwardTarget(leader string, term uint64) string {
	if (leader == "" || leader == s.Self) && s.Successor.Term >= term {
		return s.Successor.ID
	}
	return leader
}

// NoPredecessor is the reason for a promotion if the node knows of no earlier master, as in a
// cluster's first election.
const NoPredecessor = "no previous master is known"
