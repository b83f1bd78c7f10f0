package mesh

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/holdfast/holdfast/store/slotmap"
)

// Overview describes a deployment as one node or tool sees it.
type Overview struct {
	Shards []ShardStatus // sorted by ID
	Now    int64         // cluster time in ms
}

// ShardStatus describes one shard.
type ShardStatus struct {
	ID     string  // "" for a cluster that has not joined a deployment
	Report *Report // the latest, whose State is not nil; nil if the shard has not been reached
	Err    error   // why the shard is unavailable, or nil
}

// Overview returns what this node knows about all shards. It returns nil if the cluster is not
// sharded or rejects writes, as a standby does. It does not block.
func (m *Mesh) Overview() *Overview {
	r := m.report.Load()
	if r == nil || r.State == nil || !m.cfg.Store.Primacy().IsPrimary() {
		return nil
	}
	own := linkStatus{report: &r.Report}
	o := &Overview{Now: m.cfg.Cluster.Now(), Shards: []ShardStatus{{r.State.ID, own.report, own.problem()}}}
	for i := 0; i < len(r.State.Peers) && !r.State.Offline(); i++ {
		st := m.statusOf(&r.State.Peers[i])
		o.Shards = append(o.Shards, ShardStatus{r.State.Peers[i].ID, st.report, st.problem()})
	}
	slices.SortFunc(o.Shards, func(a, b ShardStatus) int { return cmp.Compare(a.ID, b.ID) })
	return o
}

// Table returns the most recent assignment of each slot that any shard has reported.
func (o *Overview) Table() (t slotmap.Table) {
	for _, s := range o.Shards {
		if s.Report != nil {
			t = t.Merge(s.Report.State.Table)
		}
	}
	return t
}

// The times after which a migration counts as stalled, in ms.
const (
	maxCopyTime     = 10 * 60 * 1000
	maxReleasedTime = 2 * 1000
)

func (o *Overview) stalled(out *slotmap.Outgoing) bool {
	return out.ID != 0 && o.Now-out.Since > maxCopyTime || out.Released && o.Now-out.Since > maxReleasedTime
}

// Unserved returns the slots that no available shard serves, disregarding a migration's usual
// pause.
func (o *Overview) Unserved() slotmap.Set {
	table, unserved := o.Table(), slotmap.All()
	for _, s := range o.Shards {
		if s.Err != nil || s.Report.State.Offline() {
			continue
		}
		served := table.Of(s.ID)
		if o.stalled(&s.Report.State.Out) {
			served = served.Minus(s.Report.State.Released())
		}
		unserved = unserved.Minus(served)
	}
	return unserved
}

// FindingKind classifies a Finding.
type FindingKind uint8

// Kinds of findings, from the most to the least urgent.
const (
	NotJoined FindingKind = iota
	NeedsRepair
	Unavailable
	Stalled
	Unserved
	Different
	Unlinked
)

// Finding is a problem that makes a deployment unhealthy. Text and Advice are sentences.
type Finding struct {
	Kind         FindingKind
	Shard        string // ID of the affected shard; "" for Unserved
	Text, Advice string
}

// Findings returns the deployment's problems, starting with the most urgent.
func (o *Overview) Findings() (list []Finding) {
	var first *Report
	for _, s := range o.Shards {
		if s.Err != nil {
			list = append(list, Finding{
				Unavailable, s.ID, fmt.Sprintf("Shard %s is unavailable: %v.", s.ID, s.Err),
				`Run "holdfast status" on its nodes. If it was restored, replaced by its standby or lost, run "holdfast shard repair".`,
			})
			continue
		}
		if !s.Report.State.Removed {
			first = cmp.Or(first, s.Report)
		}
		list = append(list, o.check(s.Report, cmp.Or(first, s.Report))...)
	}
	if n := o.Unserved().Len(); n > 0 {
		list = append(list, Finding{Unserved, "", fmt.Sprintf("%d of %d slots are not served.", n, slotmap.Count), `If there is no other problem, run "holdfast shard repair".`})
	}
	slices.SortStableFunc(list, func(a, b Finding) int { return cmp.Compare(a.Kind, b.Kind) })
	return list
}

// check returns the problems of an available shard, comparing it with the first one.
func (o *Overview) check(r, first *Report) (list []Finding) {
	s := r.State
	add := func(kind FindingKind, advice, format string, args ...any) []Finding {
		return append(list, Finding{kind, s.ID, fmt.Sprintf(format, args...), advice})
	}
	switch {
	case !s.Joined():
		return add(NotJoined, `Run "holdfast shard init" to create a deployment, or "holdfast shard add" on an existing shard. If this cluster has lost its data, restore it instead.`, "This cluster is not a shard yet, so it serves no keys.")
	case s.Removed:
		return add(Unlinked, `If "holdfast shard remove" was interrupted, run it again. Then stop the shard's nodes.`, "Shard %s has been removed.", s.ID)
	case s.Suspended:
		return add(NeedsRepair, `Run "holdfast shard repair".`, "Shard %s serves no slots because its slot map may be stale.", s.ID)
	case s.Repairing || s.Generation != first.State.Generation && !first.State.Suspended:
		return add(NeedsRepair, `Run "holdfast shard repair" again.`, "The last repair has not finished on shard %s.", s.ID)
	}
	if o.stalled(&s.Out) {
		list = add(Stalled, `Fix the cause of the last failed attempt, which "holdfast shard status" shows. `+
			`To abort, run "holdfast shard cancel", or "holdfast shard repair" if the slots have been released.`,
			"The migration of %d slots from shard %s to shard %s is stalled.", s.Out.Slots.Len(), s.ID, s.Out.Target)
	}
	if what := r.Digests.Differences(first.Digests); what != "" {
		list = add(Different, `Make the change on all shards with "holdfast shard apply".`, "Shards %s and %s have different %s.", first.State.ID, s.ID, what)
	}
	for _, other := range o.Shards {
		if other.Err == nil && other.ID != s.ID && s.Peer(other.ID) == nil && !other.Report.State.Removed {
			list = add(Unlinked, `Run "holdfast shard add" again.`, "Shard %s is not linked to shard %s.", s.ID, other.ID)
		}
	}
	return list
}
