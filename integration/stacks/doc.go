// Package stacks tests that real Java, Python and Rust applications recover from faults, and
// compares the results with Redis. A stack is a program together with its libraries and settings.
// The tests take the settings from the guides, and "tools/install.sh frameworks stacks" builds the
// programs.
//
// Every stack keeps incrementing a counter:
//
//   - A web application runs as two instances, which the test visits in turn. POST /login?user=NAME
//     creates a session, and POST /visit increments a counter in it, or returns 401 without one.
//   - Any other program increments COUNTER_KEY every BEAT_MS milliseconds and reads it back. It
//     prints "ack N" or "fail TEXT", like the programs in integration/clients. SENTINELS lists the
//     Sentinel ports or, if CLUSTER is set, the cluster ports.
package stacks
