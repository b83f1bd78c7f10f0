package store

import (
	"math"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

// MemoryBudget is what memory-limit leaves for the dataset and for requests, in bytes. Reads use
// the budget of their node, and log entries carry the master's, so that all nodes apply them alike.
// The zero MemoryBudget means that there is no memory-limit. See docs/adr/0072-request-memory.md.
type MemoryBudget struct {
	// Capacity is the size of the dataset at which the process would reach memory-limit.
	Capacity int64
	// MaxData is the size beyond which no command may grow the dataset, not even one that is
	// allowed when memory is low.
	MaxData int64
}

const (
	// A request may use 1/requestShare of the free memory. The rest is for a concurrent read, for
	// garbage, and for allocations that cost less than one work unit per byte.
	requestShare = 4
	// minRequestMemory keeps reads and deletions working when no memory is free.
	minRequestMemory = 4 << 20
	// defaultRequestMemory applies if there is no memory-limit.
	defaultRequestMemory = 2 << 30
)

// SetMemoryBudget sets this node's budget. It is lock-free.
func (s *Store) SetMemoryBudget(b MemoryBudget) { s.memory.budget.Store(&b) }

// MemoryBudget returns this node's budget. It is lock-free.
func (s *Store) MemoryBudget() MemoryBudget { return *s.memory.budget.Load() }

// SetMemoryBudget sets the budget of the request, which must not have begun.
func (tx *Tx) SetMemoryBudget(b MemoryBudget) { tx.memory = b.forRequest(tx.Used()) }

// requestMemory tracks the memory that a request keeps until its reply is sent. The changes in
// Tx.HeldBytes count as well.
type requestMemory struct {
	limit   int64
	replies int64 // memory of the replies so far
	maxData int64 // see MemoryBudget.MaxData
}

// forRequest returns the limits of a request that finds a dataset of the given size.
func (b MemoryBudget) forRequest(used int64) requestMemory {
	if b == (MemoryBudget{}) {
		return requestMemory{limit: defaultRequestMemory, maxData: math.MaxInt64}
	}
	return requestMemory{limit: max((b.Capacity-used)/requestShare, minRequestMemory), maxData: max(b.MaxData, used)}
}

// MemoryLimit returns the number of bytes that the request may keep.
func (r *Reader) MemoryLimit() int64 { return r.memory.limit }

// MemoryLimit is like Reader.MemoryLimit.
func (f *Frozen) MemoryLimit() int64 { return f.store.MemoryBudget().forRequest(f.store.Used()).limit }

// ExtendMemory raises the request's memory limit by the given number of bytes.
func (r *Reader) ExtendMemory(bytes int64) { r.memory.limit += bytes }

// ReplyMemory returns the total that was passed to KeepReply.
func (r *Reader) ReplyMemory() int64 { return r.memory.replies }

// KeepReply counts the memory of a reply toward the request's limit. shared must be set if the
// reply also refers to values in the store, which then stay allocated even if they are replaced.
func (r *Reader) KeepReply(bytes int64, shared bool) {
	if r.memory.replies += bytes; shared && r.tx != nil {
		h := &r.tx.held
		h.bytes, h.credited, h.values = h.bytes+h.credited, 0, nil
	}
}

// BeginCommand limits the allocations of a command to the memory that the request has not kept so
// far. The limit applies until the next call of BeginCommand or EndCommand.
func (r *Reader) BeginCommand() {
	left := r.memory.limit - r.memory.replies
	if r.tx != nil {
		left -= r.tx.HeldBytes()
	}
	r.maxAllocated = r.Allocated() + left
}

// EndCommand aborts the request if the command has exceeded a limit. Whatever else the command
// has allocated is garbage, and does not count against later commands.
func (r *Reader) EndCommand() {
	if err := r.Err(); err != nil {
		r.Abort(err)
	}
	r.maxAllocated = noLimit
}

// CheckGrowth aborts the request if it has grown the dataset beyond MemoryBudget.MaxData.
func (tx *Tx) CheckGrowth() {
	if tx.Used() > tx.memory.maxData && tx.Left() >= 0 {
		tx.Abort(resp.ErrMemoryLimit)
	}
}
