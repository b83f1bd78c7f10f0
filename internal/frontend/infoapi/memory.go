package infoapi

import (
	"cmp"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/slab"
	"github.com/holdfast/holdfast/store"
)

// MemoryLimits holds the node's memory limits.
type MemoryLimits struct {
	Max    int64  // maxmemory
	Policy string // maxmemory-policy
	Limit  int64  // memory-limit, or the host's limit; 0 for none
}

// Footprint is the memory usage of the process and the dataset, in bytes.
type Footprint struct {
	allocator  slab.Usage // slabs and Go heap combined, including garbage
	Used       int64      // allocated slots plus live heap after the last GC; reported as used_memory
	Peak       int64      // peak memory obtained from the OS for slabs and heap
	compacting bool
	Resident   int64 // resident set size
	Data       int64 // keys and values
	clients    int64 // buffered requests and replies
	keys       int
	Limits     MemoryLimits
	// Memory used by scripts and functions, in bytes.
	scripts, functions                       int64
	scriptCount, functionCount, libraryCount int
}

// Footprint returns the current memory usage.
func (s *Reporter) Footprint() Footprint { return s.footprint(s.info()) }

func (s *Reporter) footprint(info *Info) Footprint {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	offHeap, peakOffHeap := slab.OffHeap()
	buffers := s.Stats().Buffers
	f := Footprint{
		compacting: info.Store.Compacting,
		Peak:       int64(m.HeapSys) + peakOffHeap, Resident: residentBytes(), Data: info.Store.UsedBytes,
		clients: buffers.Pending + buffers.Requests, Limits: info.Memory,
	}
	if offHeap > 0 { // otherwise the slabs are part of the heap
		f.allocator = info.Store.Slabs
	}
	f.Used = max(f.allocator.Allocated+cmp.Or(liveHeap(), int64(m.HeapAlloc)), f.Data)
	f.allocator.Add(slab.Usage{Allocated: int64(m.HeapAlloc), Active: int64(m.HeapInuse), Resident: int64(m.HeapSys - m.HeapReleased)})
	for _, db := range info.Store.Databases {
		f.keys += db.Keys
	}
	cached := info.Store.Scripts
	f.scripts = cached.Bytes(store.ScriptLoaded) + cached.Bytes(store.ScriptRecent)
	f.functions = cached.Bytes(store.ScriptLibrary) + cached.Bytes(store.ScriptFunction)
	f.scriptCount = cached.Len(store.ScriptLoaded) + cached.Len(store.ScriptRecent)
	f.functionCount, f.libraryCount = cached.Len(store.ScriptFunction), cached.Len(store.ScriptLibrary)
	return f
}

func liveHeap() int64 {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(samples)
	return int64(samples[0].Value.Uint64())
}

func (f *Footprint) overhead() int64 { return f.Used - f.Data }

func percent(part, whole int64) float64 { return 100 * float64(part) / float64(max(whole, 1)) }

// Excess compares an amount of memory with the part of it that is in use.
type Excess struct{ whole, used int64 }

// Ratio returns the whole amount divided by the used part.
func (e Excess) Ratio() float64 { return float64(e.whole) / float64(max(e.used, 1)) }

// Bytes returns the unused part.
func (e Excess) Bytes() int64 { return e.whole - e.used }

// Fragmentation compares resident with used memory. The following methods break down the
// difference as Redis does (redis.io/commands/info).
func (f *Footprint) Fragmentation() Excess { return Excess{f.Resident, f.Used} }

// AllocatorFrag compares the occupied slabs and heap pages with the bytes allocated in them.
func (f *Footprint) AllocatorFrag() Excess { return Excess{f.allocator.Active, f.allocator.Allocated} }

func (f *Footprint) allocatorRSS() Excess { return Excess{f.allocator.Resident, f.allocator.Active} }
func (f *Footprint) rssOverhead() Excess  { return Excess{f.Resident, f.allocator.Resident} }

// memoryStats implements MEMORY STATS. Fields that describe the allocator in Redis describe the
// slabs and the Go heap here.
func memoryStats(c Conn, _ [][]byte) resp.Value {
	info := c.Reporter().info()
	f := c.Reporter().footprint(info)
	var pairs []resp.Value
	number := func(name string, n int64) { pairs = append(pairs, resp.BulkString(name), resp.Int(n)) }
	fraction := func(name string, n float64) { pairs = append(pairs, resp.BulkString(name), resp.Double(n)) }
	number("peak.allocated", f.Peak)
	number("total.allocated", f.Used)
	number("startup.allocated", 0)
	number("replication.backlog", 0)
	number("clients.slaves", 0)
	number("clients.normal", f.clients)
	number("cluster.links", 0)
	number("aof.buffer", 0)
	number("lua.caches", f.scripts)
	number("functions.caches", f.functions)
	for i, db := range info.Store.Databases {
		if db.Keys > 0 { // hash tables are counted as part of the dataset
			pairs = append(pairs, resp.BulkString(fmt.Sprintf("db.%d", i)), resp.Map(
				resp.BulkString("overhead.hashtable.main"), resp.Zero,
				resp.BulkString("overhead.hashtable.expires"), resp.Zero,
				resp.BulkString("overhead.hashtable.slot-to-keys"), resp.Zero))
		}
	}
	number("overhead.total", f.overhead())
	number("keys.count", int64(f.keys))
	number("keys.bytes-per-key", f.Data/int64(max(f.keys, 1)))
	number("dataset.bytes", f.Data)
	fraction("dataset.percentage", percent(f.Data, f.Used))
	fraction("peak.percentage", percent(f.Used, f.Peak))
	number("allocator.allocated", f.allocator.Allocated)
	number("allocator.active", f.allocator.Active)
	number("allocator.resident", f.allocator.Resident)
	fraction("allocator-fragmentation.ratio", f.AllocatorFrag().Ratio())
	number("allocator-fragmentation.bytes", f.AllocatorFrag().Bytes())
	fraction("allocator-rss.ratio", f.allocatorRSS().Ratio())
	number("allocator-rss.bytes", f.allocatorRSS().Bytes())
	fraction("rss-overhead.ratio", f.rssOverhead().Ratio())
	number("rss-overhead.bytes", f.rssOverhead().Bytes())
	fraction("fragmentation", f.Fragmentation().Ratio())
	number("fragmentation.bytes", f.Fragmentation().Bytes())
	return resp.Map(pairs...)
}

func memoryDoctor(c Conn, _ [][]byte) resp.Value {
	const (
		near      = 90 // warn when usage exceeds this percentage of a limit
		smallHeap = 64 << 20
		doubled   = 2
	)
	f := c.Reporter().Footprint()
	var advice []string
	add := func(when bool, text string, args ...any) {
		if when {
			advice = append(advice, " * "+fmt.Sprintf(text, args...))
		}
	}
	add(f.Limits.Max > 0 && percent(f.Data, f.Limits.Max) > near,
		"The dataset is using %s, which is close to maxmemory (%s). The eviction policy is %s.", humanBytes(f.Data), humanBytes(f.Limits.Max), f.Limits.Policy)
	add(f.Limits.Limit > 0 && percent(f.Resident, f.Limits.Limit) > near,
		"The process is using %s of its %s limit. New data is rejected once live memory exceeds three quarters of the limit.", humanBytes(f.Resident), humanBytes(f.Limits.Limit))
	add(f.Limits.Max == 0 && f.Limits.Limit == 0,
		"No memory limit is set, so the process will be killed if the dataset outgrows the host's memory. Set maxmemory or memory-limit.")
	add(f.clients > f.Data && f.clients > smallHeap,
		"Client buffers are holding %s of pending requests and unread replies. Run CLIENT LIST to find the clients responsible.", humanBytes(f.clients))
	add(f.Resident > smallHeap && f.Resident > doubled*(f.Data+f.clients),
		"The process is using %s, more than twice the size of the dataset and client buffers. Run MEMORY PURGE to release unused memory.", humanBytes(f.Resident))
	if len(advice) == 0 {
		return resp.Verbatim("No memory issues detected.\n")
	}
	return resp.Verbatim("Possible memory issues:\n\n" + strings.Join(advice, "\n") + "\n")
}

// memoryPurge runs a garbage collection and returns free memory to the OS. It does so at most once
// a minute, because a large heap takes seconds to collect. Other clients are not blocked.
func memoryPurge(c Conn, _ [][]byte) resp.Value {
	if c.Reporter().MayPurge() {
		debug.FreeOSMemory()
	}
	return resp.OK
}

func mallocStats(c Conn, _ [][]byte) resp.Value {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	slabs := c.Reporter().info().Store.Slabs
	var b strings.Builder
	line := func(name string, n any) { fmt.Fprintf(&b, "%s: %d\n", name, n) }
	line("allocated", m.HeapAlloc)
	line("in use", m.HeapInuse)
	line("idle", m.HeapIdle)
	line("released", m.HeapReleased)
	line("stacks", m.StackSys)
	line("metadata", m.GCSys+m.MSpanSys+m.MCacheSys+m.OtherSys)
	line("from the system", m.Sys)
	line("next collection at", m.NextGC)
	line("collections", m.NumGC)
	line("objects", m.HeapObjects)
	line("slabs allocated", slabs.Allocated)
	line("slabs active", slabs.Active)
	line("slabs resident", slabs.Resident)
	return resp.Verbatim(b.String())
}

// MemorySpecs returns the MEMORY subcommands that inspect the process.
func MemorySpecs() []*command.Spec {
	sub := func(name, summary string, do handler) *command.Spec {
		s := command.LocalSpec(name, 2, 0, "4.0.0", do).WithDocs("", summary)
		s.PerNode, s.Tips = true, []string{"nondeterministic_output", "request_policy:all_shards", "response_policy:special"}
		return s
	}
	doctor := sub("doctor", "Reports memory problems and suggests remedies.", memoryDoctor)
	purge := sub("purge", "Returns unused memory to the operating system.", memoryPurge)
	purge.Tips = []string{"request_policy:all_shards", "response_policy:all_succeeded"}
	return []*command.Spec{
		doctor, purge, sub("malloc-stats", "Returns allocator statistics.", mallocStats),
		sub("stats", "Returns details about memory usage.", memoryStats),
	}
}

// humanBytes formats a byte count as Redis does.
func humanBytes(n int64) string {
	const step = 1024
	v := float64(n)
	if n < step {
		return strconv.FormatInt(n, 10) + "B"
	}
	for _, unit := range []string{"K", "M", "G", "T"} {
		v /= step
		if v < step || unit == "T" {
			return strconv.FormatFloat(v, 'f', 2, 64) + unit
		}
	}
	return ""
}

func (r *report) memory() {
	f := r.src.footprint(r.node())
	r.line("used_memory", f.Used)
	r.line("used_memory_human", humanBytes(f.Used))
	r.line("used_memory_rss", f.Resident)
	r.line("used_memory_rss_human", humanBytes(f.Resident))
	r.line("used_memory_peak", f.Peak)
	r.line("used_memory_peak_human", humanBytes(f.Peak))
	r.line("used_memory_peak_perc", fmt.Sprintf("%.2f%%", percent(f.Used, f.Peak)))
	r.line("used_memory_overhead", f.overhead())
	r.line("used_memory_startup", 0)
	r.line("used_memory_dataset", f.Data)
	r.line("used_memory_dataset_perc", fmt.Sprintf("%.2f%%", percent(f.Data, f.Used)))
	r.line("total_system_memory", SystemMemory())
	r.line("total_system_memory_human", humanBytes(SystemMemory()))
	r.line("used_memory_scripts_eval", f.scripts)
	r.line("number_of_cached_scripts", f.scriptCount)
	r.line("number_of_functions", f.functionCount)
	r.line("number_of_libraries", f.libraryCount)
	r.line("used_memory_functions", f.functions)
	r.line("used_memory_scripts", f.scripts+f.functions)
	r.line("used_memory_scripts_human", humanBytes(f.scripts+f.functions))
	r.line("maxmemory", f.Limits.Max)
	r.line("maxmemory_human", humanBytes(f.Limits.Max))
	r.line("maxmemory_policy", f.Limits.Policy)
	r.line("memory_limit", f.Limits.Limit)
	r.line("memory_limit_human", humanBytes(f.Limits.Limit))
	r.fragmentation(&f)
	r.line("mem_not_counted_for_evict", f.overhead())
	r.line("mem_replication_backlog", 0)
	r.line("mem_total_replication_buffers", 0)
	r.line("mem_clients_slaves", 0)
	r.line("mem_clients_normal", f.clients)
	r.line("mem_cluster_links", 0)
	r.line("mem_aof_buffer", 0)
	r.line("mem_allocator", "go")
	r.line("active_defrag_running", boolToInt(f.compacting))
	r.line("lazyfree_pending_objects", 0)
}

func (r *report) fragmentation(f *Footprint) {
	r.line("allocator_allocated", f.allocator.Allocated)
	r.line("allocator_active", f.allocator.Active)
	r.line("allocator_resident", f.allocator.Resident)
	both := func(name string, e Excess) {
		r.line(name+"_ratio", fmt.Sprintf("%.2f", e.Ratio()))
		r.line(name+"_bytes", e.Bytes())
	}
	both("allocator_frag", f.AllocatorFrag())
	both("allocator_rss", f.allocatorRSS())
	both("rss_overhead", f.rssOverhead())
	both("mem_fragmentation", f.Fragmentation())
}

// residentBytes returns the resident set size of the process, or 0 if it is unknown.
func residentBytes() int64 {
	b, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		return 0
	}
	var size, pages int64
	if _, err := fmt.Sscan(string(b), &size, &pages); err != nil {
		return 0
	}
	return pages * int64(os.Getpagesize())
}
