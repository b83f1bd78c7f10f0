package mastership

// Begin asks for a handover to another node.
type Begin struct {
	To      string
	Leaving bool
}

func (e Begin) happen(m *machine) {
	m.refused = m.CanHandOver()
	m.Handover = Handover{Step: Preparing, To: e.To, Leaving: e.Leaving}
}

// CanHandOver is nil if a handover can begin.
func (s *State) CanHandOver() error {
	switch {
	case !s.Master():
		return ErrNotMaster
	case s.Handover.Step != NoHandover:
		return ErrHandingOver
	}
	return nil
}

// Abort gives up the handover. It is refused once the successor may be elected.
type Abort struct{}

func (Abort) happen(m *machine) {
	if step := m.Handover.Step; step != Preparing && step != Pausing {
		m.refused = ErrNoHandover
		return
	}
	m.Handover.Aborted = true
	m.do(CancelHandover)
}

// Result is how a job of a handover has ended.
type Result uint8

// The results.
const (
	OK     Result = iota // as it should; for Settling: this node is the master still
	Failed               // for Settling: another node may be master
	Stuck                // of Settling: raft takes no entries any more
)

// Done says that the job of the present step has ended.
type Done struct {
	Result Result
	Term   uint64 // of Electing: that of the new master
}

func (e Done) happen(m *machine) {
	h, ok := &m.Handover, e.Result == OK
	switch {
	case h.Step == NoHandover:
		m.refused = ErrNoHandover
	case h.Step == Preparing && (!ok || h.Aborted || !m.Master()):
		m.Handover = Handover{} // clients have noticed nothing
	case h.Step == Preparing:
		h.Step = Pausing
	case h.Step == Pausing && ok && !h.Aborted:
		h.Step = Electing
	case h.Step == Electing && ok:
		h.Step, m.Successor, m.SuccessorTerm = Moving, h.To, e.Term
	case h.Step < Settling && !h.Leaving: // it has failed
		h.Step = Settling
	case h.Step == Settling && e.Result == Failed:
		h.Step = Moving
	default: // it is over, or the node stops anyway
		m.endHandover()
		if e.Result == Stuck {
			m.do(StopNode)
		}
	}
}

// endHandover closes the clients that are left, unless this node is still the master. New ones wait
// meanwhile: a client whose reads were passed on to the master must not read this node's older state
// on the same connection.
func (m *machine) endHandover() {
	m.Handover = Handover{}
	if !m.Master() {
		m.do(HoldClients, CloseClients)
	}
	m.do(ShowRole, AcceptClients)
}
