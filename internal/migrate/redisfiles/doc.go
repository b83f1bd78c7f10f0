// Package redisfiles reads what Redis and Valkey keep on their disks: an RDB file, an append-only
// file, or the directory of one. It yields the keys as records of package rdb, and changes no file.
//
// An append-only file has commands, many of which depend on what was there before, such as INCR.
// They are carried out here first, on a store in memory, so that the records are the result: who
// writes them elsewhere can repeat that after an error.
package redisfiles
