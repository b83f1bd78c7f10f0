package node

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/ha/failover"
	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// statusKind names the connections on which a node asks another one how it is.
const statusKind = "status"

const (
	statusBound = 500 * time.Millisecond // for the answers of all nodes
	statusLife  = 500 * time.Millisecond // for which they are used again
	statusBytes = 64 << 10               // of an answer, at most
)

// reporter says how the cluster is. It is safe for concurrent use.
type reporter struct {
	n     *Node
	trend trend

	asking sync.Mutex // held while the others are asked: who comes meanwhile gets the same
	last   *status.Cluster
	made   time.Duration // clock.Boot

	masters atomic.Pointer[[]status.Change] // the latest first; nil before the first

	absence absence
	alarm   alarm // of the goroutine of roles
	reason  atomic.Pointer[reason]
}

// reason is why there was no master at an instant.
type reason struct {
	at   time.Duration // clock.Boot
	text string
}

// ownStatus is what a node says of itself to another one.
type ownStatus struct {
	Node    status.Node
	Masters []status.Change
}

// changes are the last masters that this node has seen.
func (r *reporter) changes() []status.Change {
	if list := r.masters.Load(); list != nil {
		return *list
	}
	return nil
}

// refresh is the reporter's subscription to role changes.
func (r *reporter) refresh(_, cur *failover.State) {
	now := r.n.clock.Boot()
	r.follow(&cur.View)
	r.absence.look(&cur.View, now, r.n.delays)
	if cur.MasterlessSince != 0 {
		r.warn(&cur.View, now-cur.MasterlessSince)
	}
}

// follow remembers a new master, with the reason that it has sent. Only the goroutine of roles calls it.
func (r *reporter) follow(v *cluster.View) {
	known := r.changes()
	if v.Leader == "" || len(known) > 0 && known[0].Term >= v.LeaderTerm {
		return
	}
	change := status.Change{Term: v.LeaderTerm, Master: v.Leader, At: r.n.fsm.Instant()}
	if took := r.n.members.Promotion(v); took != nil && took.Term == v.LeaderTerm {
		change = *took
	}
	known = status.Merge([]status.Change{change}, known)
	r.masters.Store(&known)
}

const (
	warnAfter = 5 * time.Second // without a master; elections take less
	warnEvery = time.Minute
)

// alarm decides when the log warns that there is no master.
type alarm struct {
	outside time.Duration // clock.Boot at which this node was in no cluster for the last time
	warned  time.Duration // clock.Boot of the last warning
}

// due reports whether to warn at an instant of clock.Boot, when no master was known for some time. What
// a node waits for before it is a member is logged by package cluster, and that time does not count.
func (a *alarm) due(v *cluster.View, gone, now time.Duration) bool {
	if v.Cluster == "" {
		a.outside = now
	}
	if min(gone, now-a.outside) < warnAfter || a.warned != 0 && now-a.warned < warnEvery {
		return false
	}
	a.warned = now
	return true
}

// warn logs why there is no master, once a minute.
func (r *reporter) warn(v *cluster.View, gone time.Duration) {
	if r.alarm.due(v, gone, r.n.clock.Boot()) {
		r.n.log.Warn(r.seen(v).Judge().Advice)
	}
}

// outage is why no master is known, "" if one is. Clients that are refused learn it, so it is found out
// once a second at most.
func (r *reporter) outage() string {
	v := r.n.raft.View()
	if v.Leader != "" {
		return ""
	}
	now := r.n.clock.Boot()
	if known := r.reason.Load(); known != nil && now-known.at < time.Second {
		return known.text
	}
	text := r.seen(&v).Judge().Advice
	r.reason.Store(&reason{now, text})
	return text
}

// json is the status as RAFT STATUS JSON shows it.
func (r *reporter) json(ctx context.Context) []byte {
	text, err := json.Marshal(r.cluster(ctx))
	if err != nil {
		return nil // plain strings and numbers always encode
	}
	return text
}

// page is what the status page shows.
func (r *reporter) page(ctx context.Context) []byte {
	c := r.cluster(ctx)
	text, err := json.Marshal(struct {
		Cluster *status.Cluster `json:"cluster"`
		Table   []status.Row    `json:"table"`
		Masters []string        `json:"masters"`
		Trend   shownTrend      `json:"trend"`
	}{c, c.Table(), c.Changes(), r.trend.shown()})
	if err != nil {
		return nil // as in json
	}
	return text
}

// cluster asks all nodes that answer how they are. It is never changed afterwards.
func (r *reporter) cluster(ctx context.Context) *status.Cluster {
	r.asking.Lock()
	defer r.asking.Unlock()
	if r.last != nil && r.n.clock.Boot()-r.made < statusLife {
		return r.last
	}
	v := r.n.raft.View()
	c := r.seen(&v)
	answers := make([]*ownStatus, len(c.Nodes))
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), statusBound) // others get the answer, too
	defer cancel()
	var wg sync.WaitGroup
	for i := range c.Nodes {
		if n := &c.Nodes[i]; n.Answers && n.ID != v.Self {
			wg.Go(func() { answers[i] = r.ask(ctx, n.ID) })
		}
	}
	wg.Wait()
	for i, a := range answers {
		if a != nil {
			c.Nodes[i] = completed(c.Nodes[i], a.Node)
			c.Masters = status.Merge(c.Masters, a.Masters)
		}
	}
	furthest := uint64(0)
	for i := range c.Nodes {
		furthest = max(furthest, c.Nodes[i].Applied)
	}
	for i := range c.Nodes {
		c.Nodes[i].Behind = furthest - c.Nodes[i].Applied
	}
	if c.Masters == nil {
		c.Masters = []status.Change{} // a list, also in JSON
	}
	c.Verdict = c.Judge()
	r.last, r.made = c, r.n.clock.Boot()
	return c
}

// completed is a node as this one sees it, with what it has said itself.
func completed(seen, said status.Node) status.Node {
	said.ID, said.Role, said.Votes, said.Answers, said.Silent = seen.ID, seen.Role, seen.Votes, seen.Answers, seen.Silent
	said.Address, said.Version = seen.Address, seen.Version
	return said
}

// seen is the cluster as far as this node knows it without asking.
func (r *reporter) seen(v *cluster.View) *status.Cluster {
	n, own := r.n, r.own()
	c := &status.Cluster{Seen: v.Self, ID: v.Cluster, Waiting: v.Waiting, Master: v.Leader, Quorum: v.Quorum, Masters: own.Masters}
	if n.fsm.TimeKnown() {
		c.At = n.fsm.Instant()
	}
	if since := n.roles.State().MasterlessSince; v.Leader == "" && since != 0 {
		c.Gone = (n.clock.Boot() - since).Milliseconds()
	}
	c.Standby = n.imports.Role()
	members := v.Members
	if len(members) == 0 {
		members = []cluster.Member{{ID: v.Self, Voter: true}} // raft does not run yet
	}
	for _, m := range members {
		node := status.Node{ID: m.ID, Role: status.Replica, Votes: m.Voter, Answers: m.ID == v.Self, Ready: true}
		if p := v.Peer(m.ID); p != nil {
			node.Answers, node.Silent, node.Applied, node.Health.Low = p.Contact, p.Age.Milliseconds(), p.Applied, p.DiskLow
		}
		switch {
		case !node.Answers:
			node.Role = status.Down
		case m.ID == v.Leader:
			node.Role = status.Master
		case !m.Voter:
			node.Role = status.Learner
		}
		if at, ok := n.members.Lookup(v, m.ID); ok {
			node.Address, node.Version = net.JoinHostPort(at.DataHost, strconv.Itoa(at.DataPort)), at.Version
		}
		if m.ID == v.Self {
			node = completed(node, own.Node)
		}
		c.Nodes = append(c.Nodes, node)
	}
	return c
}

// own is what this node says of itself.
func (r *reporter) own() *ownStatus {
	n := r.n
	v, disk := n.raft.View(), n.raft.Stats().Disk
	s := &ownStatus{Masters: r.changes(), Node: status.Node{
		Ready: v.Ready && !n.state.Unloaded(), Applied: n.fsm.Applied(),
		Health: status.Health{Low: disk.Low, Blocked: v.Blocked, Differs: n.audit.Stats().Differs, Paused: n.fatal.PausedBefore()},
	}}
	s.Node.Health.SlowSync = disk.SlowSync.Milliseconds()
	if disk.Free > 0 || disk.Low {
		s.Node.Health.Free = &disk.Free
	}
	if n.fsm.TimeKnown() {
		ahead := (clock.Wall(n.clock) - n.fsm.ClusterClock()).Milliseconds()
		s.Node.Health.Clock = &ahead
	}
	if reach, known := n.raft.Reach(); known {
		past := max(0, n.fsm.Time()-reach)
		s.Node.Health.Past = &past
	}
	for _, k := range n.certs.All() {
		for _, e := range k.Expiries() {
			if left := int64(e.Left.Seconds()); s.Node.Health.Cert == nil || left < *s.Node.Health.Cert {
				s.Node.Health.Cert = &left
			}
		}
	}
	s.Node.Health.Standbys = n.standbys()
	if role := n.roles.Role(); role.Master {
		s.Node.Health.Refuses = n.refuses(role.DiskFull, role.DiskShort)
	}
	if age, known := n.backups.Age(); known {
		ms := age.Milliseconds()
		s.Node.Health.Backup = &ms
	}
	if gap := n.backups.Gap(); gap.To != 0 {
		s.Node.Health.Gap = &status.Gap{From: gap.From, To: gap.To}
	}
	return s
}

// refuses is what this node, the master, refuses.
func (n *Node) refuses(diskFull, diskShort bool) string {
	switch memory := n.memory.Refusal(); {
	case diskFull:
		return status.RefusesWrites
	case diskShort:
		return status.RefusesData
	case errors.Is(memory, resp.ErrOOM):
		return status.RefusesKeys
	case memory != nil:
		return status.RefusesMemory
	}
	return ""
}

// serve answers another node that asks how this one is.
func (r *reporter) serve(conn net.Conn, _ string) {
	defer time.AfterFunc(statusBound, func() { _ = conn.Close() }).Stop()
	_ = json.NewEncoder(conn).Encode(r.own()) // it fails if the other node has gone
}

// ask asks another node how it is. It returns nil if there is no answer in time.
func (r *reporter) ask(ctx context.Context, id string) *ownStatus {
	conn, err := r.n.raft.Dial(ctx, id, statusKind)
	if err != nil {
		return nil
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	var s ownStatus
	if json.NewDecoder(io.LimitReader(conn, statusBytes)).Decode(&s) != nil {
		return nil
	}
	return &s
}
