// Package respserver executes the pipelines of Redis connections. It implements the commands that
// change a connection's state and receives all others as a command.Table. It reaches the log, the
// state and the cluster only through the interfaces in Config.
//
// # Files
//
//   - server.go accepts connections and enforces timeouts. client.go serves one connection, and
//     lifecycle.go controls when it blocks, parks and closes. Package clientconn does the I/O.
//   - input.go reads requests. dispatch.go, prechecks.go, segment.go and transaction.go execute
//     them, using localstate.go for reads and batch.go for writes. reply.go encodes the replies.
//   - freshness.go decides which reads may be stale. audit.go records audit events.
//   - readahead.go keeps reading while a batch is in flight, and shortcut.go answers the commands
//     that do not depend on the batch.
//   - auth.go authenticates clients. cmd_*.go contain command handlers and their specs.
//   - apis.go presents a connection to the packages in internal/frontend that implement the
//     commands that observe or administer. stats.go reports executed commands to them.
//   - pushes.go delivers Pub/Sub messages, MONITOR output and invalidations.
//   - eviction.go closes clients that use too many resources. drain.go drains connections after a
//     role change, and unavailable.go closes those that the node cannot serve.
//
// # Pipelines and segments
//
// Each connection has one goroutine, which reads a whole pipeline, dispatches its commands in
// order, and flushes once. Consecutive commands that can execute together form a segment:
//
//   - A segment of reads needs one leadership confirmation. The reads then run in bounded chunks,
//     each under one view of the store.
//   - A segment of writes, possibly mixed with reads, is submitted as one command.Batch. The reads
//     run while the log entry is applied.
//
// A segment runs at the end of the pipeline, or when the next command cannot join it: a read such
// as KEYS after a write, the first write after a long read, or a local command that is neither fast
// nor part of transaction control. Replies are always encoded in command order.
//
// # Client-side caching
//
// Tracked keys are added to a tracking.Table after the read barrier and before they are read. The
// state machine reports each unit's changes to the table before the unit is acknowledged.
// Invalidations queue in the client's inbox and are sent either before reads execute or after the
// last reply of a pipeline, never between a read and its reply. So if a reply does not reflect a
// change, the invalidation for that change follows the reply.
//
// # Goroutines and locks
//
// A connection starts more goroutines on demand: one writes to a slow reader, one delivers
// published messages, one delivers invalidations, and one reads ahead while a command is blocked.
// One goroutine per server enforces timeouts. A connection that has been idle for a second parks:
// its goroutines are replaced by new ones, which have minimal stacks.
//
// A connection's reply lock is held while a pipeline executes, so that push messages appear only
// between pipelines. No other lock is held while calling out of the package.
//
// # Time
//
// Connection timeouts are counted in server ticks, so that commands need no timers or deadlines.
package respserver
