package monitor

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/ha/failover"
	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// statusKind names the connections on which a node asks another one how it is.
const Kind = "status"

const (
	queryTimeout     = 500 * time.Millisecond // for the answers of all nodes
	cacheTTL         = 500 * time.Millisecond // for which they are used again
	maxResponseBytes = 64 << 10               // of an answer, at most
)

// reason is why there was no master at an instant.
type outageReason struct {
	at   time.Duration // clock.Boot
	text string
}

// ownStatus is what a node says of itself to another one.
type response struct {
	Node    status.Node
	Masters []status.Change
}

// changes are the last masters that this node has seen.
func (m *Monitor) recentMasters() []status.Change {
	if list := m.masters.Load(); list != nil {
		return *list
	}
	return nil
}

// refresh is the reporter's subscription to role changes.
func (m *Monitor) Refresh(_, cur *failover.State) {
	now := m.cfg.Clock.Boot()
	m.trackMaster(&cur.View)
	m.absence.look(&cur.View, now, m.cfg.Timings.delays)
	if cur.MasterlessSince != 0 {
		m.warn(&cur.View, now-cur.MasterlessSince)
	}
}

// follow remembers a new master, with the reason that it has sent. Only the goroutine of roles calls it.
func (m *Monitor) trackMaster(v *cluster.View) {
	known := m.recentMasters()
	if v.Leader == "" || len(known) > 0 && known[0].Term >= v.LeaderTerm {
		return
	}
	change := status.Change{Term: v.LeaderTerm, Master: v.Leader, At: m.cfg.FSM.Instant()}
	if promotion := m.cfg.Members.Promotion(v); promotion != nil && promotion.Term == v.LeaderTerm {
		change = *promotion
	}
	known = status.Merge([]status.Change{change}, known)
	m.masters.Store(&known)
}

const (
	warnAfter    = 5 * time.Second // without a master; elections take less
	warnInterval = time.Minute
)

// alarm decides when the log warns that there is no master.
type alarm struct {
	outside time.Duration // clock.Boot at which this node was in no cluster for the last time
	warned  time.Duration // clock.Boot of the last warning
}

// due reports whether to warn at an instant of clock.Boot, when no master was known for some time. What
// a node waits for before it is a member is logged by package cluster, and that time does not count.
func (a *alarm) shouldWarn(v *cluster.View, elapsed, now time.Duration) bool {
	if v.Cluster == "" {
		a.outside = now
	}
	if min(elapsed, now-a.outside) < warnAfter || a.warned != 0 && now-a.warned < warnInterval {
		return false
	}
	a.warned = now
	return true
}

// warn logs why there is no master, once a minute.
func (m *Monitor) warn(v *cluster.View, elapsed time.Duration) {
	if m.alarm.shouldWarn(v, elapsed, m.cfg.Clock.Boot()) {
		m.cfg.Log.Warn(m.localView(v).Judge().Advice)
	}
}

// outage is why no master is known, "" if one is. Clients that are refused learn it, so it is found out
// once a second at most.
func (m *Monitor) Outage() string {
	v := m.cfg.Raft.View()
	if v.Leader != "" {
		return ""
	}
	now := m.cfg.Clock.Boot()
	if known := m.outage.Load(); known != nil && now-known.at < time.Second {
		return known.text
	}
	text := m.localView(&v).Judge().Advice
	m.outage.Store(&outageReason{now, text})
	return text
}

// json is the status as RAFT STATUS JSON shows it.
func (m *Monitor) JSON(ctx context.Context) []byte {
	text, err := json.Marshal(m.Cluster(ctx))
	if err != nil {
		return nil // plain strings and numbers always encode
	}
	return text
}

// page is what the status page shows.
func (m *Monitor) Page(ctx context.Context) []byte {
	c := m.Cluster(ctx)
	text, err := json.Marshal(struct {
		Cluster *status.Cluster `json:"cluster"`
		Table   []status.Row    `json:"table"`
		Masters []string        `json:"masters"`
		Trend   Trend           `json:"trend"`
	}{c, c.Table(), c.Changes(), m.trend.export()})
	if err != nil {
		return nil // as in json
	}
	return text
}

// cluster asks all nodes that answer how they are. It is never changed afterwards.
func (m *Monitor) Cluster(ctx context.Context) *status.Cluster {
	m.cache.Lock()
	defer m.cache.Unlock()
	if m.cache.status != nil && m.cfg.Clock.Boot()-m.cache.at < cacheTTL {
		return m.cache.status
	}
	v := m.cfg.Raft.View()
	c := m.localView(&v)
	responses := make([]*response, len(c.Nodes))
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), queryTimeout) // others get the answer, too
	defer cancel()
	var wg sync.WaitGroup
	for i := range c.Nodes {
		if peer := &c.Nodes[i]; peer.Answers && peer.ID != v.Self {
			wg.Go(func() { responses[i] = m.query(ctx, peer.ID) })
		}
	}
	wg.Wait()
	for i, a := range responses {
		if a != nil {
			c.Nodes[i] = mergeNode(c.Nodes[i], a.Node)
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
	m.cache.status, m.cache.at = c, m.cfg.Clock.Boot()
	return c
}

// completed is a node as this one sees it, with what it has said itself.
func mergeNode(seen, reported status.Node) status.Node {
	reported.ID, reported.Role, reported.Votes, reported.Answers, reported.Silent = seen.ID, seen.Role, seen.Votes, seen.Answers, seen.Silent
	reported.Address, reported.Version = seen.Address, seen.Version
	return reported
}

// seen is the cluster as far as this node knows it without asking.
func (m *Monitor) localView(v *cluster.View) *status.Cluster {
	self := m.selfStatus()
	c := &status.Cluster{Seen: v.Self, ID: v.Cluster, Waiting: v.Waiting, Master: v.Leader, Quorum: v.Quorum, Masters: self.Masters}
	if m.cfg.FSM.TimeKnown() {
		c.At = m.cfg.FSM.Instant()
	}
	if since := m.cfg.Roles.State().MasterlessSince; v.Leader == "" && since != 0 {
		c.Gone = (m.cfg.Clock.Boot() - since).Milliseconds()
	}
	c.Standby = m.cfg.Importer.Role()
	members := v.Members
	if len(members) == 0 {
		members = []cluster.Member{{ID: v.Self, Voter: true}} // raft does not run yet
	}
	for _, member := range members {
		node := status.Node{ID: member.ID, Role: status.Replica, Votes: member.Voter, Answers: member.ID == v.Self, Ready: true}
		if p := v.Peer(member.ID); p != nil {
			node.Answers, node.Silent, node.Applied, node.Health.Low = p.Contact, p.Age.Milliseconds(), p.Applied, p.DiskLow
		}
		switch {
		case !node.Answers:
			node.Role = status.Down
		case member.ID == v.Leader:
			node.Role = status.Master
		case !member.Voter:
			node.Role = status.Learner
		}
		if at, ok := m.cfg.Members.Lookup(v, member.ID); ok {
			node.Address, node.Version = net.JoinHostPort(at.DataHost, strconv.Itoa(at.DataPort)), at.Version
		}
		if member.ID == v.Self {
			node = mergeNode(node, self.Node)
		}
		c.Nodes = append(c.Nodes, node)
	}
	return c
}

// own is what this node says of itself.
func (m *Monitor) selfStatus() *response {
	v, disk := m.cfg.Raft.View(), m.cfg.Raft.Stats().Disk
	s := &response{Masters: m.recentMasters(), Node: status.Node{
		Ready: v.Ready && !m.cfg.Store.Unloaded(), Applied: m.cfg.FSM.Applied(),
		Health: status.Health{Low: disk.Low, Blocked: v.Blocked, Differs: m.cfg.Digests.Stats().Differs, Paused: m.cfg.CrashLoop.PausedBefore()},
	}}
	s.Node.Health.SlowSync = disk.SlowSync.Milliseconds()
	if disk.Free > 0 || disk.Low {
		s.Node.Health.Free = &disk.Free
	}
	if m.cfg.FSM.TimeKnown() {
		ahead := (clock.Wall(m.cfg.Clock) - m.cfg.FSM.ClusterClock()).Milliseconds()
		s.Node.Health.Clock = &ahead
	}
	if reach, known := m.cfg.Raft.Reach(); known {
		past := max(0, m.cfg.FSM.Time()-reach)
		s.Node.Health.Past = &past
	}
	for _, k := range m.cfg.Certs.All() {
		for _, e := range k.Expiries() {
			if left := int64(e.Left.Seconds()); s.Node.Health.Cert == nil || left < *s.Node.Health.Cert {
				s.Node.Health.Cert = &left
			}
		}
	}
	s.Node.Health.Standbys = m.standbys()
	if role := m.cfg.Roles.Role(); role.Master {
		s.Node.Health.Refuses = m.rejection(role.DiskFull, role.DiskShort)
	}
	if age, known := m.cfg.Backups.Age(); known {
		ms := age.Milliseconds()
		s.Node.Health.Backup = &ms
	}
	if gap := m.cfg.Backups.Gap(); gap.To != 0 {
		s.Node.Health.Gap = &status.Gap{From: gap.From, To: gap.To}
	}
	return s
}

// refuses is what this node, the master, refuses.
func (m *Monitor) rejection(diskFull, diskShort bool) string {
	switch memory := m.cfg.Memory.Refusal(); {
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
func (m *Monitor) Serve(conn net.Conn, _ string) {
	defer time.AfterFunc(queryTimeout, func() { _ = conn.Close() }).Stop()
	_ = json.NewEncoder(conn).Encode(m.selfStatus()) // it fails if the other node has gone
}

// ask asks another node how it is. It returns nil if there is no answer in time.
func (m *Monitor) query(ctx context.Context, id string) *response {
	conn, err := m.cfg.Raft.Dial(ctx, id, Kind)
	if err != nil {
		return nil
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	var s response
	if json.NewDecoder(io.LimitReader(conn, maxResponseBytes)).Decode(&s) != nil {
		return nil
	}
	return &s
}

// standbys are the clusters that follow this node.
func (m *Monitor) standbys() (list []status.Copy) {
	for _, stream := range m.cfg.Upstream.Status() {
		for _, f := range stream.Followers {
			if host, _, err := net.SplitHostPort(f.Addr); err == nil && stream.Lives && f.Online {
				list = append(list, status.Copy{Host: host, Behind: max(0, stream.Offset-f.Offset)})
			}
		}
	}
	return list
}
