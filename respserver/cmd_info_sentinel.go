package respserver

import "strings"

// sentinelSections returns the Sentinel port's INFO sections, whose fields and order match Redis
// Sentinel's.
func sentinelSections() []infoSection {
	return []infoSection{
		{name: "server", title: "Server", write: func(r *infoReport) { r.reorder((*infoReport).server, sentinelServerFields) }},
		{name: "clients", title: "Clients", write: func(r *infoReport) { r.reorder((*infoReport).clients, sentinelClientsFields) }},
		{name: "stats", title: "Stats", write: func(r *infoReport) { r.reorder((*infoReport).stats, sentinelStatsFields) }},
		{name: "cpu", title: "CPU", write: (*infoReport).cpu},
		{name: "sentinel", write: (*infoReport).sentinel},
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
func (r *infoReport) reorder(write func(r *infoReport), order string) {
	own := infoReport{c: r.c, info: r.info, loaded: r.loaded}
	write(&own)
	r.info, r.loaded = own.info, own.loaded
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
