package command

import (
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store/slotmap"
)

// NoSlot is the slot of a call without keys.
const NoSlot = -1

// SameSlot returns the common slot of a and b, or an error if they differ. NoSlot matches any slot.
func SameSlot(a, b int) (slot int, err error) {
	switch {
	case a == NoSlot:
		return b, nil
	case b == NoSlot || a == b:
		return a, nil
	}
	return a, resp.ErrCrossSlot
}

// Slot returns the slot of a call's keys and shard channels, or NoSlot if it has none. It fails if
// they span several slots. args must have a valid arity.
func (s *Spec) Slot(args [][]byte) (slot int, err error) {
	slot = NoSlot
	for i := range s.Keys {
		k := &s.Keys[i]
		first, last, step := k.span(args)
		for pos := first; pos <= last; pos += step {
			if slot, err = SameSlot(slot, slotmap.SlotOf(args[pos])); err != nil {
				return slot, err
			}
		}
	}
	return slot, nil
}

// ClusterGroup is the group of commands reserved for Redis Cluster clients.
const ClusterGroup = "cluster"
