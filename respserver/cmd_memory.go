package respserver

import (
	"cmp"
	"fmt"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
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

// footprint is the memory usage of the process and the dataset, in bytes.
type footprint struct {
	allocator  slab.Usage // slabs and Go heap combined, including garbage
	used       int64      // allocated slots plus live heap after the last GC; reported as used_memory
	peak       int64      // peak memory obtained from the OS for slabs and heap
	compacting bool
	resident   int64 // resident set size
	data       int64 // keys and values
	clients    int64 // buffered requests and replies
	keys       int
	limits     MemoryLimits
	// Memory used by scripts and functions, in bytes.
	scripts, functions                       int64
	scriptCount, functionCount, libraryCount int
}

func (s *Server) footprint(info *Info) footprint {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	offHeap, peakOffHeap := slab.OffHeap()
	f := footprint{
		compacting: info.Store.Compacting,
		peak:       int64(m.HeapSys) + peakOffHeap, resident: residentBytes(), data: info.Store.UsedBytes,
		clients: s.outputs.Pending() + s.limits.requests.Load(), limits: info.Memory,
	}
	if offHeap > 0 { // otherwise the slabs are part of the heap
		f.allocator = info.Store.Slabs
	}
	f.used = max(f.allocator.Allocated+cmp.Or(liveHeap(), int64(m.HeapAlloc)), f.data)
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

func (f *footprint) overhead() int64 { return f.used - f.data }

func percent(part, whole int64) float64 { return 100 * float64(part) / float64(max(whole, 1)) }

// excess compares an amount of memory with the part of it that is in use.
type excess struct{ whole, used int64 }

func (e excess) ratio() float64 { return float64(e.whole) / float64(max(e.used, 1)) }
func (e excess) bytes() int64   { return e.whole - e.used }

// These methods break down the difference between resident and used memory as Redis does
// (redis.io/commands/info).
func (f *footprint) fragmentation() excess { return excess{f.resident, f.used} }

func (f *footprint) allocatorFrag() excess { return excess{f.allocator.Active, f.allocator.Allocated} }

func (f *footprint) allocatorRSS() excess { return excess{f.allocator.Resident, f.allocator.Active} }
func (f *footprint) rssOverhead() excess  { return excess{f.resident, f.allocator.Resident} }

// memoryStats implements MEMORY STATS. Fields that describe the allocator in Redis describe the
// slabs and the Go heap here.
func memoryStats(conn command.Conn, _ [][]byte) resp.Value {
	c := conn.(*client)
	info := c.srv.cfg.Info.Info()
	f := c.srv.footprint(&info)
	var pairs []resp.Value
	number := func(name string, n int64) { pairs = append(pairs, resp.BulkString(name), resp.Int(n)) }
	fraction := func(name string, n float64) { pairs = append(pairs, resp.BulkString(name), resp.Double(n)) }
	number("peak.allocated", f.peak)
	number("total.allocated", f.used)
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
	number("keys.bytes-per-key", f.data/int64(max(f.keys, 1)))
	number("dataset.bytes", f.data)
	fraction("dataset.percentage", percent(f.data, f.used))
	fraction("peak.percentage", percent(f.used, f.peak))
	number("allocator.allocated", f.allocator.Allocated)
	number("allocator.active", f.allocator.Active)
	number("allocator.resident", f.allocator.Resident)
	fraction("allocator-fragmentation.ratio", f.allocatorFrag().ratio())
	number("allocator-fragmentation.bytes", f.allocatorFrag().bytes())
	fraction("allocator-rss.ratio", f.allocatorRSS().ratio())
	number("allocator-rss.bytes", f.allocatorRSS().bytes())
	fraction("rss-overhead.ratio", f.rssOverhead().ratio())
	number("rss-overhead.bytes", f.rssOverhead().bytes())
	fraction("fragmentation", f.fragmentation().ratio())
	number("fragmentation.bytes", f.fragmentation().bytes())
	return resp.Map(pairs...)
}

func memoryDoctor(conn command.Conn, _ [][]byte) resp.Value {
	const (
		near      = 90 // warn when usage exceeds this percentage of a limit
		smallHeap = 64 << 20
		doubled   = 2
	)
	c := conn.(*client)
	info := c.srv.cfg.Info.Info()
	f := c.srv.footprint(&info)
	var advice []string
	add := func(when bool, text string, args ...any) {
		if when {
			advice = append(advice, " * "+fmt.Sprintf(text, args...))
		}
	}
	add(f.limits.Max > 0 && percent(f.data, f.limits.Max) > near,
		"The dataset is using %s, which is close to maxmemory (%s). The eviction policy is %s.", humanBytes(f.data), humanBytes(f.limits.Max), f.limits.Policy)
	add(f.limits.Limit > 0 && percent(f.resident, f.limits.Limit) > near,
		"The process is using %s of its %s limit. New data is rejected once live memory exceeds three quarters of the limit.", humanBytes(f.resident), humanBytes(f.limits.Limit))
	add(f.limits.Max == 0 && f.limits.Limit == 0,
		"No memory limit is set, so the process will be killed if the dataset outgrows the host's memory. Set maxmemory or memory-limit.")
	add(f.clients > f.data && f.clients > smallHeap,
		"Client buffers are holding %s of pending requests and unread replies. Run CLIENT LIST to find the clients responsible.", humanBytes(f.clients))
	add(f.resident > smallHeap && f.resident > doubled*(f.data+f.clients),
		"The process is using %s, more than twice the size of the dataset and client buffers. Run MEMORY PURGE to release unused memory.", humanBytes(f.resident))
	if len(advice) == 0 {
		return resp.Verbatim("No memory issues detected.\n")
	}
	return resp.Verbatim("Possible memory issues:\n\n" + strings.Join(advice, "\n") + "\n")
}

// memoryPurge runs a garbage collection and returns free memory to the OS. It does so at most once
// a minute, because a large heap takes seconds to collect. Other clients are not blocked.
func memoryPurge(conn command.Conn, _ [][]byte) resp.Value {
	if srv := conn.(*client).srv; srv.limits.purge.allow(srv.tick.Load()) {
		debug.FreeOSMemory()
	}
	return resp.OK
}

func mallocStats(conn command.Conn, _ [][]byte) resp.Value {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	slabs := conn.(*client).srv.cfg.Info.Info().Store.Slabs
	var b strings.Builder
	for _, line := range []struct {
		name string
		n    uint64
	}{
		{"allocated", m.HeapAlloc},
		{"in use", m.HeapInuse},
		{"idle", m.HeapIdle},
		{"released", m.HeapReleased},
		{"stacks", m.StackSys},
		{"metadata", m.GCSys + m.MSpanSys + m.MCacheSys + m.OtherSys},
		{"from the system", m.Sys},
		{"next collection at", m.NextGC},
		{"collections", uint64(m.NumGC)},
		{"objects", m.HeapObjects},
		{"slabs allocated", uint64(slabs.Allocated)},
		{"slabs active", uint64(slabs.Active)},
		{"slabs resident", uint64(slabs.Resident)},
	} {
		fmt.Fprintf(&b, "%s: %d\n", line.name, line.n)
	}
	return resp.Verbatim(b.String())
}

// MemorySpecs returns the MEMORY subcommands that inspect the process.
func MemorySpecs() []*command.Spec {
	sub := func(name, summary string, do handler) *command.Spec {
		s := withDocs(serverSpec(name, 2, 0, "4.0.0", do), "", summary)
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
