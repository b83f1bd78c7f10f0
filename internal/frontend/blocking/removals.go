package blocking

import (
	"context"
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

const (
	// maxRemovalDelay limits how long a Removal delays reads, in case the log or its client stalls.
	maxRemovalDelay = time.Second
	// maxRemovalKeys limits the keys of a Removal, and the arguments of a command that takes part.
	maxRemovalKeys = 4096
)

// Removals tracks the keys whose deletion or rename is waiting for the log, so that reads of those
// keys can wait too. Linearizability does not require that. However, applications check that a
// session exists and then write to it, and a read that overtakes a logout would widen this race
// from microseconds to a whole commit. Removals is safe for concurrent use.
type Removals struct {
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

// NewRemovals returns an empty table.
func NewRemovals() *Removals {
	return &Removals{seed: maphash.MakeSeed(), byKey: map[uint64]*Removal{}}
}

// MayRemove reports whether a command may delete or rename its keys, as any script may.
func MayRemove(s *command.Spec) bool {
	return s.Has(command.FlagRemoves) || s.Do.Script != nil && s.Do.Logged()
}

// Add adds the keys that r may remove to x and returns the result, which the caller must release.
func (t *Removals) Add(x *Removal, r *command.Request) *Removal {
	r.Any(func(c *command.Call) bool {
		if MayRemove(c.Spec) {
			t.eachKey(c, func(key uint64) { x = t.addLocked(x, key) })
		}
		return false
	})
	return x
}

func (t *Removals) addLocked(x *Removal, key uint64) *Removal {
	if x == nil {
		x = &Removal{seq: t.lastSeq.Add(1), deadline: clock.Mono() + maxRemovalDelay, done: make(chan struct{})}
		t.pending.Add(1)
	}
	if len(x.keys) < maxRemovalKeys && t.byKey[key] != x {
		t.byKey[key] = x
		x.keys = append(x.keys, key)
	}
	return x
}

// eachKey calls fn with the hash of each key of c, while holding the lock.
func (t *Removals) eachKey(c *command.Call, fn func(key uint64)) {
	if c.Spec == nil || len(c.Args) > maxRemovalKeys {
		return
	}

	var few [4]command.KeyAt
	for _, at := range c.Spec.KeysOf(few[:0], c.Args) {
		key := maphash.Bytes(t.seed, c.Args[at.Pos])
		t.mu.Lock()
		fn(key)
		t.mu.Unlock()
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
	t.pending.Add(-1)
	close(x.done)
}

// Await waits for the current removals of the keys in n requests, for up to a second or until ctx
// is done. own is the caller's oldest unreleased removal, or nil. Only older ones count, so that
// two clients never wait for each other.
func (t *Removals) Await(ctx context.Context, own *Removal, n int, request func(i int) command.Request) {
	if t.pending.Load() == 0 {
		return
	}

	last := t.lastSeq.Load()
	if own != nil {
		last = own.seq - 1
	}

	// Collect them first, because a later removal of the same key replaces an earlier one.
	var earlier []*Removal
	collect := func(key uint64) {
		if x := t.byKey[key]; x != nil && x.seq <= last {
			earlier = append(earlier, x)
		}
	}
	for i := range n {
		r := request(i)
		t.eachKey(&r.Call, collect)
		if r.Exec != nil {
			for j := range r.Exec.Queue {
				t.eachKey(&r.Exec.Queue[j], collect)
			}
		}
	}

	for _, x := range earlier {
		select {
		case <-x.done:
		case <-time.After(x.deadline - clock.Mono()):
		case <-ctx.Done():
		}
	}
}
