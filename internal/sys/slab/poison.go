//go:build race || poison

package slab

import "bytes"

var pattern = bytes.Repeat([]byte{0xdb}, MaxSize)

func poison(slot []byte) { copy(slot, pattern) }
