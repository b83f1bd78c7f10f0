package infoapi

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/frontend/nodeapi"
	"github.com/holdfast/holdfast/internal/frontend/psyncserver"
	"github.com/holdfast/holdfast/internal/frontend/topology"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

func boolToInt(b bool) int64 { return resp.Flag(b).Int64() }

func (r *report) persistence() {
	st, running := nodeapi.SaveStatus{LastOK: true, LastSeconds: -1}, false
	ephemeral := r.src.Identity.Ephemeral
	if p := r.src.Persist; !ephemeral { // a snapshot in memory is not a save
		running, st = p.Running(), p.Status() // in this order, a finished snapshot is in st
	}
	status := "ok"
	if !st.LastOK {
		status = "err"
	}
	loading := r.src.Roles.Role().Loading
	r.line("loading", boolToInt(loading))
	r.line("async_loading", 0)
	if loading {
		r.loading(r.node().Loading)
	}
	r.line("rdb_changes_since_last_save", st.Changes)
	r.line("rdb_bgsave_in_progress", boolToInt(running))
	r.line("rdb_last_save_time", st.LastUnix)
	r.line("rdb_last_bgsave_status", status)
	r.line("rdb_last_bgsave_time_sec", st.LastSeconds)
	r.line("rdb_current_bgsave_time_sec", -1)
	r.line("rdb_saves", st.Saves)
	r.line("aof_enabled", boolToInt(!ephemeral)) // writes are durable before they are acknowledged
	r.line("aof_rewrite_in_progress", 0)
	r.line("aof_rewrite_scheduled", 0)
	r.line("aof_last_bgrewrite_status", status)
	r.line("aof_last_write_status", "ok")
	if ephemeral {
		r.line("ephemeral", 1)
	}
}

// Loading is a node's progress in one phase of loading: reading a snapshot or replaying the log.
type Loading struct {
	StartUnix               int64 // in seconds
	Elapsed                 time.Duration
	LoadedBytes, TotalBytes int64   // 0 while the log is replayed
	Fraction                float64 // from 0 to 1
}

func (r *report) loading(l Loading) {
	eta := int64(1) // what Redis reports until it has an estimate
	if l.Fraction > 0 {
		eta = int64(l.Elapsed.Seconds() * (1 - l.Fraction) / l.Fraction)
	}

	r.line("loading_start_time", l.StartUnix)
	r.line("loading_total_bytes", l.TotalBytes)
	r.line("loading_rdb_used_mem", 0)
	r.line("loading_loaded_bytes", l.LoadedBytes)
	r.line("loading_loaded_perc", fmt.Sprintf("%.2f", 100*l.Fraction))
	r.line("loading_eta_seconds", eta)
}

func (r *report) stats() {
	s := r.src
	st := s.Stats()
	ops, in, out := s.Activity.Rates()
	var topics [pubsub.Kinds]int
	if h := s.Hub; h != nil {
		for k := range pubsub.Kinds {
			topics[k] = h.Len(k)
		}
	}
	r.line("total_connections_received", st.Received)
	r.line("total_commands_processed", st.Commands)
	r.line("instantaneous_ops_per_sec", int64(ops))
	r.line("total_net_input_bytes", st.Net.In)
	r.line("total_net_output_bytes", st.Net.Out)
	r.line("instantaneous_input_kbps", fmt.Sprintf("%.2f", in/1024))
	r.line("instantaneous_output_kbps", fmt.Sprintf("%.2f", out/1024))
	r.line("rejected_connections", st.Rejected)
	var followers psyncserver.Counts
	if u := s.Upstream; u != nil {
		followers = u.Counts()
	}
	r.line("sync_full", followers.Copies)
	r.line("sync_partial_ok", followers.Resumed)
	r.line("sync_partial_err", followers.Refused)
	r.removals()
	r.line("evicted_clients", st.Closed.Evicted)
	r.line("keyspace_hits", st.Keyspace.Hits)
	r.line("keyspace_misses", st.Keyspace.Misses)
	r.line("pubsub_channels", topics[pubsub.ToChannel])
	r.line("pubsub_patterns", topics[pubsub.ToPattern])
	r.line("pubsubshard_channels", topics[pubsub.ToShard])
	r.line("latest_fork_usec", 0)
	r.line("total_forks", 0)
	r.line("tracking_total_keys", st.Tracking.Keys)
	r.line("tracking_total_items", st.Tracking.Items)
	r.line("tracking_total_prefixes", st.Tracking.Prefixes)
	r.line("unexpected_error_replies", 0)
	r.line("total_error_replies", st.Errors)
	for reason, n := range s.Denials.Counts {
		r.line("acl_access_denied_"+reason, n)
	}
	r.line("client_output_buffer_limit_disconnections", st.Closed.TooSlow)
	r.line("internal_errors", st.Panics)
	if !s.Sentinel {
		r.line("session_renewals_skipped", r.node().SkippedRenewals)
	}
}

// removals writes the counts of expired and evicted data.
func (r *report) removals() {
	if !r.src.Sentinel {
		r.line("expired_subkeys", r.node().ExpiredFields)
	}
	r.line("expired_keys", r.node().Expired)
	r.line("evicted_keys", r.node().Evicted)
}

// noReplID is the placeholder for an absent replication ID, as in Redis.
var noReplID = strings.Repeat("0", 40)

// replication writes the Replication section. It reports the master role only if leadership was
// confirmed after the request arrived.
func (r *report) replication() {
	s := r.src
	role, leader, side := r.c.ReportedRole()
	index, history := s.Replication.Index(), s.Replication.History()
	if role.Master {
		r.line("role", "master")
	} else {
		r.master(role, index)
	}
	if leader {
		r.replicas()
	} else {
		r.line("connected_slaves", 0)
	}
	state := "no-failover"
	if role.HandingOver {
		state = "failover-in-progress"
	}
	r.line("master_failover_state", state)
	r.line("master_replid", cmp.Or(history, noReplID))
	r.line("master_replid2", noReplID)
	r.line("master_repl_offset", index)
	r.line("second_repl_offset", -1)
	r.line("repl_backlog_active", 0)
	r.line("repl_backlog_size", 0)
	r.line("repl_backlog_first_byte_offset", 0)
	r.line("repl_backlog_histlen", 0)
	if !side.Writable() { // no node reports role:master, so tools need another way to find it
		phase := side.Phase.String()
		if side.Resuming {
			phase = "resuming"
		}
		r.line("holdfast_phase", phase)
		r.line("holdfast_leader", boolToInt(leader))
	}
	r.psyncReplicas()
}

// psyncReplicas writes the fields for Redis replicas and standby clusters. It uses nonstandard
// field names because clients use the standard fields to find replicas to read from.
func (r *report) psyncReplicas() {
	if r.src.Upstream == nil {
		return
	}
	for _, st := range r.src.Upstream.Status() {
		of := "redis"
		if st.FieldTTLs {
			of = "holdfast"
		}
		r.line(of+"_stream_id", st.ID)
		r.line(of+"_stream_offset", st.Offset)
		if st.FieldTTLs {
			r.line(of+"_stream_mark", adminapi.StreamMark(r.src.Replication.History(), st.Op))
		}
		if st.Lost {
			r.line(of+"_stream_lacks", "deadlines of hash fields")
		}
		r.line(of+"_replicas", len(st.Followers))
		for i, f := range st.Followers {
			state := "online"
			if !f.Online {
				state = "copying"
			}
			r.line(fmt.Sprintf("%s_replica%d", of, i),
				fmt.Sprintf("addr=%s,port=%s,state=%s,offset=%d,lag=%d", f.Addr, f.Port, state, f.Offset, f.Lag/time.Second))
		}
	}
}

func (r *report) replicas() {
	up := topology.Reachable(r.src.Replication)
	r.line("connected_slaves", len(up))
	for i := range up {
		host, port := r.c.Port().ReplicaAddr(&up[i])
		r.line(fmt.Sprintf("slave%d", i), fmt.Sprintf("ip=%s,port=%d,state=%s,offset=%d,lag=%d",
			host, port, up[i].State(), up[i].Acked, up[i].Lag))
	}
}

func (r *report) master(role topology.Role, index uint64) {
	status := "down"
	if role.LinkUp {
		status = "up"
	}
	host, port := r.c.Port().MasterAddr(&role)
	r.line("role", "slave")
	r.line("master_host", host)
	r.line("master_port", port)
	r.line("master_link_status", status)
	r.line("master_last_io_seconds_ago", boolToInt(role.LinkUp)-1)
	r.line("master_sync_in_progress", boolToInt(role.Loading))
	r.line("slave_read_repl_offset", index)
	r.line("slave_repl_offset", index)
	if !role.LinkUp {
		r.line("master_link_down_since_seconds", -1)
	}
	r.line("slave_priority", r.src.ReplicaPriority())
	r.line("slave_read_only", 1)
	r.line("replica_announced", 1)
}

func (r *report) commandStats() {
	for _, n := range r.src.Activity.Calls() {
		usec := n.Elapsed.Microseconds()
		r.line("cmdstat_"+n.Name, fmt.Sprintf("calls=%d,usec=%d,usec_per_call=%.2f,rejected_calls=%d,failed_calls=%d",
			n.Calls, usec, float64(usec)/float64(max(n.Calls, 1)), n.Rejected, n.Failed))
	}
}

func (r *report) latencyStats() {
	t := r.src.Activity.Settings()
	if !t.Distribution {
		return
	}
	for _, n := range r.src.Activity.Calls() {
		if n.Calls == 0 {
			continue
		}
		parts := make([]string, len(t.Percentiles))
		for i, p := range t.Percentiles {
			parts[i] = fmt.Sprintf("p%g=%.3f", p, float64(n.Histogram.Percentile(p))/float64(time.Microsecond))
		}
		r.line("latency_percentiles_usec_"+n.Name, strings.Join(parts, ","))
	}
}

func (r *report) errorStats() {
	counts := r.src.Activity.Errors()
	for _, code := range slices.Sorted(maps.Keys(counts)) {
		r.line("errorstat_"+code, fmt.Sprintf("count=%d", counts[code]))
	}
}

func (r *report) keyspace() {
	for i, db := range r.node().Store.Databases {
		if db.Keys > 0 {
			r.line(fmt.Sprintf("db%d", i), fmt.Sprintf("keys=%d,expires=%d,avg_ttl=%d,subexpiry=%d", db.Keys, db.Expiring, db.AverageTTL, db.Subexpiring))
		}
	}
}

// role implements ROLE. It reports the master role only after confirming leadership.
func role(c Conn, _ [][]byte) resp.Value {
	r, _, _ := c.ReportedRole()
	offset := int64(c.Reporter().Replication.Index())
	if !r.Master {
		state := "connect"
		host, port := c.Port().MasterAddr(&r)
		switch {
		case r.Loading && r.LinkUp:
			state = "sync"
		case r.LinkUp:
			state = "connected"
		}
		return resp.Array(resp.BulkString("slave"), resp.BulkString(host), resp.Int(int64(port)), resp.BulkString(state), resp.Int(offset))
	}
	up := topology.Reachable(c.Reporter().Replication)
	list := make([]resp.Value, len(up))
	for i := range up {
		host, port := c.Port().ReplicaAddr(&up[i])
		list[i] = resp.Array(resp.BulkString(host), resp.BulkInt(int64(port)), resp.BulkInt(int64(up[i].Acked)))
	}
	return resp.Array(resp.BulkString("master"), resp.Int(offset), resp.Array(list...))
}
