// Package limits keeps a node within its resource limits: memory, file descriptors, and the time
// that scripts may use.
package limits

import (
	"context"
	"log/slog"
	"math"
	"os"
	"runtime"
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/memlimit"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/store"
)

// MaxEntryBytes is the highest allowed value of max-entry-bytes.
const MaxEntryBytes = 60 << 20

// memory keeps the process within memory-limit: a master that comes near it refuses data. See
// docs/adr/0042-memory.md.
type Memory struct {
	log        *slog.Logger
	settings   *config.Settings
	state      *store.Store
	machine    int64           // the limit of the control group, 0 for none
	pacer      *memlimit.Pacer // nil if the process belongs to another program
	beat       chan struct{}   // time has passed
	peersShort func() bool     // too many of the other nodes are short of memory

	limit atomic.Int64 // in force, bytes, 0 for none

	// The rest belongs to the goroutine of run.
	meter *memlimit.Meter
	cycle uint64 // the last garbage collection that was seen
	then  int64  // what keys and values took then, at least
	last  int64  // what they took at the last look
	short bool   // as it was logged
}

// NewMemory returns a Memory that has taken its first measurement. If ownsProcess is set, it also
// paces the garbage collector. peersShort reports whether too many other nodes are low on memory.
func NewMemory(
	log *slog.Logger, settings *config.Settings, state *store.Store, ownsProcess bool, peersShort func() bool,
) *Memory {
	m := &Memory{
		log: log, settings: settings, state: state, machine: MachineMemory(), beat: make(chan struct{}, 1),
		meter: memlimit.NewMeter(), peersShort: peersShort,
	}
	if ownsProcess {
		m.pacer = &memlimit.Pacer{KeepPercent: os.Getenv("GOGC") != "", KeepLimit: os.Getenv("GOMEMLIMIT") != ""}
	}
	m.look()
	return m
}

// MachineMemory returns the memory limit of the process's control group, or 0 if there is none.
func MachineMemory() int64 { return memlimit.Limit() }

const (
	// memoryBeats is how many beats lie between two looks, for a quarter of a second.
	memoryBeats = 3
	// fullPercent of the limit are in use when memory is short. The rest is for garbage, and for what
	// comes until the next collection shows it.
	fullPercent = 75
	// unsurePercent of the limit may be counted twice.
	unsurePercent = 5
	// roomyPercent are in use when the log says that there is memory again.
	roomyPercent = 70
)

// Beat signals that a heartbeat interval has passed. It does not block.
func (m *Memory) Beat() { wake.Notify(m.beat) }

// Limit returns the effective memory limit in bytes, or 0 if there is none.
func (m *Memory) Limit() int64 { return m.limit.Load() }

// CheckScripts returns an error if the script memory limit in c is too high for this machine.
func (m *Memory) CheckScripts(c *config.Config) error { return c.CheckScriptMemory(m.machine) }

// run looks until ctx ends.
func (m *Memory) Run(ctx context.Context) error {
	for beats := 1; ; beats++ {
		select {
		case <-ctx.Done():
			return nil
		case <-m.beat:
			if beats%memoryBeats == 0 {
				m.look()
			}
		}
	}
}

// look measures what the process needs, and says how much keys and values may take until the next
// look. Garbage does not count: the runtime frees it before the limit is reached.
func (m *Memory) look() {
	limit := m.settings.Config().EffectiveMemoryLimit(m.machine)
	m.limit.Store(limit)
	inUse, data := m.inUse()
	if m.pacer != nil {
		m.pacer.Pace(inUse, limit)
	}
	if limit == 0 {
		m.state.SetCeiling(math.MaxInt64)
		return
	}
	full := limit / 100 * fullPercent
	if inUse > full && data-m.then > limit/100*unsurePercent {
		runtime.GC() // after a snapshot was restored, for example, much is counted twice
		inUse, data = m.inUse()
	}
	m.state.SetCeiling(data + full - inUse)
	switch facts := []any{"in_use", inUse, "limit", limit}; {
	case !m.short && inUse > full:
		m.short = true
		m.log.Error("memory is short: the master takes only writes that remove data while it, or too many other nodes, are short of memory", facts...)
	case m.short && inUse < limit/100*roomyPercent:
		m.short = false
		m.log.Info("there is memory again", facts...)
	}
}

// inUse is what the process needs, and what of that are keys and values. The whole is known as of the
// last garbage collection. Keys and values have grown or shrunk since by a known amount, or less.
func (m *Memory) inUse() (all, data int64) {
	need := m.meter.Read()
	data = m.state.Used()
	if need.Cycle != m.cycle { // it was somewhere between the last look and this one
		m.cycle, m.then = need.Cycle, min(m.last, data)
	}
	m.last = data
	// Copies of a key share memory only until the next restart, so they count in full.
	return max(need.Live+data-m.then, data) + need.Other, data
}

// refusal is why a master takes no data at this moment, nil if it does.
func (m *Memory) Refusal() error {
	switch {
	case m.state.Pressure() == store.OutOfMemory:
		return resp.ErrOOM
	case m.state.Crowded() || m.peersShort():
		return resp.ErrMemoryLimit
	}
	return nil
}

// ReplyBudget bounds the replies that wait for slow clients. It applies separately to encoded
// replies and to those that are not encoded yet, and is part of memory-limit.
func (m *Memory) ReplyBudget() int64 {
	const minBytes, maxBytes, share = 16 << 20, 512 << 20, 16
	if limit := m.limit.Load(); limit > 0 {
		return min(maxBytes, max(minBytes, limit/share))
	}
	return maxBytes
}

// budget bounds what the requests of all clients may take together. It is part of memory-limit, but
// leaves room for the largest request.
func (m *Memory) Budget() int64 { return max(MaxEntryBytes, m.ReplyBudget()) }
