// Package limits keeps a node within its limits on memory, file descriptors and script running
// time.
package limits

import (
	"cmp"
	"context"
	"log/slog"
	"math"
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/memlimit"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/store"
)

// MaxEntryBytes is the highest allowed value of max-entry-bytes.
const MaxEntryBytes = 60 << 20

// Memory keeps the process within memory-limit by making the master reject new data as usage
// approaches the limit. It also returns unused memory to the operating system. See
// docs/adr/0042-memory.md.
type Memory struct {
	log      *slog.Logger
	settings *config.Settings
	state    *store.Store
	machine  int64           // cgroup memory limit, 0 for none
	pacer    *memlimit.Pacer // nil if the node is embedded in another application
	beat     chan struct{}   // signaled on each heartbeat
	peersLow func() bool     // reports whether too many other nodes are low on memory

	limit atomic.Int64 // effective limit in bytes, 0 for none
	used  atomic.Int64 // bytes in use at the last measurement

	// The remaining fields are owned by the Run goroutine.
	meter *memlimit.Meter
	gc    struct {
		cycle     uint64        // most recent cycle observed
		data      int64         // lower bound on the dataset's share of the heap at that cycle
		next      time.Duration // earliest clock.Mono time at which another GC may be forced
		allocated int64         // memlimit.Usage.Allocated at the previous call to releaseIfIdle
	}
	lastData int64 // the dataset's share of the heap at the previous measurement
	peak     int64 // largest dataset size since the heap was last released
	peerData int64 // size of the dataset when the other nodes last had enough memory
	low      bool  // whether the low-memory error has been logged
}

// NewMemory returns a Memory after taking an initial measurement. If ownsProcess is set, the Memory
// also paces the garbage collector. peersLow reports whether too many other nodes are low on
// memory.
func NewMemory(
	log *slog.Logger, settings *config.Settings, state *store.Store, ownsProcess bool, peersLow func() bool,
) *Memory {
	m := &Memory{
		log: log, settings: settings, state: state, machine: MachineMemory(), beat: make(chan struct{}, 1),
		meter: memlimit.NewMeter(), peersLow: peersLow,
	}
	if ownsProcess {
		m.pacer = memlimit.NewPacer()
	}
	m.measure()
	return m
}

// MachineMemory returns the memory limit of the process's control group, or 0 if there is none.
func MachineMemory() int64 { return memlimit.Limit() }

const (
	// memoryBeats is the number of heartbeats between measurements. This works out to one
	// measurement about every 250 ms.
	memoryBeats = 3
	// fullPercent is the percentage of the limit above which the node is low on memory. The rest is
	// headroom for garbage and for allocations that are not measured until the next GC cycle.
	fullPercent = 75
	// scarcePercent is the percentage of the limit above which snapshots run at full speed, so that
	// the values that they keep in memory do not push the node to fullPercent.
	scarcePercent = 60
	// reservePercent is how much further the dataset may grow, as a percentage of the limit,
	// through the commands that are allowed when memory is low. It lets consumers drain a stream.
	reservePercent = 5
	// overcountPercent is how much of the heap, as a percentage of the limit, may be unaccounted
	// for by the dataset before a node that seems low on memory forces a GC to confirm it.
	overcountPercent = 5
	// gcPauseFactor limits forced GCs to about a tenth of the time.
	gcPauseFactor = 10
	// budgetSteps is the number of steps into which a store.MemoryBudget divides the limit.
	budgetSteps = 128
	// recoveredPercent is the usage, as a percentage of the limit, below which the node logs that
	// memory has recovered.
	recoveredPercent = 70
	// slackPercent is the amount of memory in free slots that is exempt from the limit, as a
	// percentage of the limit. Deleting keys therefore makes room at once, even before compaction
	// has released any slabs.
	slackPercent = 5
	// compactSteps limits compaction to about a tenth of the default heartbeat interval.
	compactSteps = 64
	// minShrinkage is how many bytes the dataset must shrink by before free heap pages are
	// released.
	minShrinkage = 32 << 20
	// A node is idle if it allocates less than idleBytes within idleBeats heartbeats (about a
	// second). It then releases the heap's spare memory, if that exceeds both minSpare bytes and
	// 1/spareShare of the heap.
	idleBeats  = 12
	idleBytes  = 512 << 10
	minSpare   = 8 << 20
	spareShare = 32
)

// Beat signals that a heartbeat interval has passed. It does not block.
func (m *Memory) Beat() { wake.Notify(m.beat) }

// Limit returns the effective memory limit in bytes, or 0 if there is none.
func (m *Memory) Limit() int64 { return m.limit.Load() }

// Used returns the number of bytes that counted toward the limit at the last measurement.
func (m *Memory) Used() int64 { return m.used.Load() }

// Free returns the unused part of the limit in bytes, which is negative if the limit is exceeded.
// Without a limit, it returns almost math.MaxInt64.
func (m *Memory) Free() int64 { return cmp.Or(m.Limit(), math.MaxInt64) - m.Used() }

// Scarce reports whether usage is approaching the level at which writes are rejected.
func (m *Memory) Scarce() bool {
	limit := m.Limit()
	return limit > 0 && m.Used() > limit/100*scarcePercent
}

// CheckScripts returns an error if the script memory limit in c is too high for this machine.
func (m *Memory) CheckScripts(c *config.Config) error { return c.CheckScriptMemory(m.machine) }

// Run compacts the store and measures memory usage periodically until ctx is canceled.
func (m *Memory) Run(ctx context.Context) error {
	for beats := 1; wake.Wait(ctx, m.beat); beats++ {
		m.reclaim()
		if beats%memoryBeats == 0 {
			m.measure()
		}
		if beats%idleBeats == 0 && m.pacer != nil {
			m.releaseIfIdle()
		}
	}
	return nil
}

// releaseIfIdle returns the heap's spare memory to the operating system once the node is idle. The
// runtime would keep it indefinitely.
func (m *Memory) releaseIfIdle() {
	u := m.meter.Read()
	if u.Allocated-m.gc.allocated < idleBytes && u.Spare > max(minSpare, u.Live/spareShare) {
		debug.FreeOSMemory()
	}
	m.gc.allocated = u.Allocated
}

// reclaim returns unused memory to the operating system. It releases the Go heap's free pages
// whenever the dataset has halved, because the runtime of an idle node would take many minutes to
// do so.
func (m *Memory) reclaim() {
	for steps := 0; steps < compactSteps && m.state.Compact(); steps++ {
	}
	data := m.state.Used()
	m.peak = max(m.peak, data)
	if m.pacer != nil && m.peak-data > max(data, minShrinkage) {
		m.peak = data
		debug.FreeOSMemory()
	}
}

// measure estimates the memory in use and sets how much the dataset may grow before the next
// measurement. Garbage is not counted, because the runtime frees it before the limit is reached.
func (m *Memory) measure() {
	limit := m.settings.Config().EffectiveMemoryLimit(m.machine)
	m.limit.Store(limit)
	inUse, demand, data := m.inUse()
	if m.pacer != nil {
		m.pacer.Pace(demand, limit)
	}
	if limit == 0 {
		m.state.SetCeiling(math.MaxInt64)
		m.state.SetMemoryBudget(store.MemoryBudget{})
		return
	}
	slots := m.state.Stats(0).Slabs
	slack := min(slots.Resident-slots.Allocated, limit/100*slackPercent)
	full := limit/100*fullPercent + slack
	// The last GC may have run during a large request, or data may be counted twice.
	if now := clock.Mono(); inUse > full && inUse-demand.Slabs-m.lastData > limit/100*overcountPercent && now >= m.gc.next {
		runtime.GC()
		m.gc.next = now + gcPauseFactor*(clock.Mono()-now)
		inUse, _, data = m.inUse()
	}
	m.state.SetCeiling(data + full - inUse)
	m.setBudget(limit, full, data, inUse-data)
	switch attrs := []any{"in_use", inUse, "limit", limit}; {
	case !m.low && inUse > full:
		m.low = true
		m.log.Error("memory is low; if this node is the master or too many nodes are low on memory, only writes that delete data are accepted", attrs...)
	case m.low && inUse < limit/100*recoveredPercent+slack:
		m.low = false
		m.log.Info("memory usage is back to normal", attrs...)
	}
}

// setBudget tells the store how much memory is left for requests. overhead is the memory in use
// apart from the dataset. It is rounded up, so that the budget does not vary with every allocation.
func (m *Memory) setBudget(limit, full, data, overhead int64) {
	step, reserve := max(limit/budgetSteps, 1), limit/100*reservePercent
	overhead = (overhead/step + 1) * step
	maxData := full + reserve - overhead
	if m.peerData == 0 || !m.peersLow() {
		m.peerData = data
	} else {
		maxData = min(maxData, m.peerData+reserve)
	}
	m.state.SetMemoryBudget(store.MemoryBudget{Limit: limit, Capacity: max(limit-overhead, 1), MaxData: max(maxData, 0)})
}

// inUse returns the total memory that the process needs, its main parts, and the size
// of the dataset. The heap is measured only at GC cycles, so an upper bound on the growth of
// the large values since the last cycle is added to it.
func (m *Memory) inUse() (all int64, d memlimit.Demand, data int64) {
	data = m.state.Used()
	need, heapData := m.meter.Read(), m.state.HeapUsed()
	if need.Cycle != m.gc.cycle { // a GC cycle has run since the previous measurement
		m.gc.cycle, m.gc.data = need.Cycle, min(m.lastData, heapData)
	}
	m.lastData = heapData
	// Copies of a large value share memory only until the next restart, so they count in full.
	d = memlimit.Demand{Heap: max(need.Live+heapData-m.gc.data, heapData), Values: heapData, Slabs: need.Slabs}
	all = max(d.Slabs+d.Heap, data) + need.Other
	m.used.Store(all)
	return all, d, data
}

// Refusal returns the error for writes that add data, or nil if the master currently accepts them.
func (m *Memory) Refusal() error {
	switch {
	case m.state.Pressure() == store.OutOfMemory:
		return resp.ErrOOM
	case m.state.AboveCeiling() || m.peersLow():
		return resp.ErrMemoryLimit
	}
	return nil
}

// ReplyBudget returns the maximum size of the replies queued for slow clients. The budget applies
// separately to encoded and unencoded replies. This memory counts toward memory-limit.
func (m *Memory) ReplyBudget() int64 {
	const minBytes, maxBytes, share = 16 << 20, 512 << 20, 16
	if limit := m.limit.Load(); limit > 0 {
		return min(maxBytes, max(minBytes, limit/share))
	}
	return maxBytes
}

// Budget returns the maximum total size of all clients' requests. This memory counts toward
// memory-limit. The budget is never smaller than the largest allowed request.
func (m *Memory) Budget() int64 { return max(MaxEntryBytes, m.ReplyBudget()) }
