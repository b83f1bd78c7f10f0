//go:build linux

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/holdfast/holdfast/integration/bench/page"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/partition"
)

// sandboxed is the internal subcommand that runs a trial inside new namespaces.
const sandboxed = "sandboxed"

// trial is one failure of the master's host in a new system. It runs in a child process, which
// receives the trial as JSON and prints it with the results filled in.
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
func trials(o sectionOptions) []trial {
	return []trial{
		{Label: label(holdfast), Holdfast: o.path},
		{Label: label(everysec) + page.WithSentinel, Redis: redisOf(everysec).Path},
	}
}

// measureFailover measures the write outage after the master is killed.
func measureFailover(o sectionOptions) (r page.Results, err error) {
	for _, t := range trials(o) {
		row := page.Failover{System: t.Label}
		for range o.rounds {
			if err := t.run(o.progress); err != nil {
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
func measurePartition(o sectionOptions) (r page.Results, err error) {
	all := trials(o)
	strict := all[1]
	strict.Label += ", min-replicas-to-write"
	strict.Directives = []string{"--min-replicas-to-write", "1", "--min-replicas-max-lag", "1"}
	for _, t := range append(all, strict) {
		t.Partition = o.duration
		if err := t.run(o.progress); err != nil {
			return r, err
		}
		r.Partition = append(r.Partition, page.Partition{System: t.Label, Acknowledged: t.Acknowledged, Lost: t.Lost})
	}
	return r, nil
}

// run runs the trial in a child process and stores the results in t.
func (t *trial) run(progress io.Writer) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	request, err := json.Marshal(t)
	if err != nil {
		return err
	}
	cmd := testkit.SandboxCommand(context.Background(), self, sandboxed, string(request))
	cmd.Stderr = progress
	reply, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("run %s in network namespaces: %w", t.Label, err)
	}
	return json.Unmarshal(reply, t)
}

// runTrial is the child process of trial.run.
func runTrial(request string, out, progress io.Writer) error {
	var t trial
	if err := json.Unmarshal([]byte(request), &t); err != nil {
		return err
	}
	return withHost(progress, func(h *host) error {
		testkit.EnterSandbox(h)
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
		return json.NewEncoder(out).Encode(t)
	})
}
