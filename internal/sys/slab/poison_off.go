//go:build !race && !poison

package slab

func poison([]byte) {}
