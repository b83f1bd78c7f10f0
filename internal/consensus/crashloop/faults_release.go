//go:build !faults

package crashloop

const longPause = false
