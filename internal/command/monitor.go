package command

import (
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/script"
)

// Monitor is notified of aborted requests. It can delay a script, but not influence any result. Its
// methods are called under the store's lock, possibly concurrently, and must be fast.
type Monitor interface {
	// Now returns the current time, which is passed back in Abort.Started.
	Now() time.Duration
	// Aborted is called for each client request that exceeded a limit and had no effect.
	Aborted(a Abort)
	// Throttled reports whether c, which runs a script, must wait.
	Throttled(c *Call) bool
}

// Abort describes a request that exceeded a limit.
type Abort struct {
	Call       *Call // the command that was running; valid only during Monitor.Aborted
	Reason     error
	Started    time.Duration // set only if Call runs a script
	Replicated bool          // true if every node runs the request, false for a local read
}

// SetMonitor makes the table notify m. It must be called before t is used.
func (t *Table) SetMonitor(m Monitor) { t.monitor = m }

func (c *Call) startTime() time.Duration {
	if !c.RunsScript() || c.Spec.table.monitor == nil {
		return 0
	}
	return c.Spec.table.monitor.Now()
}

// aborted notifies the Monitor and returns the reply. Internal operations are not reported, because
// their callers recover by splitting them.
func (c *Call) aborted(a Abort) resp.Value {
	if t := c.Spec.table; t != nil && t.monitor != nil && !c.Spec.Has(FlagInternal) {
		a.Call = c
		t.monitor.Aborted(a)
	}
	return resp.Err(a.Reason)
}

// Throttled reports whether r runs a script that the table's Monitor is holding back. If so,
// r and the rest of its batch must be rejected with resp.ErrScriptThrottled, and the client's node
// retries them. The result is not deterministic, so it must not be used while applying the log.
func (r *Request) Throttled() bool {
	return r.Any(func(c *Call) bool {
		return c.RunsScript() && c.Spec.table.monitor != nil && c.Spec.table.monitor.Throttled(c)
	})
}

// ThrottleRead is like Throttled for a read, which is repeated if it finds expired keys. earlier is
// the reply of the previous attempt, if any. If that attempt aborted the script, its error stands,
// so the read is skipped but not rejected.
func (r *Request) ThrottleRead(earlier resp.Value) (skip, reject bool) {
	skip = r.Throttled()
	return skip, skip && !earlier.IsError()
}

// RunsScript reports whether the call runs a script or a function.
func (c *Call) RunsScript() bool { return c.Spec.Do.Script != nil }

// ScriptName returns, in lower case, the SHA-1 of the call's script or the name of its function. It
// may be called only if RunsScript returns true.
func (c *Call) ScriptName() string {
	if c.Spec.Do.scriptSource {
		return script.SHA1(c.Args[1])
	}
	return strings.ToLower(string(c.Args[1]))
}
