package mastership

import (
	"errors"
	"fmt"
	"time"
)

// Action is something that must be done because the state has changed. Actions are carried
// out in the order in which Next returns them. The new state is shown to clients where
// ShowRole stands, or else when all is done.
type Action uint8

// The actions.
const (
	// CloseClients closes the connections of the data port.
	CloseClients Action = iota
	// ShutGate makes the Proposer refuse all requests.
	ShutGate
	// ShowRole shows the new state: to clients, and by the route that their commands take.
	ShowRole
	// Establish begins to commit the establishing entry of the term. A node that is master
	// does so when the Proposer has shut its gate by itself.
	Establish
	// InformCluster has package cluster look whether this node is the established leader.
	InformCluster
	// CancelHandover ends the waiting in the present job of the handover.
	CancelHandover
	// HoldClients keeps new connections waiting until AcceptClients.
	HoldClients
	// AcceptClients stops sending clients away, and closes the connections that wait.
	AcceptClients
	// StopNode ends the process: raft takes no entries any more.
	StopNode
)

// Why an event is refused. The state does not change then.
var (
	ErrNotMaster   = errors.New("this node is not the master")
	ErrHandingOver = errors.New("the leadership is being handed over already")
	ErrNoHandover  = errors.New("there is no handover that can be aborted")
)

// Event is something that has happened.
type Event interface {
	happen(m *machine)
}

// machine is a state under change.
type machine struct {
	State
	actions []Action
	refused error
}

func (m *machine) do(list ...Action) { m.actions = append(m.actions, list...) }

// Next is the state after an event, and what must be done. The error says why the event is
// refused.
func Next(s State, e Event) (State, []Action, error) {
	m := machine{State: s}
	if e.happen(&m); m.refused != nil {
		return s, nil, m.refused
	}
	return m.State, m.actions, nil
}

// soughtFor is how long a proxy may lead clients to a node after it has ceased to be
// master. HAProxy looks every 2 s by default and believes the third answer, and one of
// them may have to time out.
const soughtFor = 15 * time.Second

// Observed is what a node sees of itself and its cluster at one instant. A lost observation
// does no harm: the next one says the same.
type Observed struct {
	Now         time.Duration
	Window      time.Duration // two election timeouts
	Term        uint64
	Elected     bool          // raft has elected this node in Term
	Transferred bool          // because the master before it has handed over
	Quorum      bool          // a majority has answered within Window
	Open        uint64        // the term for which the Proposer's gate is open, 0 if it is shut
	Agreed      bool          // package cluster takes this node for the established leader of Term
	Ready       bool          // the state has caught up since the start
	Master      string        // who may be named as master, "" if nobody
	Silence     time.Duration // for how long State.LastMaster has not answered
}

func (o Observed) happen(m *machine) {
	if m.Master() || m.HandingOver() || m.Returned {
		m.SoughtUntil = o.Now + soughtFor
	}
	m.Returned = m.Returned && !o.Ready
	if why := o.against(&m.State); why != "" {
		m.stepDown(why)
		o.Open = 0 // shut by that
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
		m.LastMaster, m.LastNamed, m.MasterlessSince = o.Master, o.Now, 0
	case m.MasterlessSince == 0:
		m.MasterlessSince = o.Now
	}
}

// against is what speaks against staying master, "" if nothing does or the node is not
// master. Package cluster has a moment to agree; once it has agreed it must go on agreeing.
func (o *Observed) against(s *State) string {
	switch {
	case !s.Master():
	case !o.Quorum:
		return "contact with the majority is lost"
	case !o.Elected || o.Term != s.Term:
		return "an election has begun"
	case !o.Agreed && (s.Phase == Serving || o.Now >= s.AgreeBy):
		return "entries are not stored, or reach no majority"
	}
	return ""
}

// stepDown ends the mastership. Connections end before the role changes: a client that the
// master has served is never served by a replica on the same connection. In a handover
// clients stay, and their commands are passed on.
func (m *machine) stepDown(why string) {
	m.Phase, m.Why = Follower, why
	if m.HandingOver() {
		m.Why = "it hands over to " + m.Handover.To
		m.do(ShutGate, ShowRole)
		return
	}
	m.do(CloseClients, ShutGate, ShowRole, CloseClients) // again for those that came in between
}

func (m *machine) becomeFollower(term uint64) {
	if m.Phase != Follower {
		m.do(ShutGate) // the establishing entry is given up
	}
	m.Phase, m.Term = Follower, term
}

// establish begins to commit the establishing entry of a term, unless that is under way.
func (m *machine) establish(term uint64) {
	switch {
	case m.Phase == Establishing && m.Term == term:
		return
	case m.Phase == Establishing:
		m.do(ShutGate) // the entry of the term before is given up
	}
	m.Phase, m.Term = Establishing, term
	m.do(Establish)
}

// becomeMaster is called when the establishing entry is applied and the gate is open.
func (m *machine) becomeMaster(o *Observed) {
	m.Why = m.whyMaster(o)
	m.Phase, m.Term, m.AgreeBy = Promoted, o.Term, o.Now+o.Window
	m.do(ShowRole, InformCluster)
}

func (m *machine) whyMaster(o *Observed) string {
	switch last := m.LastMaster; {
	case last == "":
		return "no other master is known"
	case last == m.Self:
		return "it was the master before"
	case o.Transferred:
		return last + " has handed over"
	case o.Silence >= o.Window/2:
		return fmt.Sprintf("%s has not answered for %d ms", last, o.Silence.Milliseconds())
	default:
		return last + " has lost the leadership"
	}
}

func (m *machine) stayMaster(o *Observed) {
	if o.Agreed {
		m.Phase = Serving
	}
	if o.Open != m.Term {
		m.do(Establish) // the Proposer has shut its gate by itself
	}
}

// Attempted says that an attempt to commit the establishing entry of a term has ended. The gate
// shows whether it succeeded. If not, the next observation leads to another attempt.
type Attempted struct{ Term uint64 }

func (e Attempted) happen(m *machine) {
	if m.Phase == Establishing && m.Term == e.Term {
		m.Phase = Elected
	}
}

// HoldAnswers says that the master of a term hands over, or of an earlier one. Clients that
// it sends away must not be sent back to it.
type HoldAnswers struct {
	Term  uint64
	Until time.Duration
}

func (e HoldAnswers) happen(m *machine) { m.Held = e }
