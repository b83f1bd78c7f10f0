package resp

import "strings"

// readOnly is the prefix of the errors that make clients look for another master. It matches the
// error that a Redis replica returns.
const readOnly = "READONLY You can't write against a read only replica: "

// Errors related to importing from a Redis server.
const (
	ErrImporting = Error(readOnly + "this cluster is importing from a Redis server; " +
		"send writes to that server until cutover.")
	ErrImportAborted  = Error(readOnly + "the import was aborted and the source Redis server still holds the data. See IMPORT STATUS.")
	ErrImportChanged  = Error("ERR The import state has changed since this step was submitted")
	ErrImportNotEmpty = Error("ERR The cluster already has keys or functions that an import would overwrite. " +
		"Remove them first with FLUSHALL and FUNCTION FLUSH")
	// ImportUnknown is the error for an unsupported command in the source's replication stream.
	ImportUnknown = Template("ERR The source Redis server executed %, which is not supported")
)

// Errors related to standby clusters.
const (
	ErrStandbyNotEmpty = Error("ERR The cluster is not empty, and becoming a standby would replace all its keys. If the keys are not needed, run FLUSHALL first")
	ErrAddresses       = Error("ERR Addresses must be a comma-separated list of HOST:PORT")
	// ErrStandbyDiverged means that the other cluster was promoted while this one was unreachable.
	ErrStandbyDiverged = Error("ERR The other cluster was promoted while this one was unreachable and may be missing some of this cluster's writes. " +
		"Save those writes with 'holdfast export', or drop them with --discard (STANDBY START … DISCARD)")
)

// ErrFenceChanged is returned if the fence was modified after an update to it was prepared.
const ErrFenceChanged = Error("ERR The cluster's write fence was changed by a concurrent operation")

// StandbyOf returns the error for a write to a standby cluster. addr is the address of the primary
// cluster's master.
func StandbyOf(addr string) Error {
	return Error(readOnly + "this cluster is a standby of the cluster at " + addr + "; send writes to that address.")
}

// Fenced returns the error for a write to a fenced cluster. addrs lists the addresses of the
// cluster that took over, separated by spaces.
func Fenced(addrs string) Error {
	return Error(readOnly + "this cluster is fenced; writes have moved to the cluster at " + strings.ReplaceAll(addrs, " ", ", ") + ".")
}
