package resp

import "strings"

// readOnly is the prefix of errors that make clients look for another master. It matches the error
// of a Redis replica.
const readOnly = "READONLY You can't write against a read only replica: "

// Errors of an import from a Redis server.
const (
	ErrFollows = Error(readOnly + "this cluster follows a Redis server, " +
		"which takes the writes until the cut-over of the import.")
	ErrAborted     = Error(readOnly + "the import from a Redis server was aborted, and that has the sessions. See IMPORT STATUS.")
	ErrImportMoved = Error("ERR The import has gone on without this step")
	ErrImportFull  = Error("ERR The cluster has keys or functions. An import replaces all of them, so it begins only without any: " +
		"see FLUSHALL and FUNCTION FLUSH")
	// ImportUnknown reports an unsupported command in the source's replication stream.
	ImportUnknown = Naming("ERR The Redis has carried out %, which has no counterpart here")
)

// Errors of standby clusters.
const (
	ErrStandbyFull = Error("ERR The cluster has keys, and a standby replaces all of them. If nobody needs them, use FLUSHALL")
	ErrAddresses   = Error("ERR The addresses must be HOST:PORT, with commas between them")
	// ErrStandbyDiverged means that the other cluster was promoted while this one was unreachable.
	ErrStandbyForked = Error("ERR The other cluster has taken over on its own, and may lack writes that only this one has. " +
		"holdfast export writes them to a file. To give them up, begin with --discard (STANDBY START … DISCARD)")
)

// ErrFenceChanged rejects a fence update that was based on an earlier fence.
const ErrFenceMoved = Error("ERR The fence has changed meanwhile")

// StandbyOf returns the error for a write to a standby cluster. addr is the address of the primary
// cluster's master.
func StandbyOf(where string) Error {
	return Error(readOnly + "this cluster is the standby of the one at " + where + ", which takes the writes.")
}

// Fenced returns the error for a write to a fenced cluster. addrs lists the addresses of the
// cluster that took over, separated by spaces.
func Fenced(where string) Error {
	return Error(readOnly + "the sessions are now in the cluster at " + strings.ReplaceAll(where, " ", ", ") + ".")
}
