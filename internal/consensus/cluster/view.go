package cluster

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

// View is the cluster as this node sees it at one instant. It and its slices are
// never changed.
type View struct {
	Self string
	Term uint64
	// TermAge is for how long this node has been in Term.
	TermAge time.Duration
	// RaftLeader says that raft has elected this node in Term.
	RaftLeader bool
	// IsLeader says in addition that the state machine has applied the establishing entry of Term,
	// that there is no higher term, that a majority is in contact, and that no append hangs. Other
	// nodes may have elected a new leader meanwhile: only Confirm excludes that.
	IsLeader bool
	// Transferred says that this node leads Term because the leader before has handed over to it.
	Transferred bool
	Process     uint64 // drawn by this process at its start, never 0
	// Leader is the node that may be named as master now, because it was confirmed within two
	// election timeouts; "" if there is none.
	Leader     string
	LeaderTerm uint64 // in which Leader is master

	Voters  []string // in order
	Members []Member // of the latest configuration, voters and others, in order; none before raft runs
	Peers   []PeerView
	Quorum  bool   // a majority, this node included, has had contact within two election timeouts
	Blocked bool   // this node leads, and its log reaches no majority although small messages do
	Ready   bool   // the state machine has caught up since the start; once true it stays true
	State   string // for people: forming, Follower, Candidate, Leader, Shutdown
	Waiting string // what formation, or a node without a vote yet, waits for; for people
	Cluster string // the cluster's id, "" while there is none

	DiskLow   bool // too little of this node's disk is free
	DiskShort bool // this node's disk or too many others are low: as master it refuses writes that add data
	DiskFull  bool // they are so low that as master it refuses all writes of clients
	Crowded   bool // too many others are short of memory: as master it refuses writes that add data

	leaderUntil, quorumUntil time.Duration // clock.Boot
}

// LeaderUntil is until when, by clock.Boot, Leader may be named, if nothing new is heard.
func (v *View) LeaderUntil() time.Duration { return v.leaderUntil }

// PeerView is another node.
type PeerView struct {
	ID      string
	Addr    string        // of its raft port
	DiskLow bool          // it has reported that its disk is low; a master does not
	Voter   bool          // in the latest configuration
	Contact bool          // it has answered a ping of the last two election timeouts
	Linked  bool          // the probe connection to it is up
	Age     time.Duration // since the last ping it has answered, or since this node's start
	Process uint64        // that of its View, of the process seen last; 0 if none was
	Info    []byte        // its Source.Info; not to be changed
	Term    uint64
	Applied uint64 // index its state machine had reached
	Script  bool   // it was running a script
	Acked   uint64 // index up to which it has acknowledged this node's log, 0 unless this node leads
}

// Peer is the other node with the given id, nil if there is none.
func (v *View) Peer(id string) *PeerView {
	for i := range v.Peers {
		if v.Peers[i].ID == id {
			return &v.Peers[i]
		}
	}
	return nil
}

// views makes views of what the parts of the node know. publish is for the goroutine of the watch;
// the other methods are safe for concurrent use.
type views struct {
	host     *host
	roster   *roster
	leader   *leadership
	form     *formation
	confirm  *confirmer
	delivery *delivery
	space    *datadir.Space
	naming   *naming

	latest      atomic.Pointer[View]
	changed     chan struct{} // holds a hint that latest differs in more than ages and indexes
	ready       atomic.Bool
	elections   atomic.Uint64 // this node has won
	transferred atomic.Uint64 // the last term in which this node was a candidate because a leader has handed over to it
	started     time.Duration // clock.Boot

	owned struct { // by the goroutine that calls publish
		termSince time.Duration // clock.Boot
		lastTerm  uint64
		wasLeader bool
		target    uint64 // index to reach before the node is ready; 0 until it is known
	}
}

func newViews(f *formation, c *confirmer, d *delivery, naming *naming) *views {
	v := &views{
		host: f.host, roster: f.roster, leader: f.net.leader, form: f, confirm: c, delivery: d, naming: naming,
		changed: make(chan struct{}, 1), started: f.host.cfg.Clock.Boot(),
	}
	v.owned.termSince = v.started
	v.latest.Store(&View{Self: f.host.cfg.NodeID})
	return v
}

// now is the present view, without what has become too old since it was made.
func (s *views) now() View {
	v := *s.latest.Load()
	now := s.host.cfg.Clock.Boot()
	if now >= v.leaderUntil {
		v.Leader = ""
	}
	if now >= v.quorumUntil {
		v.Quorum = false
	}
	if v.IsLeader {
		term, ok := s.leader.leading()
		v.IsLeader = ok && term == v.Term && v.Quorum
	}
	return v
}

// settled reports whether everything is as usual. Then an answer to a ping that says the same as
// the one before it can wait for the next turn of the watch.
func (s *views) settled() bool {
	v := s.now()
	return v.Ready && v.Quorum && v.Leader != "" && !s.unsettled() && !slices.ContainsFunc(v.Peers, func(p PeerView) bool { return !p.Contact })
}

// unsettled reports whether a term has begun a moment ago whose leader is not known yet. Until it
// is known clients ask in vain.
func (s *views) unsettled() bool {
	v := s.latest.Load()
	return len(s.roster.others()) > 0 && v.TermAge < 4*s.host.window() && v.LeaderTerm < v.Term
}

// publish makes a new view. If this node has ceased to lead, it ends the rounds that would confirm
// it.
func (s *views) publish() {
	old := s.latest.Load()
	v := s.observe(s.host.cfg.Clock.Boot())
	s.latest.Store(v)
	if old.IsLeader && !v.IsLeader {
		s.confirm.abandon()
	}
	if differs(old, v) {
		wake.Notify(s.changed)
	}
}

// observe asks all parts of the node.
func (s *views) observe(now time.Duration) *View {
	v := &View{
		Self:        s.host.cfg.NodeID,
		State:       "forming",
		Cluster:     s.form.net.store.ClusterID(),
		Process:     process{instance: s.form.net.instance}.number(),
		Waiting:     *s.form.waiting.Load(),
		quorumUntil: s.quorumUntil(),
	}
	v.Quorum, v.Blocked = now < v.quorumUntil, s.delivery.blocked.Load()
	if r := s.leader.raftNode(); r != nil {
		latest := s.roster.quorum.Load().latest()
		v.Voters, v.Members = latest.ids, latest.members
		v.Term = r.CurrentTerm()
		v.State = r.State().String()
		v.RaftLeader = r.State() == raft.Leader && s.leader.highest.Load() <= v.Term
		v.Transferred = v.RaftLeader && s.transferred.Load() == v.Term
	}
	s.recordTerm(v, now)
	v.Peers = s.peers(v, now)
	lack := s.shortage(now)
	v.DiskLow, v.DiskShort, v.DiskFull = s.space.Level() >= datadir.SpaceLow, lack >= datadir.SpaceLow, lack >= datadir.SpaceFull
	v.Crowded = s.blocked(now, func(r *report) bool { return r.short })
	v.TermAge = now - s.owned.termSince
	if term, ok := s.leader.leading(); ok && term == v.Term {
		v.IsLeader = v.Quorum
	}
	v.Leader, v.LeaderTerm, v.leaderUntil = s.named(v, now)
	v.Ready = s.caughtUp(v)
	return v
}

func (s *views) recordTerm(v *View, now time.Duration) {
	if v.Term == s.owned.lastTerm && v.RaftLeader == s.owned.wasLeader {
		return
	}
	if v.Term != s.owned.lastTerm {
		s.owned.termSince = now
	}
	if v.RaftLeader {
		s.elections.Add(1)
	}
	s.owned.lastTerm, s.owned.wasLeader = v.Term, v.RaftLeader
}

func (s *views) peers(v *View, now time.Duration) []PeerView {
	others := s.roster.others()
	list := make([]PeerView, 0, len(others))
	for _, p := range others {
		rep, asked := p.last()
		var acked uint64
		if v.RaftLeader {
			acked = p.acked(v.Term)
		}
		list = append(list, PeerView{
			ID: p.id, Addr: p.announced(), Voter: slices.Contains(v.Voters, p.id),
			Contact: p.contact(now, s.host.window()), Linked: p.link.up(), Age: now - cmp.Or(asked, s.started), Process: p.process(),
			DiskLow: rep.low, Info: rep.info, Term: rep.term, Applied: rep.applied, Acked: acked,
			Script: rep.script,
		})
	}
	return list
}

// quorumUntil is until when this node has contact with a majority, if nothing more is answered.
func (s *views) quorumUntil() time.Duration {
	q := s.roster.quorum.Load()
	if s.roster.founding() {
		return 0
	}
	if q.met(selfBit) {
		return 1<<63 - 1
	}
	// Sort the instants at which contacts end, the latest first. The majority lasts until the first
	// one ends that it needs.
	type end struct {
		at  time.Duration
		bit uint64
	}
	var ends []end
	for _, p := range s.roster.others() {
		if _, asked := p.last(); asked != 0 {
			ends = append(ends, end{asked + s.host.window(), p.bit})
		}
	}
	slices.SortFunc(ends, func(a, b end) int { return int(b.at - a.at) })
	mask := uint64(selfBit)
	for _, e := range ends {
		if mask |= e.bit; q.met(mask) {
			return e.at
		}
	}
	return 0
}

// named is the node that may be named as master, in which term, and until when.
func (s *views) named(v *View, now time.Duration) (id string, best uint64, until time.Duration) {
	concealed := s.naming.conceals(now)
	if v.IsLeader && !concealed {
		if age, ok := s.confirm.age(v.Term, now); ok && age < s.host.window() {
			return s.host.cfg.NodeID, v.Term, now - age + s.host.window()
		}
	}
	for _, p := range s.roster.others() {
		rep, asked := p.last()
		// Its last confirmed round began at least this long ago.
		end := asked - rep.age + s.host.window()
		if rep.master && asked != 0 && now < end && rep.term > best {
			best, id, until = rep.term, p.id, end
		}
	}
	if id != "" && best < v.Term && v.RaftLeader && !concealed {
		return "", 0, 0 // this node was elected after it
	}
	return id, best, until
}

// namedTerm is the term in which other nodes may name this one as master, 0 if they may not.
func (s *views) namedTerm(now time.Duration) uint64 {
	if term, ok := s.leader.leading(); ok && s.latest.Load().IsLeader {
		if s.naming.conceals(now) {
			return 0
		}
		return term
	}
	return s.naming.keptTerm.Load()
}

// caughtUp reports whether the state machine has reached what the master had applied when this node
// first heard of it.
func (s *views) caughtUp(v *View) bool {
	if s.ready.Load() {
		return true
	}
	switch {
	case v.IsLeader:
		s.ready.Store(true)
	case s.owned.target == 0 && v.Leader != "" && v.Leader != v.Self:
		if p := s.roster.peer(v.Leader); p != nil { // otherwise it was removed since
			rep, _ := p.last()
			s.owned.target = max(rep.applied, 1)
		}
	}
	if s.owned.target != 0 && s.host.cfg.Source.Applied() >= s.owned.target {
		s.ready.Store(true)
	}
	return s.ready.Load()
}

// shortage is how little disk space there is for the writes of clients, if this node is the master:
// on its own disk, or on so many disks that every majority needs one of them.
func (s *views) shortage(now time.Duration) datadir.SpaceLevel {
	for lack := datadir.SpaceFull; lack > datadir.SpaceOK; lack-- {
		if s.space.Level() >= lack || s.blocked(now, func(r *report) bool { return r.lack() >= lack }) {
			return lack
		}
	}
	return datadir.SpaceOK
}

// blocked reports whether there is a majority, but none without a node that reports a shortage.
func (s *views) blocked(now time.Duration, lacks func(r *report) bool) bool {
	mask, some := uint64(selfBit), false
	for _, p := range s.roster.others() {
		if !p.contact(now, s.host.window()) {
			continue
		}
		if rep, _ := p.last(); lacks(&rep) {
			some = true
			continue
		}
		mask |= p.bit
	}
	return some && !s.roster.quorum.Load().met(mask)
}

// differs reports whether v has something new besides ages and indexes.
func differs(old, v *View) bool {
	if old.Term != v.Term || old.RaftLeader != v.RaftLeader || old.IsLeader != v.IsLeader || old.Leader != v.Leader ||
		old.DiskLow != v.DiskLow || old.DiskShort != v.DiskShort || old.DiskFull != v.DiskFull || old.Crowded != v.Crowded ||
		old.Quorum != v.Quorum || old.Blocked != v.Blocked || old.Ready != v.Ready || old.State != v.State || old.Waiting != v.Waiting ||
		!slices.Equal(old.Members, v.Members) || len(old.Peers) != len(v.Peers) {
		return true
	}
	for i := range v.Peers {
		a, b := &old.Peers[i], &v.Peers[i]
		if a.DiskLow != b.DiskLow || a.Process != b.Process || a.Contact != b.Contact || a.Linked != b.Linked ||
			a.Addr != b.Addr || string(a.Info) != string(b.Info) {
			return true
		}
	}
	return false
}
