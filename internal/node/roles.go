package node

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/ha/forward"
	"github.com/holdfast/holdfast/internal/ha/mastership"
	"github.com/holdfast/holdfast/internal/ha/registry"
	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/respserver"
)

// roles makes this node what package mastership decides: master or replica. The goroutine of
// run changes the state. Others report events to it, and read the situation that it shows.
// It looks at the whole View on every hint, so that a lost hint costs time and nothing else.
type roles struct {
	n      *Node
	gate   func() uint64             // the term for which the Proposer's gate is open and there are users
	shown  atomic.Pointer[situation] // never nil
	events chan func()               // each reports one
	ended  chan struct{}             // closed when run has returned
	terms  chan uint64               // a term whose establishing entry must be committed

	hint   chan struct{} // something else than the View may have changed
	beat   chan struct{} // time has passed
	turned wake.Signal   // rung after each look
	looked atomic.Int64  // clock.Boot of the last look

	// The rest belongs to the goroutine of run.
	handover *handover
	named    string // the master that the log has named last
	absence  absence
}

// situation is what this node is, and the View that this follows from. It is never changed.
type situation struct {
	mastership.State
	view cluster.View
	role respserver.Role
}

// cutOff reports whether this replica may be missing the master's writes: the last known master
// does not answer pings, or no master has been known for longer than window.
func (s *situation) cutOff(now, window time.Duration) bool {
	if s.Master() {
		return false
	}
	if p := s.view.Peer(s.LastMaster); p != nil && !p.Contact {
		return true
	}
	return s.MasterlessSince != 0 && now-s.MasterlessSince > window
}

func (r *roles) init(n *Node) {
	r.n = n
	r.gate = func() uint64 {
		if n.users.awaited() {
			return 0
		}
		return n.proposer.Established()
	}
	r.events, r.ended, r.terms = make(chan func()), make(chan struct{}), make(chan uint64, 1)
	r.hint, r.beat = make(chan struct{}, 1), make(chan struct{}, 1)
	r.start(false)
}

// start begins anew. returned says whether this node was a member of its cluster before.
func (r *roles) start(returned bool) {
	r.shown.Store(r.situation(mastership.Start(r.n.settings.Config().NodeID, returned), cluster.View{}))
}

// situation is the one that follows from a state and a View.
func (r *roles) situation(state mastership.State, v cluster.View) *situation {
	s := &situation{State: state, view: v}
	var master *registry.Entry
	if m, ok := r.n.members.Lookup(&v, v.Leader); ok && v.Leader != v.Self {
		master = &m
	}
	s.role = roleOf(&s.State, &s.view, master, r.forwards(), r.n.clock.Boot())
	s.role.Loading = s.role.Loading || r.n.users.awaited()
	if v.Cluster == "" { // Kubernetes operators recognize a first start by master_host:127.0.0.1
		s.role.MasterHost, s.role.MasterPort = splitReplicaOf(r.n.settings.Config().ReplicaOf)
	}
	return s
}

// forwards reports whether this node, as a replica, forwards clients' commands to the master.
func (r *roles) forwards() bool { return r.n.settings.Config().ReplicaMode == config.ReplicaForward }

// Role is the present role. It is two atomic loads.
func (r *roles) Role() respserver.Role {
	role := r.shown.Load().role
	role.Loading = role.Loading || r.n.state.Unloaded()
	return role
}

// quorum reports whether this node has contact with a majority.
func (r *roles) quorum() bool { return r.shown.Load().view.Quorum }

// handingOver reports whether clients notice a handover from this node.
func (r *roles) handingOver() bool { return r.shown.Load().HandingOver() }

// servingTerm is the term in which this node serves as master, 0 if it does not.
func (r *roles) servingTerm() uint64 { return r.shown.Load().ServingTerm() }

// master is the node to which commands are forwarded, "" if it is not known.
func (r *roles) master() string {
	v := r.n.raft.View()
	return r.shown.Load().MasterNow(v.Leader, v.Term)
}

// holdAnswers holds answers about the master of a term, which hands over, for no longer than
// two election timeouts.
func (r *roles) holdAnswers(term uint64) {
	_, _ = r.report(mastership.HoldAnswers{Term: term, Until: r.n.clock.Boot() + r.n.masterBound()})
}

// look asks for another look.
func (r *roles) look() { wake.Notify(r.hint) }

// recordBeats is how many beats lie between two hints to the recorder.
const recordBeats = 4

// run follows the View until ctx ends. Ages pass without a hint, so it looks with every beat
// of the cluster: one timer for everything that repeats lets an idle node sleep. Without
// beats it looks after an election timeout.
func (r *roles) run(ctx context.Context) error {
	patience := r.n.settings.Config().ElectionTimeout
	alone := time.NewTimer(patience)
	defer alone.Stop()
	defer close(r.ended)
	defer r.n.monitor.SetRemote(false)
	defer r.n.proposer.StepDown() // what was not sent is refused, the rest is in doubt
	r.follow(r.n.raft.View())
	for beats := 1; ; {
		select {
		case <-ctx.Done():
			return nil
		case happen := <-r.events:
			happen()
			continue
		case <-r.n.raft.Changed():
		case <-r.hint:
		case <-r.beat:
			alone.Reset(patience)
			if beats++; beats%recordBeats == 0 && (r.Role().Master || r.n.recorder.needed()) {
				wake.Notify(r.n.recorder.hint)
			}
		case <-alone.C:
			alone.Reset(patience)
		}
		r.follow(r.n.raft.View())
	}
}

// errStopping is why an event changes nothing any more.
var errStopping = errors.New("the node stops")

// report has an event change the state, and returns the state that follows. The error says why
// the event was refused.
func (r *roles) report(e mastership.Event) (s mastership.State, err error) {
	done := make(chan struct{})
	happen := func() {
		defer close(done)
		err = r.next(e, r.shown.Load().view)
		s = r.shown.Load().State
	}
	select {
	case r.events <- happen:
		<-done
	case <-r.ended:
		err = errStopping
	}
	return s, err
}

// follow makes this node what follows from a View. What ends comes first and waits for
// nothing.
func (r *roles) follow(v cluster.View) {
	n, last := r.n, r.shown.Load()
	_ = r.next(r.observe(&v), v) // it is never refused
	n.loseSilent(&v)
	if r.forwards() && n.tracked.Watching() && r.shown.Load().cutOff(n.clock.Boot(), n.masterBound()) {
		n.data.CloseCaching() // on every refresh, because clients may enable tracking meanwhile
	}
	n.monitor.SetRemote(slices.ContainsFunc(v.Peers, func(p cluster.PeerView) bool {
		return p.Contact && p.Script
	}))
	r.followQuorum(last.view.Quorum, v.Quorum)
	n.settingsCheck.Compare(&v)
	r.absence.look(&v, n.clock.Boot(), n.delays)
	if since := r.shown.Load().MasterlessSince; since != 0 {
		n.status.warn(&v, n.clock.Boot()-since)
	}
	if r.Role().Master && (!last.Master() || n.recorder.unrecorded(&v)) {
		wake.Notify(r.n.recorder.hint)
	}
	r.looked.Store(int64(n.clock.Boot()))
	r.turned.Broadcast()
	wake.Notify(n.events.hint)
	n.users.look()
	n.imports.Refresh()
	n.backups.Refresh()
}

func (r *roles) observe(v *cluster.View) mastership.Observed {
	o := mastership.Observed{
		Now: r.n.clock.Boot(), Window: r.n.masterBound(), Term: v.Term,
		Elected: v.RaftLeader, Transferred: v.Transferred, Quorum: v.Quorum,
		Open: r.gate(), Agreed: v.IsLeader, Ready: v.Ready, Master: v.Leader,
	}
	if p := v.Peer(r.shown.Load().LastMaster); p != nil {
		o.Silence = p.Age
	}
	return o
}

// next changes the state by an event, and carries out what follows from that.
func (r *roles) next(e mastership.Event, v cluster.View) error {
	state, actions, err := mastership.Next(r.shown.Load().State, e)
	if err != nil {
		return err
	}
	if h, begins := e.(*handover); begins {
		r.handover = h
	}
	s := r.situation(state, v)
	if !slices.Contains(actions, mastership.ShowRole) {
		actions = append(actions, mastership.ShowRole)
	}
	for _, a := range actions {
		r.carryOut(a, s)
	}
	return nil
}

func (r *roles) carryOut(a mastership.Action, s *situation) {
	n := r.n
	switch a {
	case mastership.CloseClients:
		n.data.CloseClients()
	case mastership.ShutGate:
		n.proposer.StepDown()
		n.waits.Deposed()
	case mastership.ShowRole:
		r.show(s)
	case mastership.Establish:
		select {
		case <-r.terms: // an older term whose entry was not begun
		default:
		}
		r.terms <- s.Term
	case mastership.InformCluster:
		n.raft.Look()
	case mastership.CancelHandover:
		r.handover.cancel()
	case mastership.HoldClients:
		n.data.Retire()
	case mastership.AcceptClients:
		n.data.Stay()
	case mastership.StopNode:
		n.stopping.fail(cluster.ErrStuck)
	}
}

// show shows clients the new situation, and has their commands take the way that goes with
// it.
func (r *roles) show(s *situation) {
	last := r.shown.Swap(s)
	r.n.relay.SetRoute(routeOf(&s.State, r.forwards()))
	switch self := s.Self; {
	case s.Master() && !last.Master():
		change := status.Change{Term: s.Term, Master: self, At: r.n.fsm.Instant(), Why: s.Why}
		r.n.members.SetPromotion(&change)
		r.n.log.Info(change.String(), "term", s.Term)
	case last.Master() && !s.Master():
		r.n.log.Info(self+" is no longer master: "+s.Why, "term", last.Term)
	case last.role.Loading && !s.role.Loading:
		r.n.log.Info("the state has caught up with the cluster")
	}
	r.n.status.follow(&s.view)
	if master := s.view.Leader; master != "" && master != r.named {
		if master != s.Self {
			r.n.log.Info(s.Self+" follows "+master, "term", s.view.LeaderTerm)
		}
		r.named = master
	}
}

// routeOf is where clients' commands go. forwards says that a replica forwards them.
func routeOf(s *mastership.State, forwards bool) forward.Route {
	switch {
	case s.HandingOver() && s.Handover.Step != mastership.Moving:
		return forward.Parked
	case s.HandingOver() || forwards && !s.Master():
		return forward.ToMaster
	}
	return forward.Here
}

// roleOf is the role that clients see. master is the record of the master if that is another
// node and known. forwards is as in routeOf.
func roleOf(s *mastership.State, v *cluster.View, master *registry.Entry, forwards bool, now time.Duration) respserver.Role {
	serves := s.Master()
	role := respserver.Role{
		Master: serves, Loading: !v.Ready && !serves, DiskShort: serves && v.DiskShort, DiskFull: serves && v.DiskFull,
		HandingOver: s.HandingOver(), Forward: !serves && (s.HandingOver() || forwards),
		Alone:  len(v.Voters) == 1 && v.Voters[0] == v.Self,
		Sought: s.Sought(now),
	}
	if master != nil {
		role.MasterHost, role.MasterPort, role.MasterTLSPort, role.LinkUp = master.DataHost, master.DataPort, master.DataTLS, true
		role.MasterCluster, role.NamedUntil = master.ClusterAddr(), v.LeaderUntil()
	}
	return role
}

// followQuorum closes the Sentinel clients of a node that has lost the majority, so that they
// ask another one.
func (r *roles) followQuorum(had, has bool) {
	switch {
	case has && !had:
		r.n.log.Info("this node has contact with a majority")
		r.n.outage.CloseClients() // they may ask for more now
	case had && !has:
		r.n.log.Warn("contact with the majority is lost; Sentinel clients are sent to other nodes")
	}
	if !has {
		r.n.sentinel.CloseClients() // also those that came after the loss
	}
}

// keepEstablished commits the establishing entries that the state asks for, until ctx ends.
func (r *roles) keepEstablished(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case term := <-r.terms:
			r.establish(ctx, term)
		}
	}
}

// establish opens the Proposer for a term, if this node still leads it.
func (r *roles) establish(ctx context.Context, term uint64) {
	ctx, cancel := r.n.withTimeout(ctx, r.n.bound())
	defer cancel()
	if r.n.wallClocks.Await(ctx, r.n.settings.Config().ElectionTimeout) && r.leads(term) {
		err := r.n.proposer.Establish(ctx, term)
		if err == nil {
			err = r.n.users.found(ctx)
		}
		if err == nil {
			defer r.look()
		} else {
			r.n.log.Warn("the first entries of the term were not committed", "term", term, "err", err)
		}
	}
	_, _ = r.report(mastership.Attempted{Term: term}) // refused only if the node stops
}

// leads reports whether raft has elected this node in a term that has not ended.
func (r *roles) leads(term uint64) bool {
	v := r.n.raft.View()
	return v.RaftLeader && v.Term == term
}
