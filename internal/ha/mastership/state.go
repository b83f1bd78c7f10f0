// Package mastership decides whether a node is the Redis master, and what has to be done
// when that changes. It is a pure state machine: it knows no clock, socket or goroutine.
// Package node reports events to it and carries out the actions it returns.
//
//	Follower ─ elected ─► Establishing ─ entry applied ─► Promoted ─ cluster agrees ─► Serving
//	    ▲                  │      ▲                          │                           │
//	    │                failed  retry                       │                           │
//	    │                  ▼      │                          │                           │
//	    │                  Elected                           │                           │
//	    └───────────── leadership, contact with the majority or the log is lost ─────────┘
//
// A handover has steps of its own, see Step: it begins before the master changes and ends
// after that.
package mastership

import "time"

// Phase is how far a node has come in being master of a term.
type Phase uint8

// The phases, in the order in which a node passes them.
const (
	Follower     Phase = iota // raft has not elected this node
	Elected                   // raft has; no establishing entry is on its way
	Establishing              // the establishing entry of the term is on its way
	Promoted                  // the entry is applied, and clients are served
	Serving                   // and package cluster agrees that this node is the established leader
)

// Step is how far a planned handover of the mastership has come. The old master goes
// through it; meanwhile its Phase changes from Serving to Follower.
type Step uint8

// The steps of a handover. Each but NoHandover is a job; Done reports how it ended.
const (
	NoHandover Step = iota
	Preparing       // wait until the successor is up to date and answers; clients notice nothing
	Pausing         // keep clients' commands, and wait until the log is at rest
	Electing        // have the successor elected, and wait until it is master
	Settling        // the handover has failed: find out who is master
	Moving          // another node is master: pass commands on to it, and send clients there
)

// Handover is a planned change of the master, as the old master sees it.
type Handover struct {
	Step    Step
	To      string // the node that takes over
	Aborted bool   // FAILOVER ABORT was called in time
	Leaving bool   // this node stops afterwards: it does not go on as master if the handover fails
}

// State is all that a node knows and wants about who is master. Instants are of the same
// clock as Observed.Now.
type State struct {
	Self     string
	Phase    Phase
	Term     uint64        // the term of Phase
	AgreeBy  time.Duration // until then package cluster must have seen that this node is master
	Why      string        // the reason why this node became master or ceased to be, for people
	Handover Handover

	Successor     string      // the node this one has handed over to
	SuccessorTerm uint64      // in which that is master
	Held          HoldAnswers // another node hands over: see there

	LastMaster      string        // the last master that could be named
	LastNamed       time.Duration // when it could be named last
	MasterlessSince time.Duration // 0 while a master is known

	// Returned: this node has started again and has not caught up. It may have been the
	// master before, so that clients look for the master here.
	Returned    bool
	SoughtUntil time.Duration // clients may look for the master here until then
}

// Start is the state of a node that starts. returned says whether it was a member of its
// cluster before.
func Start(self string, returned bool) State { return State{Self: self, Returned: returned} }

// Master reports whether clients are served as by the master.
func (s *State) Master() bool { return s.Phase >= Promoted }

// ServingTerm is the term in which this node serves as master, 0 if it does not.
func (s *State) ServingTerm() uint64 {
	if s.Master() {
		return s.Term
	}
	return 0
}

// HandingOver reports whether clients notice a handover from this node. Their commands wait
// until the step is Moving, and then go to the new master.
func (s *State) HandingOver() bool { return s.Handover.Step >= Pausing }

// Sought reports whether clients may look for the master here although it is elsewhere.
func (s *State) Sought(now time.Duration) bool {
	return !s.Master() && (s.Returned || now < s.SoughtUntil)
}

// MasterNow is the node to which commands are passed on. leader is the node that may be
// named as master, "" if there is none, and term the present term. A successor takes
// commands before it may be named.
func (s *State) MasterNow(leader string, term uint64) string {
	if leader == "" && s.SuccessorTerm >= term {
		return s.Successor
	}
	return leader
}
