package node

import (
	"context"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/store"
)

func (n *Node) followLimits(old, now *config.Config) {
	if old.WorkLimit == now.WorkLimit && old.ScriptMemoryLimit == now.ScriptMemoryLimit {
		return
	}
	n.requests.Unthrottle()
	// The master accepted the new limit, but it may have more memory than this node.
	if err := n.memory.CheckScripts(now); err != nil {
		n.log.Warn("script-memory-limit is high enough for a script to exhaust this node's memory", "err", err)
	}
}

// compileTimeout limits the time spent precompiling scripts after a snapshot restore. Compiling the
// largest allowed set of scripts takes a second or two, unless a library does a lot of work before
// registering its functions.
const compileTimeout = 10 * time.Second

// precompileScripts compiles the scripts in each restored snapshot so that clients do not have to
// wait for the compiler.
func (n *Node) precompileScripts(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-n.restored:
		}
		var scripts *store.Scripts
		n.fsm.View(0, func(r *store.Reader) { scripts = r.Scripts() })
		limited, stop := context.WithTimeout(ctx, compileTimeout)
		n.table.CompileScripts(scripts, func() bool { return limited.Err() == nil })
		stop()
	}
}
