// Package verify contains workloads that check the guarantees in docs/consistency.md against a
// cluster that is subjected to faults. The simulator and the real-process chaos test share them.
//
// The workloads use only RESP connections, package time and the random source of their Env, so they
// are deterministic inside the simulator.
package verify

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Node holds the addresses of one node.
type Node struct{ ID, Data, Sentinel string }

// Target describes the cluster under test, and thereby which guarantees apply to it.
type Target struct {
	// Nodes returns the nodes that clients should try. Any of them may be down, and the list may
	// change between calls. It must be safe for concurrent use.
	Nodes      func() []Node
	MasterName string // the name known to the Sentinel port
	Password   string // of the default user and the Sentinel port; "" if there is none

	ElectionTimeout time.Duration
	// LocalReads is set for "read-mode local", where the master may serve stale reads.
	LocalReads bool
	// Forwarding is set for "replica-mode forward", where every node behaves like the master.
	Forwarding bool
	// Sharded is set if the nodes belong to several shards, so that clients must follow MOVED.
	Sharded bool
	// WrongClocks is set if clock faults may make cluster time inaccurate. Keys must then still
	// stay expired, but need not expire on time.
	WrongClocks bool
	// Slack is added to every time limit. It is 0 in the simulator, where computing takes no time.
	Slack time.Duration
}

// Recorder receives the results of workloads. Implementations must be safe for concurrent use.
type Recorder interface {
	// Event adds a line to the timeline, such as a command and its outcome.
	Event(source, text string)
	// Count increments a named statistic, such as how often a rare outcome occurred.
	Count(name string)
	// Violation reports that a guarantee, such as "P2", does not hold.
	Violation(guarantee, text string)
}

// Env is the environment of one workload. Its methods are safe for concurrent use.
type Env struct {
	Target
	Recorder
	// Name identifies the workload in the timeline and prefixes its keys.
	Name string
	// Think is the mean pause between two operations of one client.
	Think time.Duration

	mu   sync.Mutex
	rand *rand.Rand
}

// NewEnv returns an Env whose random choices are determined by seed.
func NewEnv(name string, t Target, r Recorder, think time.Duration, seed uint64) *Env {
	if t.Sharded {
		name = "{" + name + "}" // puts all keys of the workload in one slot
	}
	return &Env{Target: t, Recorder: r, Name: name, Think: think, rand: rand.New(rand.NewPCG(seed, 0))}
}

// IntN returns a random number in [0, n).
func (e *Env) IntN(n int) int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.rand.IntN(n)
}

// Pause waits for a random think time. It returns false if ctx is done first.
func (e *Env) Pause(ctx context.Context) bool {
	return clock.Sleep(ctx, time.Duration(e.IntN(int(2*e.Think)))) && ctx.Err() == nil
}

// Violatef reports a violation of the given guarantee.
func (e *Env) Violatef(guarantee, format string, args ...any) {
	e.Violation(guarantee, e.Name+": "+fmt.Sprintf(format, args...))
}

// Workload generates load and checks the replies. A value is used for only one run.
type Workload interface {
	// Run generates load until ctx is canceled, and returns once its clients have stopped. Faults
	// may occur at any time.
	Run(ctx context.Context, e *Env)
	// Check runs after Run, when the faults have ended and the cluster is healthy. It reads the
	// final state and checks the whole history.
	Check(e *Env)
}

// Definition names a workload.
type Definition struct {
	Name string
	New  func() Workload
}

// All returns the available workloads.
func All() []Definition {
	return []Definition{
		{"register", func() Workload { return new(registerWorkload) }},
		{"append", func() Workload { return new(appendWorkload) }},
		{"bank", func() Workload { return new(bankWorkload) }},
		{"queue", func() Workload { return new(queueWorkload) }},
		{"stream", func() Workload { return new(streamWorkload) }},
		{"lock", func() Workload { return new(lockWorkload) }},
		{"expiry", func() Workload { return new(expiryWorkload) }},
		{"watch", func() Workload { return new(watchWorkload) }},
		{"sessions", func() Workload { return sessionsWorkload{} }},
		{"renewals", func() Workload { return renewalsWorkload{} }},
		{"cache", func() Workload { return new(cacheWorkload) }},
		{"events", func() Workload { return new(eventsWorkload) }},
		{"users", func() Workload { return new(usersWorkload) }},
		{"master", func() Workload { return new(masterWorkload) }},
		{"digest", func() Workload { return digestWorkload{} }},
	}
}
