package mastership

// Begin requests a handover to another node.
type Begin struct {
	To      string
	Leaving bool
}

func (e Begin) apply(m *machine) {
	m.err = m.CanHandOver()
	m.Handover = Handover{Step: Preparing, To: e.To, Leaving: e.Leaving}
}

// CanHandOver returns nil if a handover can start.
func (s *State) CanHandOver() error {
	switch {
	case !s.Master():
		return ErrNotMaster
	case s.Handover.Step != NoHandover:
		return ErrHandingOver
	}
	return nil
}

// Abort cancels the handover. It is rejected once the successor's election may have started.
type Abort struct{}

func (Abort) apply(m *machine) {
	if step := m.Handover.Step; step != Preparing && step != Pausing {
		m.err = ErrNoHandover
		return
	}
	m.Handover.Aborted = true
	m.do(CancelHandover)
}

// Result is the outcome of a handover step.
type Result uint8

// Possible results.
const (
	OK     Result = iota // the step succeeded; in the Settling step, this node is still the master
	Failed               // the step failed; in the Settling step, another node may be the master
	Stuck                // Raft no longer accepts entries; reported only by the Settling step
)

// Done reports that the current handover step has finished.
type Done struct {
	Result Result
	Term   uint64 // the new master's term; set only for the Electing step
}

func (e Done) apply(m *machine) {
	h, ok := &m.Handover, e.Result == OK
	switch {
	case h.Step == NoHandover:
		m.err = ErrNoHandover
	case h.Step == Preparing && (!ok || h.Aborted || !m.Master()):
		m.Handover = Handover{} // clients were not affected
	case h.Step == Preparing:
		h.Step = Pausing
	case h.Step == Pausing && ok && !h.Aborted:
		h.Step = Electing
	case h.Step == Electing && ok:
		h.Step, m.Successor = Moving, Successor{ID: h.To, Term: e.Term}
	case h.Step < Settling && !h.Leaving: // the handover failed
		h.Step = Settling
	case h.Step == Settling && e.Result == Failed:
		h.Step = Moving
	case h.Step == Moving:
		h.Step = Announcing
	default: // the handover is over, or the node is shutting down anyway
		m.endHandover()
		if e.Result == Stuck {
			m.do(StopNode)
		}
	}
}

// endHandover releases the held commands and, unless this node is still the master, starts draining
// the remaining connections.
func (m *machine) endHandover() {
	m.Handover = Handover{}
	m.do(PublishRole)
	if !m.Master() {
		m.do(DrainClients)
	}
}
