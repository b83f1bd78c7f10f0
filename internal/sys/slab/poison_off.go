//go:build !race && !poison

package slab

// Poisoned reports whether this build overwrites freed slots.
const Poisoned = false

func poison([]byte) {}
