package host

import (
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// role tracks whether this node is the leader.
type role struct {
	raft        atomic.Pointer[raft.Raft] // nil until Raft starts
	highestTerm atomic.Uint64             // highest term seen on any peer
	stalled     atomic.Bool               // a log append is hung
	steppedDown atomic.Uint64             // last term in which this node stepped down
	reloading   sync.Mutex                // serializes Reconfigure
}

// SetRaft publishes the Raft instance once it has started.
func (h *Host) SetRaft(r *raft.Raft) { h.role.raft.Store(r) }

// SetStalled records whether a log append is hung. A stalled node is not an established leader.
func (h *Host) SetStalled(stalled bool) { h.role.stalled.Store(stalled) }

// StepDown ends this node's leadership for the rest of the term, before Raft does.
func (h *Host) StepDown(term uint64) { h.role.steppedDown.Store(term) }

// SteppedDown reports whether StepDown was last called for the given term.
func (h *Host) SteppedDown(term uint64) bool { return h.role.steppedDown.Load() == term }

// HighestTerm returns the highest term passed to ObserveTerm.
func (h *Host) HighestTerm() uint64 { return h.role.highestTerm.Load() }

// Reconfigure changes Raft's reloadable configuration. It does nothing before Raft starts.
func (h *Host) Reconfigure(change func(c *raft.ReloadableConfig)) {
	r := h.Raft()
	if r == nil {
		return
	}
	h.role.reloading.Lock()
	defer h.role.reloading.Unlock()
	c := r.ReloadableConfig()
	change(&c)
	if err := r.ReloadConfig(c); err != nil {
		h.Log.Warn("failed to reload Raft configuration", "err", err)
	}
}

// Raft returns the Raft instance, or nil before it starts.
func (h *Host) Raft() *raft.Raft { return h.role.raft.Load() }

// IsRaftLeader reports whether Raft is in the leader state. The result is exact if the caller is
// Raft's main loop, because only that loop changes the state.
func (h *Host) IsRaftLeader() bool {
	r := h.Raft()
	return r != nil && r.State() == raft.Leader
}

// ElectedTerm returns the current term and whether this node is its Raft leader.
func (h *Host) ElectedTerm() (uint64, bool) {
	r := h.Raft()
	if r == nil {
		return 0, false
	}
	// Terms never decrease, so if the term is unchanged, the state was read in that term.
	term := r.CurrentTerm()
	return term, r.State() == raft.Leader && r.CurrentTerm() == term
}

// EstablishedTerm returns the current term and whether this node is the established leader of that
// term and has seen no sign of losing that role.
func (h *Host) EstablishedTerm() (uint64, bool) {
	term, elected := h.ElectedTerm()
	return term, elected && h.Established() == term && h.HighestTerm() <= term && !h.role.stalled.Load() && !h.SteppedDown(term)
}

// ObserveTerm records a peer's term. A higher term ends this node's leadership immediately, before
// Raft learns of it.
func (h *Host) ObserveTerm(term uint64) {
	for {
		old := h.HighestTerm()
		if term <= old {
			return
		}
		if h.role.highestTerm.CompareAndSwap(old, term) {
			h.RefreshView()
			return
		}
	}
}

// Committed returns this node's commit index, or 0 before Raft starts.
func (h *Host) Committed() uint64 {
	if r := h.Raft(); r != nil {
		return r.CommitIndex()
	}
	return 0
}
