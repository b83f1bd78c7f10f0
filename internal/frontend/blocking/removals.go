package blocking

import (
	"context"
	"hash/maphash"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

const (
	// maxRemovalDelay limits how long a Removal delays reads, in case the log or its client stalls.
	maxRemovalDelay = time.Second
	// manyKeys is the size of a Removal after which the table's memory is reclaimed.
	manyKeys = 4096
)

// allKeys takes the place of a key's hash for a flush. Like the hashes, it ignores the database,
// because a false match merely delays a read.
const allKeys = 0

// Removals tracks the keys whose deletion or rename is waiting for the log, so that reads of those
// keys can wait too. Linearizability does not require that. However, applications check that a
// session exists and then write to it, and a read that overtakes a logout would widen this race
// from microseconds to a whole commit. Removals is safe for concurrent use.
type Removals struct {
	clock   clock.Clock
	seed    maphash.Seed
	pending atomic.Int64 // number of unreleased removals; lets reads skip the lock
	lastSeq atomic.Uint64

	mu    sync.Mutex
	byKey map[uint64]*Removal // the latest removal of each key name, by hash
}

// Removal is a set of keys that one client is about to remove. The nil pointer is the empty set.
type Removal struct {
	seq      uint64
	deadline time.Duration // clock.Mono
	keys     []uint64
	done     chan struct{}
}

// NewRemovals returns an empty table, which uses clk to recognize expire times that have passed.
func NewRemovals(clk clock.Clock) *Removals {
	return &Removals{clock: clk, seed: maphash.MakeSeed(), byKey: map[uint64]*Removal{}}
}

// Add adds the keys that r may remove to x and returns the result, which the caller must release.
// It uses memory in proportion to the number of arguments.
func (t *Removals) Add(x *Removal, r *command.Request) *Removal {
	r.Any(func(c *command.Call) bool {
		switch {
		case !c.MayRemove(t.clock.WallMilli):
		case c.Spec.Has(command.FlagFlushes):
			x = t.add(x, allKeys)
		default:
			t.eachKey(c, func(key uint64) { x = t.add(x, key) })
		}
		return false
	})
	return x
}

func (t *Removals) add(x *Removal, key uint64) *Removal {
	t.mu.Lock()
	defer t.mu.Unlock()

	if x == nil {
		x = &Removal{seq: t.lastSeq.Add(1), deadline: clock.Mono() + maxRemovalDelay, done: make(chan struct{})}
		t.pending.Add(1)
	}
	if t.byKey[key] != x {
		t.byKey[key] = x
		x.keys = append(x.keys, key)
	}
	return x
}

// latest returns the latest removal of a key, or nil.
func (t *Removals) latest(key uint64) *Removal {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byKey[key]
}

// eachKey calls fn with the hash of each key of c.
func (t *Removals) eachKey(c *command.Call, fn func(key uint64)) {
	var few [4]command.KeyAt
	for _, at := range c.Spec.KeysOf(few[:0], c.Args) {
		fn(maphash.Bytes(t.seed, c.Args[at.Pos]))
	}
}

// Release wakes the reads that wait for x, which must not be used again.
func (t *Removals) Release(x *Removal) {
	if x == nil {
		return
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	for _, key := range x.keys {
		if t.byKey[key] == x {
			delete(t.byKey, key)
		}
	}
	if len(x.keys) > max(manyKeys, len(t.byKey)) { // a Go map never shrinks
		t.byKey = maps.Collect(maps.All(t.byKey))
	}

	t.pending.Add(-1)
	close(x.done)
}

// Await waits for the current removals of the keys in n requests, for up to a second or until ctx
// is done. It ignores zero requests. own is the caller's oldest unreleased removal, or nil. Only
// older ones count, so that two clients never wait for each other.
func (t *Removals) Await(ctx context.Context, own *Removal, n int, request func(i int) command.Request) {
	if t.pending.Load() == 0 {
		return
	}

	last := t.lastSeq.Load()
	if own != nil {
		last = own.seq - 1
	}

	// Collect them first, because a later removal of the same key replaces an earlier one.
	earlier := map[*Removal]bool{}
	collect := func(key uint64) {
		if x := t.latest(key); x != nil && x.seq <= last {
			earlier[x] = true
		}
	}
	for i := range n {
		r := request(i)
		if r.Spec == nil {
			continue
		}

		collect(allKeys)
		r.Any(func(c *command.Call) bool {
			t.eachKey(c, collect)
			return false
		})
	}

	for x := range earlier {
		select {
		case <-x.done:
		case <-time.After(x.deadline - clock.Mono()):
		case <-ctx.Done():
		}
	}
}
