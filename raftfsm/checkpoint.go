package raftfsm

import "github.com/holdfast/holdfast/store"

// Checkpoints configures when the state is compared across nodes. All nodes pick the same entries
// without coordination: a checkpoint is taken whenever the log index reaches or passes a multiple
// of the interval. Once the dataset exceeds checkpointBytes, the interval doubles each time the
// dataset does, so that computing digests never takes more than a fixed share of the time spent
// applying the log.
type Checkpoints struct {
	// Every is the interval in log entries; 0 disables checkpoints.
	Every uint64
	// Take is called on the FSM goroutine after the entry at index is applied, and must return
	// quickly. If it needs the state, it must call freeze before returning and release the view
	// later. Take is also called after any entry in which a command panicked.
	Take func(index uint64, freeze func() *store.Frozen)
}

// checkpointBytes is the maximum amount of data to hash per checkpoint interval
// (Checkpoints.Every). Hashing that much takes about 50 ms of CPU time.
const checkpointBytes = 64 << 20

// crossed reports whether the index range (before, index] contains a checkpoint. It calls used to
// get the size of the dataset in bytes.
func (c *Checkpoints) crossed(before, index uint64, used func() int64) bool {
	if c.Every == 0 || before/c.Every == index/c.Every {
		return false
	}
	every := c.Every
	for size := used(); size > checkpointBytes && every < 1<<62; size /= 2 {
		every *= 2
	}
	return before/every != index/every
}

// checkpoint calls Take if the entry at index is a checkpoint. before is the last applied index.
func (f *FSM) checkpoint(before, index uint64) {
	suspect := f.cur.panicked
	f.cur.panicked = false
	if f.cfg.Checkpoints.Take == nil {
		return
	}
	if suspect || f.cfg.Checkpoints.crossed(before, index, f.usedBytes) {
		f.cfg.Checkpoints.Take(index, f.cfg.Store.Freeze)
	}
}

func (f *FSM) usedBytes() int64 { return f.cfg.Store.Stats(0).UsedBytes }
