package compat_test

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P8: with replica-mode "redis", a replica rejects writes and replies to other commands as a Redis
// replica does.
func TestReplicaRepliesMatchRedis(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{Args: []string{"--replica-mode", "redis"}})
	primary := testkit.StartRedis(t)
	reference := testkit.StartReplica(t, primary)
	at := c.WaitMaster(harness.Timeout)
	want, got := testkit.MustDial(t, reference.Addr()), testkit.MustDial(t, c.Nodes[(at+1)%3].Addr())
	for _, pair := range [][2]*testkit.Client{{harness.DialMaster(t, c), got}, {testkit.MustDial(t, primary.Addr()), want}} {
		pair[0].MustDo(t, "SET", "a", "1")
		testkit.Eventually(t, harness.Timeout, "the replica has the key", func() error {
			r, err := pair[1].Do("GET", "a")
			return errors.Join(err, testkit.Check(string(r.Text) == "1", "got %v", r))
		})
	}
	var inMulti, refused bool
	for _, line := range []string{
		"SET a b", "SETEX a 10 b", "GETEX a EX 5", "GETDEL a", "INCR a", "APPEND a b", "EXPIRE a 5", "PERSIST a", "DEL a", "UNLINK a",
		"RENAME a b", "FLUSHDB", "FLUSHALL", "MSET a b c d", "COPY a b", "MOVE a 1", "SWAPDB 0 1",
		"PING", "GET a", "EXISTS a", "TTL a", "TYPE a", "STRLEN a", "MGET a b", "DBSIZE", "TOUCH a", "SELECT 1", "SELECT 0", "KEYS *",
		"MULTI", "SET a b", "EXEC", "MULTI", "GET a", "EXEC", "MULTI", "GET a", "SET a b", "DISCARD",
		"WATCH a", "UNWATCH", "READONLY", "READWRITE", "SENTINEL MASTERS", "nosuch", "SET a", "GET",
	} {
		args := strings.Fields(line)
		theirs, wantErr := want.Do(args...)
		ours, gotErr := got.Do(args...)
		if theirs.String() != ours.String() {
			t.Errorf("%s: got %v, want %v (%v, %v)", line, ours, theirs, gotErr, wantErr)
		}

		// Unlike Redis, the replica then disconnects the client, so that it looks for the master.
		inMulti = line == "MULTI" || inMulti && line != "EXEC" && line != "DISCARD"
		refused = refused || strings.HasPrefix(ours.String(), "-READONLY")
		if refused && !inMulti {
			if err := got.WaitClosed(harness.Timeout); err != nil {
				t.Fatalf("after %s: %v", line, err)
			}
			got, refused = testkit.MustDial(t, c.Nodes[(at+1)%3].Addr()), false
		}
	}
	role := got.MustDo(t, "ROLE")
	if len(role.Elems) != 5 || string(role.Elems[0].Text) != "slave" || role.Elems[2].Int() != int64(c.Nodes[at].Port) || string(role.Elems[3].Text) != "connected" {
		t.Errorf("ROLE = %v", role)
	}
	info := testkit.ParseInfo(string(got.MustDo(t, "INFO").Text))
	for field, value := range map[string]string{
		"role": "slave", "master_host": "127.0.0.1", "master_port": fmt.Sprint(c.Nodes[at].Port), "master_link_status": "up",
		"redis_mode": "standalone", "loading": "0", "slave_read_only": "1",
	} {
		if info[field] != value {
			t.Errorf("INFO field %s = %s, want %s", field, info[field], value)
		}
	}
}

// sections returns the field names in an INFO reply, by section.
func sections(text string) map[string][]string {
	found := map[string][]string{}
	name := ""
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if head, ok := strings.CutPrefix(line, "# "); ok {
			name = head
			found[name] = nil
		} else if field, _, ok := strings.Cut(line, ":"); ok {
			found[name] = append(found[name], field)
		}
	}
	return found
}

// P8: INFO has the same sections as in Redis, plus "# Raft", and contains the fields that clients
// and tools read. The sections shared with Redis have no extra fields, except for those that are
// listed in holdfastFields or have "holdfast" in their name.
func TestInfoFieldsMatchRedis(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	oracle := testkit.StartRedis(t)
	theirClient, ourClient := testkit.MustDial(t, oracle.Addr()), harness.DialMaster(t, c)
	for _, client := range []*testkit.Client{theirClient, ourClient} {
		client.MustDo(t, "SET", "a", "b", "EX", "100")
	}
	theirs := sections(string(theirClient.MustDo(t, "INFO", "everything").Text))
	ours := sections(string(ourClient.MustDo(t, "INFO", "everything").Text))
	for _, name := range []string{"Server", "Clients", "Memory", "Persistence", "Stats", "Replication", "CPU", "Commandstats", "Errorstats", "Keyspace", "Cluster", "Raft"} {
		if _, ok := ours[name]; !ok {
			t.Errorf("no section %s", name)
		}
	}
	slave := func(f string) bool { return strings.HasPrefix(f, "slave") && strings.Trim(f, "slave0123456789") == "" }
	own := func(f string) bool {
		return strings.Contains(f, "holdfast") || strings.HasPrefix(f, "cmdstat_") || strings.HasPrefix(f, "errorstat_") || strings.HasPrefix(f, "latency_percentiles_usec_") || slave(f) || slices.Contains(holdfastFields, f)
	}
	for name, fields := range ours {
		known, ok := theirs[name]
		if !ok {
			continue
		}
		for _, f := range fields {
			if !own(f) && !slices.Contains(known, f) && !slices.Contains(newerFields, f) {
				t.Errorf("section %s has field %s, which Redis lacks", name, f)
			}
		}
	}
	all := testkit.ParseInfo(string(ourClient.MustDo(t, "INFO").Text))
	for _, f := range []string{
		"redis_version", "redis_mode", "os", "process_id", "run_id", "tcp_port", "uptime_in_seconds", "config_file", "holdfast_version",
		"connected_clients", "maxclients", "blocked_clients", "used_memory", "used_memory_human", "used_memory_rss", "maxmemory", "maxmemory_policy",
		"loading", "rdb_bgsave_in_progress", "rdb_last_save_time", "aof_enabled",
		"total_connections_received", "total_commands_processed", "instantaneous_ops_per_sec", "total_net_input_bytes", "total_net_output_bytes",
		"rejected_connections", "expired_keys", "evicted_keys", "keyspace_hits", "keyspace_misses",
		"role", "connected_slaves", "slave0", "master_replid", "master_repl_offset", "used_cpu_sys", "used_cpu_user", "cluster_enabled", "db0",
	} {
		if _, ok := all[f]; !ok {
			t.Errorf("INFO has no %s", f)
		}
	}
	if !strings.HasPrefix(all["redis_version"], "7.2.") {
		t.Errorf("redis_version is %s", all["redis_version"])
	}
	if !strings.HasPrefix(all["db0"], "keys=1,expires=1,avg_ttl=") {
		t.Errorf("db0 is %s", all["db0"])
	}
}

// INFO counts the hashes with field TTLs and the fields that have expired.
func TestInfoCountsFieldExpiry(t *testing.T) {
	t.Parallel()
	checkFieldExpiryCounts(t, harness.DialMaster(t, testkit.StartCluster(t, testkit.ClusterOptions{Size: 1})))
}

// Redis 8 reports the same counts.
func TestFieldExpiryCountsOfNewerServers(t *testing.T) {
	t.Parallel()
	checkFieldExpiryCounts(t, testkit.MustDial(t, testkit.Redis8.Start(t).Addr()))
}

func checkFieldExpiryCounts(t *testing.T, c *testkit.Client) {
	t.Helper()
	for _, step := range []struct{ commands, hashes, expired string }{
		{"HSET h a 1 b 2 c 3 d 4; HSET g a 1", "0", "0"},
		{"HEXPIRE h 1000 FIELDS 2 a b; HEXPIRE g 1000 FIELDS 1 a; COPY g copy", "3", "0"},
		{"SET g string; DEL copy", "1", "0"},
		{"HPEXPIRE h 50 FIELDS 2 a c", "1", "2"},
		{"HPEXPIRE h 50 FIELDS 2 b d", "0", "4"},
	} {
		for line := range strings.SplitSeq(step.commands, ";") {
			c.MustDo(t, strings.Fields(line)...)
		}
		testkit.Eventually(t, harness.Timeout, step.commands, func() error {
			info := testkit.ParseInfo(string(c.MustDo(t, "INFO").Text))
			return testkit.Check(strings.HasSuffix(info["db0"], ",subexpiry="+step.hashes) && info["expired_subkeys"] == step.expired,
				"db0 is %s and expired_subkeys is %s", info["db0"], info["expired_subkeys"])
		})
	}
}

// newerFields lists INFO fields that Redis added after OracleVersion.
var newerFields = []string{
	"redis_git_dirty", "availability_zone", "total_watched_keys", "watching_clients", "evicted_scripts", "current_eviction_exceeded_time",
	"acl_access_denied_auth", "acl_access_denied_cmd", "acl_access_denied_key", "acl_access_denied_channel", "pubsubshard_channels",
	"acl_access_denied_tls_cert",
	"expired_subkeys", "rdb_saves", "async_loading", "number_of_cached_scripts", "number_of_functions", "number_of_libraries",
	"used_memory_vm_eval", "used_memory_vm_functions", "used_memory_vm_total", "used_memory_functions", "used_memory_scripts",
	"total_eviction_exceeded_time", "unexpected_error_replies", "total_error_replies", "dump_payload_sanitizations", "tracking_total_items",
	"reply_buffer_shrinks", "reply_buffer_expands", "eventloop_cycles", "eventloop_duration_sum", "eventloop_duration_cmd_sum",
	"instantaneous_eventloop_cycles_per_sec", "instantaneous_eventloop_duration_usec", "clients_in_timeout_table", "pubsub_clients",
	"client_query_buffer_limit_disconnections", "client_output_buffer_limit_disconnections",
}

// holdfastFields lists the fields that Holdfast adds to Redis's INFO sections.
var holdfastFields = []string{"go_version", "node_id", "pending_output_bytes", "internal_errors", "session_renewals_skipped", "memory_limit", "memory_limit_human"}

// The metrics port serves health endpoints for load balancers, and metrics under the names that
// Redis dashboards use. Every healthy node is live and ready, and exactly one is the leader.
func TestMetricsAndHealthEndpoints(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	m := harness.DialMaster(t, c)
	m.MustDo(t, "SET", "a", "b", "EX", "100")
	m.MustDo(t, "GET", "a")
	leaders := 0
	for i, n := range c.Nodes {
		for _, page := range []string{"/healthz", "/readyz"} {
			if status, text := harness.MustHTTPGet(t, n.MetricsURL()+page); status != http.StatusOK {
				t.Errorf("%s%s: %d %s", n.ID, page, status, text)
			}
		}
		status, _ := harness.MustHTTPGet(t, n.MetricsURL()+"/leader")
		if status == http.StatusOK {
			leaders++
			if i != c.WaitMaster(harness.Timeout) {
				t.Errorf("%s/leader returned 200, but the node is not the master", n.ID)
			}
		}
		status, text := harness.MustHTTPGet(t, n.MetricsURL()+"/metrics")
		if status != http.StatusOK {
			t.Fatalf("%s/metrics: %d", n.ID, status)
		}
		for _, name := range []string{
			"redis_up 1", "redis_uptime_in_seconds", "redis_connected_clients", "redis_db_keys{", "redis_db_keys_expiring{",
			"redis_memory_used_bytes", "redis_memory_used_rss_bytes", "redis_memory_max_bytes", "redis_total_system_memory_bytes", "redis_config_maxclients",
			"redis_commands_total{", "redis_commands_duration_seconds_total{", "redis_commands_latencies_usec_bucket{", "redis_blocked_clients",
			"redis_connected_slaves", "redis_evicted_keys_total", "redis_rejected_connections_total", "redis_instance_info{",
			"redis_expired_keys_total", "redis_keyspace_hits_total", "redis_keyspace_misses_total", "redis_net_input_bytes_total", "redis_net_output_bytes_total",
			"holdfast_",
		} {
			if !strings.Contains(text, "\n"+name) {
				t.Errorf("%s/metrics has no %s", n.ID, name)
			}
		}
		if i == c.WaitMaster(harness.Timeout) && !strings.Contains(text, `redis_commands_total{cmd="set"} 1`) {
			t.Errorf("%s/metrics does not count the SET", n.ID)
		}
	}
	if leaders != 1 {
		t.Errorf("/leader returned 200 on %d nodes, want 1", leaders)
	}
}
