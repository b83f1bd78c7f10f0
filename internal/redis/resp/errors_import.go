package resp

import "strings"

// readOnly is how errors begin if clients are to look for another master. So does that of a replica.
const readOnly = "READONLY You can't write against a read only replica: "

// Errors of a cluster that takes over the data of a Redis.
const (
	ErrFollows = Error(readOnly + "this cluster follows a Redis server, " +
		"which takes the writes until the cut-over of the import.")
	ErrAborted     = Error(readOnly + "the import from a Redis server was aborted, and that has the sessions. See IMPORT STATUS.")
	ErrImportMoved = Error("ERR The import has gone on without this step")
	ErrImportFull  = Error("ERR The cluster has keys or functions. An import replaces all of them, so it begins only without any: " +
		"see FLUSHALL and FUNCTION FLUSH")
	// ImportUnknown is a command of the Redis that has no counterpart here.
	ImportUnknown = Naming("ERR The Redis has carried out %, which has no counterpart here")
)

// Errors of a cluster that is to be the standby of another one.
const (
	ErrStandbyFull = Error("ERR The cluster has keys, and a standby replaces all of them. If nobody needs them, use FLUSHALL")
	ErrAddresses   = Error("ERR The addresses must be HOST:PORT, with commas between them")
	// ErrStandbyForked: the other cluster took over while this one could not be reached.
	ErrStandbyForked = Error("ERR The other cluster has taken over on its own, and may lack writes that only this one has. " +
		"holdfast export writes them to a file. To give them up, begin with --discard (STANDBY START … DISCARD)")
)

// ErrFenceMoved refuses a change of a fence that was made for an earlier one.
const ErrFenceMoved = Error("ERR The fence has changed meanwhile")

// StandbyOf refuses writes in a cluster that follows another one. where is the address of its master.
func StandbyOf(where string) Error {
	return Error(readOnly + "this cluster is the standby of the one at " + where + ", which takes the writes.")
}

// Fenced refuses writes in a cluster whose sessions are in another one. where are addresses there, with
// spaces between them.
func Fenced(where string) Error {
	return Error(readOnly + "the sessions are now in the cluster at " + strings.ReplaceAll(where, " ", ", ") + ".")
}
