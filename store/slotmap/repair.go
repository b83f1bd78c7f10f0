package slotmap

import "slices"

// A repair has two phases, each of which visits the shards in order of ID and stops at the first
// error. Prepare freezes every table and invalidates earlier repairs. PlanRepair then computes the
// new table from the resulting states, and Repair installs it.

// Prepare starts a repair, which Generation identifies uniquely. The shard keeps serving its slots.
type Prepare struct{ Generation string }

func (e Prepare) apply(s *State, _ Env) error {
	if s.Generation != e.Generation {
		s.Generation, s.Repairing = e.Generation, true
		s.abort(interrupted)
		s.dropIncoming()
		if s.Suspended { // a standby does not know which keys were staged
			s.discard(All().Minus(s.Held()))
		}
	}
	return nil
}

const interrupted = "interrupted by a repair"

// Repair completes a repair. Each shard raises only the epochs of its own slots, so that an
// interrupted repair does not make the remaining shards' keys look stale.
type Repair struct {
	Generation string
	Table      Table
	Peers      []Peer
}

// repairStep exceeds the number of times that a slot may have migrated among lost shards.
const repairStep = 1 << 16

func (e Repair) apply(s *State, env Env) error {
	switch {
	case !e.Table.valid():
		return ErrMalformed
	case s.Generation != e.Generation:
		return ErrConflict
	case !s.Repairing:
		return nil
	}
	own := e.Table.Of(s.ID)
	if s.Garbage.Overlaps(own) {
		return ErrSweeping
	}
	if s.Out.Slots.Overlaps(own) {
		s.Aborts.Reason = interrupted
	}
	s.discard(s.Held().Minus(own))
	s.Table, s.Out, s.Adopted = e.Table.assign(own, s.ID, repairStep), Outgoing{}, env.Op
	s.Repairing, s.Suspended = false, false
	s.setPeers(e.Peers)
	return nil
}

// RepairPlan is the result of PlanRepair.
type RepairPlan struct {
	Table     Table
	Stale     Set // slots whose only keys may predate a later migration
	Contested Set // slots that several shards serve, because an earlier repair omitted a shard
	Missing   Set // slots whose keys no shard holds
}

// PlanRepair assigns every slot to one of the given shards, of which there must be at least one. A
// slot stays with a shard that is serving it. Otherwise, it goes to the shard that holds its most
// recent keys, even if that shard has released them.
func PlanRepair(shards []*State) (p RepairPlan) {
	var latest Table
	edges := []int{0}
	for _, s := range shards {
		latest, edges = latest.Merge(s.Table), slices.Concat(edges, s.Table.edges(), s.Released().edges)
	}
	p.Missing = setOf(edges, func(slot int) bool { return holder(shards, slot) == nil })
	p.Stale = setOf(edges, func(slot int) bool {
		h := holder(shards, slot)
		if h != nil && h.Released().Contains(slot) && !includes(shards, h.Out.Target) {
			return true // the lost target may have adopted the slot
		}
		return h != nil && !h.Serves(slot) && migrated(h.Table.At(slot), latest.At(slot))
	})
	p.Contested = setOf(edges, func(slot int) bool {
		h := holder(shards, slot)
		return slices.ContainsFunc(shards, func(s *State) bool { return s != h && s.Serves(slot) })
	})
	p.Table = tableOf(edges, func(slot int) Assignment {
		a := latest.At(slot)
		if h := holder(shards, slot); h != nil {
			a.Shard = h.ID
		} else if !includes(shards, a.Shard) {
			a.Shard = shards[0].ID
		}
		return a
	})
	return p
}

func includes(shards []*State, id string) bool {
	return slices.ContainsFunc(shards, func(s *State) bool { return s.ID == id })
}

// holder returns the shard with the best claim to a slot, or nil if no shard holds its keys.
func holder(shards []*State, slot int) (best *State) {
	for _, s := range shards {
		switch {
		case !s.Holds(slot):
		case best == nil, s.Serves(slot) && !best.Serves(slot):
			best = s
		case s.Serves(slot) && s.Table.At(slot).Epoch%repairStep > best.Table.At(slot).Epoch%repairStep:
			best = s // the slot has migrated to s, and a repair gave it to a stale copy as well
		case !best.Serves(slot) && s.Table.At(slot).Epoch > best.Table.At(slot).Epoch:
			best = s
		}
	}
	return best
}

// migrated reports whether two assignments of a slot differ by more than repairs that left the slot
// in place.
func migrated(old, latest Assignment) bool {
	return old.Shard != latest.Shard || (latest.Epoch-old.Epoch)%repairStep != 0
}
