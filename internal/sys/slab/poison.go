//go:build race || poison

package slab

import "bytes"

// Poisoned reports whether this build overwrites freed slots.
const Poisoned = true

var pattern = bytes.Repeat([]byte{0xdb}, MaxSize)

func poison(slot []byte) { copy(slot, pattern) }
