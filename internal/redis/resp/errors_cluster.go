package resp

import (
	"strconv"
	"strings"
)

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

// Errors of sharded clusters.
const (
	// ErrSlotMoving is the reply to a command whose slot is not served where the command executes.
	// The client's node replaces it with MOVED once it knows which shard serves the slot.
	ErrSlotMoving     = Error("TRYAGAIN Not executed: the hash slot is migrating to another shard")
	ErrSlotUnserved   = Error("CLUSTERDOWN Hash slot not served")
	ErrFlushMigrating = Error("TRYAGAIN Not executed: a shard cannot be flushed while slots are migrating")
	ErrSpansShards    = Error("ERR SESSION LIST and SESSION REVOKE run on all shards, so they cannot be part of a transaction")
	ErrUseShardTool   = Error("ERR Holdfast does not support this command. Use 'holdfast shard' to add shards and move slots, and the RAFT and FAILOVER commands to change a shard's nodes")
	ErrWrongCluster   = Error("ERR the address belongs to another cluster, or the shard has been restored; see 'holdfast shard status'")
	ErrShardNotEmpty  = Error("ERR the cluster has keys, but a new shard must be empty")
	ErrShardDatabases = Error("ERR the cluster has keys outside database 0, which a shard cannot serve; move or delete them first")
	ErrShardImport    = Error("ERR a shard cannot take part in a live import; finish the import before running 'holdfast shard init'")
)

// ErrShardOffline is the reply to a topology query on a shard that serves no slots. It repeats its
// prefix, because redis-py 4 tries the next seed node only if the rest of the message contains it.
const ErrShardOffline = Error("CLUSTERDOWN This shard is offline (CLUSTERDOWN); ask a node of another shard")

// Incomplete returns the error for a SESSION LIST or, if revoke is set, a SESSION REVOKE that did
// not reach all shards.
func Incomplete(revoke bool, why string) Error {
	what := "Not all sessions could be listed: "
	if revoke {
		what = "Some sessions may still be valid, so repeat the command: "
	}
	return Error("INCOMPLETE " + what + strings.Join(strings.Fields(why), " "))
}
