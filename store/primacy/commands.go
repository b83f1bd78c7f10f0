package primacy

// This file holds the events that correspond to operator commands. The caller polls the peer first,
// and reports what it found in the event.

// Follow starts replicating from a peer. It implements IMPORT START and STANDBY START.
type Follow struct {
	Peer     Peer
	Epoch    uint64 // the epoch that the peer has recorded
	Writable bool   // the peer accepts writes
	Paired   bool   // the peer has recorded this cluster as its peer
	Taken    bool   // the peer has recorded another cluster as its peer or primary
	// Discard is set if this cluster's data may be dropped, because it is empty or the operator
	// agrees.
	Discard bool
}

func (e Follow) apply(s *State) ([]Action, error) {
	paired := s.Peer.Kind != None
	switch {
	case s.Phase == Primary, paired && !s.Peer.is(e.Peer):
		return nil, ErrPaired
	case s.Phase == Promoting, s.Phase == Releasing:
		return nil, ErrPhase
	case s.Peer.Kind.IsRedis() && !s.Confirmed:
		return nil, ErrUnconfirmed
	case e.Taken:
		return nil, ErrPeerPaired
	case !e.Writable:
		return nil, ErrPeerReadOnly
	}
	if !e.Discard && !s.containedIn(e) {
		return nil, ErrUnreplicated
	}
	s.Epoch = max(s.Epoch, e.Epoch)
	s.advance(Syncing, false)
	s.Peer, s.Unreplicated = e.Peer, false
	s.Confirmed = e.Peer.Kind.IsRedis() // nothing on Redis changes until the cutover
	return nil, nil
}

// containedIn reports whether the peer is known to have all of this cluster's writes.
func (s *State) containedIn(e Follow) bool {
	if s.Phase != Fenced || s.Unreplicated {
		return false
	}
	return e.Peer.Kind.IsRedis() || e.Paired && s.Peer.Kind == Holdfast
}

// Reach is the outcome of polling the peer.
type Reach uint8

// Outcomes of a poll.
const (
	Unreachable Reach = iota // no master responded
	Denied                   // the peer responded with an authentication or permission error
	Reached
)

// Promote makes this cluster the primary. It implements IMPORT CUTOVER and STANDBY PROMOTE.
type Promote struct {
	Reach Reach
	// Paired is set if the peer will accept this cluster's claim, and Active if the peer accepts
	// writes or has another peer. Both require Reached.
	Paired, Active bool
	Halted         bool // replication has halted, so the peer cannot be drained
	AcceptLoss     bool
}

func (e Promote) apply(s *State) ([]Action, error) {
	fenceable := s.Phase == Following && e.Paired
	switch {
	case s.Peer.Kind == None, s.HoldsEpoch:
		return nil, ErrPhase
	case e.Reach == Denied:
		return nil, ErrPeerDenied
	case !fenceable && e.Active:
		return nil, ErrPeerActive
	case fenceable && !s.Confirmed && s.Peer.Kind == Holdfast: // a lost Redis replica never confirms
		return nil, ErrUnconfirmed
	}
	forced := !fenceable || e.Halted
	if forced && !e.AcceptLoss {
		return nil, ErrLoss
	}
	s.advance(Promoting, true)
	s.Forced = forced
	if !fenceable {
		s.takeOver()
	}
	return nil, nil
}

// Rollback makes Redis the primary again. It implements IMPORT ROLLBACK. The caller sends it twice:
// first to make Redis a replica while this cluster keeps serving, and then with CaughtUp.
type Rollback struct {
	Peer     Peer // used only if the cluster has no peer; Redis must then already be its replica
	Source   Source
	CaughtUp bool
}

func (e Rollback) apply(s *State) ([]Action, error) {
	if s.Phase == Standalone && e.Source.Replica {
		s.Epoch = max(s.Epoch, e.Source.Epoch)
		s.advance(Primary, true)
		s.Peer, s.Confirmed, s.Unreplicated = e.Peer, true, true
	}
	switch {
	case s.Phase != Primary || !s.Peer.Kind.IsRedis():
		return nil, ErrPhase
	case s.Peer.Limits&NoRollback != 0:
		return nil, ErrNoRollback
	case s.Forced || !e.Source.Fenced || e.Source.Holder == HeldByOther:
		return nil, ErrUnconfirmed
	case !e.CaughtUp:
		return []Action{Reverse}, nil
	}
	s.advance(Releasing, false)
	return nil, nil
}

// Stop stops replicating. It implements IMPORT ABORT and STANDBY STOP.
type Stop struct{}

func (Stop) apply(s *State) ([]Action, error) {
	if s.Phase != Syncing && s.Phase != Following {
		return nil, ErrPhase
	}
	s.Phase, s.Reason = Fenced, reasonStopped
	if s.Peer.Kind.IsRedis() && s.Confirmed { // otherwise the peer is kept until Redis is unfenced
		s.leave(reasonStopped)
	}
	return nil, nil
}

// Dissolve forgets the peer, and never changes whether this cluster accepts writes. It implements
// IMPORT FINISH and STANDBY DISSOLVE.
type Dissolve struct{}

func (Dissolve) apply(s *State) ([]Action, error) {
	if s.Peer.Kind == None || s.Replicating() {
		return nil, ErrPhase
	}
	writable, holdsEpoch, reason := s.Phase == Primary, s.HoldsEpoch, s.Reason
	if s.Phase == Releasing {
		reason = reasonRolledBack
	}
	s.leave(reason)
	s.HoldsEpoch = holdsEpoch
	if writable {
		s.Phase = Standalone
	}
	return nil, nil
}

// Fence stops accepting writes without giving up the epoch. It implements STANDBY FENCE.
type Fence struct{}

func (Fence) apply(s *State) ([]Action, error) {
	if !s.IsPrimary() || s.Peer.Kind.IsRedis() {
		return nil, ErrPhase
	}
	s.Phase, s.HoldsEpoch, s.Unreplicated, s.Reason = Fenced, true, true, reasonOperator
	return nil, nil
}

// Unfence undoes Fence, or releases a fenced cluster that has no peer. It implements STANDBY
// UNFENCE.
type Unfence struct {
	Active     bool // a former peer has just reported that it accepts writes
	AcceptLoss bool
}

func (e Unfence) apply(s *State) ([]Action, error) {
	paired := s.Peer.Kind != None
	switch {
	case s.Phase != Fenced:
		return nil, ErrPhase
	case paired && !s.HoldsEpoch:
		return nil, ErrPaired
	case paired:
		s.Phase = Primary
		return nil, nil
	case e.Active:
		return nil, ErrPeerActive
	case !s.HoldsEpoch && !e.AcceptLoss:
		return nil, ErrLoss
	}
	s.Phase, s.HoldsEpoch = Standalone, true
	return nil, nil
}
