package infoapi

import (
	"cmp"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/frontend/clientconn"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
)

// infoSection is one section of INFO: a "# Title" heading followed by "name:value" lines.
type infoSection struct {
	name  string // argument that selects the section
	title string // empty if the write function emits the heading itself
	extra bool   // omitted from the default output
	write func(r *report)
}

// report is an INFO reply under construction.
type report struct {
	c    Conn
	src  *Reporter
	node func() *Info // fetches the node's part on first use
	text strings.Builder
}

func (r *report) line(name string, value any) {
	fmt.Fprintf(&r.text, "%s:%v\r\n", name, value)
}

func (r *report) pairs(list []config.Setting) {
	for _, p := range list {
		r.line(p.Name, p.Value)
	}
}

func dataSections() []infoSection {
	return []infoSection{
		{name: "server", title: "Server", write: (*report).server},
		{name: "clients", title: "Clients", write: (*report).clients},
		{name: "memory", title: "Memory", write: (*report).memory},
		{name: "persistence", title: "Persistence", write: (*report).persistence},
		{name: "stats", title: "Stats", write: (*report).stats},
		{name: "replication", title: "Replication", write: (*report).replication},
		{name: "cpu", title: "CPU", write: (*report).cpu},
		{name: "modules", title: "Modules", write: func(*report) {}},
		{name: "commandstats", title: "Commandstats", extra: true, write: (*report).commandStats},
		{name: "errorstats", title: "Errorstats", write: (*report).errorStats},
		{name: "latencystats", title: "Latencystats", extra: true, write: (*report).latencyStats},
		{name: "cluster", title: "Cluster", write: func(r *report) { r.line("cluster_enabled", boolToInt(r.c.Port().Cluster)) }},
		{name: "keyspace", title: "Keyspace", write: (*report).keyspace},
		{name: "tls", title: "TLS", write: func(r *report) { r.pairs(r.node().TLS) }},
		{name: "raft", title: "Raft", write: func(r *report) { r.pairs(r.node().Raft) }},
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
func info(c Conn, args [][]byte) resp.Value {
	r := report{c: c, src: c.Reporter(), node: sync.OnceValue(c.Reporter().info)}
	sections := dataSections()
	if r.src.Sentinel {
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
	if r.src.Sentinel {
		return resp.BulkString(r.text.String())
	}
	return resp.Verbatim(r.text.String())
}

// infoInScript implements INFO in a script, which must get the same reply on all nodes. It reports
// only the fields that follow from the replicated state, and rejects a call that selects none.
func infoInScript(r *store.Reader, args [][]byte) resp.Value {
	r.Spend(store.KeyWork * int64(len(args)))
	var text []string
	if isRequested(infoSection{name: "server"}, args[1:]) {
		text = append(text, "# Server\r\nredis_version:"+command.RedisVersion+"\r\n")
	}
	if settings := r.System().Settings; isRequested(infoSection{name: "memory"}, args[1:]) {
		text = append(text, fmt.Sprintf("# Memory\r\nused_memory:%d\r\nmaxmemory:%d\r\nmaxmemory_policy:%s\r\n",
			r.Used(), settings.MaxMemory, cmp.Or(settings.Policy, "noeviction")))
	}
	if text == nil {
		return resp.Err(resp.ErrScriptPerNode)
	}
	return resp.Verbatim(strings.Join(text, "\r\n"))
}

// InfoSpec returns INFO.
func InfoSpec() *command.Spec {
	s := command.LocalSpec("info", -1, command.FlagsAnytime, "1.0.0", info).Unaudited().WithDocs("[section [section ...]]", "Returns information and statistics about the node.")
	s.Do.InScript = infoInScript
	s.Tips = []string{"nondeterministic_output", "request_policy:all_shards", "response_policy:special"}
	return s
}

func (r *report) sentinel() {
	if write := r.node().Sentinel; write != nil {
		r.text.WriteString(write(r.c.Port().TLS))
	}
}

func (r *report) server() {
	s := r.src
	id := &s.Identity
	up := int64((clock.Mono() - s.Started) / time.Second)
	wall := s.Clock.WallMilli()
	executable, _ := os.Executable() // empty if unknown
	r.line("redis_version", id.RedisVersion)
	r.line("holdfast_version", id.Version)
	r.line("redis_git_sha1", "00000000")
	r.line("redis_git_dirty", 0)
	r.line("redis_build_id", 0)
	r.line("redis_mode", r.c.Mode())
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
	if r.c.Port().Cluster {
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

func (r *report) clients() {
	st := r.src.Stats()
	r.line("connected_clients", st.Connected)
	r.line("cluster_connections", 0)
	r.line("maxclients", st.MaxClients)
	r.line("client_recent_max_input_buffer", st.Buffers.MaxInput)
	r.line("client_recent_max_output_buffer", st.Buffers.MaxOutput)
	r.line("blocked_clients", st.Blocked)
	r.line("tracking_clients", st.Tracking.Clients)
	r.line("pubsub_clients", st.PubSub)
	r.line("clients_in_timeout_table", 0)
	r.line("pending_output_bytes", st.Buffers.Pending)
}

func (r *report) cpu() {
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

// sentinelSections returns the Sentinel port's INFO sections, whose fields and order match Redis
// Sentinel's.
func sentinelSections() []infoSection {
	return []infoSection{
		{name: "server", title: "Server", write: func(r *report) { r.reorder((*report).server, sentinelServerFields) }},
		{name: "clients", title: "Clients", write: func(r *report) { r.reorder((*report).clients, sentinelClientsFields) }},
		{name: "stats", title: "Stats", write: func(r *report) { r.reorder((*report).stats, sentinelStatsFields) }},
		{name: "cpu", title: "CPU", write: (*report).cpu},
		{name: "sentinel", write: (*report).sentinel},
	}
}

// The INFO fields of redis-sentinel 7.0.15, in order, except those that describe the C compiler. An
// entry of the form name=value gives a default for a field that Holdfast does not otherwise report.
const (
	sentinelServerFields = `redis_version redis_git_sha1 redis_git_dirty redis_build_id redis_mode os arch_bits monotonic_clock
		multiplexing_api process_id process_supervised run_id tcp_port server_time_usec uptime_in_seconds uptime_in_days
		hz configured_hz lru_clock executable config_file io_threads_active`
	sentinelClientsFields = `connected_clients cluster_connections maxclients client_recent_max_input_buffer
		client_recent_max_output_buffer blocked_clients tracking_clients clients_in_timeout_table`
	sentinelStatsFields = `total_connections_received total_commands_processed instantaneous_ops_per_sec total_net_input_bytes
		total_net_output_bytes total_net_repl_input_bytes=0 total_net_repl_output_bytes=0 instantaneous_input_kbps
		instantaneous_output_kbps instantaneous_input_repl_kbps=0.00 instantaneous_output_repl_kbps=0.00 rejected_connections
		sync_full sync_partial_ok sync_partial_err expired_keys expired_stale_perc=0.00 expired_time_cap_reached_count=0
		expire_cycle_cpu_milliseconds=0 evicted_keys evicted_clients total_eviction_exceeded_time=0
		current_eviction_exceeded_time=0 keyspace_hits keyspace_misses pubsub_channels pubsub_patterns pubsubshard_channels=0
		latest_fork_usec total_forks migrate_cached_sockets=0 slave_expires_tracked_keys=0 active_defrag_hits=0
		active_defrag_misses=0 active_defrag_key_hits=0 active_defrag_key_misses=0 total_active_defrag_time=0
		current_active_defrag_time=0 tracking_total_keys=0 tracking_total_items=0 tracking_total_prefixes=0
		unexpected_error_replies total_error_replies dump_payload_sanitizations=0 total_reads_processed=0
		total_writes_processed=0 io_threaded_reads_processed=0 io_threaded_writes_processed=0 reply_buffer_shrinks=0
		reply_buffer_expands=0`
)

// reorder emits a section's fields in the given order. Unlisted fields come last.
func (r *report) reorder(write func(r *report), order string) {
	own := report{c: r.c, src: r.src, node: r.node}
	write(&own)
	values := map[string]string{}
	var names []string
	for line := range strings.Lines(own.text.String()) {
		name, value, _ := strings.Cut(strings.TrimRight(line, "\r\n"), ":")
		values[name] = value
		names = append(names, name)
	}
	for field := range strings.FieldsSeq(order) {
		name, absent, _ := strings.Cut(field, "=")
		value, ok := values[name]
		if !ok {
			value = absent
		}
		r.line(name, value)
		delete(values, name)
	}
	for _, name := range names {
		if value, ok := values[name]; ok {
			r.line(name, value)
		}
	}
}
