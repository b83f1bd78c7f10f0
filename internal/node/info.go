package node

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/ha/mastership"
	"github.com/holdfast/holdfast/internal/security/certs"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/respserver"
	"github.com/holdfast/holdfast/store"
)

var _ respserver.InfoSource = (*Node)(nil)

// Info is what INFO on the data port shows of this node.
func (n *Node) Info() respserver.Info {
	v, stats, c := n.raft.View(), n.fsm.Stats(), n.settings.Config()
	figures := n.storeFigures()
	info := respserver.Info{
		Store:   figures.stats,
		Expired: int64(stats.Expired),
		Evicted: int64(stats.Evicted),
		Memory:  respserver.Memory{Max: c.MaxMemory, Policy: c.MaxMemoryPolicy, Limit: n.memory.Limit()},
		Raft:    raftLines(&v, n.fsm, figures.digest, n.members.Self().Level),
		TLS:     tlsInfo(&n.certs),
	}
	if n.settingsCheck.Overridden() {
		info.More = append(info.More, respserver.Pair{Name: "settings_differ_from_cluster", Value: "1"})
	}
	if names := n.settingsCheck.Mismatched(); len(names) > 0 {
		info.More = append(info.More, respserver.Pair{Name: "settings_differ_between_nodes", Value: strings.Join(names, ",")})
	}
	return info
}

// storeFigures are the figures that are read under the store's lock.
type storeFigures struct {
	stats  store.Stats
	digest uint64
}

// storeFigures returns the current figures, or the last known ones during a long script.
func (n *Node) storeFigures() storeFigures {
	return n.figures.Get(n.monitor, func() storeFigures {
		return storeFigures{n.state.Stats(n.fsm.Instant()), n.fsm.Digest()}
	})
}

// raftLines are the lines of "# Raft". supported is the highest apply level of this release.
func raftLines(v *cluster.View, fsm *raftfsm.FSM, digest uint64, supported int) []respserver.Pair {
	role := "follower"
	if v.RaftLeader {
		role = "leader"
	}
	lines := []respserver.Pair{
		{Name: "raft_node_id", Value: v.Self},
		{Name: "raft_role", Value: role},
		{Name: "raft_state", Value: v.State},
		{Name: "raft_term", Value: strconv.FormatUint(v.Term, 10)},
		{Name: "raft_leader_id", Value: v.Leader},
		{Name: "raft_established", Value: yesNo(v.IsLeader)},
		{Name: "raft_ready", Value: yesNo(v.Ready)},
		{Name: "raft_quorum", Value: yesNo(v.Quorum)},
		{Name: "raft_applied_index", Value: strconv.FormatUint(fsm.Applied(), 10)},
		{Name: "raft_digest", Value: strconv.FormatUint(digest, 16)},
		{Name: "raft_apply_level", Value: strconv.Itoa(fsm.Level())},
		{Name: "raft_apply_level_spoken", Value: strconv.Itoa(supported)},
		{Name: "raft_voters", Value: strconv.Itoa(len(v.Voters))},
	}
	for i := range v.Peers {
		p := &v.Peers[i]
		lines = append(lines, respserver.Pair{
			Name:  "raft_peer" + strconv.Itoa(i),
			Value: "id=" + p.ID + ",addr=" + p.Addr + ",contact=" + yesNo(p.Contact) + ",applied=" + strconv.FormatUint(p.Applied, 10),
		})
	}
	return lines
}

func yesNo(b bool) string {
	if b {
		return "1"
	}
	return "0"
}

// The HTTP checks show these errors.
var (
	errNotReady  = errors.New("the state has not caught up with the cluster")
	errNotMaster = mastership.ErrNotMaster
)

// Ready returns nil if this node can serve clients.
func (n *Node) Ready(context.Context) error {
	switch v := n.raft.View(); {
	case !v.Ready, n.state.Users() == nil, n.state.Unloaded():
		return errNotReady
	case v.Leader == "":
		return errors.New(n.status.seen(&v).Judge().Advice)
	case v.Blocked:
		return errors.New("entries of the log reach no majority; the network seems to lose large packets")
	}
	return nil
}

// Leader returns nil if this node is the master, as confirmed after the call began.
func (n *Node) Leader(ctx context.Context) error {
	if !n.roles.Role().Master || n.raft.Confirm(ctx) != nil {
		return errNotMaster
	}
	return nil
}

// tlsInfo returns the TLS section of INFO, with the field names that Valkey uses.
func tlsInfo(p *certs.Ports) (lines []respserver.Pair) {
	for _, port := range []struct {
		prefix string
		keeper *certs.Keeper
	}{{"tls_", p.Data}, {"tls_sentinel_", p.Sentinel}} {
		if port.keeper == nil {
			continue
		}
		for _, e := range port.keeper.Expiries() {
			name := port.prefix + e.Kind + "_cert_"
			lines = append(lines,
				respserver.Pair{Name: name + "serial", Value: e.Serial},
				respserver.Pair{Name: name + "expires_in_seconds", Value: strconv.Itoa(int(e.Left.Seconds()))})
		}
	}
	return lines
}
