// Package redisfiles reads the persistence files of Redis and Valkey: an RDB file, an append-only
// file (AOF), or an AOF directory. It yields the keys as rdb records and never modifies the files.
//
// Many AOF commands, such as INCR, depend on the previous value. They are first executed against an
// in-memory store, so the records hold final values and the caller can safely retry writing them.
package redisfiles
