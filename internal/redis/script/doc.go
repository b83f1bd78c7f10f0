// Package script runs Lua scripts and functions as redis-server 7 does. It provides the redis API,
// KEYS, ARGV and the bundled libraries, and converts between Lua values and RESP replies. Execution
// is deterministic. The package implements no commands itself: a Host executes them.
package script
