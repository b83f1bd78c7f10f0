//go:build !faults

package node

import "github.com/holdfast/holdfast/store"

// flip returns nil, because release builds have no fault injection.
func flip(*store.Store) func(db int, key []byte) bool { return nil }
