package respserver

import (
	"cmp"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/clientconn"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// infoSection is one section of INFO: a "# Title" heading followed by "name:value" lines.
type infoSection struct {
	name  string // argument that selects the section
	title string // empty if the write function emits the heading itself
	extra bool   // omitted from the default output
	write func(r *infoReport)
}

type infoReport struct {
	c      *client
	text   strings.Builder
	info   Info // fetched from the node on first use
	loaded bool
}

func (r *infoReport) line(name string, value any) {
	fmt.Fprintf(&r.text, "%s:%v\r\n", name, value)
}

func (r *infoReport) pairs(list []Pair) {
	for _, p := range list {
		r.line(p.Name, p.Value)
	}
}

func (r *infoReport) node() *Info {
	if !r.loaded {
		r.info, r.loaded = *r.c.srv.info(), true
	}
	return &r.info
}

func (s *Server) info() *Info {
	if s.cfg.Info == nil {
		return &Info{}
	}
	i := s.cfg.Info.Info()
	return &i
}

func dataSections() []infoSection {
	return []infoSection{
		{name: "server", title: "Server", write: (*infoReport).server},
		{name: "clients", title: "Clients", write: (*infoReport).clients},
		{name: "memory", title: "Memory", write: (*infoReport).memory},
		{name: "persistence", title: "Persistence", write: (*infoReport).persistence},
		{name: "stats", title: "Stats", write: (*infoReport).stats},
		{name: "replication", title: "Replication", write: (*infoReport).replication},
		{name: "cpu", title: "CPU", write: (*infoReport).cpu},
		{name: "modules", title: "Modules", write: func(*infoReport) {}},
		{name: "commandstats", title: "Commandstats", extra: true, write: (*infoReport).commandStats},
		{name: "errorstats", title: "Errorstats", write: (*infoReport).errorStats},
		{name: "latencystats", title: "Latencystats", extra: true, write: (*infoReport).latencyStats},
		{name: "cluster", title: "Cluster", write: func(r *infoReport) { r.line("cluster_enabled", boolToInt(r.c.cluster)) }},
		{name: "keyspace", title: "Keyspace", write: (*infoReport).keyspace},
		{name: "tls", title: "TLS", write: func(r *infoReport) { r.pairs(r.node().TLS) }},
		{name: "raft", title: "Raft", write: func(r *infoReport) { r.pairs(r.node().Raft) }},
	}
}

// isRequested reports whether args select section s. As in Redis, unknown sections are ignored.
func isRequested(s infoSection, args [][]byte) bool {
	if len(args) == 0 {
		return !s.extra
	}
	return slices.ContainsFunc(args, func(a []byte) bool {
		switch strings.ToLower(string(a)) {
		case s.name, "all", "everything":
			return true
		case "default":
			return !s.extra
		}
		return false
	})
}

// info implements INFO. The data port replies with a verbatim string. The Sentinel port always
// replies with a bulk string, as Redis Sentinel does.
func info(conn command.Conn, args [][]byte) resp.Value {
	c := conn.(*client)
	r := infoReport{c: c}
	sections := dataSections()
	if c.srv.cfg.Sentinel {
		sections = sentinelSections()
	}
	for _, s := range sections {
		if !isRequested(s, args[1:]) {
			continue
		}
		if r.text.Len() > 0 {
			r.text.WriteString("\r\n")
		}
		if s.title != "" {
			r.text.WriteString("# " + s.title + "\r\n")
		}
		s.write(&r)
	}
	if c.srv.cfg.Sentinel {
		return resp.BulkString(r.text.String())
	}
	return resp.Verbatim(r.text.String())
}

func infoSpec() *command.Spec {
	s := withDocs(serverSpec("info", -1, flagsAnytime, "1.0.0", info), "[section [section ...]]", "Returns information and statistics about the node.")
	s.PerNode = true
	s.Tips = []string{"nondeterministic_output", "request_policy:all_shards", "response_policy:special"}
	return s
}

func (r *infoReport) sentinel() {
	if write := r.node().Sentinel; write != nil {
		r.text.WriteString(write(r.c.Secure()))
	}
}

func (r *infoReport) server() {
	s := r.c.srv
	id := &s.cfg.Identity
	up := int64((now() - s.stats.started) / time.Second)
	wall := s.cfg.Clock.WallMilli()
	executable, err := os.Executable()
	if err != nil {
		executable = ""
	}
	r.line("redis_version", id.RedisVersion)
	r.line("holdfast_version", id.Version)
	r.line("redis_git_sha1", "00000000")
	r.line("redis_git_dirty", 0)
	r.line("redis_build_id", 0)
	r.line("redis_mode", r.c.mode())
	r.line("os", osName())
	r.line("arch_bits", strconv.IntSize)
	r.line("monotonic_clock", "POSIX clock_gettime")
	r.line("multiplexing_api", "goroutines")
	r.line("go_version", runtime.Version())
	r.line("process_id", os.Getpid())
	r.line("process_supervised", cmp.Or(id.Supervised, "no"))
	r.line("run_id", id.RunID)
	r.line("node_id", id.NodeID)
	port := id.Port
	if r.c.cluster {
		port = id.ClusterPort
	}
	r.line("tcp_port", port)
	r.line("server_time_usec", wall*1000)
	r.line("uptime_in_seconds", up)
	r.line("uptime_in_days", up/(24*60*60))
	r.line("hz", int64(time.Second/clientconn.TickPeriod))
	r.line("configured_hz", int64(time.Second/clientconn.TickPeriod))
	r.line("lru_clock", wall/1000&(1<<24-1))
	r.line("executable", executable)
	r.line("config_file", id.ConfigFile)
	r.line("io_threads_active", 0)
	r.pairs(r.node().Extra)
}

func osName() string {
	var u unix.Utsname
	if err := unix.Uname(&u); err != nil {
		return runtime.GOOS + " " + runtime.GOARCH
	}
	return unix.ByteSliceToString(u.Sysname[:]) + " " + unix.ByteSliceToString(u.Release[:]) + " " +
		unix.ByteSliceToString(u.Machine[:])
}

func (r *infoReport) clients() {
	st := r.c.srv.Stats()
	r.line("connected_clients", st.Connected)
	r.line("cluster_connections", 0)
	r.line("maxclients", r.c.srv.runtimeConfig().MaxClients)
	r.line("client_recent_max_input_buffer", st.Buffers.MaxInput)
	r.line("client_recent_max_output_buffer", st.Buffers.MaxOutput)
	r.line("blocked_clients", st.Blocked)
	r.line("tracking_clients", st.Tracking.Clients)
	r.line("pubsub_clients", st.PubSub)
	r.line("clients_in_timeout_table", 0)
	r.line("pending_output_bytes", st.Buffers.Pending)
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

func (r *infoReport) memory() {
	f := r.c.srv.footprint(r.node())
	r.line("used_memory", f.used)
	r.line("used_memory_human", humanBytes(f.used))
	r.line("used_memory_rss", f.resident)
	r.line("used_memory_rss_human", humanBytes(f.resident))
	r.line("used_memory_peak", f.peak)
	r.line("used_memory_peak_human", humanBytes(f.peak))
	r.line("used_memory_peak_perc", fmt.Sprintf("%.2f%%", percent(f.used, f.peak)))
	r.line("used_memory_overhead", f.overhead())
	r.line("used_memory_startup", 0)
	r.line("used_memory_dataset", f.data)
	r.line("used_memory_dataset_perc", fmt.Sprintf("%.2f%%", percent(f.data, f.used)))
	r.line("total_system_memory", systemMemory())
	r.line("total_system_memory_human", humanBytes(systemMemory()))
	r.line("used_memory_scripts_eval", f.scripts)
	r.line("number_of_cached_scripts", f.scriptCount)
	r.line("number_of_functions", f.functionCount)
	r.line("number_of_libraries", f.libraryCount)
	r.line("used_memory_functions", f.functions)
	r.line("used_memory_scripts", f.scripts+f.functions)
	r.line("used_memory_scripts_human", humanBytes(f.scripts+f.functions))
	r.line("maxmemory", f.limits.Max)
	r.line("maxmemory_human", humanBytes(f.limits.Max))
	r.line("maxmemory_policy", f.limits.Policy)
	r.line("memory_limit", f.limits.Limit)
	r.line("memory_limit_human", humanBytes(f.limits.Limit))
	r.fragmentation(&f)
	r.line("mem_not_counted_for_evict", f.overhead())
	r.line("mem_replication_backlog", 0)
	r.line("mem_total_replication_buffers", 0)
	r.line("mem_clients_slaves", 0)
	r.line("mem_clients_normal", f.clients)
	r.line("mem_cluster_links", 0)
	r.line("mem_aof_buffer", 0)
	r.line("mem_allocator", "go")
	r.line("active_defrag_running", resp.Flag(f.compacting).Int64())
	r.line("lazyfree_pending_objects", 0)
}

func (r *infoReport) fragmentation(f *footprint) {
	r.line("allocator_allocated", f.allocator.Allocated)
	r.line("allocator_active", f.allocator.Active)
	r.line("allocator_resident", f.allocator.Resident)
	both := func(name string, e excess) {
		r.line(name+"_ratio", fmt.Sprintf("%.2f", e.ratio()))
		r.line(name+"_bytes", e.bytes())
	}
	both("allocator_frag", f.allocatorFrag())
	both("allocator_rss", f.allocatorRSS())
	both("rss_overhead", f.rssOverhead())
	both("mem_fragmentation", f.fragmentation())
}

// residentBytes returns the resident set size of the process, or 0 if it is unknown.
func residentBytes() int64 {
	b, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		return 0
	}
	fields := strings.Fields(string(b))
	if len(fields) < 2 {
		return 0
	}
	pages, err := strconv.ParseInt(fields[1], 10, 64)
	if err != nil {
		return 0
	}
	return pages * int64(os.Getpagesize())
}

func (r *infoReport) cpu() {
	seconds := func(who int) (sys, user string) {
		var u unix.Rusage
		if err := unix.Getrusage(who, &u); err != nil {
			return "0", "0"
		}
		text := func(t unix.Timeval) string { return fmt.Sprintf("%d.%06d", t.Sec, t.Usec) }
		return text(u.Stime), text(u.Utime)
	}
	sys, user := seconds(unix.RUSAGE_SELF)
	r.line("used_cpu_sys", sys)
	r.line("used_cpu_user", user)
	sys, user = seconds(unix.RUSAGE_CHILDREN)
	r.line("used_cpu_sys_children", sys)
	r.line("used_cpu_user_children", user)
}
