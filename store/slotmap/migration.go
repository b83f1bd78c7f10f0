package slotmap

// A migration consists of these events:
//
//	source    target
//	Offer
//	          Open, Stage...   the keys, followed by the writes to them
//	Release                    the commit point, with which Abort and Cancel compete
//	          Stage..., Adopt  the remaining writes
//	Merge                      turns the source's keys into garbage
//
// The source's master drives all steps after the offer; see Sender. After any failure, it or its
// successor starts again with Open.

// Offer starts a migration. ID must be one greater than State.Offers.
type Offer struct {
	ID     uint64
	Target string
	Slots  Set
}

func (e Offer) apply(s *State, env Env) error {
	switch err := s.checkActive(); {
	case err != nil:
		return err
	case s.Peer(e.Target) == nil:
		return ErrNotLinked
	case s.Migrating(), e.ID != s.Offers+1, e.Slots.IsZero(), !e.Slots.Minus(s.Held()).IsZero():
		return ErrConflict
	}
	s.Out, s.Offers, s.Aborts.Reason = Outgoing{ID: e.ID, Target: e.Target, Slots: e.Slots, Since: env.Now}, e.ID, ""
	return nil
}

// Abort ends an outgoing migration, unless its slots have been released.
type Abort struct {
	ID     uint64
	Reason string
}

func (e Abort) apply(s *State, _ Env) error {
	if s.Out.ID == e.ID {
		s.abort(e.Reason)
	}
	return nil
}

func (s *State) abort(reason string) {
	if s.Out.ID != 0 && !s.Out.Released {
		s.Out, s.Aborts.Reason = Outgoing{}, reason
	}
}

// Cancel is like Abort for whichever migration is in progress. It also increments Aborts.Cancels.
type Cancel struct{}

func (Cancel) apply(s *State, _ Env) error {
	s.abort("canceled by an operator")
	s.Aborts.Cancels++
	return nil
}

// Open starts a new stream on the target. The keys of any previous stream become garbage.
type Open struct {
	Source, Generation string
	ID                 uint64
	Table              Table
}

func (e Open) apply(s *State, env Env) error {
	in := Incoming{Source: e.Source, ID: e.ID, Table: e.Table, Stream: env.Op}
	switch err := s.checkActive(); {
	case err != nil:
		return err
	case !e.Table.valid():
		return ErrMalformed
	case s.Peer(e.Source) == nil:
		return ErrNotLinked
	case e.Generation != s.Generation:
		return ErrNeedsRepair
	case s.Table.newerThan(e.Table).Overlaps(in.Slots()): // the slots have already been adopted
		return ErrSuperseded
	case s.Out.ID != 0, s.In.Stream != 0 && (s.In.Source != e.Source || s.In.ID > e.ID):
		return ErrConflict
	case s.Held().Overlaps(in.Slots()): // one of the shards has reverted to an earlier state
		return ErrNeedsRepair
	}
	s.dropIncoming()
	s.In = in
	return nil
}

func (s *State) dropIncoming() {
	if s.In.Steps > 0 {
		s.discard(s.In.Slots())
	}
	s.In = Incoming{}
}

// discard turns the keys in the given slots into garbage.
func (s *State) discard(slots Set) { s.Garbage, s.Cursor = s.Garbage.Union(slots), 0 }

// Swept returns the state after the scan for garbage has advanced to cursor, which is 0 at the end.
func (s *State) Swept(cursor uint64) *State {
	next := *s
	if next.Cursor = cursor; cursor == 0 {
		next.Garbage = Set{}
	}
	return &next
}

// Stage admits the next step of a stream. The same log entry applies the step's writes.
type Stage struct{ Stream, Step uint64 }

func (e Stage) apply(s *State, _ Env) error {
	switch err := s.checkActive(); {
	case err != nil:
		return err
	case s.In.Stream == 0, e.Stream != s.In.Stream, e.Step != s.In.Steps:
		return ErrSuperseded
	case s.Garbage.Overlaps(s.In.Slots()):
		return ErrSweeping
	}
	s.In.Steps++
	return nil
}

// Release makes the source stop serving the slots of a migration.
type Release struct{ ID uint64 }

func (e Release) apply(s *State, env Env) error {
	if s.Out.ID == 0 || s.Out.ID != e.ID {
		return ErrSuperseded
	}
	if !s.Out.Released {
		s.Out.Released, s.Out.Since = true, env.Now
	}
	return s.checkActive()
}

// Adopt is the last step of a stream. It makes the target serve the slots.
type Adopt Stage

func (e Adopt) apply(s *State, env Env) error {
	if err := Stage(e).apply(s, env); err != nil {
		return err
	}
	slots := s.In.Slots()
	s.Table = s.Table.Merge(s.In.Table.only(slots)).assign(slots, s.ID, 1)
	s.In, s.Adopted = Incoming{}, env.Op
	return nil
}

// Merge records what a peer has reported, however long ago. It never grants slots.
type Merge struct {
	From  Peer
	Table Table
	Ended uint64 // the peer's outgoing migrations up to this ID have ended
}

// MergeOf returns the event for a peer that has reported state s.
func MergeOf(from Peer, s *State) Merge {
	e := Merge{From: from, Table: s.Table, Ended: s.Offers}
	if s.Out.ID != 0 {
		e.Ended--
	}
	return e
}

func (e Merge) apply(s *State, _ Env) error {
	switch p := s.Peer(e.From.ID); {
	case s.Suspended || s.Repairing:
		return ErrNeedsRepair
	case p == nil || p.Cluster != e.From.Cluster:
		return ErrNotLinked
	case !e.Table.valid():
		return ErrMalformed
	}
	newer := e.Table.newerThan(s.Table)
	switch moved := newer.Intersect(s.Held()); {
	// This log does not explain the change, so a repair has replaced the shard or declared it lost.
	case newer.Overlaps(e.Table.Of(s.ID)), !moved.IsZero() && !moved.Equal(s.Released()):
		s.Suspended = true
		return nil
	case !moved.IsZero():
		s.discard(moved)
		s.Out = Outgoing{}
	}
	if s.In.Source == e.From.ID && s.In.ID <= e.Ended {
		s.dropIncoming()
	}
	s.Table = s.Table.Merge(e.Table)
	s.setPeers(append([]Peer{e.From}, s.Peers...))
	return nil
}

// Backlog describes the keys and writes that the source's master has applied but not sent.
type Backlog uint8

// Sizes of a backlog.
const (
	Drained  Backlog = iota // everything has been sent
	CaughtUp                // the rest can be sent while clients wait
	Behind
)

// Sender is one attempt by the source's master to complete the outgoing migration. The caller
// commits each event that Next returns and passes it to Committed. If the outcome of an event is
// unknown, the Sender must be discarded.
type Sender struct {
	open Open
	next Stage
	// released is set once this attempt has committed the release. Finding it in the state is not
	// enough: on a deposed master, it may come from a successor that has not applied it yet, and
	// that could still serve a stale read.
	released bool
}

// NewSender returns a Sender for the outgoing migration of s.
func NewSender(s *State) Sender {
	return Sender{open: Open{Source: s.ID, Generation: s.Generation, ID: s.Out.ID, Table: s.Table.only(s.Out.Slots)}}
}

// Next returns the next event, given the backlog since the last call of Committed. A Release must
// be committed by this node as the source's master, and any other event by the target.
func (x Sender) Next(backlog Backlog) Event {
	switch {
	case x.next.Stream == 0:
		return x.open
	case !x.released && backlog != Behind:
		return Release{x.open.ID}
	case backlog != Drained:
		return x.next
	}
	return Adopt(x.next)
}

// Committed returns the Sender after an event has been applied. For Open, result must be the
// target's new state. After Adopt, the attempt is complete.
func (x Sender) Committed(e Event, result *State) Sender {
	switch e.(type) {
	case Open:
		x.next.Stream = result.In.Stream
	case Release:
		x.released = true
	default:
		x.next.Step++
	}
	return x
}
