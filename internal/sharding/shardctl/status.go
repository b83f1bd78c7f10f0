package shardctl

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"text/tabwriter"

	"github.com/dustin/go-humanize"

	"github.com/holdfast/holdfast/internal/sharding/mesh"
	"github.com/holdfast/holdfast/store/slotmap"
)

// Status prints the shards, their migrations and any problems, and reports whether the deployment
// is healthy.
func (t *Tool) Status(ctx context.Context) (healthy bool, err error) {
	d, err := t.survey(ctx, 0)
	if err != nil {
		return false, err
	}
	var o mesh.Overview
	var problems, nodeProblems, details []string
	for _, s := range d {
		status := mesh.ShardStatus{ID: s.id, Err: s.err}
		if s.Info != nil {
			status.Report, o.Now = &s.Report, cmp.Or(o.Now, s.Status.Now)
			details, nodeProblems = append(details, describeWork(s)...), append(nodeProblems, t.checkNodes(ctx, d, s)...)
		}
		o.Shards = append(o.Shards, status)
	}
	for _, f := range o.Findings() {
		problems = append(problems, f.Text+" "+f.Advice)
	}
	if problems = append(problems, nodeProblems...); len(problems) == 0 {
		t.printf("Healthy: all %d slots are served.", slotmap.Count)
	}
	for _, text := range problems {
		t.printf("Problem: %s", text)
	}
	w, table := tabwriter.NewWriter(t.Out, 0, 0, 2, ' ', 0), o.Table()
	fmt.Fprintln(w, "\nSHARD\tMASTER\tNODES UP\tKEYS\tMEMORY\tSLOTS\tRANGES")
	for _, s := range d {
		fmt.Fprintf(w, "%s\t%s\t%d\t%s\n", s.id, describeMaster(s), table.Of(s.id).Len(), cmp.Or(table.Of(s.id).String(), "-"))
	}
	if len(details) > 0 {
		fmt.Fprintf(w, "\n%s\n", strings.Join(details, "\n"))
	}
	return len(problems) == 0, w.Flush()
}

func describeMaster(s *shard) string {
	if s.err != nil {
		return "-\t-\t-\t-"
	}
	return fmt.Sprintf("%s\t%d of %d\t%d\t%s", s.addr, s.NodesUp(), len(s.Nodes), s.Status.Keys, humanize.IBytes(uint64(s.Status.Bytes)))
}

func describeWork(s *shard) (lines []string) {
	if out := &s.State.Out; out.ID != 0 {
		lines = append(lines, fmt.Sprintf("Shard %s is migrating slots %s to shard %s.", s.id, out.Slots, out.Target))
		if s.Status.Problem != "" {
			lines = append(lines, "Its last attempt failed: "+s.Status.Problem)
		}
	}
	if !s.State.Garbage.IsZero() {
		lines = append(lines, fmt.Sprintf("Shard %s is removing the keys of slots that it does not serve.", s.id))
	}
	return lines
}

// checkNodes reports the shards that this tool can reach but the master of s cannot, the first node
// of s that cannot log in to that master, and whether any nodes of s are down.
func (t *Tool) checkNodes(ctx context.Context, d deployment, s *shard) (problems []string) {
	for _, other := range d {
		if why := s.Status.BrokenLinks[other.id]; why != "" && other.err == nil && !other.State.Suspended {
			problems = append(problems, fmt.Sprintf("Shard %s cannot reach shard %s: %s. Check the network, masteruser, masterauth and the TLS certificates.", s.id, other.id, why))
		}
	}
	if s.err == nil && len(problems) == 0 {
		if err := t.probe(ctx, s, s); err != nil {
			problems = append(problems, fmt.Sprintf("Shard %s failed the login check: %v.", s.id, strings.Replace(err.Error(), "ERR ", "", 1)))
		}
	}
	if down := len(s.Nodes) - s.NodesUp(); s.err == nil && down > 0 {
		problems = append(problems, fmt.Sprintf(`Shard %s has %d of %d nodes down. Run "holdfast status --server %s".`, s.id, down, len(s.Nodes), s.addr))
	}
	return problems
}
