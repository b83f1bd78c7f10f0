package node

import (
	"context"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/store"
)

// scripts compiles the scripts of a snapshot that was restored, so that clients need not wait for that.
type scripts struct {
	n        *Node
	table    *command.Table
	restored chan struct{} // a snapshot was restored
}

// openScripts checks the script limits and starts monitoring the scripts of table.
func (n *Node) openScripts(table *command.Table) error {
	n.scripts = scripts{n: n, table: table, restored: make(chan struct{}, 1)}
	table.MonitorScripts(n.monitor)
	return n.memory.CheckScripts(n.settings.Config())
}

// followScriptLimits reacts to a change of the cluster's script limits.
func (n *Node) followScriptLimits(old, now *config.Config) {
	if old.ScriptTimeLimit == now.ScriptTimeLimit && old.ScriptMemoryLimit == now.ScriptMemoryLimit {
		return
	}
	n.monitor.Unthrottle()
	if err := n.memory.CheckScripts(now); err != nil { // the master has more memory
		n.log.Warn("a script can exhaust this node's memory", "err", err)
	}
}

// compileBound is how long scripts are compiled after a snapshot. All that a cluster can know take a
// second or two, unless the code of a library does much before it registers its functions.
const compileBound = 10 * time.Second

// run compiles until ctx ends.
func (s *scripts) run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-s.restored:
		}
		var kept *store.Scripts
		s.n.fsm.View(0, func(r *store.Reader) { kept = r.Scripts() })
		bound, stop := context.WithTimeout(ctx, compileBound)
		s.table.CompileScripts(kept, func() bool { return bound.Err() == nil })
		stop()
	}
}
