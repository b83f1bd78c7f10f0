package command

import (
	"bytes"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Slots is the number of hash slots of a Redis Cluster.
const Slots = 16384

// NoSlot is in the place of a slot where there is no key.
const NoSlot = -1

// SlotOf is the slot of a key or of a shard channel: the checksum of what stands between the first
// "{" and the next "}", or of the whole name if there is nothing (redis.io/docs/reference/cluster-spec).
func SlotOf(name []byte) int {
	if open := bytes.IndexByte(name, '{'); open >= 0 {
		if size := bytes.IndexByte(name[open+1:], '}'); size > 0 {
			name = name[open+1:][:size]
		}
	}
	return int(crc16(name)) % Slots
}

// crc16 is the CRC that is known as XMODEM: polynomial 0x1021, beginning with 0.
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

// SameSlot joins the slots of two parts of a request. Each may be NoSlot.
func SameSlot(a, b int) (slot int, err error) {
	switch {
	case a == NoSlot:
		return b, nil
	case b == NoSlot || a == b:
		return a, nil
	}
	return a, resp.ErrCrossSlot
}

// Slot is the slot of the keys and shard channels of a call, NoSlot if it has none. The error says
// that they are in several slots. args must have a right number.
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
