//go:build linux

package main

import (
	"fmt"
	"time"

	"github.com/holdfast/holdfast/integration/bench/page"
	"github.com/holdfast/holdfast/internal/testkit/partition"
)

// trial is one failure of the master's host in a new system.
type trial struct {
	Label      string
	Holdfast   string        // path of the binary, unless Redis is set
	Redis      string        // path of the binary
	Directives []string      // for Redis
	Partition  time.Duration // how long to isolate the host; 0 kills its processes instead

	Outage             time.Duration
	Acknowledged, Lost int
}

// trials returns a trial for Holdfast and one for the baseline with Sentinel.
func trials(o options) []trial {
	return []trial{
		{Label: page.Holdfast, Holdfast: o.binary},
		{Label: baseline().String() + page.WithSentinel, Redis: baseline().Path},
	}
}

// measureFailover measures the write outage after the master is killed.
func measureFailover(o options) (r page.Results, err error) {
	for _, t := range trials(o) {
		row := page.Failover{System: t.Label}
		for range o.rounds {
			if err := sandbox(o.progress, task{Trial: &t}); err != nil {
				return r, err
			}
			fmt.Fprintf(o.progress, "%-24s no writes for %v\n", t.Label, t.Outage.Round(time.Millisecond))
			row.Millis = append(row.Millis, t.Outage.Milliseconds())
		}
		r.Failover = append(r.Failover, row)
	}
	return r, nil
}

// measurePartition counts the acknowledged writes that are lost when the master is isolated.
func measurePartition(o options) (r page.Results, err error) {
	all := trials(o)
	strict := all[1]
	strict.Label += ", min-replicas-to-write"
	strict.Directives = []string{"--min-replicas-to-write", "1", "--min-replicas-max-lag", "1"}
	for _, t := range append(all, strict) {
		t.Partition = o.duration
		if err := sandbox(o.progress, task{Trial: &t}); err != nil {
			return r, err
		}
		r.Partition = append(r.Partition, page.Partition{System: t.Label, Acknowledged: t.Acknowledged, Lost: t.Lost})
	}
	return r, nil
}

// run runs the trial, which requires a sandbox, and stores the results in t.
func (t *trial) run(h *host) {
	var s partition.System
	if t.Redis != "" {
		s = partition.StartRedis(h, t.Redis, t.Directives...)
	} else {
		s = partition.StartHoldfast(h, t.Holdfast)
	}
	if t.Partition > 0 {
		t.Acknowledged, t.Lost = s.IsolateMaster(h, t.Partition)
	} else {
		t.Outage = s.KillMaster(h)
	}
}
