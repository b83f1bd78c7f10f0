package raftnode

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/host"
	"github.com/holdfast/holdfast/internal/consensus/probe"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/consensus/transport"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

// View is an immutable snapshot of the cluster as this node sees it.
type View struct {
	Self    string
	Process uint64 // random ID of this process; never 0
	Cluster string // cluster ID, or ""
	Term    uint64
	Local   LocalView

	// IsLeader is set if this node is the Raft leader, has applied this term's establishing entry,
	// has seen no higher term, is in contact with a quorum and has no hung append. A new leader may
	// still have been elected; only Confirm rules that out.
	IsLeader bool
	// Leader is the ID of the node to report as master, or "". It is set only if that node's
	// leadership was confirmed within the last two election timeouts.
	Leader     string
	LeaderTerm uint64 // the term in which Leader is master

	Voters   []string        // sorted
	Members  []roster.Member // the latest configuration, sorted; empty before Raft starts
	Peers    []PeerView
	Quorum   bool // a quorum, including this node, was in contact within two election timeouts
	Ready    bool // the state machine has caught up since startup; only a part of readiness
	Pressure Pressure

	expiry struct{ leader, quorum time.Duration } // when Leader and Quorum expire (clock.Boot)
}

// LocalView is this node's own Raft state in a View.
type LocalView struct {
	State       string        // for display: forming, Follower, Candidate, Leader or Shutdown
	Waiting     string        // for display: what bootstrap or promotion is waiting for
	TermAge     time.Duration // time spent in the current term
	RaftLeader  bool          // Raft has elected this node in the current term
	Transferred bool          // that election was a handover
	// Blocked is set if this node leads but its entries cannot reach a quorum (see
	// transport.Delivery).
	Blocked bool
}

// Pressure describes resource shortages. If DiskShort or LowMemory is set, the master rejects
// writes that add data. If DiskFull is set, it rejects all client writes.
type Pressure struct {
	DiskLow   bool // this node's disk space is low
	DiskShort bool // disk space is low on this node or on too many peers
	DiskFull  bool // the disk is almost full on this node or on too many peers
	LowMemory bool // too many peers are low on memory
}

// LeaderUntil returns the clock.Boot time at which Leader expires unless it is confirmed again.
func (v *View) LeaderUntil() time.Duration { return v.expiry.leader }

// PeerView describes another node in a View.
type PeerView struct {
	ID      string
	Addr    string        // Raft address
	DiskLow bool          // the peer reported low disk space; a master never reports this
	Voter   bool          // the peer is a voter in the latest configuration
	Contact bool          // the peer answered a ping within two election timeouts
	Linked  bool          // the probe connection is up
	Age     time.Duration // time since the last answered ping, or since this node started
	Process uint64        // View.Process of the process last seen, or 0
	Info    []byte        // the peer's Source.Info; must not be modified
	Applied uint64        // the peer's applied index
	Busy    bool          // the peer was running a long request at its last ping
	Acked   uint64        // last index that the peer acknowledged; 0 if this node is not the leader

	Starting bool // the peer is running, but does not answer pings because Raft has not started
}

// Starting reports whether this node is a member that has not started Raft although it is waiting
// for no other node, typically because it is loading its snapshot.
func (v *View) Starting() bool {
	return v.Cluster != "" && v.Local.State == stateForming && v.Local.Waiting == ""
}

// stateForming is LocalView.State until Raft starts.
const stateForming = "forming"

// Peer returns the peer with the given ID, or nil.
func (v *View) Peer(id string) *PeerView {
	for i := range v.Peers {
		if v.Peers[i].ID == id {
			return &v.Peers[i]
		}
	}
	return nil
}

// views builds views from the node's components. Only the watch goroutine may call publish. The
// other methods are safe for concurrent use.
type views struct {
	node       *Node
	host       *host.Host
	roster     *roster.Roster
	visibility visibility

	latest    atomic.Pointer[View]
	changed   chan struct{} // see Node.Changed
	ready     atomic.Bool
	elections atomic.Uint64 // number of elections won by this node
	started   time.Duration // when this node started (clock.Boot)

	owned struct { // accessed only by the goroutine that calls publish
		termSince time.Duration // when the current term started (clock.Boot)
		lastTerm  uint64
		wasLeader bool
		target    uint64 // index to apply before the node is ready; 0 until known
	}
}

func newViews(n *Node) *views {
	v := &views{node: n, host: n.host, roster: n.roster, changed: make(chan struct{}, 1), started: n.host.Clock.Boot()}
	v.owned.termSince = v.started
	v.latest.Store(&View{Self: n.host.ID})
	return v
}

func (s *views) current() View {
	v := *s.latest.Load()
	now := s.host.Clock.Boot()
	if now >= v.expiry.leader {
		v.Leader = ""
	}
	if now >= v.expiry.quorum {
		v.Quorum = false
	}
	if v.IsLeader {
		term, ok := s.host.EstablishedTerm()
		v.IsLeader = ok && term == v.Term && v.Quorum
	}
	return v
}

// stable reports whether the cluster is healthy, in which case an unchanged ping response need not
// trigger a view update.
func (s *views) stable() bool {
	v := s.current()
	return v.Ready && v.Quorum && v.Leader != "" && !s.awaitingLeader() && !slices.ContainsFunc(v.Peers, func(p PeerView) bool { return !p.Contact })
}

// awaitingLeader reports whether a term has just started and its leader is still unknown, in which
// case clients cannot find the master.
func (s *views) awaitingLeader() bool {
	v := s.latest.Load()
	return len(s.roster.Others()) > 0 && v.Local.TermAge < 4*s.host.ContactWindow() && v.LeaderTerm < v.Term
}

// publish builds a new view. If this node has lost leadership, publish also fails the pending probe
// rounds.
func (s *views) publish() {
	old := s.latest.Load()
	v := s.observe(s.host.Clock.Boot())
	s.latest.Store(v)
	if old.IsLeader && !v.IsLeader {
		s.node.confirm.Abandon()
	}
	if differs(old, v) {
		wake.Notify(s.changed)
	}
}

func (s *views) observe(now time.Duration) *View {
	v := &View{
		Self:    s.host.ID,
		Cluster: s.node.store.ClusterID(),
		Process: roster.ProcessID(s.node.net.Instance),
		Local:   LocalView{State: stateForming, Waiting: s.node.bootstrap.Waiting()},
	}
	v.expiry.quorum = s.quorumUntil()
	v.Quorum, v.Local.Blocked = now < v.expiry.quorum, s.node.delivery.Blocked()
	if r := s.host.Raft(); r != nil {
		latest := s.roster.Latest()
		v.Voters, v.Members = latest.Voters, latest.Members
		v.Term = r.CurrentTerm()
		v.Local.State = r.State().String()
		v.Local.RaftLeader = r.State() == raft.Leader && s.host.HighestTerm() <= v.Term
		v.Local.Transferred = v.Local.RaftLeader && s.node.election.LastHandover() == v.Term
	}
	s.recordTerm(v, now)
	v.Peers = s.peers(v, now)
	level := s.spaceLevel()
	v.Pressure.DiskLow, v.Pressure.DiskShort, v.Pressure.DiskFull = s.node.space.Level() >= datadir.SpaceLow, level >= datadir.SpaceLow, level >= datadir.SpaceFull
	v.Pressure.LowMemory = s.quorumNeedsAny(func(r *roster.Report) bool { return r.LowMemory })
	v.Local.TermAge = now - s.owned.termSince
	if term, ok := s.host.EstablishedTerm(); ok && term == v.Term {
		v.IsLeader = v.Quorum
	}
	v.Leader, v.LeaderTerm, v.expiry.leader = s.visibleMaster(v, now)
	v.Ready = s.caughtUp(v)
	return v
}

func (s *views) recordTerm(v *View, now time.Duration) {
	if v.Term == s.owned.lastTerm && v.Local.RaftLeader == s.owned.wasLeader {
		return
	}
	if v.Term != s.owned.lastTerm {
		s.owned.termSince = now
	}
	if v.Local.RaftLeader {
		s.elections.Add(1)
	}
	s.owned.lastTerm, s.owned.wasLeader = v.Term, v.Local.RaftLeader
}

func (s *views) peers(v *View, now time.Duration) []PeerView {
	others := s.roster.Others()
	list := make([]PeerView, 0, len(others))
	for _, p := range others {
		rep, sent := p.LastReport()
		var acked uint64
		if v.Local.RaftLeader {
			acked = transport.Acked(p, v.Term)
		}
		list = append(list, PeerView{
			ID: p.ID, Addr: p.AdvertisedAddr(), Voter: slices.Contains(v.Voters, p.ID),
			Contact: p.InContact(), Linked: probe.Linked(p), Age: now - cmp.Or(sent, s.started), Process: p.Process(),
			DiskLow: rep.Space >= datadir.SpaceLow, Info: rep.Info, Applied: rep.Applied, Acked: acked,
			Busy: rep.Busy, Starting: probe.Starting(p),
		})
	}
	return list
}

// quorumUntil returns the time at which quorum contact expires if no more pings are answered.
func (s *views) quorumUntil() time.Duration {
	q := s.roster.Quorum()
	if s.roster.AwaitsSecond() {
		return 0
	}
	if q.Met(roster.SelfBit) {
		return 1<<63 - 1
	}
	// Sort the contacts by expiry time, latest first, and add peers until they form a quorum. The
	// quorum expires together with the last contact added.
	type end struct {
		at  time.Duration
		bit uint64
	}
	var ends []end
	for _, p := range s.roster.Others() {
		if _, sent := p.LastReport(); sent != 0 {
			ends = append(ends, end{sent + s.host.ContactWindow(), p.Bit})
		}
	}
	slices.SortFunc(ends, func(a, b end) int { return int(b.at - a.at) })
	mask := uint64(roster.SelfBit)
	for _, e := range ends {
		if mask |= e.bit; q.Met(mask) {
			return e.at
		}
	}
	return 0
}

// visibleMaster returns the node to report as master, its term, and when that report expires.
func (s *views) visibleMaster(v *View, now time.Duration) (id string, best uint64, until time.Duration) {
	concealed := s.visibility.conceals(now)
	if v.IsLeader && !concealed {
		if age, ok := s.node.confirm.Age(v.Term, now); ok && age < s.host.ContactWindow() {
			return s.host.ID, v.Term, now - age + s.host.ContactWindow()
		}
	}
	for _, p := range s.roster.Others() {
		rep, sent := p.LastReport()
		// The peer's last successful round started no earlier than sent - rep.Age.
		end := sent - rep.Age + s.host.ContactWindow()
		if rep.Master && sent != 0 && now < end && rep.Term > best {
			best, id, until = rep.Term, p.ID, end
		}
	}
	if id != "" && best < v.Term && v.Local.RaftLeader && !concealed {
		return "", 0, 0 // this node was elected later
	}
	return id, best, until
}

// visibleTerm returns the term for which peers may report this node as master, or 0.
func (s *views) visibleTerm(now time.Duration) uint64 {
	if term, ok := s.host.EstablishedTerm(); ok && s.latest.Load().IsLeader {
		if s.visibility.conceals(now) {
			return 0
		}
		return term
	}
	return s.visibility.visibleTerm.Load()
}

// caughtUp reports whether the state machine has reached the index that the master had applied when
// this node first heard from it.
func (s *views) caughtUp(v *View) bool {
	if s.ready.Load() {
		return true
	}
	switch {
	case v.IsLeader:
		s.ready.Store(true)
	case s.owned.target == 0 && v.Leader != "" && v.Leader != v.Self:
		if p := s.roster.Peer(v.Leader); p != nil { // nil if it has since been removed
			rep, _ := p.LastReport()
			s.owned.target = max(rep.Applied, 1)
		}
	}
	if s.owned.target != 0 && s.node.cfg.Source.Applied() >= s.owned.target {
		s.ready.Store(true)
	}
	return s.ready.Load()
}

// spaceLevel returns the space level that restricts client writes on the master. A level applies if
// this node's disk has reached it, or if every quorum includes a peer at that level.
func (s *views) spaceLevel() datadir.SpaceLevel {
	for level := datadir.SpaceFull; level > datadir.SpaceOK; level-- {
		if s.node.space.Level() >= level || s.quorumNeedsAny(func(r *roster.Report) bool { return r.Space >= level }) {
			return level
		}
	}
	return datadir.SpaceOK
}

// quorumNeedsAny reports whether some reachable peers are short of a resource and the remaining
// nodes do not form a quorum.
func (s *views) quorumNeedsAny(isShort func(r *roster.Report) bool) bool {
	mask, some := uint64(roster.SelfBit), false
	for _, p := range s.roster.Others() {
		if !p.InContact() {
			continue
		}
		if rep, _ := p.LastReport(); isShort(&rep) {
			some = true
			continue
		}
		mask |= p.Bit
	}
	return some && !s.roster.Quorum().Met(mask)
}

// differs reports whether v differs from old, ignoring ages and indexes.
func differs(old, v *View) bool {
	if old.Term != v.Term || old.Local.RaftLeader != v.Local.RaftLeader || old.IsLeader != v.IsLeader || old.Leader != v.Leader ||
		old.Pressure != v.Pressure || old.Quorum != v.Quorum || old.Ready != v.Ready ||
		old.Local.Blocked != v.Local.Blocked || old.Local.State != v.Local.State || old.Local.Waiting != v.Local.Waiting ||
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

// visibility delays the announcement of the new master after a handover until the old master's
// clients are ready. In the meantime, the other nodes keep reporting the old master, as long as its
// last confirmation is within the contact window.
type visibility struct {
	// This node is not reported as master before this time (clock.Boot).
	concealedUntil atomic.Int64
	visibleTerm    atomic.Uint64 // the term for which this node is still reported as master, or 0
}

func (m *visibility) conceals(now time.Duration) bool { return int64(now) < m.concealedUntil.Load() }

// Conceal sets whether this node is hidden from clients that look for the master. The setting
// expires after two election timeouts. A concealed node may still become master and serve clients.
func (n *Node) Conceal(on bool) {
	var until time.Duration
	if on {
		until = n.cfg.Clock.Boot() + n.host.ContactWindow()
	}
	n.views.visibility.concealedUntil.Store(int64(until))
	n.host.RefreshView()
}

// StayVisible makes other nodes continue to report this leader as master after it loses leadership,
// until EndStayVisible is called or its last confirmation is two election timeouts old.
func (n *Node) StayVisible() { n.views.visibility.visibleTerm.Store(n.View().Term) }

// EndStayVisible cancels StayVisible.
func (n *Node) EndStayVisible() { n.views.visibility.visibleTerm.Store(0) }

// report returns this node's status for a ping response.
func (s *views) report() roster.Report {
	r := roster.Report{
		Term:      s.host.Raft().CurrentTerm(),
		Election:  s.host.ElectionTimeout,
		Applied:   s.node.cfg.Source.Applied(),
		Space:     s.node.space.Level(),
		LowMemory: s.node.cfg.Source.LowMemory(),
	}
	r.ClusterTime, r.TimeKnown = s.node.cfg.Source.Time()
	r.Wall, r.Busy, r.WantsVote = s.host.Clock.WallMilli(), s.node.cfg.Busy(), s.node.bootstrap.WantsVote()
	now := s.host.Clock.Boot()
	if term := s.visibleTerm(now); term != 0 {
		if age, confirmed := s.node.confirm.Age(term, now); confirmed {
			r.Term, r.Master, r.Age = term, true, age
			r.Space = datadir.SpaceOK // the master handles its own low disk space
		}
	}
	r.Info = s.node.cfg.Source.Info()
	return r
}
