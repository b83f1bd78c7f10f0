// Package crash finds out where in the code a panic came from.
package crash

import (
	"fmt"
	"runtime"
	"strings"
)

// Place is the function, file and line that panicked. Call it while a deferred function recovers.
// The value of the panic is no part of it: it may contain keys and values.
func Place() string {
	var pcs [32]uintptr
	frames := runtime.CallersFrames(pcs[:runtime.Callers(1, pcs[:])])
	for panicking, more := false, true; more; {
		var f runtime.Frame
		f, more = frames.Next()
		if panicking && !strings.HasPrefix(f.Function, "runtime.") {
			return fmt.Sprintf("%s %s:%d", f.Function, f.File, f.Line)
		}
		panicking = panicking || f.Function == "runtime.gopanic"
	}
	return "unknown"
}
