package primacy

// Redis does not take part in the protocol. The cluster polls it, and brings its epoch record, its
// fence and its Sentinels in line with the state.

// Holder is the side that Redis has recorded as the primary of its epoch.
type Holder uint8

// Holders of an epoch.
const (
	HeldByRedis Holder = iota // also if Redis has no record
	HeldBySelf
	HeldByOther // another Holdfast cluster
)

// Source is the result of polling Redis.
type Source struct {
	Epoch   uint64 // 0 if Redis has no record
	Holder  Holder
	Fenced  bool // the master accepts no writes, because it is fenced or is a Replica
	Paused  bool // the fence still pauses writes instead of rejecting them; see Disconnect
	Replica bool // the master has been made a replica of this cluster
}

// Observed reports a successful poll of Redis.
type Observed struct{ Source Source }

func (e Observed) apply(s *State) ([]Action, error) {
	o := e.Source
	switch {
	case !s.Peer.Kind.IsRedis():
		return nil, nil
	case s.Phase == Primary:
		return s.keepFenced(o), nil
	case o.Holder == HeldByOther:
		s.leave(reasonOther)
		return nil, nil
	case s.Phase == Promoting && s.Forced:
		return []Action{WriteEpoch, FenceRedis, CheckEpoch}, nil
	case s.Phase == Promoting:
		return []Action{WriteEpoch, FenceRedis, CheckEpoch, Drain}, nil
	case s.Phase == Releasing:
		return s.release(o), nil
	}
	return s.keepUnfenced(o), nil
}

// keepFenced returns the actions that keep clients away from Redis after a cutover. The cluster
// yields only to an epoch record on Redis. It does not yield to a missing fence or to Sentinels
// that report Redis as the master, because a restart from the original config files causes both.
func (s *State) keepFenced(o Source) []Action {
	s.Resuming = false
	other := o.Holder == HeldByOther
	unrecorded := other || s.Forced && o.Holder != HeldBySelf // if so, any fence is not this cluster's
	// A forced cutover has not claimed its epoch on Redis, so it loses to a cutover that has.
	overtaken := s.Forced && (o.Fenced || o.Epoch == s.Epoch)
	switch {
	case other && (o.Epoch > s.Epoch || overtaken):
		s.leave(reasonOther)
		return nil
	case o.Epoch > s.Epoch:
		s.leave(reasonRedis)
		return nil
	case unrecorded && s.Forced:
		s.Epoch = max(s.Epoch, o.Epoch+1)
	case unrecorded: // WriteEpoch fails if the other cluster is in service, which raises an alert
	case o.Fenced && s.Confirmed && !o.Paused:
		return []Action{Redirect, DisconnectStragglers}
	case o.Fenced:
		return []Action{FenceRedis, Redirect, Disconnect}
	}
	s.Confirmed = false
	return []Action{WriteEpoch, FenceRedis, CheckEpoch, Redirect, Disconnect}
}

// release returns the next actions of a rollback.
func (s *State) release(o Source) []Action {
	s.Epoch = max(s.Epoch, o.Epoch) // another importer may have abandoned a cutover in the meantime
	switch {
	case s.Unreplicated && !o.Fenced && o.Epoch == s.Epoch: // otherwise Redis has merely restarted
		s.leave(reasonRedis)
		return nil
	case s.Unreplicated:
		return []Action{Reverse, FenceRedis}
	case o.Fenced && o.Epoch < s.Epoch: // Redis has accepted no writes, but may have been restarted
		return []Action{Reverse, Detach, UnfenceRedis, WriteEpoch, Redirect}
	}
	return []Action{UnfenceRedis, WriteEpoch, Redirect}
}

// keepUnfenced returns the actions that undo a failed cutover.
func (s *State) keepUnfenced(o Source) []Action {
	if o.Holder == HeldByRedis {
		s.Epoch = max(s.Epoch, o.Epoch)
	}
	// This cluster records its epoch before it sets a fence, unless Redis cannot hold the record.
	foreign := s.Confirmed || o.Epoch == 0 && s.Peer.Limits&NoEpoch == 0
	switch {
	case o.Fenced && foreign:
		s.leave(reasonOther)
		return nil
	case o.Holder == HeldBySelf:
		s.Epoch, s.Confirmed = max(s.Epoch, o.Epoch+1), false
		return []Action{UnfenceRedis, WriteEpoch}
	case !s.Confirmed:
		return []Action{UnfenceRedis}
	}
	return nil
}

// Silent reports that Redis did not respond to a poll.
type Silent struct{}

func (Silent) apply(s *State) ([]Action, error) {
	switch {
	case !s.Writable() || !s.Peer.Kind.IsRedis():
		return nil, nil
	case s.Forced:
		return []Action{Redirect}, nil
	}
	return []Action{Advertise}, nil // an operator may have put Redis back into service
}
