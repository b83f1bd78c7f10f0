// Package lua implements Lua 5.1 as embedded in redis-server 7.0.15.
//
// The interpreter is deterministic: a script's results, table iteration order, work and accounted
// memory are the same on every machine. A run is aborted when it exceeds its work or memory limit.
//
// The package has no dependency on Redis commands, keys or clocks.
package lua
