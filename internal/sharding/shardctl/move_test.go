package shardctl

import (
	"slices"
	"strconv"
	"testing"

	"github.com/holdfast/holdfast/internal/sharding/mesh"
	"github.com/holdfast/holdfast/store/slotmap"
)

// Growing to the maximum and shrinking again keeps the shards even, and moves only the slots of the
// shard that is added or removed.
func TestPlansAreEvenAndMinimal(t *testing.T) {
	var d deployment
	assigned := slices.Repeat([]string{"0"}, slotmap.Count)
	sync := func() {
		var table slotmap.Table
		for slot, id := range assigned {
			if slot == 0 || assigned[slot-1] != id {
				table = append(table, slotmap.Run{First: slot, Assignment: slotmap.Assignment{Shard: id}})
			}
		}
		for _, s := range d {
			s.State = &slotmap.State{Membership: slotmap.Membership{ID: s.id}, Table: table}
		}
	}
	run := func(changed, leaving *shard) {
		sync()
		for _, m := range plan(d, leaving) {
			if m.from != changed && m.to != changed || !m.slots.Minus(m.from.State.Held()).IsZero() {
				t.Fatalf("%d shards: unexpected move of %s from %s to %s", len(d), m.slots, m.from, m.to)
			}
			for first, last := range m.slots.Ranges() {
				copy(assigned[first:], slices.Repeat([]string{m.to.id}, last-first+1))
			}
		}
		d = slices.DeleteFunc(d, func(s *shard) bool { return s == leaving })
		sync()
		for _, s := range d {
			if extra := s.State.Held().Len() - slotmap.Count/len(d); extra < 0 || extra > 1 {
				t.Fatalf("%d shards: %s has %d slots", len(d), s, s.State.Held().Len())
			}
		}
		if moves := plan(d, nil); len(moves) > 0 || leaving != nil && slices.Contains(assigned, leaving.id) {
			t.Fatalf("%d shards: the plan was incomplete", len(d))
		}
	}
	for i := range slotmap.MaxShards {
		d = append(d, &shard{Info: new(mesh.Info), id: strconv.Itoa(i)})
		run(d[i], nil)
	}
	for len(d) > 1 {
		run(d[0], d[0])
	}
}
