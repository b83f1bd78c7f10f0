package mastership

import (
	"errors"
	"fmt"
	"time"
)

// Action is a side effect of a state change. The caller executes actions in the order in which Next
// returns them. It publishes the new state when it reaches PublishRole, or after the last action if
// the list has no PublishRole.
type Action uint8

// Possible actions.
const (
	// CloseMasterOnly closes the connections that a deposed master cannot serve by forwarding.
	CloseMasterOnly Action = iota
	// CloseGate makes the Proposer reject all requests.
	CloseGate
	// PublishRole makes the new state visible to clients and reroutes their commands.
	PublishRole
	// Establish starts committing the term's establishing entry. A serving master also does this if
	// the Proposer has closed its own gate.
	Establish
	// InformCluster makes the cluster package recheck whether this node is the established leader.
	InformCluster
	// CancelHandover cancels the current handover step's job.
	CancelHandover
	// DrainClients starts disconnecting the clients that still consider this node the master. Until
	// then, their commands are forwarded.
	DrainClients
	// ReleaseClients ends all waits for a master, so that clients try another node.
	ReleaseClients
	// StopNode stops the process because Raft no longer accepts entries.
	StopNode
)

// Errors returned for rejected events. A rejected event leaves the state unchanged.
var (
	ErrNotMaster   = errors.New("this node is not the master")
	ErrHandingOver = errors.New("a leadership handover is already in progress")
	ErrNoHandover  = errors.New("no handover is in progress, or it is too late to abort it")
)

// Event is an input to the state machine.
type Event interface {
	apply(m *machine)
}

// machine holds the state and the resulting actions during one transition.
type machine struct {
	State
	actions []Action
	err     error
}

func (m *machine) do(list ...Action) { m.actions = append(m.actions, list...) }

// Next returns the state that follows s after e, and the actions to execute. It returns an error if
// e is not valid in s.
func Next(s State, e Event) (State, []Action, error) {
	m := machine{State: s}
	if e.apply(&m); m.err != nil {
		return s, nil, m.err
	}
	return m.State, m.actions, nil
}

// Observed is a point-in-time observation of a node and its cluster. Observations are
// level-triggered, so missing one is harmless.
type Observed struct {
	Now         time.Duration
	Window      time.Duration // length of the quorum check window: two election timeouts
	Term        uint64
	Elected     bool   // Raft elected this node in Term
	Transferred bool   // the election was a leadership transfer
	Quorum      bool   // a quorum responded within Window
	Open        uint64 // term for which the Proposer's gate is open; 0 if closed
	// Agreed is set if the cluster package considers this node the established leader of Term.
	Agreed  bool
	Master  string        // master to report to clients; "" if none
	Silence time.Duration // time since State.LastMaster last responded
}

func (o Observed) apply(m *machine) {
	if why := o.stepDownReason(&m.State); why != "" {
		m.stepDown(why)
		o.Open = 0 // stepDown closes the gate
	}
	switch {
	case m.Master():
		m.stayMaster(&o)
	case !o.Elected:
		m.becomeFollower(o.Term)
	case o.Open != o.Term:
		m.establish(o.Term)
	case o.Quorum:
		m.becomeMaster(&o)
	}
	switch {
	case o.Master != "":
		m.LastMaster, m.LastReported, m.MasterlessSince = o.Master, o.Now, 0
	case m.MasterlessSince == 0:
		m.MasterlessSince = o.Now
	}
	m.checkIsolation(&o)
}

// stepDownReason returns why the master must step down, or "" if it need not. The cluster package
// must confirm the master's leadership by AgreeBy and keep confirming it afterward.
func (o *Observed) stepDownReason(s *State) string {
	switch {
	case !s.Master():
	case !o.Quorum:
		return "lost contact with the quorum"
	case !o.Elected || o.Term != s.Term:
		return "a new election started"
	case !o.Agreed && (s.Phase == Serving || o.Now >= s.AgreeBy):
		return "log entries are not being persisted or replicated to a quorum"
	}
	return ""
}

// stepDown gives up mastership. Connections stay open at first, so that the commands that clients
// have already sent are forwarded to the next master instead of failing.
func (m *machine) stepDown(why string) {
	m.Phase, m.Why = Follower, why
	m.do(CloseGate, PublishRole)

	if m.HandingOver() {
		m.Why = "handing over to " + m.Handover.To
		return
	}
	m.do(CloseMasterOnly, DrainClients)
}

// checkIsolation decides whether the node is cut off from the majority. Silence proves nothing if
// the node itself has just started or was suspended, so it must have been listening for a window.
func (m *machine) checkIsolation(o *Observed) {
	// A running node makes at least two observations per window.
	if m.ObservedAt == 0 || o.Now-m.ObservedAt > o.Window*3/4 {
		m.RunningSince = o.Now
	}
	m.ObservedAt = o.Now

	switch {
	case o.Quorum || o.Master != "":
		m.Isolated = false
	case !m.Isolated && o.Now-m.RunningSince >= o.Window:
		m.Isolated = true
		m.do(ReleaseClients)
	}
}

func (m *machine) becomeFollower(term uint64) {
	if m.Phase != Follower {
		m.do(CloseGate) // abandon the establishing entry
	}
	m.Phase, m.Term = Follower, term
}

// establish starts committing the term's establishing entry, unless it is already in flight.
func (m *machine) establish(term uint64) {
	switch {
	case m.Phase == Establishing && m.Term == term:
		return
	case m.Phase == Establishing:
		m.do(CloseGate) // abandon the previous term's entry
	}
	m.Phase, m.Term = Establishing, term
	m.do(Establish)
}

// becomeMaster is called once the establishing entry has been applied and the gate is open.
func (m *machine) becomeMaster(o *Observed) {
	m.Why = m.promotionReason(o)
	m.Phase, m.Term, m.AgreeBy = Promoted, o.Term, o.Now+o.Window
	m.do(PublishRole, InformCluster)
}

func (m *machine) promotionReason(o *Observed) string {
	switch last := m.LastMaster; {
	case last == "":
		return NoPredecessor
	case last == m.Self:
		return "resumed as master"
	case o.Transferred:
		return last + " handed over leadership"
	case o.Silence >= o.Window/2:
		return fmt.Sprintf("%s did not respond for %d ms", last, o.Silence.Milliseconds())
	default:
		return last + " lost leadership"
	}
}

func (m *machine) stayMaster(o *Observed) {
	if o.Agreed {
		m.Phase = Serving
	}
	if o.Open != m.Term {
		m.do(Establish) // the Proposer closed its own gate
	}
}

// Attempted reports that an attempt to commit the establishing entry for Term has finished. The
// gate's state shows whether the attempt succeeded; if not, the next observation triggers a retry.
type Attempted struct{ Term uint64 }

func (e Attempted) apply(m *machine) {
	if m.Phase == Establishing && m.Term == e.Term {
		m.Phase = Elected
	}
}

// HoldAnswers reports that the master of Term, or of an earlier term, is handing over. This node
// must not direct clients to that master, because the master is turning them away.
type HoldAnswers struct {
	Term  uint64
	Until time.Duration
}

func (e HoldAnswers) apply(m *machine) { m.Held = e }
