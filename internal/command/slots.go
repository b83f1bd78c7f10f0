package command

import (
	"bytes"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Slots is the number of hash slots in Redis Cluster.
const Slots = 16384

// NoSlot is the slot of a call without keys.
const NoSlot = -1

// SlotOf returns the hash slot of a key or shard channel. If the name has a non-empty hash tag
// between the first "{" and the next "}", only the tag is hashed
// (redis.io/docs/reference/cluster-spec).
func SlotOf(name []byte) int {
	if open := bytes.IndexByte(name, '{'); open >= 0 {
		if size := bytes.IndexByte(name[open+1:], '}'); size > 0 {
			name = name[open+1:][:size]
		}
	}
	return int(crc16(name)) % Slots
}

// crc16 computes CRC-16/XMODEM: polynomial 0x1021, initial value 0.
func crc16(b []byte) (sum uint16) {
	for _, c := range b {
		sum = sum<<8 ^ crc16Table[byte(sum>>8)^c]
	}
	return sum
}

var crc16Table = func() (table [256]uint16) {
	const polynomial = 0x1021
	for i := range table {
		sum := uint16(i) << 8
		for range 8 {
			carry := sum >> 15
			sum = sum<<1 ^ carry*polynomial
		}
		table[i] = sum
	}
	return table
}()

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
			if slot, err = SameSlot(slot, SlotOf(args[pos])); err != nil {
				return slot, err
			}
		}
	}
	return slot, nil
}

// ClusterGroup is the group of commands reserved for Redis Cluster clients.
const ClusterGroup = "cluster"
