package shardctl

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/holdfast/holdfast/internal/sharding/mesh"
	"github.com/holdfast/holdfast/store/slotmap"
)

// Init makes the cluster at t.Server the first shard.
func (t *Tool) Init(ctx context.Context) error {
	s, err := t.open(ctx, t.Server)
	if err != nil {
		return err
	}
	if err := t.await(ctx, s); err != nil {
		return err
	}
	if err := t.probe(ctx, s, s); err != nil {
		return err
	}
	if err := t.change(ctx, s, slotmap.Init{}); err != nil {
		return err
	}
	t.printf("Shard %s serves %d slots.", s.id, s.State.Served().Len())
	return nil
}

// probe checks that the running nodes of one cluster are configured as shards, and can log in to
// the master of another.
func (t *Tool) probe(ctx context.Context, from, to *shard) error {
	master, _ := json.Marshal(&to.MasterNode().Node) // cannot fail for this type
	for i := range from.Nodes {
		if from.Nodes[i].Down {
			continue
		}
		addr := mesh.Addr(&from.Nodes[i].Node, t.TLS)
		err := retry(ctx, requestTimeout, func() error { // the node may still be loading
			info, err := t.info(ctx, addr)
			if err == nil && !info.Status.Configured {
				return fmt.Errorf("%s: %w", addr, errDirective)
			}
			return err
		})
		if err != nil {
			return err
		}
		switch reply, err := t.do(ctx, addr, "SHARD", "PROBE", string(master)); {
		case err != nil:
			return fmt.Errorf("%s: %w. Shards log in to each other with masteruser and masterauth, or with requirepass", addr, err)
		case string(reply.Bytes()) != to.Cluster:
			return fmt.Errorf("%s: the address that %s advertises belongs to another cluster; see cluster-announce-ip", addr, to)
		}
	}
	return nil
}

// checkAlike returns an error if two shards differ in a way that would change how keys are treated.
func checkAlike(a, b *shard) error {
	if what := a.Digests.Differences(b.Digests); what != "" {
		return fmt.Errorf(`%s and %s have different %s; make them the same, and run the command again`, a, b, what)
	}
	return nil
}

// Add makes the empty cluster at addr a shard without slots.
func (t *Tool) Add(ctx context.Context, addr string) error {
	d, err := t.connect(ctx)
	if err != nil {
		return err
	}
	s, err := t.open(ctx, addr)
	if err != nil {
		return err
	}
	if member := d.find(s.id); member != nil {
		if n := member.State.Held().Len(); n > 0 || member.Cluster != s.Cluster {
			return fmt.Errorf("%s belongs to %s, which is already part of the deployment; name a node of a new cluster", addr, member)
		}
		t.printf("Shard %s has already been added.", s.id)
		return nil
	}
	if err := t.await(ctx, s); err != nil {
		return err
	}
	var table slotmap.Table
	for _, member := range d {
		if err := cmp.Or(checkAlike(member, s), t.probe(ctx, s, member), t.probe(ctx, member, s)); err != nil {
			return err
		}
		table = table.Merge(member.State.Table)
	}
	join := slotmap.Join{Deployment: d[0].State.Deployment, Generation: d[0].State.Generation, Table: table, Peers: d.peers()}
	if err := t.change(ctx, s, join); err != nil {
		return err
	}
	if s.State.Generation != join.Generation {
		return fmt.Errorf(`%s missed a repair; run "holdfast shard repair %s", or replace it with a new cluster`, s, addr)
	}
	if err := t.relink(ctx, append(d, s)); err != nil {
		return err
	}
	if _, err := t.connect(ctx); err != nil { // another operator may have added a shard meanwhile
		return err
	}
	t.printf(`Added shard %s. Run "holdfast shard rebalance" to move slots to it.`, s.id)
	return nil
}

// Remove moves the slots of the named shard to the others, and then unlinks it. name is a shard ID
// or the address of one of its nodes.
func (t *Tool) Remove(ctx context.Context, name string) error {
	d, err := t.connectIdle(ctx)
	if err != nil {
		return err
	}
	s, err := t.resolve(ctx, d, name)
	switch {
	case errors.Is(err, errRemoved):
		t.printf("The shard has already been removed.")
		return nil
	case err != nil:
		return err
	case len(d) == 1:
		return errors.New("the last shard cannot be removed")
	}
	if err := t.execute(ctx, d, plan(d, s)); err != nil {
		return err
	}
	if err := t.change(ctx, s, slotmap.Leave{}); err != nil {
		return err
	}
	if err := t.relink(ctx, d); err != nil {
		return err
	}
	t.printf("Removed shard %s. Stop its nodes once applications have stopped connecting to them.", s.id)
	return nil
}

// Cancel aborts the migrations whose slots have not been released, and stops the commands that
// started them.
func (t *Tool) Cancel(ctx context.Context) error {
	return t.onEachShard(ctx, func(s *shard) (string, error) {
		err := t.change(ctx, s, slotmap.Cancel{})
		if n := s.State.Released().Len(); n > 0 {
			return fmt.Sprintf(`%d slots have already been released, so their migration continues. If it is stalled, run "holdfast shard repair".`, n), err
		}
		return "OK", err
	})
}

// onEachShard calls fn for every available member, and prints the results. It returns an error
// unless fn has succeeded for all members.
func (t *Tool) onEachShard(ctx context.Context, fn func(s *shard) (result string, err error)) error {
	d, err := t.survey(ctx, requestTimeout)
	if err != nil {
		return err
	}
	var failures []error
	for _, s := range d.members() {
		result, err := "", s.err
		if err == nil {
			result, err = fn(s)
		}
		if err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", s, err))
		} else {
			t.printf("Shard %s: %s", s.id, result)
		}
	}
	if len(failures) > 0 {
		return fmt.Errorf("failed on %d of %d shards; fix the cause, and run the command again:\n%w", len(failures), len(d.members()), errors.Join(failures...))
	}
	return nil
}
