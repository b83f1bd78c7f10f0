// Package crash locates the origin of a panic.
package crash

import (
	"fmt"
	"runtime"
	"strings"
)

// Location returns the function, file and line where the current panic occurred. Call it from the
// deferred function that recovers. The panic value is omitted because it may contain user data.
func Location() string {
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
