package notify

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/store"
)

// RegistrarConfig holds the dependencies of a Registrar.
type RegistrarConfig struct {
	Hub     *pubsub.Hub
	Store   *store.Store
	Process uint64        // ID of this process
	Applied func() uint64 // returns the index of the last entry applied to Store
	// Execute commits an internal operation and returns a log index by which it has taken effect.
	Execute func(ctx context.Context, args []string) (index uint64, err error)
}

// Registrar keeps this process's part of store.Subscriptions equal to the subscriptions in its hub.
// It is safe for concurrent use.
type Registrar struct {
	cfg      RegistrarConfig
	due      chan struct{} // wakes Run
	finished atomic.Uint64 // number of the hub's changes that Run has committed or given up on
	failing  atomic.Bool   // the last attempt failed
	progress wake.Signal   // broadcast after each attempt

	// Owned by Run: the process has this many topics as of this log index.
	topics int
	index  uint64
	// summarized is set if the last report had more than maxPatterns patterns.
	summarized bool
}

const (
	// commitTimeout limits each operation, and thus how long an outage delays a SUBSCRIBE.
	commitTimeout = 2 * time.Second
	retryDelay    = 100 * time.Millisecond
	// maxTopics is the number of topics per operation. It keeps the log entry below 256 KiB.
	maxTopics = 400
	// maxPatterns bounds the memory that this process's patterns take on every node. Beyond it, a
	// single subscription to "*" is registered in their place.
	maxPatterns = 4096
)

// NewRegistrar returns a Registrar; the caller must call Run. The hub must have no subscribers yet.
func NewRegistrar(cfg RegistrarConfig) *Registrar {
	r := &Registrar{cfg: cfg, due: make(chan struct{}, 1)}
	cfg.Hub.RecordChanges(r.due)
	return r
}

// Refresh makes Run restore the process's subscriptions if the master has removed them, as it does
// when it loses contact with a node. It should be called periodically.
func (r *Registrar) Refresh() {
	if r.cfg.Hub.Active() || r.cfg.Store.Subscriptions() != nil {
		wake.Notify(r.due)
	}
}

// Wait blocks until the subscriptions made before the call are committed, or until ctx is done. It
// gives up after one failed attempt, and returns immediately during an outage.
func (r *Registrar) Wait(ctx context.Context) {
	for target := r.cfg.Hub.Changes(); ; {
		progress := r.progress.Next()
		if r.finished.Load() >= target || r.failing.Load() || !wake.Wait(ctx, progress) {
			return
		}
	}
}

// Run commits the hub's changes until ctx is canceled. Changes that are made while an operation is
// in flight are batched into the next one.
func (r *Registrar) Run(ctx context.Context) error {
	for wake.Wait(ctx, r.due) {
		lost := r.cfg.Applied() >= r.index && r.cfg.Store.Subscriptions().Len(r.cfg.Process) != r.topics
		report := r.cfg.Hub.TakeChanges(lost || r.failing.Load())
		if (report.Patterns > maxPatterns) != r.summarized && !report.Full {
			report = r.cfg.Hub.TakeChanges(true)
		}
		if r.summarized = report.Patterns > maxPatterns; r.summarized {
			summarizePatterns(&report)
		}
		err := r.commit(ctx, &report)
		r.failing.Store(err != nil)
		r.finished.Store(report.Changes)
		r.progress.Broadcast()
		if err != nil && clock.Sleep(ctx, retryDelay) {
			wake.Notify(r.due)
		}
	}
	return nil
}

func summarizePatterns(report *pubsub.Report) {
	report.Counts = slices.DeleteFunc(report.Counts, func(c pubsub.Count) bool { return c.Kind == pubsub.ToPattern })
	if report.Topics += 1 - report.Patterns; report.Full {
		report.Counts = append(report.Counts, pubsub.Count{Kind: pubsub.ToPattern, Name: "*", Subscribers: 1})
	}
}

// topicKinds maps each pubsub.Kind to the kind in the store.
var topicKinds = [pubsub.Kinds]store.TopicKind{
	pubsub.ToChannel: store.TopicChannel, pubsub.ToPattern: store.TopicPattern, pubsub.ToShard: store.TopicShard,
}

func (r *Registrar) commit(ctx context.Context, report *pubsub.Report) error {
	topics := make([]store.Topic, len(report.Counts))
	for i, c := range report.Counts {
		kind := topicKinds[c.Kind]
		topics[i] = store.Topic{Kind: kind, Name: store.TopicName(kind, []byte(c.Name)), Subscribers: int64(c.Subscribers)}
	}
	if report.Full {
		topics = append(topics, r.obsolete(topics)...)
	}
	for some := range slices.Chunk(topics, maxTopics) {
		attempt, cancel := context.WithTimeout(ctx, commitTimeout)
		index, err := r.cfg.Execute(attempt, command.SetSubscribers(r.cfg.Process, some))
		cancel()
		if err != nil {
			return err
		}
		r.index = index
	}
	r.topics = report.Topics
	return nil
}

// obsolete returns, with a count of 0, the process's registered topics that are not in current. If
// the local state lags, Run finds the rest once it has caught up.
func (r *Registrar) obsolete(current []store.Topic) (topics []store.Topic) {
	for kind := range store.TopicKinds {
		keep := map[string]bool{}
		for _, t := range current {
			if t.Kind == kind {
				keep[string(t.Name)] = true
			}
		}
		for process, t := range r.cfg.Store.Subscriptions().All(kind) {
			if process == r.cfg.Process && !keep[string(t.Name)] {
				topics = append(topics, store.Topic{Kind: kind, Name: t.Name})
			}
		}
	}
	return topics
}
