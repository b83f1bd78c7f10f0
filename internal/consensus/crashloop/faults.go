//go:build faults

package crashloop

import "os"

// longPause makes even the first pause last for maxPause, so that tests need not wait for the
// backoff.
var longPause = os.Getenv("FAULT_LONG_PAUSE") != ""
