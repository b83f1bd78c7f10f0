package transport

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/host"
)

const (
	// electionSyncs is the maximum number of sequential syncs in an election: the candidate stores
	// its term and vote, and then a voter does the same.
	electionSyncs = 4
	// maxBackoff limits a candidate's wait for votes to election-timeout << maxBackoff.
	maxBackoff = 5
)

// ElectionTimer sets how long a candidate waits for votes. If the timeout were fixed, slow disks
// would make every election expire before its votes are stored. Safety, leases and failure
// detection (Raft's HeartbeatTimeout) do not depend on this timeout. An ElectionTimer is safe for
// concurrent use.
type ElectionTimer struct {
	host     *host.Host
	voteSync func() time.Duration
	handover atomic.Uint64 // see LastHandover

	mu struct {
		sync.Mutex
		term      uint64 // term of this node's last campaign
		campaigns int    // campaigns started since a leader was last known
	}
}

// NewElectionTimer returns an ElectionTimer. The voteSync function returns how long the last write
// of a term or vote took.
func NewElectionTimer(h *host.Host, voteSync func() time.Duration) *ElectionTimer {
	return &ElectionTimer{host: h, voteSync: voteSync}
}

// LastHandover returns the last term in which this node campaigned because of a handover.
func (e *ElectionTimer) LastHandover() uint64 { return e.handover.Load() }

// voteTimeout returns how long to wait for votes, given the sync latency and the number of failed
// campaigns.
func voteTimeout(base, sync time.Duration, failed int) time.Duration {
	return min((base+electionSyncs*sync)<<min(failed, maxBackoff), base<<maxBackoff)
}

// Extend sets the timeout for a campaign that is about to start. It is called only after a pre-vote
// is granted, so a node that cannot win keeps retrying at the normal rate.
func (e *ElectionTimer) Extend() {
	base := e.host.ElectionTimeout
	e.mu.Lock()
	timeout := voteTimeout(base, e.voteSync(), e.mu.campaigns)
	e.mu.Unlock()
	// A candidate rereads ElectionTimeout only when HeartbeatTimeout decreases.
	e.host.Reconfigure(func(c *raft.ReloadableConfig) {
		c.HeartbeatTimeout, c.ElectionTimeout = base+1, max(timeout, base+1)
	})
	e.host.Reconfigure(func(c *raft.ReloadableConfig) { c.HeartbeatTimeout = base })
}

func (e *ElectionTimer) campaigning(term uint64, handover bool) {
	if handover {
		e.handover.Store(term)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if term > e.mu.term {
		e.mu.term = term
		e.mu.campaigns++
	}
}

// ResetIfLed restores the configured timeout once there is a known leader.
func (e *ElectionTimer) ResetIfLed(r *raft.Raft) {
	base := e.host.ElectionTimeout
	if _, id := r.LeaderWithID(); id == "" {
		return
	}
	e.mu.Lock()
	e.mu.campaigns = 0
	e.mu.Unlock()
	if r.ReloadableConfig().ElectionTimeout != base {
		e.host.Reconfigure(func(c *raft.ReloadableConfig) { c.HeartbeatTimeout, c.ElectionTimeout = base, base })
	}
}
