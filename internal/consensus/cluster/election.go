package cluster

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// electionSyncs is the maximum number of sequential syncs in an election: the candidate stores
	// its term and vote, and then a voter does the same.
	electionSyncs = 4
	// maxBackoff limits a candidate's wait for votes to election-timeout << maxBackoff.
	maxBackoff = 5
)

// electionTimer sets how long a candidate waits for votes. If the timeout were fixed, slow disks
// would make every election expire before its votes are stored. Safety, leases and failure
// detection (Raft's HeartbeatTimeout) do not depend on this timeout. An electionTimer is safe for
// concurrent use.
type electionTimer struct {
	host   *host
	leader *leadership
	disk   *diskLatency

	mu struct {
		sync.Mutex
		term      uint64 // term of this node's last campaign
		campaigns int    // campaigns started since a leader was last known
	}
}

// voteTimeout returns how long to wait for votes, given the sync latency and the number of failed
// campaigns.
func voteTimeout(base, sync time.Duration, failed int) time.Duration {
	return min((base+electionSyncs*sync)<<min(failed, maxBackoff), base<<maxBackoff)
}

// extend sets the timeout for a campaign that is about to start. It is called only after a pre-vote
// is granted, so a node that cannot win keeps retrying at the normal rate.
func (e *electionTimer) extend() {
	base := e.host.cfg.ElectionTimeout
	e.mu.Lock()
	timeout := voteTimeout(base, e.disk.lastVoteSync(), e.mu.campaigns)
	e.mu.Unlock()
	// A candidate rereads ElectionTimeout only when HeartbeatTimeout decreases.
	e.leader.reconfigure(func(c *raft.ReloadableConfig) {
		c.HeartbeatTimeout, c.ElectionTimeout = base+1, max(timeout, base+1)
	})
	e.leader.reconfigure(func(c *raft.ReloadableConfig) { c.HeartbeatTimeout = base })
}

func (e *electionTimer) campaigning(term uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if term > e.mu.term {
		e.mu.term = term
		e.mu.campaigns++
	}
}

// resetIfLed restores the configured timeout once there is a known leader.
func (e *electionTimer) resetIfLed(r *raft.Raft) {
	base := e.host.cfg.ElectionTimeout
	if _, id := r.LeaderWithID(); id == "" {
		return
	}
	e.mu.Lock()
	e.mu.campaigns = 0
	e.mu.Unlock()
	if r.ReloadableConfig().ElectionTimeout != base {
		e.leader.reconfigure(func(c *raft.ReloadableConfig) { c.HeartbeatTimeout, c.ElectionTimeout = base, base })
	}
}
