package resp

// readOnly is the prefix of the errors that make clients look for another master. It matches the
// error that a Redis replica returns.
const readOnly = "READONLY You can't write against a read only replica: "

// Errors related to imports and standby clusters.
const (
	ErrImporting = Error(readOnly + "this cluster is importing from a Redis server; " +
		"send writes to that server until cutover.")
	ErrImportChanged  = Error("ERR The import state has changed since this step was submitted")
	ErrImportNotEmpty = Error("ERR The cluster already has keys or functions that replication would overwrite. " +
		"Remove them first with FLUSHALL and FUNCTION FLUSH")
	// ImportUnknown is the error for an unsupported command in the source's replication stream.
	ImportUnknown = Template("ERR The source Redis server executed %, which is not supported")
	ErrAddresses  = Error("ERR Addresses must be a comma-separated list of HOST:PORT")
)

// Errors for reads from a cluster whose keys are incomplete or no longer kept up to date.
const (
	ErrSyncing = Error("LOADING This cluster is still copying its dataset from another server. " +
		"Run 'holdfast status' for details.")
	ErrFencedRead = Error("MASTERDOWN " + fencedRead)
	// ErrFencedReply is what clients receive instead of ErrFencedRead, whose text cannot change
	// because scripts see it. ErrNoMaster explains the code.
	ErrFencedReply = Error("LOADING " + fencedRead)

	fencedRead = "This cluster is fenced, so its data may be stale. Run 'holdfast status' for details."
)

// ErrResuming is the error for reads and writes while a primary checks whether its peer took over
// during an outage.
const ErrResuming = Error("LOADING This cluster is checking whether its peer took over during an outage.")

// StandbyOf returns the error for a write to a standby cluster. addr is the address of the primary
// cluster's master.
func StandbyOf(addr string) Error {
	return Error(readOnly + "this cluster is a standby of the cluster at " + addr + "; send writes to that address.")
}

// Fenced returns the error for a write to a fenced cluster. addr is the address of its peer's
// master, or "" if it has no peer.
func Fenced(addr string) Error {
	if addr == "" {
		return Error(readOnly + "this cluster is fenced. Run 'holdfast status' for details.")
	}
	return Error(readOnly + "this cluster is fenced; its peer is at " + addr + ".")
}
