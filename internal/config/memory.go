package config

import (
	"math"
	"strconv"
)

// NoEviction is the maxmemory-policy value under which keys are never evicted.
const NoEviction = "noeviction"

// MemoryLimitAuto is the MemoryLimit value that selects the process's cgroup limit.
const MemoryLimitAuto = -1

const groupMemory = "Memory"

var memoryDirectives = []Directive{
	{
		Name: "maxmemory", Group: groupMemory, Default: "0", Mutable: true, Replicated: true,
		Short: "Maximum total size of all keys and values.",
		Long: "Above the limit, `maxmemory-policy` applies. 0 means no limit. " +
			"As in Redis, this limits the dataset, which INFO reports as `used_memory_dataset`; use `memory-limit` to limit the process.",
		kind: memoryKind(func(c *Config) *int64 { return &c.MaxMemory }, 0, math.MaxInt64),
	},
	{
		Name: "maxmemory-policy", Group: groupMemory, Default: NoEviction, Mutable: true, Replicated: true,
		Short: "What to do when `maxmemory` is exceeded.",
		Long: "`noeviction` rejects commands that add data. " +
			"The other policies evict from all keys (`allkeys`) or keys with a TTL (`volatile`), choosing the least recently used (`lru`), the least frequently used (`lfu`), random keys (`random`), or those that expire first (`ttl`). " +
			"**Evicting a session logs its user out**, so use eviction only for caches.",
		kind: enumKind(func(c *Config) *string { return &c.MaxMemoryPolicy },
			"volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl", "allkeys-lru", "allkeys-lfu", "allkeys-random", NoEviction),
	},
	{
		Name: "maxmemory-samples", Group: groupMemory, Default: "5", Mutable: true, Common: true,
		Short: "Number of keys sampled per eviction.",
		Long:  "Higher values are more accurate but slower. Values above 64 are treated as 64.",
		kind:  intKind(func(c *Config) *int { return &c.MaxMemorySamples }, 1, math.MaxInt32),
	},
	{
		Name: "lfu-log-factor", Group: groupMemory, Default: "10", Mutable: true, Common: true,
		Short: "Controls how fast a key's LFU counter grows; higher values make it grow more slowly.",
		Long:  "Each node counts accesses independently, at most once per key per second. OBJECT FREQ shows the counter, from 0 to 255.",
		kind:  intKind(func(c *Config) *int { return &c.LFULogFactor }, 0, math.MaxInt32),
	},
	{
		Name: "lfu-decay-time", Group: groupMemory, Default: "1", Mutable: true, Common: true,
		Short: "Number of minutes a key must be idle before its LFU counter is decremented.",
		Long:  "0 disables decay.",
		kind:  intKind(func(c *Config) *int { return &c.LFUDecayTime }, 0, math.MaxInt32),
	},
	{
		Name: "memory-limit", Group: groupMemory, Default: "auto", Mutable: true,
		Short: "Maximum amount of memory that the process may use.",
		Long: "`auto` uses the cgroup limit of the container or service, if any; 0 means no limit. " +
			"The limit covers everything: keys and values, memory awaiting garbage collection, client buffers and snapshots in progress. " +
			"As usage approaches the limit, the master rejects commands that add data, to avoid an OOM kill; no keys are evicted. " +
			"The master also rejects them if too many other nodes report low memory. GOMEMLIMIT is derived from the limit, unless it is already set in the environment.",
		kind: memoryLimitKind(func(c *Config) *int64 { return &c.MemoryLimit }),
	},
}

// memoryLimitKind accepts a byte count, or "auto" for MemoryLimitAuto.
func memoryLimitKind(field func(c *Config) *int64) kind {
	const auto = "auto"
	k, _ := memoryKind(field, 0, math.MaxInt64).(scalar[int64])
	k.label = "memory, or auto"
	parse := k.parse
	k.parse = func(arg string) (int64, error) {
		if arg == auto {
			return MemoryLimitAuto, nil
		}
		return parse(arg)
	}
	k.format = func(v int64) string {
		if v == MemoryLimitAuto {
			return auto
		}
		return strconv.FormatInt(v, 10)
	}
	return k
}

// EvictionWarning returns a warning if the settings allow keys to be evicted, and "" otherwise. An
// empty policy means NoEviction.
func EvictionWarning(maxMemory int64, policy string) string {
	if maxMemory == 0 || policy == "" || policy == NoEviction {
		return ""
	}
	return "maxmemory-policy " + policy + " evicts sessions when maxmemory is exceeded, which logs users out; " +
		"use noeviction to reject writes instead"
}
