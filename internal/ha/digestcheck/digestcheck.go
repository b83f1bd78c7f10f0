// Package digestcheck detects divergence between nodes. At agreed log indexes, each node computes a
// digest of its state and exchanges it with its peers. A node stops if a majority has a different
// digest. The package treats the state as opaque and never modifies it.
package digestcheck

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
)

// Config configures a Checker. All fields are required.
type Config struct {
	Self    string // this node's ID
	Cluster *raftnode.Node
	Timeout time.Duration   // timeout for one exchange with a peer
	Stop    func(err error) // stops this node because its state is corrupt
	Log     *slog.Logger
}

// Checker computes and compares digests. It is safe for concurrent use.
type Checker struct {
	cfg     Config
	busy    atomic.Bool // a checkpoint is being processed, or the Checker has stopped
	pending chan checkpoint

	mu struct {
		sync.Mutex
		own    recent
		others map[string]recent // by node ID
		alarm  string            // last logged mismatch; "" if none
		stats  Stats
	}
}

var _ adminapi.DigestSource = (*Checker)(nil)

// Stats holds statistics for metrics.
type Stats struct {
	Checkpoints uint64        // number of digests computed
	Index       uint64        // log index of the last checkpoint
	Took        time.Duration // time spent computing the last digest
	Agreed      uint64        // last log index at which a majority had this node's digest
	Differs     bool          // the last comparison found a mismatch
}

type checkpoint struct {
	index uint64
	view  *store.Frozen
}

// New returns a Checker, which does nothing until Run is called.
func New(cfg Config) *Checker {
	a := &Checker{cfg: cfg, pending: make(chan checkpoint, 1)}
	a.mu.others = map[string]recent{}
	return a
}

// Take freezes the state at the given log index and queues it for checking. It skips the checkpoint
// if an earlier one is still being processed. It must not be called concurrently.
func (a *Checker) Take(index uint64, freeze func() *store.Frozen) {
	if a.busy.CompareAndSwap(false, true) {
		a.pending <- checkpoint{index, freeze()} // never blocks, because busy was false
	}
}

const (
	// exchangePeriod is the retry interval for peers whose latest digest is missing.
	exchangePeriod = time.Second
	// maxExchanges limits the number of attempts per checkpoint.
	maxExchanges = 60
)

// Run processes checkpoints until ctx is done.
func (a *Checker) Run(ctx context.Context) error {
	every := time.NewTicker(exchangePeriod)
	defer every.Stop()
	defer a.close()
	left := 0
	for {
		select {
		case <-ctx.Done():
			return nil
		case c := <-a.pending:
			a.examine(ctx, c)
			left = maxExchanges
		case <-every.C:
		}
		if left > 0 {
			left--
			a.exchange(ctx)
		}
	}
}

// close stops accepting checkpoints and releases the queued checkpoint, if any.
func (a *Checker) close() {
	if !a.busy.Swap(true) {
		return
	}
	select {
	case c := <-a.pending:
		c.view.Release()
	default:
	}
}

func (a *Checker) examine(ctx context.Context, c checkpoint) {
	defer a.busy.Store(false)
	defer c.view.Release()
	start, throttle := clock.Mono(), clock.NewThrottle()
	computed, err := c.view.Recompute(func() error {
		throttle.Pause()
		return ctx.Err()
	})
	if err != nil {
		return // the node is shutting down
	}
	a.mu.Lock()
	a.mu.own = a.mu.own.add(digests{index: c.index, running: c.view.Digest(), computed: computed})
	a.mu.stats.Checkpoints++
	a.mu.stats.Index, a.mu.stats.Took = c.index, clock.Mono()-start
	a.mu.Unlock()
	a.compare()
}

// ErrCorrupt is passed to Config.Stop if this node's state differs from the majority's.
var ErrCorrupt = errors.New("this node's state is corrupt: its digest differs from the majority's")

// compare compares the digests of all recent checkpoints. It logs new mismatches and stops this
// node if a majority has a different digest.
func (a *Checker) compare() {
	differences, outvoted := a.evaluate(a.cfg.Cluster.View().Voters)
	if differences != "" {
		a.cfg.Log.Error("digests differ: a node's memory or state is corrupt", "digests", differences)
	}
	if outvoted != "" {
		a.cfg.Stop(fmt.Errorf("%w: %s", ErrCorrupt, outvoted))
	}
}

// evaluate returns two strings, either of which may be empty: differences describes any mismatch
// that has not been logged yet, and outvoted is the reason that this node must stop. The alarm
// depends only on the latest checkpoint that could be compared.
func (a *Checker) evaluate(voters []string) (differences, outvoted string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	alarm := ""
	for _, own := range a.mu.own {
		others := a.othersAtLocked(own.index)
		v := judge(a.cfg.Self, own, others, voters)
		switch {
		case len(v.differ) > 0 || own.running != own.computed:
			alarm = describe(a.cfg.Self, own, others)
		case v.majority || len(v.agree) > 0:
			alarm = ""
		}
		if v.outvoted {
			outvoted = describe(a.cfg.Self, own, others)
		}
		if v.majority {
			a.mu.stats.Agreed = max(a.mu.stats.Agreed, own.index)
		}
	}
	if alarm != a.mu.alarm {
		differences, a.mu.alarm = alarm, alarm
	}
	a.mu.stats.Differs = alarm != ""
	return differences, outvoted
}

func (a *Checker) othersAtLocked(index uint64) map[string]digests {
	others := map[string]digests{}
	for id, list := range a.mu.others {
		if d, ok := list.at(index); ok {
			others[id] = d
		}
	}
	return others
}

func describe(self string, own digests, others map[string]digests) string {
	parts := []string{fmt.Sprintf("at log index %d this node (%s) has %s", own.index, self, own)}
	for _, id := range slices.Sorted(maps.Keys(others)) {
		parts = append(parts, fmt.Sprintf("%s has %s", id, others[id]))
	}
	return strings.Join(parts, "; ")
}

// String formats the digest for a log message.
func (d digests) String() string {
	if d.running == d.computed {
		return hex64(d.computed)
	}
	return hex64(d.computed) + " (incremental digest is " + hex64(d.running) + ": memory is corrupt)"
}

func hex64(n uint64) string { return fmt.Sprintf("%016x", n) }

// Stats returns the current statistics.
func (a *Checker) Stats() Stats {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.mu.stats
}

// Digests returns the result of comparing the digests at the last checkpoint, for RAFT DIGEST.
func (a *Checker) Digests() adminapi.DigestStatus {
	voters := a.cfg.Cluster.View().Voters
	a.mu.Lock()
	defer a.mu.Unlock()
	own, ok := a.mu.own.latest()
	s := adminapi.DigestStatus{Verdict: adminapi.VerdictNone, Agreed: a.mu.stats.Agreed}
	if !ok {
		return s
	}
	others := a.othersAtLocked(own.index)
	s.Index = own.index
	s.Nodes = []adminapi.NodeDigest{own.of(a.cfg.Self)}
	for _, id := range slices.Sorted(maps.Keys(others)) {
		s.Nodes = append(s.Nodes, others[id].of(id))
	}
	switch v := judge(a.cfg.Self, own, others, voters); {
	case v.outvoted, len(v.differ) > 0, own.running != own.computed:
		s.Verdict = adminapi.VerdictDiffer
	case v.majority:
		s.Verdict = adminapi.VerdictAgree
	default:
		s.Verdict = adminapi.VerdictWaiting
	}
	return s
}

func (d digests) of(id string) adminapi.NodeDigest {
	return adminapi.NodeDigest{ID: id, Computed: hex64(d.computed), Running: hex64(d.running)}
}
