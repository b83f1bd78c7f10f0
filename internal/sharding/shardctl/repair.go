package shardctl

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/sharding/mesh"
	"github.com/holdfast/holdfast/store/slotmap"
)

// RepairOptions holds the arguments of Repair.
type RepairOptions struct {
	Addrs []string // one node of each shard whose addresses have changed
	Lost  []string // IDs of the shards to forget
	// Shards, if not 0, is the number of shards that must take part. It is required if all are
	// copies, which do not know about shards that were added later.
	Shards     int
	AcceptLoss bool // also assign the slots whose keys are missing or stale
}

// Repair assigns every slot to exactly one shard, after shards were restored, replaced by their
// standbys or lost. If it refuses to proceed, nothing has changed.
func (t *Tool) Repair(ctx context.Context, o RepairOptions) error {
	d, err := t.findSurvivors(ctx, &o)
	if err != nil {
		return err
	}
	if _, err := planRepair(d, o.AcceptLoss); err != nil {
		return err
	}
	if err := checkComplete(d, o.Shards); err != nil {
		return err
	}
	generation := rand.Text()
	for _, s := range d {
		if err := t.change(ctx, s, slotmap.Prepare{Generation: generation}); err != nil {
			return err
		}
	}
	p, err := planRepair(d, o.AcceptLoss) // the tables can no longer change
	if err != nil {
		return err
	}
	for _, loss := range losses(&p) {
		t.printf("Accepted: %s.", loss)
	}
	for _, s := range d {
		if err := t.change(ctx, s, slotmap.Repair{Generation: generation, Table: p.Table, Peers: d.peers()}); err != nil {
			return err
		}
		t.printf("Shard %s serves %d slots.", s.id, s.State.Served().Len())
	}
	return nil
}

func checkComplete(d deployment, want int) error {
	switch {
	case want == 0 && !slices.ContainsFunc(d, func(s *shard) bool { return !s.State.Suspended }):
		return fmt.Errorf("only restored or promoted shards were found, and they may not know about shards that were added later. "+
			"Pass the address of any missing shard, or confirm the number of shards with --shards %d", len(d))
	case want != 0 && want != len(d):
		return fmt.Errorf("--shards is %d, but the repair found %d; pass the address of any missing shard", want, len(d))
	}
	return nil
}

func planRepair(d deployment, acceptLoss bool) (slotmap.RepairPlan, error) {
	var states []*slotmap.State
	for _, s := range d {
		states = append(states, s.State)
	}
	p := slotmap.PlanRepair(states)
	if list := losses(&p); len(list) > 0 && !acceptLoss {
		return p, fmt.Errorf("%s. Unless a more recent backup has these keys, add --accept-loss to continue", strings.Join(list, ", and "))
	}
	return p, nil
}

func losses(p *slotmap.RepairPlan) (list []string) {
	if !p.Missing.IsZero() {
		list = append(list, fmt.Sprintf("no shard has the keys of slots %s", p.Missing))
	}
	if !p.Contested.IsZero() {
		list = append(list, fmt.Sprintf("several shards serve slots %s, and only the one that they last migrated to would keep its keys", p.Contested))
	}
	if !p.Stale.IsZero() {
		list = append(list, fmt.Sprintf("the keys of slots %s predate a later migration, so serving them can undo logouts", p.Stale))
	}
	return list
}

// findSurvivors returns the shards that take part in a repair.
func (t *Tool) findSurvivors(ctx context.Context, o *RepairOptions) (deployment, error) {
	named, err := t.openAll(ctx, append([]string{t.Server}, o.Addrs...))
	if err != nil {
		return nil, err
	}
	var d deployment
	for _, s := range t.explore(ctx, named...).members() {
		switch lost := slices.Contains(o.Lost, s.id); {
		case lost && s.err == nil:
			return nil, fmt.Errorf(`%s is running at %s, so it is not lost; use "holdfast shard remove", or stop its nodes`, s, s.addr)
		case s.err == nil:
			d = append(d, s)
		case s.Info != nil:
			return nil, fmt.Errorf(`%s is unavailable: %w. A node is still running, so the shard is not lost; run "holdfast status" on that node. `+
				"If the shard now runs elsewhere, pass one of its new addresses. To declare it lost, stop all of its nodes first", s, s.err)
		case !lost:
			return nil, fmt.Errorf("%s is unavailable: %w. If it now runs elsewhere, pass the address of one of its nodes. If its data is gone, add --lost %s", s, s.err, s.id)
		}
	}
	if len(d) == 0 {
		return nil, errRemoved
	}
	return d, t.checkReplaced(ctx, d)
}

// openAll returns the shards at the given addresses, without duplicates.
func (t *Tool) openAll(ctx context.Context, addrs []string) (d deployment, err error) {
	for _, addr := range addrs {
		s, err := t.openShard(ctx, addr)
		if err != nil {
			return nil, err
		}
		switch twin := d.find(s.id); {
		case len(d) > 0 && s.State.Deployment != d[0].State.Deployment:
			return nil, fmt.Errorf("%s: %w", addr, slotmap.ErrJoined)
		case twin == nil:
			d = append(d, s)
		case twin.Cluster != s.Cluster:
			return nil, fmt.Errorf("%s and %s are two copies of %s; name only the one to keep", twin.addr, addr, s)
		}
	}
	return d, t.awaitAll(ctx, d)
}

// checkReplaced returns an error if a cluster that the repair would replace is still serving, as it
// would be after a restore drill.
func (t *Tool) checkReplaced(ctx context.Context, d deployment) error {
	checked := map[string]bool{}
	for _, s := range d {
		for _, p := range s.State.Peers {
			if next := d.find(p.ID); next == nil || next.Cluster == p.Cluster || checked[p.Cluster] {
				continue
			}
			checked[p.Cluster] = true
			old := &shard{id: p.ID}
			if t.locate(ctx, old, t.addrs(p.Nodes), func(info *mesh.Info) bool { return info.Cluster == p.Cluster }) == nil && !old.State.Offline() {
				return fmt.Errorf("%s is still being served by the cluster at %s; stop or fence that cluster first", old, old.addr)
			}
		}
	}
	return nil
}
