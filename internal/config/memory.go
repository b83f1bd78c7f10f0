package config

import (
	"math"
	"strconv"
)

// NoEviction is the value of maxmemory-policy with which no key is removed for want of memory.
const NoEviction = "noeviction"

// LimitOfMachine is the value of MemoryLimit for the limit that a container or a service has.
const LimitOfMachine = -1

const groupMemory = "Memory"

var memoryDirectives = []Directive{
	{
		Name: "maxmemory", Group: groupMemory, Default: "0", Mutable: true, Replicated: true,
		Short: "How much keys and values may take.",
		Long: "Beyond it `maxmemory-policy` decides. 0 is any number of bytes. As in Redis this is about the data set; `memory-limit` is about the process. " +
			"INFO shows what counts as `used_memory_dataset`.",
		kind: memories(func(c *Config) *int64 { return &c.MaxMemory }, 0, math.MaxInt64),
	},
	{
		Name: "maxmemory-policy", Group: groupMemory, Default: NoEviction, Mutable: true, Replicated: true,
		Short: "What happens beyond `maxmemory`.",
		Long: "With `noeviction` commands that add data are refused. The others remove keys: all (`allkeys`) or those with a deadline (`volatile`); " +
			"the least recently used first (`lru`), the least often used (`lfu`), any (`random`), or those that end first (`ttl`). " +
			"**A session that is removed logs its user out**, so use them for caches only.",
		kind: choices(func(c *Config) *string { return &c.MaxMemoryPolicy },
			"volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl", "allkeys-lru", "allkeys-lfu", "allkeys-random", NoEviction),
	},
	{
		Name: "maxmemory-samples", Group: groupMemory, Default: "5", Mutable: true, Common: true,
		Short: "How many keys are looked at for each one that is removed.",
		Long:  "More find better ones and take longer. More than 64 count as 64.",
		kind:  integers(func(c *Config) *int { return &c.MaxMemorySamples }, 1, math.MaxInt32),
	},
	{
		Name: "lfu-log-factor", Group: groupMemory, Default: "10", Mutable: true, Common: true,
		Short: "How slowly the frequency of a key grows with its use.",
		Long:  "Each node counts for itself in how many seconds it has used a key. OBJECT FREQ shows the result, 0 to 255.",
		kind:  integers(func(c *Config) *int { return &c.LFULogFactor }, 0, math.MaxInt32),
	},
	{
		Name: "lfu-decay-time", Group: groupMemory, Default: "1", Mutable: true, Common: true,
		Short: "Minutes without use after which the frequency of a key falls by 1.",
		Long:  "0 is never.",
		kind:  integers(func(c *Config) *int { return &c.LFUDecayTime }, 0, math.MaxInt32),
	},
	{
		Name: "memory-limit", Group: groupMemory, Default: "auto", Mutable: true,
		Short: "How much memory the process may take.",
		Long: "`auto` is the limit of the container or service (its control group), if there is one; 0 is none. Everything counts: keys and values, garbage, what clients have sent or not read yet, " +
			"and a snapshot that is being made. Before the limit is reached, the master refuses commands that add data, so that the machine has no reason to kill the process. Nothing is removed. " +
			"The master does so as well if too many other nodes report that they are short of memory. The limit of Go's runtime (GOMEMLIMIT) follows, unless the environment sets one.",
		kind: memoryLimits(func(c *Config) *int64 { return &c.MemoryLimit }),
	},
}

// memoryLimits is a number of bytes, or auto for LimitOfMachine.
func memoryLimits(field func(c *Config) *int64) kind {
	const auto = "auto"
	k, _ := memories(field, 0, math.MaxInt64).(scalar[int64])
	k.label = "memory, or auto"
	parse := k.parse
	k.parse = func(word string) (int64, error) {
		if word == auto {
			return LimitOfMachine, nil
		}
		return parse(word)
	}
	k.text = func(v int64) string {
		if v == LimitOfMachine {
			return auto
		}
		return strconv.FormatInt(v, 10)
	}
	return k
}

// EvictionWarning says what a maxmemory-policy that removes keys beyond maxMemory bytes means, "" if no
// key can be removed. No policy is NoEviction.
func EvictionWarning(maxMemory int64, policy string) string {
	if maxMemory == 0 || policy == "" || policy == NoEviction {
		return ""
	}
	return "maxmemory-policy " + policy + " removes keys beyond maxmemory: users whose sessions are among them are logged out; " +
		"with noeviction writes are refused instead"
}
