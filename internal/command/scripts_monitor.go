package command

import (
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/script"
)

// ScriptMonitor is notified of every script and function that runs, whether replicated or
// read-only. It cannot influence the result. Its methods are called under the store's lock,
// possibly concurrently, and must be fast.
type ScriptMonitor interface {
	// ScriptStarted returns the current time, which is passed back in ScriptRun.Started.
	ScriptStarted() time.Duration
	// ScriptEnded is called once for each call of ScriptStarted, even if the script panics.
	ScriptEnded(run ScriptRun)
}

// ScriptRun describes a finished script.
type ScriptRun struct {
	Call       *Call // valid only during ScriptEnded
	Started    time.Duration
	Replicated bool // true if every node runs the script, false for a local read
	// Abort is the error reply if the script exceeded a limit, and is otherwise empty.
	Abort resp.Error
}

// MonitorScripts makes the table report every script run to m. Call it before t is used.
func (t *Table) MonitorScripts(m ScriptMonitor) { t.monitor = m }

func (sc *ScriptContext) runMonitored(run scriptRunner, c scriptCall) resp.Value {
	if m := sc.outer.Spec.table.monitor; m != nil {
		started := m.ScriptStarted()
		defer func() {
			m.ScriptEnded(ScriptRun{sc.outer, started, sc.tx != nil, sc.abort})
		}()
	}
	return run(sc, c)
}

// RunsScript reports whether the call runs a script or a function.
func (c *Call) RunsScript() bool { return c.Spec.Do.Script != nil }

// ScriptName returns the SHA-1 of the script or the name of the function that the call runs, in
// lower case. RunsScript must be true.
func (c *Call) ScriptName() string {
	if c.Spec.Do.scriptSource {
		return script.SHA1(c.Args[1])
	}
	return strings.ToLower(string(c.Args[1]))
}
