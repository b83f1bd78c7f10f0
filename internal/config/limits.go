package config

import (
	"fmt"

	"github.com/holdfast/holdfast/store"
)

const groupLimits = "Limits on commands, transactions and scripts"

// Allowed ranges of the limits.
const (
	maxWorkLimit    = 60_000
	minScriptMemory = 8 * mib
	maxScriptMemory = 1 << 40
	// A script-memory-limit above the default must not exceed memory-limit/scriptMemoryDivisor.
	scriptMemoryDivisor = 4
)

var limitDirectives = []Directive{
	{
		Name: "work-limit", Group: groupLimits, Default: fmt.Sprint(store.DefaultWorkLimit / store.WorkPerMilli),
		Mutable: true, Replicated: true,
		Short: "Approximate run time in milliseconds after which a command, transaction or script is aborted and rolled back.",
		Long: "The limit is enforced by estimating the cost of each operation rather than reading a clock, so that all nodes abort a request at the same point; the actual run time depends on the machine. " +
			"Other clients wait while a request runs. `busy-reply-threshold` and `lua-time-limit` do not affect this limit. See [Command limits](../consistency.md#command-limits).",
		kind: intKind(func(c *Config) *int { return &c.WorkLimit }, 1, maxWorkLimit),
	},
	{
		Name: "script-memory-limit", Group: groupLimits, Default: fmt.Sprint(store.DefaultScriptMemory/mib, "mb"),
		Mutable: true, Replicated: true,
		Short: "Memory that a script may use before it is aborted and rolled back.",
		Long:  "Must be at least 8mb. A value above the default is rejected if it exceeds a quarter of the node's `memory-limit`.",
		kind: memoryKind(func(c *Config) *int64 { return &c.ScriptMemoryLimit },
			minScriptMemory, maxScriptMemory),
	},
}

// EffectiveMemoryLimit returns memory-limit in bytes, or 0 if there is no limit. If memory-limit is
// "auto", it returns machine, which is the process's cgroup limit.
func (c *Config) EffectiveMemoryLimit(machine int64) int64 {
	if c.MemoryLimit == MemoryLimitAuto {
		return machine
	}
	return c.MemoryLimit
}

// CheckScriptMemory returns an error if script-memory-limit has been raised to more than a quarter
// of EffectiveMemoryLimit(machine).
func (c *Config) CheckScriptMemory(machine int64) error {
	limit := c.EffectiveMemoryLimit(machine)
	if limit == 0 || c.ScriptMemoryLimit <= max(store.DefaultScriptMemory, limit/scriptMemoryDivisor) {
		return nil
	}
	return fmt.Errorf("script-memory-limit (%d bytes) exceeds a quarter of memory-limit "+
		"(%d bytes); lower script-memory-limit or raise memory-limit", c.ScriptMemoryLimit, limit)
}
