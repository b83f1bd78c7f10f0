package monitor

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"strconv"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/ha/failover"
	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

type outageReason struct {
	at   time.Duration // clock.Boot time at which the text was computed
	text string
}

// response is the status that a node reports to its peers.
type response struct {
	Node    status.Node
	Masters []status.Change
	Primacy *status.Primacy
	Replica bool // the node is not acting as the master
}

// lacksPeerProblems reports whether r may omit problems with the peer cluster, which only the
// master detects. This happens if the presumed master has just stepped down or has yet to take
// over.
func (r *response) lacksPeerProblems() bool {
	return r.Replica && r.Primacy != nil && r.Primacy.Peer.Kind != ""
}

func (m *Monitor) recentMasters() []status.Change {
	if list := m.masters.Load(); list != nil {
		return *list
	}
	return nil
}

// Refresh must be called after every role refresh, from a single goroutine.
func (m *Monitor) Refresh(_, cur *failover.State) {
	now := m.cfg.Clock.Boot()
	m.trackMaster(&cur.View)
	m.absence.observe(&cur.View, now, m.cfg.Latency)
	m.lagging.Store(m.lag.observe(&cur.View, m.cfg.FSM.Applied(), now))
	if cur.MasterlessSince != 0 {
		m.warn(&cur.View, now-cur.MasterlessSince)
	}
}

// maxLag is how far a node may trail its peers before it reports that it is catching up.
const maxLag = 2 * time.Second

// lag measures how long this node takes to apply the entries that its peers have applied. It
// detects a node that answers pings but does not replicate, whatever the cause.
type lag struct {
	target uint64        // a log index that a peer has applied
	since  time.Duration // clock.Boot time at which the target was set
	late   bool
}

// observe reports whether the node is lagging, and sets a new target once it has reached the
// previous one. A node that has missed a target lags until it meets one in time or draws level.
func (l *lag) observe(v *raftnode.View, applied uint64, now time.Duration) bool {
	var furthest uint64
	for i := range v.Peers {
		if p := &v.Peers[i]; p.Contact {
			furthest = max(furthest, p.Applied)
		}
	}

	// A target may have come from a node with a conflicting log, and would then never be reached.
	if master := v.Peer(v.Leader); master != nil && master.Contact {
		l.target = min(l.target, furthest)
	}

	overdue := now-l.since > maxLag
	if applied < l.target {
		l.late = l.late || overdue
		return l.late
	}

	l.target = max(l.target, furthest)
	l.since, l.late = now, l.late && overdue && applied < l.target
	return l.late
}

// trackMaster records a new master, along with the reason it gave for its promotion.
func (m *Monitor) trackMaster(v *raftnode.View) {
	known := m.recentMasters()
	if v.Leader == "" || len(known) > 0 && known[0].Term >= v.LeaderTerm {
		return
	}
	change := status.Change{Term: v.LeaderTerm, Master: v.Leader, At: m.cfg.FSM.Now()}
	if promotion := m.cfg.Members.Promotion(v); promotion != nil && promotion.Term == v.LeaderTerm {
		change = *promotion
	}
	known = status.Merge([]status.Change{change}, known)
	m.masters.Store(&known)
}

const (
	// warnAfter is how long the node can go without a master before it logs a warning. It is longer
	// than a normal election takes.
	warnAfter    = 5 * time.Second
	warnInterval = time.Minute
)

// alarm rate-limits the warning that there is no master.
type alarm struct {
	outside time.Duration // last clock.Boot time at which the node had no cluster
	warned  time.Duration // clock.Boot time of the last warning
}

// shouldWarn reports whether to log a warning, given the time elapsed without a master. The time
// before the node joined a cluster does not count, because package bootstrap logs its messages
// during that period.
func (a *alarm) shouldWarn(v *raftnode.View, elapsed, now time.Duration) bool {
	if v.Cluster == "" {
		a.outside = now
	}
	if min(elapsed, now-a.outside) < warnAfter || a.warned != 0 && now-a.warned < warnInterval {
		return false
	}
	a.warned = now
	return true
}

func (m *Monitor) warn(v *raftnode.View, elapsed time.Duration) {
	if m.alarm.shouldWarn(v, elapsed, m.cfg.Clock.Boot()) {
		m.cfg.Log.Warn(m.localView(v).Judge().Advice)
	}
}

// Outage explains why no master is known. It returns "" if there is a known master. The text is
// included in error replies, so it is cached for a second.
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

// JSON returns the reply to RAFT STATUS JSON.
func (m *Monitor) JSON(ctx context.Context) []byte { return marshal(m.Cluster(ctx)) }

// marshal returns v as JSON.
func marshal(v any) []byte {
	text, err := json.Marshal(v)
	if err != nil {
		return nil // unreachable: strings and finite numbers always encode
	}
	return text
}

// Page returns the data for the status page as JSON.
func (m *Monitor) Page(ctx context.Context) []byte {
	c := m.Cluster(ctx)
	return marshal(struct {
		Name    string          `json:"name"`
		Cluster *status.Cluster `json:"cluster"`
		status.Overview
	}{m.cfg.Settings.Config().MasterNames[0], c, c.Overview()})
}

// Cluster queries all reachable nodes and returns the combined status. The result is shared and
// must not be modified.
func (m *Monitor) Cluster(ctx context.Context) *status.Cluster {
	return m.statusCache.get(ctx, m.cfg.Clock, m.queryStatus)
}

func (m *Monitor) queryStatus(ctx context.Context) *status.Cluster {
	v := m.cfg.Raft.View()
	c := m.localView(&v)
	ids := make([]string, len(c.Nodes))
	for i := range c.Nodes {
		ids[i] = c.Nodes[i].ID
	}
	merge(c, queryPeers[response](ctx, m.cfg.Raft, &v, ids, statusKind))
	if c.Master == c.ReportedBy { // query the local node last, as its role may have changed since
		self := m.selfStatus()
		c.Primacy, c.MasterUnchecked = self.Primacy, self.lacksPeerProblems()
	}
	furthest := uint64(0)
	for i := range c.Nodes {
		furthest = max(furthest, c.Nodes[i].Applied)
	}
	for i := range c.Nodes {
		c.Nodes[i].Behind = furthest - c.Nodes[i].Applied
	}
	if c.Masters == nil {
		c.Masters = []status.Change{} // encode as [], not null
	}
	if len(m.cfg.Store.Policies()) > 0 { // otherwise there is no need to wait for the store's lock
		c.Policies = status.DescribePolicies(m.StoreStats().Sessions)
	}
	m.cfg.Reconciler.Annotate(c)
	m.cfg.SettingsCheck.Annotate(c)
	c.Sharding = m.Sharding()
	c.Verdict = c.Judge()
	return c
}

// merge adds the other nodes' responses, which are in the order of c.Nodes, to the local view.
func merge(c *status.Cluster, responses []*response) {
	c.MasterUnchecked = c.Master != "" && c.Master != c.ReportedBy
	for i, r := range responses {
		if r == nil {
			c.Nodes[i].Unchecked = c.Nodes[i].Responding && c.Nodes[i].ID != c.ReportedBy
			continue
		}
		c.Nodes[i] = mergeNode(c.Nodes[i], r.Node)
		c.Masters = status.Merge(c.Masters, r.Masters)
		if c.Nodes[i].ID == c.Master { // the local state may be stale, and lacks the peer's problems
			c.Primacy, c.MasterUnchecked = r.Primacy, r.lacksPeerProblems()
		}
	}
}

// Primacy returns this node's view of the primacy state, or nil if the cluster never had a
// peer.
func (m *Monitor) Primacy() *status.Primacy {
	return status.DescribePrimacy(m.cfg.Store.Primacy(), m.cfg.Store.Import(), m.cfg.Importer.Problem(), m.cfg.FSM.Now())
}

func mergeNode(seen, reported status.Node) status.Node {
	reported.ID, reported.Role, reported.Votes, reported.Responding, reported.SilentMillis = seen.ID, seen.Role, seen.Votes, seen.Responding, seen.SilentMillis
	reported.Address, reported.Version = seen.Address, seen.Version
	reported.Starting = seen.Starting
	return reported
}

// localView returns the cluster status without querying any peer.
func (m *Monitor) localView(v *raftnode.View) *status.Cluster {
	self := m.selfStatus()
	c := &status.Cluster{ReportedBy: v.Self, ID: v.Cluster, Waiting: v.Local.Waiting, Master: v.Leader, Quorum: v.Quorum, Masters: self.Masters, Primacy: self.Primacy}
	cfg := m.cfg.Settings.Config()
	c.Settings = status.Settings{Ephemeral: cfg.Ephemeral, ExpectedVoters: cfg.ExpectedVoters}
	if m.cfg.FSM.TimeKnown() {
		c.At = m.cfg.FSM.Now()
	}
	if since := m.cfg.Roles.State().MasterlessSince; v.Leader == "" && since != 0 {
		c.NoMasterMillis = (m.cfg.Clock.Boot() - since).Milliseconds()
	}
	members := v.Members
	if len(members) == 0 {
		members = []roster.Member{{ID: v.Self, Voter: true}} // Raft is not running yet
	}
	for _, member := range members {
		node := status.Node{ID: member.ID, Role: status.Replica, Votes: member.Voter, Responding: member.ID == v.Self, Ready: true}
		if p := v.Peer(member.ID); p != nil {
			node.Responding, node.SilentMillis, node.Applied, node.Health.Low = p.Contact, p.Age.Milliseconds(), p.Applied, p.DiskLow
			node.Starting = p.Starting
		}
		if member.ID == v.Self {
			node.Starting = v.Starting()
		}
		switch {
		case node.Starting:
			node.Role = status.Loading
		case !node.Responding:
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

func (m *Monitor) selfStatus() *response {
	v, disk := m.cfg.Raft.View(), m.cfg.Raft.Stats().Disk
	s := &response{Masters: m.recentMasters(), Primacy: m.Primacy(), Replica: !m.cfg.Roles.IsMaster(), Node: status.Node{
		Ready: m.SelfReady(), Applied: m.cfg.FSM.Applied(),
		Health: status.Health{Low: disk.Low, DiskHung: disk.Hung, Blocked: v.Local.Blocked, Differs: m.cfg.Digests.Stats().Differs, Paused: m.cfg.CrashLoop.PausedBefore()},
	}}
	s.Node.ReadReplica, s.Node.Health.SlowSync = m.cfg.Settings.Config().ReadReplica, disk.SlowSync.Milliseconds()
	s.Node.Health.Unapplied = m.cfg.Unapplied()
	if m.cfg.SecretDiffers() {
		s.Node.Health.Config = []status.ConfigDifference{status.SecretDifference(m.cfg.Settings.Config().ClusterSecret == "")}
	}
	s.Node.Health.Reverted = m.cfg.Raft.Lineage().Reverted()
	s.Node.Health.Conflicts = m.cfg.Raft.Lineage().Conflicts()
	if p := m.cfg.FSM.LoadProgress(); p.Size > 0 {
		s.Node.Snapshot = &status.Progress{Loaded: p.Read, Total: p.Size}
	}
	if disk.Free > 0 || disk.Low {
		s.Node.Health.Free = &disk.Free
	}
	if m.cfg.FSM.TimeKnown() {
		ahead := (clock.WallMinusBoot(m.cfg.Clock) - m.cfg.FSM.ClusterClock()).Milliseconds()
		s.Node.Health.Clock = &ahead
	}
	if reach, known := m.cfg.Raft.Compactor().Horizon(); known {
		window := max(0, m.cfg.FSM.Time()-reach)
		s.Node.Health.Restorable = &window
	}
	for _, k := range m.cfg.Certs.All() {
		for _, e := range k.Expiries() {
			if left := int64(e.Left.Seconds()); s.Node.Health.Cert == nil || left < *s.Node.Health.Cert {
				s.Node.Health.Cert = &left
			}
		}
	}
	s.Node.Health.Standbys, s.Node.Health.Unresolved = m.standbys(), m.cfg.Unresolved()
	if role := m.cfg.Roles.Role(); role.Master {
		s.Node.Health.Refuses = m.rejection(role.DiskFull, role.DiskLow)
	}
	s.Node.Health.Backup, _ = m.BackupStatus()
	return s
}

// BackupStatus is like Backups.Status, but also works on a node that cannot save backups.
func (m *Monitor) BackupStatus() (s *status.Backup, known bool) {
	if m.cfg.Backups == nil {
		return nil, false
	}
	return m.cfg.Backups.Status()
}

// rejection returns the class of writes that the master is rejecting, or "".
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
	case m.cfg.Data.Paused(true):
		return status.RefusesPaused
	}
	return ""
}

// standbys returns the standby clusters that replicate from this node.
func (m *Monitor) standbys() (list []status.StandbyLink) {
	for _, stream := range m.cfg.Upstream.Status() {
		for _, f := range stream.Followers {
			if host, _, err := net.SplitHostPort(f.Addr); err == nil && stream.FieldTTLs && f.Online {
				list = append(list, status.StandbyLink{Host: host, Behind: max(0, stream.Offset-f.Offset)})
			}
		}
	}
	return list
}
