package resp

import "strconv"

// Redis Cluster errors. The texts match Redis exactly.
const (
	ErrCrossSlot      = Error("CROSSSLOT Keys in request don't hash to the same slot")
	ErrClusterDown    = Error("CLUSTERDOWN The cluster is down")
	ErrClusterSelect  = Error("ERR SELECT is not allowed in cluster mode")
	ErrClusterSwap    = Error("ERR SWAPDB is not allowed in cluster mode")
	ErrClusterMove    = Error("ERR MOVE is not allowed in cluster mode")
	ErrClusterCopy    = Error("ERR Copying to another database is not allowed in cluster mode")
	ErrSlot           = Error("ERR Invalid slot")
	ErrSlotOrCount    = Error("ERR Invalid slot or number of keys")
	ErrNodeNotMaster  = Error("ERR The specified node is not a master")
	ErrClusterSortBy  = Error("ERR BY option of SORT denied in Cluster mode.")
	ErrClusterSortGet = Error("ERR GET option of SORT denied in Cluster mode.")
)

// UnknownNode returns the error for a node ID that is not in the cluster.
func UnknownNode(id []byte) Error { return Error("ERR Unknown node " + truncate(id, maxEchoLen)) }

// Moved returns the error that redirects a Redis Cluster client to the master. addr is host:port,
// without brackets even for an IPv6 address.
func Moved(slot int, addr string) Error { return Error("MOVED " + strconv.Itoa(slot) + " " + addr) }
