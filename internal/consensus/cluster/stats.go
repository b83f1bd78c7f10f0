package cluster

import (
	"time"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
)

// Stats are counters and gauges of a node.
type Stats struct {
	Term, LastIndex, CommitIndex, AppliedIndex, SnapshotIndex uint64

	Elections uint64 // won by this node
	Lost      uint64 // appends that did not reach a node although heartbeats did
	Log       LogStats
	Rounds    RoundStats
	Snapshots SnapshotStats
	Disk      DiskStats
	Lease     LeaseStats
}

// LogStats are about appends to the log. An append is slow if it takes more than a quarter of the
// election timeout.
type LogStats struct {
	raftlog.Stats
	Slowest time.Duration // the 99.9th percentile of the last 2,000 appends
}

// DiskStats are about space on the disk of the data directory.
type DiskStats struct {
	Free    int64 // bytes beside the reserve; 0 if space is not watched
	Low     bool
	Reserve bool // the reserve is there
	// SlowSync is how long a sync takes if the last few all took more than a quarter of the
	// election timeout, and 0 otherwise.
	SlowSync time.Duration
}

// RoundStats are about rounds of term probes.
type RoundStats struct {
	Begun, Confirmed, Failed uint64
	Widened                  uint64        // asked more than the fewest voters
	Time                     time.Duration // of the confirmed ones
}

// SnapshotStats are about snapshots this node has made.
type SnapshotStats struct {
	Made, Failed uint64
	Running      bool
	LastErr      error // of the last one
}

// Stats reads the counters.
func (n *Node) Stats() Stats {
	var s Stats
	if r := n.raftNode(); r != nil {
		s.Term, s.LastIndex, s.CommitIndex, s.AppliedIndex = r.CurrentTerm(), r.LastIndex(), r.CommitIndex(), r.AppliedIndex()
	}
	s.Elections, s.Lost = n.views.elections.Load(), n.delivery.failures.Load()
	s.Log = LogStats{n.store.Logs.Stats(), n.store.Logs.Slowest()}
	free, reserved := n.space.Free()
	s.Disk = DiskStats{free, n.space.Level() >= datadir.SpaceLow, reserved, n.election.disk.slowSync()}
	s.Rounds = n.confirm.figures()
	s.Lease = n.lease.figures()
	s.Lease.Withheld = n.pledge.withheld.Load()
	if list, err := n.store.Snapshots.List(); err == nil && len(list) > 0 {
		s.SnapshotIndex = list[0].Index
	}
	s.Snapshots = n.compaction.figures()
	return s
}
