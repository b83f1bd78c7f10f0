package primacy

// Claim is the part of its state that a cluster reports to its peer. The two clusters exchange
// claims about once per second. Claims may be lost, delayed or repeated.
type Claim struct {
	Epoch      uint64 `json:"epoch"`
	Peer       string `json:"peer"`        // cluster ID of the sender's peer; "" if it has none
	HoldsEpoch bool   `json:"holds-epoch"` // the epoch belongs to the sender
	Writable   bool   `json:"writable"`    // see State.IsPrimary
	Paused     bool   `json:"paused"`      // the sender is a fenced primary that may resume at will
	Forced     bool   `json:"forced"`      // see State.Forced
	Joining    bool   `json:"joining"`     // the sender asks to become the receiver's standby
}

// inForce reports whether the sender accepts writes, or can start to without asking its peer.
func (c Claim) inForce() bool { return c.Writable || c.Paused }

// redisPeer is the value of Claim.Peer if the sender's peer is not a Holdfast cluster.
const redisPeer = "redis"

// Claim returns the claim that describes the state.
func (s *State) Claim() Claim {
	c := Claim{
		Epoch: s.Epoch, Peer: s.Peer.ID, HoldsEpoch: s.HoldsEpoch, Writable: s.IsPrimary(), Forced: s.Forced,
		Paused: s.Phase == Fenced && s.HoldsEpoch, Joining: s.Phase == Syncing && !s.Confirmed,
	}
	if s.Peer.Kind.IsRedis() {
		c.Peer = redisPeer
	}
	return c
}

// Heard reports a claim from another cluster, which arrived as a request or as a response.
type Heard struct {
	Claim Claim
	From  Peer   // the sender
	Self  string // this cluster's ID
	// Response is set if the claim answers this cluster's request, and is therefore recent.
	Response bool
}

func (e Heard) apply(s *State) ([]Action, error) {
	ours, theirs := s.Peer.is(e.From), e.Claim.Peer == e.Self
	if ours && e.Response {
		s.Resuming = false
	}
	switch {
	case ours && theirs:
		return s.heardPeer(e.Claim), nil
	case ours:
		s.heardFormerPeer(e.Claim)
	case theirs:
		s.heardStranger(e.Claim, e.From)
	}
	return nil, nil
}

// heardPeer handles a claim within the pair.
func (s *State) heardPeer(c Claim) []Action {
	if c.Epoch < s.Epoch {
		return nil
	}
	if c.Epoch > s.Epoch {
		s.adopt(c)
	}
	if c.HoldsEpoch == s.HoldsEpoch { // the clusters started to follow each other at the same time
		s.halt(reasonConflict)
		return nil
	}
	s.Confirmed = true
	if c.Writable && !c.Forced { // the peer drained this cluster before it took over
		s.Unreplicated = false
	}
	switch {
	case s.Phase != Promoting:
	case s.Forced:
		s.takeOver()
	default:
		return []Action{Drain}
	}
	return nil
}

// adopt moves to the higher epoch of the peer's claim.
func (s *State) adopt(c Claim) {
	replicating := s.Replicating()
	s.Epoch, s.HoldsEpoch, s.Forced, s.Mark = c.Epoch, !c.HoldsEpoch, false, ""
	switch {
	case s.HoldsEpoch && !s.IsPrimary() && !s.Unreplicated: // it has given up its data to follow the peer
		s.halt(reasonConflict)
	case s.Reason == reasonOperator: // only an operator lifts this fence
	case s.HoldsEpoch: // the peer has abandoned a promotion, or has become the standby again
		s.takeOver()
	case s.Phase == Promoting:
		s.Phase = Following
	case !replicating:
		s.Phase, s.Reason = Fenced, reasonPromoted
	}
}

// heardFormerPeer handles a claim from a peer that no longer considers itself paired with this
// cluster.
func (s *State) heardFormerPeer(c Claim) {
	switch {
	case c.Epoch < s.Epoch:
	case s.Replicating():
		s.halt(reasonPeerLeft)
		s.Epoch = c.Epoch
	case !s.HoldsEpoch: // the peer's earlier claims must not make this cluster the primary again
		s.Epoch = c.Epoch
	case c.inForce() && c.Epoch > s.Epoch:
		s.supersede(c)
	}
}

// heardStranger handles a claim from a cluster that considers itself paired with this one, but is
// not its peer.
func (s *State) heardStranger(c Claim, from Peer) {
	switch {
	case c.Joining && s.Phase == Standalone && c.Epoch > s.Epoch:
		s.Peer = from
		s.heardPeer(c)
	case c.inForce() && c.Epoch >= s.Epoch:
		s.supersede(c)
	}
}

// supersede yields to a cluster outside the pair that accepts writes in a later epoch.
func (s *State) supersede(c Claim) {
	if s.HoldsEpoch || s.IsPrimary() {
		s.leave(reasonSuperseded)
		s.Epoch, s.Unreplicated = c.Epoch, true
	}
}
