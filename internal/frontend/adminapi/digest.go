package adminapi

import "github.com/holdfast/holdfast/internal/redis/resp"

// DigestSource compares the local state digest with those of the other nodes.
type DigestSource interface {
	// Digests returns the latest comparison. It must be cheap.
	Digests() DigestStatus
}

// DigestStatus is the result of comparing the nodes' digests at one log index.
type DigestStatus struct {
	Index   uint64       // index of the latest local checkpoint; 0 if there has been none
	Verdict string       // one of the Verdict constants
	Agreed  uint64       // latest index at which a majority agreed with the local node
	Nodes   []NodeDigest // the nodes' digests at Index, where known; the local node comes first
}

// NodeDigest holds one node's digests, each as 16 hex digits.
type NodeDigest struct {
	ID       string
	Computed string // recomputed from the data
	Running  string // maintained incrementally
}

// Results of a digest comparison.
const (
	VerdictNone    = "none"    // no checkpoint yet
	VerdictWaiting = "waiting" // too few nodes have reported
	VerdictAgree   = "agree"   // a majority matches the local digest, and no node differs
	VerdictDiffer  = "differ"  // at least one node has a different digest
)

func (a api) raftDigest(Conn, [][]byte) resp.Value {
	if a.cfg.Digests == nil {
		return resp.Err(resp.ErrInternal)
	}
	s := a.cfg.Digests.Digests()
	nodes := make([]resp.Value, len(s.Nodes))
	for i, n := range s.Nodes {
		nodes[i] = resp.Map(
			resp.BulkString("id"), resp.BulkString(n.ID),
			resp.BulkString("digest"), resp.BulkString(n.Computed),
			resp.BulkString("kept"), resp.BulkString(n.Running),
		)
	}
	return resp.Map(
		resp.BulkString("index"), resp.Int(int64(s.Index)),
		resp.BulkString("verdict"), resp.BulkString(s.Verdict),
		resp.BulkString("agreed-index"), resp.Int(int64(s.Agreed)),
		resp.BulkString("nodes"), resp.Array(nodes...),
	)
}
