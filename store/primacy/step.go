package primacy

import "errors"

// Event is an operator's command, a report about the peer, or the outcome of earlier actions.
type Event interface {
	apply(s *State) ([]Action, error)
}

// Step returns the state after an event, and the actions to execute once that state is committed.
// If the event is rejected, Step returns the state unchanged and one of this package's errors.
//
// The caller executes the actions in order and sends Completed if all of them succeed. Actions are
// idempotent and are returned again after each poll of the peer, so none is lost in a crash.
func Step(s State, e Event) (State, []Action, error) {
	next := s
	actions, err := e.apply(&next)
	if err != nil {
		return s, nil, err
	}
	if next.Phase != Fenced {
		next.Reason = ""
	}
	next.Resuming = next.Resuming && next.Phase == Primary
	return next, actions, nil
}

// Action is an operation on the peer. Only Drain applies to a Holdfast peer, which fences itself
// when it learns of a higher epoch.
type Action uint8

// Actions.
const (
	// Drain waits until all of the peer's writes have been applied here.
	Drain Action = iota + 1
	// WriteEpoch records the epoch and its holder on Redis. It fails if Redis has recorded a higher
	// epoch, or the same epoch with another holder.
	WriteEpoch
	// FenceRedis makes all Redis servers stop accepting writes. During a cutover, the master pauses
	// writes instead of rejecting them.
	FenceRedis
	// CheckEpoch fails unless Redis still has the record that WriteEpoch wrote. Another importer
	// can replace the record until the fence is set.
	CheckEpoch
	// UnfenceRedis lifts the fence of the Redis servers that were fenced when they were polled.
	UnfenceRedis
	// Reverse makes Redis a replica of this cluster, and waits until it has caught up.
	Reverse
	// Detach makes Redis a master again.
	Detach
	// Redirect points the Sentinels at the primary's master.
	Redirect
	// Advertise points the Sentinels at this cluster's current master, but only if they already
	// name one of its nodes.
	Advertise
	// Disconnect closes the connections of Redis's clients. From then on, the fence rejects writes.
	Disconnect
	// DisconnectStragglers closes the connections of applications that have returned to the fenced
	// master, because some libraries look for a new master only when their connection closes.
	DisconnectStragglers
)

// Errors returned by Step.
var (
	ErrPhase        = errors.New("the operation is not valid in the cluster's current phase")
	ErrPaired       = errors.New("this cluster already has a peer, and supports only one at a time")
	ErrPeerPaired   = errors.New("the source already has a peer, and supports only one at a time")
	ErrPeerReadOnly = errors.New("the source does not accept writes, so its data may be stale")
	ErrPeerActive   = errors.New("the peer is running and serving clients")
	ErrPeerDenied   = errors.New("the peer is running but rejects this cluster's requests, so it cannot be fenced")
	ErrUnconfirmed  = errors.New("the previous change of primary has not been confirmed by the peer yet")
	ErrUnreplicated = errors.New("this cluster may hold writes that the source lacks")
	ErrLoss         = errors.New("acknowledged writes may be lost")
	ErrNoRollback   = errors.New("the source cannot replicate from Holdfast")
	ErrStale        = errors.New("the primacy state changed while the operation was in progress")
)

// Reasons for the Fenced phase.
const (
	reasonStopped    = "replication was stopped"
	reasonPromoted   = "its standby was promoted"
	reasonOperator   = "an operator fenced it"
	reasonPeerLeft   = "the primary dissolved the pair or was restored from a backup"
	reasonConflict   = "both clusters of the pair claimed the same role"
	reasonSuperseded = "a former peer was promoted and accepts writes"
	reasonOther      = "another cluster took over from the same Redis source"
	reasonRedis      = "Redis was put back into service without a rollback"
	reasonRolledBack = "the import was rolled back to Redis"
	reasonRestored   = "it was restored from a backup of a cluster that had a peer"
)

// ReasonCreated is the Reason of a cluster that was created as a standby and has never had a peer.
const ReasonCreated = "it was created as a standby and has no data yet"

// Created reports that a new cluster is meant to become a standby. It starts fenced, because
// applications may already know its addresses.
type Created struct{}

func (Created) apply(s *State) ([]Action, error) {
	s.leave(ReasonCreated)
	return nil, nil
}

// Restarted reports that the cluster has a master again after an outage, during which the peer may
// have taken over.
type Restarted struct{}

func (Restarted) apply(s *State) ([]Action, error) {
	s.Resuming = s.Phase == Primary
	return nil, nil
}

// TimedOut reports that the peer has not responded in time after Restarted. The cluster resumes
// regardless, because losing a standby must not take the primary down.
type TimedOut struct{}

func (TimedOut) apply(s *State) ([]Action, error) {
	s.Resuming = false
	return nil, nil
}

// Completed reports that all actions succeeded. Epoch and Phase are those of the state that
// requested the actions.
type Completed struct {
	Epoch uint64
	Phase Phase
	Mark  string // the current position in this cluster's history; see State.Mark
}

func (e Completed) apply(s *State) ([]Action, error) {
	if e.Epoch != s.Epoch || e.Phase != s.Phase {
		return nil, ErrStale
	}
	switch {
	case s.Phase == Promoting:
		s.takeOver()
		s.Mark = e.Mark
	case s.Phase == Releasing && s.Unreplicated:
		s.Unreplicated = false
	case s.Phase == Releasing:
		s.leave(reasonRolledBack)
	case s.Phase == Fenced:
		s.leave(s.Reason)
	default:
		s.Confirmed, s.Forced = true, false
	}
	return nil, nil
}

// Synced reports that the initial copy is complete.
type Synced struct{}

func (Synced) apply(s *State) ([]Action, error) {
	if s.Phase == Syncing && s.Confirmed {
		s.Phase = Following
	}
	return nil, nil
}

// Abandon gives up a promotion that failed or was interrupted. The epoch is returned to the peer,
// which is safe because this cluster never accepted a write in it.
type Abandon struct{}

func (Abandon) apply(s *State) ([]Action, error) {
	if s.Phase == Promoting {
		s.advance(Following, false)
	}
	return nil, nil
}

// Moved reports new addresses of the peer.
type Moved struct{ Peer Peer }

func (e Moved) apply(s *State) ([]Action, error) {
	if s.Peer.is(e.Peer) {
		s.Peer = e.Peer
	}
	return nil, nil
}

// Restored reports that the state comes from a backup, so the primary may have changed since. The
// cluster forgets its peer, because it may be a test copy that must never disturb the real pair.
type Restored struct{}

func (Restored) apply(s *State) ([]Action, error) {
	s.leave(reasonRestored)
	s.Unreplicated = true
	return nil, nil
}

// is reports whether two Peers describe the same side, possibly at different addresses. Redis has
// no identity, so all Redis peers are considered the same.
func (p Peer) is(other Peer) bool {
	return p.Kind.IsRedis() && other.Kind.IsRedis() || p.Kind == Holdfast && other.Kind == Holdfast && p.ID == other.ID
}

// advance starts the next epoch.
func (s *State) advance(phase Phase, holdsEpoch bool) {
	s.Epoch++
	s.Phase, s.HoldsEpoch, s.Confirmed, s.Forced, s.Mark = phase, holdsEpoch, false, false, ""
}

// takeOver starts accepting writes in the current epoch.
func (s *State) takeOver() { s.Phase, s.Unreplicated = Primary, true }

// halt fences the cluster and gives up the epoch, but keeps the peer.
func (s *State) halt(reason string) {
	s.Phase, s.HoldsEpoch, s.Forced, s.Reason = Fenced, false, false, reason
}

// leave fences the cluster and forgets its peer.
func (s *State) leave(reason string) {
	*s = State{Version: s.Version, Since: s.Since, Phase: Fenced, Epoch: s.Epoch, Unreplicated: s.Unreplicated, Reason: reason}
}
