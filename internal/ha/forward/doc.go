// Package forward forwards client commands to the master over a peer connection. Commands and
// transactions are sent as units. For a local read, the master supplies the log index that this
// node must apply first. The package is told who the master is, and does not depend on Raft or on
// client connections.
//
// A Relay decides where client commands go. It keeps one Conn per peer, and a Server on the peer
// handles the requests.
//
// A unit carries its database and, for a transaction, the versions of its watched keys. The master
// repeats the checks that the forwarding node made. Replies are encoded independently of the RESP
// version.
//
// A request has one of three outcomes:
//   - Replied: it was executed, and its reply is returned.
//   - Rejected: it was not and will not be executed, so it can be retried on any node.
//   - InDoubt: it was sent but no response arrived, so it may have been executed.
package forward
