//go:build faults

package node

import "github.com/holdfast/holdfast/store"

// flip returns the fault injection hook that corrupts one value.
func flip(s *store.Store) func(db int, key []byte) bool { return s.Flip }
