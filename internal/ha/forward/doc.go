// Package forward brings what clients ask of this node to the master, over a connection between
// nodes. Commands and transactions travel as units. For a read of this node's own state, the master
// says which log index the state must have reached. The package does not know who the master is,
// and it knows neither Raft nor clients.
//
// A Relay decides where the commands of clients go. It uses one Conn for each other node, and a
// Server answers there.
//
// A unit carries its database and, for a transaction, the versions of its watched keys. The master
// checks again what the first node has checked. Replies travel in a form that holds for both
// protocol versions.
//
// A request ends in one of three ways. Replied: here is the reply. Refused: it was not executed and
// never will be, so that it may be sent again, to this or another node. In doubt: it was sent and
// not answered, so that it may have been executed.
package forward
