// Package differential sends the same commands to Holdfast and redis-server and compares the
// replies and the resulting data.
package differential
