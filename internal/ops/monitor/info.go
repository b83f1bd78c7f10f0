package monitor

import (
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/frontend/infoapi"
	"github.com/holdfast/holdfast/internal/redis/decimal"
	"github.com/holdfast/holdfast/internal/security/certs"
	"github.com/holdfast/holdfast/store"
)

var _ infoapi.Source = (*Monitor)(nil)

// Info returns the node-level data for INFO on the data port.
func (m *Monitor) Info() infoapi.Info {
	v, stats, c := m.cfg.Raft.View(), m.cfg.FSM.Stats(), m.cfg.Settings.Config()
	current := m.storeStats()
	info := infoapi.Info{
		Store:           current.stats,
		Expired:         int64(stats.Expired),
		ExpiredFields:   int64(stats.ExpiredFields),
		Evicted:         int64(stats.Evicted),
		SkippedRenewals: int64(stats.SkippedRenewals),
		Memory:          infoapi.MemoryLimits{Max: c.MaxMemory, Policy: c.MaxMemoryPolicy, Limit: m.cfg.Memory.Limit()},
		Raft:            m.raftLines(&v, current.digest),
		TLS:             tlsInfo(m.cfg.Certs),
	}
	if m.cfg.Reconciler.Differing() != "" {
		info.Extra = append(info.Extra, config.Setting{Name: "settings_differ_from_cluster", Value: "1"})
	}
	if names := m.cfg.SettingsCheck.Mismatched(); len(names) > 0 {
		info.Extra = append(info.Extra, config.Setting{Name: "settings_differ_between_nodes", Value: strings.Join(names, ",")})
	}
	if m.cfg.Roles.Role().Loading {
		info.Loading = m.loading(&v)
	}
	if policies := m.cfg.Store.Policies(); len(policies) > 0 { // for a standby's preflight check
		info.Extra = append(info.Extra,
			config.Setting{Name: "session_policies", Value: strings.Join(policies.Names(), ",")},
			config.Setting{Name: "session_policy_digests", Value: strings.Join(policies.RevocationDigests(), ",")})
	}
	return info
}

// loading returns the progress through the snapshot or, after that, through the committed entries.
func (m *Monitor) loading(v *raftnode.View) infoapi.Loading {
	p := m.cfg.FSM.LoadProgress()
	l := infoapi.Loading{StartUnix: (m.cfg.Clock.WallMilli() - p.Elapsed.Milliseconds()) / 1000, Elapsed: p.Elapsed}
	if p.Size > 0 {
		l.LoadedBytes, l.TotalBytes = p.Read, p.Size
		l.Fraction = float64(p.Read) / float64(p.Size)
		return l
	}

	if applied := m.cfg.FSM.Applied(); applied > p.Index {
		target := max(applied, m.cfg.Raft.Stats().CommitIndex)
		for i := range v.Peers {
			target = max(target, v.Peers[i].Applied)
		}
		l.Fraction = float64(applied-p.Index) / float64(target-p.Index)
	}
	return l
}

// storeStats holds the statistics that require the store's lock.
type storeStats struct {
	stats  store.Stats
	digest uint64
}

// storeStats returns the current statistics, or the last known ones during a long request.
func (m *Monitor) storeStats() storeStats {
	return m.stats.Get(m.cfg.Requests, func() storeStats {
		return storeStats{m.cfg.Store.Stats(m.cfg.FSM.Now()), m.cfg.FSM.Digest()}
	})
}

// StoreStats returns the store's statistics. It does not wait for a long request.
func (m *Monitor) StoreStats() store.Stats { return m.storeStats().stats }

// raftLines returns the Raft section of INFO.
func (m *Monitor) raftLines(v *raftnode.View, digest uint64) []config.Setting {
	fsm, supported := m.cfg.FSM, m.cfg.Members.Self().Level
	role := "follower"
	if v.Local.RaftLeader {
		role = "leader"
	}
	lines := []config.Setting{
		{Name: "raft_node_id", Value: v.Self},
		{Name: "raft_role", Value: role},
		{Name: "raft_state", Value: v.Local.State},
		{Name: "raft_term", Value: strconv.FormatUint(v.Term, 10)},
		{Name: "raft_leader_id", Value: v.Leader},
		{Name: "raft_established", Value: decimal.FormatBool(v.IsLeader)},
		{Name: "raft_ready", Value: decimal.FormatBool(m.IsReady())},
		{Name: "raft_quorum", Value: decimal.FormatBool(v.Quorum)},
		{Name: "raft_applied_index", Value: strconv.FormatUint(fsm.Applied(), 10)},
		{Name: "raft_digest", Value: strconv.FormatUint(digest, 16)},
		{Name: "raft_apply_level", Value: strconv.Itoa(fsm.Level())},
		{Name: "raft_apply_level_supported", Value: strconv.Itoa(supported)},
		{Name: "raft_voters", Value: strconv.Itoa(len(v.Voters))},
	}
	for i := range v.Peers {
		p := &v.Peers[i]
		lines = append(lines, config.Setting{
			Name:  "raft_peer" + strconv.Itoa(i),
			Value: "id=" + p.ID + ",addr=" + p.Addr + ",contact=" + decimal.FormatBool(p.Contact) + ",applied=" + strconv.FormatUint(p.Applied, 10),
		})
	}
	return lines
}

// tlsInfo returns the TLS section of INFO, with the field names that Valkey uses.
func tlsInfo(p *certs.Ports) (lines []config.Setting) {
	for _, port := range []struct {
		prefix   string
		reloader *certs.Reloader
	}{{"tls_", p.Data}, {"tls_sentinel_", p.Sentinel}} {
		if port.reloader == nil {
			continue
		}
		for _, e := range port.reloader.Expiries() {
			name := port.prefix + e.Kind + "_cert_"
			lines = append(lines,
				config.Setting{Name: name + "serial", Value: e.Serial},
				config.Setting{Name: name + "expires_in_seconds", Value: strconv.Itoa(int(e.Left.Seconds()))})
		}
	}
	return lines
}
