// Package lua runs scripts in Lua 5.1, as redis-server 7.0.15 has it.
//
// It is deterministic: what a script returns, the order in which it sees the entries of a table,
// and the work that it costs are the same on every machine. So is its memory use. A run
// is aborted when it exceeds its limit on either.
//
// It knows nothing of Redis, of keys, and of clocks.
package lua
