// Package digestcheck compares the state of this node with that of the other nodes. At the
// same entries of the log each node computes the digest of its contents and sends it to
// the others. A node stops when most nodes have another digest than it has. The package
// does not know what the state means, and it changes nothing.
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

	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
)

// Config is what an Auditor is built of. All fields are required.
type Config struct {
	Self    string // the id of this node
	Cluster *cluster.Node
	Bound   time.Duration   // how long an exchange with another node may take
	Stop    func(err error) // stops this node, because its state is damaged
	Log     *slog.Logger
}

// Auditor compares digests. It is safe for concurrent use.
type Auditor struct {
	cfg   Config
	busy  atomic.Bool // a checkpoint is being examined, or none are taken any more
	taken chan checkpoint

	mu struct {
		sync.Mutex
		own    recent
		others map[string]recent // by node
		alarm  string            // the differences that were logged last, "" for none
		stats  Stats
	}
}

var _ adminapi.DigestSource = (*Auditor)(nil)

// Stats are figures for metrics.
type Stats struct {
	Checkpoints uint64        // at which this node has computed its digest
	Index       uint64        // log index of the last one
	Took        time.Duration // to compute the last digest
	Agreed      uint64        // log index of the last one at which most nodes had the same digest
	Differs     bool          // a node had another digest at the last one that was compared
}

// checkpoint is a state to examine.
type checkpoint struct {
	index uint64
	view  *store.Frozen
}

// New returns an Auditor that compares nothing before Run.
func New(cfg Config) *Auditor {
	a := &Auditor{cfg: cfg, taken: make(chan checkpoint, 1)}
	a.mu.others = map[string]recent{}
	return a
}

// Take freezes the state after the entry with the given index, to examine it. It skips
// the checkpoint while it examines an earlier one. Only one goroutine calls it.
func (a *Auditor) Take(index uint64, freeze func() *store.Frozen) {
	if a.busy.CompareAndSwap(false, true) {
		a.taken <- checkpoint{index, freeze()} // there is room: nothing else is being examined
	}
}

const (
	// exchangePeriod is the time between two exchanges with nodes whose digest for the last
	// checkpoint is missing.
	exchangePeriod = time.Second
	// maxExchanges is how often these nodes are asked after one checkpoint.
	maxExchanges = 60
)

// Run examines checkpoints until ctx ends.
func (a *Auditor) Run(ctx context.Context) error {
	every := time.NewTicker(exchangePeriod)
	defer every.Stop()
	defer a.close()
	left := 0
	for {
		select {
		case <-ctx.Done():
			return nil
		case c := <-a.taken:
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

// close ends the taking of checkpoints.
func (a *Auditor) close() {
	if !a.busy.Swap(true) {
		return
	}
	select {
	case c := <-a.taken:
		c.view.Release()
	default:
	}
}

// examine computes the digest of a state.
func (a *Auditor) examine(ctx context.Context, c checkpoint) {
	defer a.busy.Store(false)
	defer c.view.Release()
	began := clock.Mono()
	computed, err := c.view.Recompute(ctx.Err)
	if err != nil {
		return // the node stops
	}
	a.mu.Lock()
	a.mu.own = a.mu.own.add(digests{index: c.index, running: c.view.Digest(), computed: computed})
	a.mu.stats.Checkpoints++
	a.mu.stats.Index, a.mu.stats.Took = c.index, clock.Mono()-began
	a.mu.Unlock()
	a.compare()
}

// ErrDamaged is why a node stops whose state differs from that of most nodes.
var ErrDamaged = errors.New("the state of this node is damaged: its digest differs from that of most nodes")

// compare compares the digests of all remembered checkpoints. It logs new differences, and
// stops this node if most nodes have another digest.
func (a *Auditor) compare() {
	differences, outvoted := a.evaluate(a.cfg.Cluster.View().Voters)
	if differences != "" {
		a.cfg.Log.Error("digests differ: the memory or the state of a node is damaged", "digests", differences)
	}
	if outvoted != "" {
		a.cfg.Stop(fmt.Errorf("%w: %s", ErrDamaged, outvoted))
	}
}

// evaluate returns the differences that were not logged before, and why this node must stop;
// either is "" if there is no reason. Only the last checkpoint for which there is something to
// compare can raise an alarm.
func (a *Auditor) evaluate(voters []string) (differences, outvoted string) {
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

// othersAtLocked are the digests of the other nodes at a log index.
func (a *Auditor) othersAtLocked(index uint64) map[string]digests {
	others := map[string]digests{}
	for id, list := range a.mu.others {
		if d, ok := list.at(index); ok {
			others[id] = d
		}
	}
	return others
}

// describe lists the digests at one index, for people.
func describe(self string, own digests, others map[string]digests) string {
	texts := []string{fmt.Sprintf("at log index %d this node, %s, has %s", own.index, self, own)}
	for _, id := range slices.Sorted(maps.Keys(others)) {
		texts = append(texts, fmt.Sprintf("%s has %s", id, others[id]))
	}
	return strings.Join(texts, "; ")
}

// String is the digest for people.
func (d digests) String() string {
	if d.running == d.computed {
		return hex64(d.computed)
	}
	return hex64(d.computed) + " (its running digest is " + hex64(d.running) + ": its memory is damaged)"
}

func hex64(n uint64) string { return fmt.Sprintf("%016x", n) }

// Stats returns the figures.
func (a *Auditor) Stats() Stats {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.mu.stats
}

// Digests is what RAFT DIGEST shows: the comparison at the last checkpoint.
func (a *Auditor) Digests() adminapi.DigestStatus {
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
