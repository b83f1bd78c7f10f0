package raftnode

import (
	"time"

	"github.com/holdfast/holdfast/internal/consensus/compaction"
	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/leadership"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/consensus/roster"
)

// Stats holds a node's counters and gauges.
type Stats struct {
	Term, LastIndex, CommitIndex, AppliedIndex, SnapshotIndex uint64

	Elections   uint64 // elections won by this node
	LostAppends uint64 // appends lost even though heartbeats got through
	Log         LogStats
	Rounds      leadership.RoundStats
	Snapshots   compaction.Stats
	Disk        DiskStats
	Lease       leadership.LeaseStats
}

// LogStats describes log appends. An append is slow if it takes over 1/4 of the election timeout.
type LogStats struct {
	raftlog.Stats
	P999 time.Duration // 99.9th percentile latency of the last 2,000 appends
}

// DiskStats describes the disk that holds the data directory.
type DiskStats struct {
	Free    int64 // free bytes, excluding the reserve; 0 if not monitored
	Low     bool
	Reserve bool // the reserve file exists
	Hung    bool // a log append has been blocked for seconds
	// SlowSync is the last sync's duration if the last few syncs were all slow, and 0 otherwise.
	// If an append is hung, it is the age of that append.
	SlowSync time.Duration
}

// Stats returns the current statistics.
func (n *Node) Stats() Stats {
	var s Stats
	if r := n.host.Raft(); r != nil {
		s.Term, s.LastIndex, s.CommitIndex, s.AppliedIndex = r.CurrentTerm(), r.LastIndex(), r.CommitIndex(), r.AppliedIndex()
	}
	s.Elections, s.LostAppends = n.views.elections.Load(), n.delivery.Failures()
	s.Log = LogStats{n.store.Logs.Stats(), n.store.Logs.LatencyP999()}
	free, reserved := n.space.Free()
	s.Disk = DiskStats{free, n.space.Level() >= datadir.SpaceLow, reserved, n.store.Logs.Stalled(roster.StallLimit), n.disk.slowSync()}
	if s.Disk.Hung {
		s.Disk.SlowSync = s.Log.Outstanding
	}
	s.Rounds = n.confirm.Stats()
	s.Lease = n.lease.Stats()
	s.Lease.Withheld = n.promise.Withheld()
	if list, err := n.store.Snapshots.List(); err == nil && len(list) > 0 {
		s.SnapshotIndex = list[0].Index
	}
	s.Snapshots = n.compaction.Stats()
	return s
}
