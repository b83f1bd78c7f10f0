package shardctl

import (
	"context"
	"fmt"
	"slices"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store/slotmap"
)

type move struct {
	from, to *shard
	slots    slotmap.Set
}

// Move migrates slots to the shard that name identifies by ID or node address.
func (t *Tool) Move(ctx context.Context, slots slotmap.Set, name string) error {
	d, err := t.connectIdle(ctx)
	if err != nil {
		return err
	}
	to, err := t.resolve(ctx, d, name)
	if err != nil {
		return err
	}
	var moves []move
	for _, from := range d {
		if part := from.State.Held().Intersect(slots); from != to && !part.IsZero() {
			moves = append(moves, move{from, to, part})
		}
	}
	return t.execute(ctx, d, moves)
}

// Rebalance gives all shards the same number of slots.
func (t *Tool) Rebalance(ctx context.Context) error {
	d, err := t.connectIdle(ctx)
	if err != nil {
		return err
	}
	return t.execute(ctx, d, plan(d, nil))
}

// plan returns the moves that even out the numbers of slots. If leaving is not nil, they move only
// its slots, and all of them.
func plan(d deployment, leaving *shard) (moves []move) {
	staying := slices.DeleteFunc(slices.Clone(d), func(s *shard) bool { return s == leaving })
	slices.SortStableFunc(staying, func(a, b *shard) int { return a.State.Held().Len() - b.State.Held().Len() })
	wanted := map[*shard]int{} // negative for a surplus
	for i, s := range staying {
		wanted[s] = (slotmap.Count+i)/len(staying) - s.State.Held().Len()
	}
	if leaving != nil {
		d, wanted[leaving] = deployment{leaving}, -leaving.State.Held().Len()
	}
	for _, from := range d {
		held := from.State.Held()
		for _, to := range staying {
			if n := min(-wanted[from], wanted[to]); n > 0 {
				moves = append(moves, move{from, to, held.Highest(n)})
				held, wanted[from], wanted[to] = held.Minus(held.Highest(n)), wanted[from]+n, wanted[to]-n
			}
		}
	}
	return moves
}

// connectIdle is like connect, but also waits for the migration of an interrupted command.
func (t *Tool) connectIdle(ctx context.Context) (deployment, error) {
	d, err := t.connect(ctx)
	if err != nil {
		return nil, err
	}
	offers := d.offers()
	for _, s := range d {
		if s.State.Out.ID != 0 {
			t.printf("Waiting for the migration from shard %s that is already in progress.", s.id)
		}
		if err := t.awaitMigration(ctx, s); err != nil {
			return nil, err
		}
	}
	if err := t.awaitAll(ctx, d); err != nil {
		return nil, err
	}
	held := 0
	for _, s := range d {
		held += s.State.Held().Len()
	}
	switch err := t.awaitAll(ctx, d); { // reveals a migration that began while the shards were read
	case err != nil:
		return nil, err
	case d.offers() != offers:
		return nil, slotmap.ErrConflict
	case held != slotmap.Count:
		return nil, slotmap.ErrNeedsRepair
	}
	return d, nil
}

func (t *Tool) awaitAll(ctx context.Context, d deployment) error {
	for _, s := range d {
		if err := t.await(ctx, s); err != nil {
			return err
		}
	}
	return nil
}

func (d deployment) offers() (n uint64) {
	for _, s := range d {
		n += s.State.Offers
	}
	return n
}

func (d deployment) cancels() (n uint64) {
	for _, s := range d {
		n += s.State.Aborts.Cancels
	}
	return n
}

// awaitMigration waits until the migration that s is taking part in, if any, has ended.
func (t *Tool) awaitMigration(ctx context.Context, s *shard) error {
	out, in, problem := s.State.Out.ID, s.State.In.ID, ""
	for s.State.Migrating() && s.State.Out.ID == out && s.State.In.ID == in {
		if s.State.Suspended || s.State.Repairing {
			return fmt.Errorf("%s: %w", s, slotmap.ErrNeedsRepair)
		}
		if !clock.Sleep(ctx, pollInterval) {
			return ctx.Err()
		}
		if err := t.await(ctx, s); err != nil {
			return err
		}
		if s.Status.Problem != "" && s.Status.Problem != problem && s.State.Out.ID != 0 {
			problem = s.Status.Problem
			t.printf("Shard %s is retrying: %s", s.id, problem)
		}
	}
	return nil
}

// If a master fails between release and adoption, the slots are unavailable until their keys have
// been copied again, so they migrate in batches. Each batch scans the source, so the number of
// batches is limited too.
const (
	batchKeys  = 20_000
	batchBytes = 32 << 20
	maxBatches = 32 // per move
)

// batchSlots returns the number of slots per batch, assuming that keys are spread evenly.
func batchSlots(s *shard) int {
	batches := int(min(1+max(s.Status.Keys/batchKeys, s.Status.Bytes/batchBytes), maxBatches))
	return (s.State.Held().Len() + batches - 1) / batches
}

// execute makes the moves one batch at a time, and stops if another operator intervenes.
func (t *Tool) execute(ctx context.Context, d deployment, moves []move) error {
	done, total, started := 0, 0, clock.Mono()
	for _, m := range moves {
		total += m.slots.Len()
	}
	offers, cancels := d.offers(), d.cancels()
	for _, m := range moves {
		for left, size := m.slots, batchSlots(m.from); !left.IsZero(); offers++ {
			switch {
			case d.cancels() != cancels:
				return fmt.Errorf("canceled by an operator after %d of %d slots", done, total)
			case d.offers() != offers:
				return slotmap.ErrConflict
			}
			batch := left.Highest(size)
			if err := t.migrate(ctx, d, move{m.from, m.to, batch}); err != nil {
				return fmt.Errorf("stopped after %d of %d slots: %w", done, total, t.explain(ctx, m.to, err))
			}
			left, done = left.Minus(batch), done+batch.Len()
			t.printf("[%3d%%] Moved %d slots from shard %s to shard %s.", 100*done/total, batch.Len(), m.from.id, m.to.id)
		}
	}
	if total == 0 {
		t.printf("No slots need to be moved.")
	} else {
		t.printf("Moved %d slots in %.1f s.", total, (clock.Mono() - started).Seconds())
	}
	return nil
}

// explain returns err, unless the migration failed because another operator removed its target.
func (t *Tool) explain(ctx context.Context, target *shard, err error) error {
	if t.refresh(ctx, target) == nil && target.State.Removed {
		return slotmap.ErrConflict
	}
	return err
}

// migrate moves one batch, and then refreshes all shards.
func (t *Tool) migrate(ctx context.Context, d deployment, m move) error {
	if err := checkAlike(m.from, m.to); err != nil {
		return err
	}
	offer := slotmap.Offer{ID: m.from.State.Offers + 1, Target: m.to.id, Slots: m.slots}
	// An offer whose reply was lost conflicts with its own retry, so only the outcome counts.
	if err := t.change(ctx, m.from, offer); err != nil && m.from.State.Offers != offer.ID {
		return err
	}
	if err := t.awaitMigration(ctx, m.from); err != nil {
		return err
	}
	switch s := m.from.State; {
	case m.slots.Minus(s.Table.Of(m.to.id)).IsZero():
		return t.awaitAll(ctx, d)
	case s.Aborts.Reason != "":
		return fmt.Errorf("the migration from %s to %s was aborted: %s", m.from, m.to, s.Aborts.Reason)
	}
	return slotmap.ErrConflict
}
