package holdfasttest_test

import (
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/holdfasttest"
	"github.com/holdfast/holdfast/internal/testkit"
)

const webPolicy = "session-policy web PREFIX sess: OWNER @json/user TOMBSTONE 86400"

// lastReply pipelines the commands in script, which are separated by semicolons, on a new
// connection. It returns the first error reply, or else the last reply.
func lastReply(t *testing.T, addr, script string) testkit.Reply {
	t.Helper()
	var commands [][]string
	for line := range strings.SplitSeq(script, ";") {
		commands = append(commands, strings.Fields(line))
	}

	c := testkit.MustDial(t, addr)
	defer c.Close()
	replies, err := c.Pipeline(commands...)
	for _, reply := range replies {
		if reply.Err() != nil {
			return reply
		}
	}
	if err != nil {
		t.Fatalf("%s: %v", script, err)
	}
	return replies[len(replies)-1]
}

// awaitReplicas waits until both replicas of a three-node cluster have applied all writes.
func awaitReplicas(t *testing.T, c *holdfasttest.Cluster) {
	t.Helper()
	if got := lastReply(t, c.Master().Addr(), "SET barrier 1; WAIT 2 0"); got.Int() != 2 {
		t.Fatalf("WAIT: %v", got)
	}
}

// P2: a replica that serves its own state sees each login and each revocation at once.
func TestLocalReplicaSeesAcknowledgedSessions(t *testing.T) {
	t.Parallel()
	c := holdfasttest.StartCluster(t, 3, patient, "replica-mode redis", webPolicy)
	awaitReplicas(t, c)
	master := testkit.MustDial(t, c.Master().Addr())
	addr := without(c.Nodes(), c.Master())[0].Addr()
	replica := testkit.MustDial(t, addr)

	for i := range 20 {
		key := "sess:" + strconv.Itoa(i)
		master.MustDo(t, "SET", key, `{"user":42}`)
		if got := lastReply(t, addr, "WATCH "+key+"; MULTI; EXISTS "+key+"; EXEC"); len(got.Elems) != 1 || got.Elems[0].Int() != 1 {
			t.Fatalf("a transaction after login %d: %v", i, got)
		}

		master.MustDo(t, "SESSION", "REVOKE", "web", "42")
		if got := replica.MustDo(t, "GET", key); !got.Null {
			t.Fatalf("GET after revocation %d: %v", i, got)
		}
	}

	for _, write := range []string{"DEL sess:0", "EVAL return(redis.call('DEL','sess:0')) 0"} {
		if got := lastReply(t, addr, write); !strings.Contains(got.String(), "READONLY") {
			t.Errorf("%s: got %v, want READONLY", write, got)
		}
	}
}

// P2: a replica that is cut off refuses every read that can see a session, and disconnects caching
// clients. It still serves other keys.
func TestCutOffReplicaDoesNotServeSessions(t *testing.T) {
	t.Parallel()
	c := holdfasttest.StartCluster(t, 3, patient, "replica-mode redis", webPolicy)
	lastReply(t, c.Master().Addr(), `SET sess:a {"user":42}; SET plain 1; RPUSH ids a; SELECT 1; SET sess:a other`)
	query(t, c.Master().Addr(), "FUNCTION", "LOAD", "#!lua name=lib\n"+
		"redis.register_function{function_name='peek', flags={'no-writes'}, callback=function() return redis.call('GET', 'sess:a') end}")
	awaitReplicas(t, c)
	replica := without(c.Nodes(), c.Master())[0]
	caching := testkit.MustDial(t, replica.Addr())
	caching.MustDo(t, "HELLO", "3")
	caching.MustDo(t, "CLIENT", "TRACKING", "ON")
	caching.MustDo(t, "GET", "sess:a")

	c.Partition(replica)
	lastReply(t, c.Master().Addr(), "SESSION REVOKE web 42")
	if err := caching.WaitClosed(timeout); err != nil {
		t.Errorf("the caching client: %v", err)
	}

	for _, script := range []string{
		"GET sess:a", "MGET plain sess:a", "GET plain; TTL sess:a", "DUMP sess:a", "MEMORY USAGE sess:a",
		"MULTI; GET plain; GET sess:a; EXEC", "SELECT 1; MULTI; SELECT 0; GET sess:a; EXEC", "WATCH sess:a",
		"EVAL_RO return(redis.call('GET','sess:a')) 0", "EVAL return(redis.call('GET','sess:a')) 1 plain", "FCALL_RO peek 0",
		"SORT_RO ids BY nosort GET sess:*", "SORT_RO ids BY sess:*", "KEYS *", "SCAN 0", "RANDOMKEY", "DBSIZE",
		"SESSION LIST web 42", "CLIENT NO-TOUCH ON; GET sess:a",
	} {
		if got := lastReply(t, replica.Addr(), script); !strings.HasPrefix(got.String(), "-LOADING") {
			t.Errorf("%s: got %v, want LOADING", script, got)
		}
	}
	for _, script := range []string{"GET plain", "SORT_RO ids ALPHA", "MULTI; GET plain; EXEC", "SELECT 1; GET sess:a"} {
		if got := lastReply(t, replica.Addr(), script); got.Err() != nil || got.Null {
			t.Errorf("%s: got %v, want the local value", script, got)
		}
	}
}

// P2: READONLY does not let a Redis Cluster client read a stale session.
func TestCutOffReplicaDoesNotServeSessionsToClusterClients(t *testing.T) {
	t.Parallel()
	c := holdfasttest.StartCluster(t, 3, patient, "replica-mode redis", "cluster-enabled yes", webPolicy)
	lastReply(t, c.Master().Addr(), `SET sess:a {"user":42}; SET plain 1`)
	awaitReplicas(t, c)
	replica := without(c.Nodes(), c.Master())[0]
	if got := lastReply(t, replica.Addr(), "READONLY; EXISTS sess:a"); got.Int() != 1 {
		t.Errorf("the session before the partition: %v", got)
	}

	c.Partition(replica)
	if got := lastReply(t, replica.Addr(), "READONLY; GET sess:a"); got.Err() == nil {
		t.Errorf("the session: got %v, want an error", got)
	}
	if got := lastReply(t, replica.Addr(), "READONLY; GET plain"); string(got.Text) != "1" {
		t.Errorf("another key: got %v, want the local value", got)
	}
}

// P8: with "replica-serve-stale-data no", a replica that has lost its master replies as Redis does.
func TestServeStaleDataMatchesRedis(t *testing.T) {
	t.Parallel()
	primary := testkit.StartRedis(t)
	reference := testkit.StartReplica(t, primary, "--slave-serve-stale-data", "no")
	c := holdfasttest.StartCluster(t, 3, patient, "replica-mode redis", "slave-serve-stale-data no")
	replica := without(c.Nodes(), c.Master())[0]
	theirs, ours := testkit.MustDial(t, reference.Addr()), testkit.MustDial(t, replica.Addr())
	compare := func(lines ...string) {
		t.Helper()
		for _, line := range lines {
			want, _ := theirs.Do(strings.Fields(line)...)
			got, err := ours.Do(strings.Fields(line)...)
			if got.String() != want.String() {
				t.Errorf("%s: got %v (%v), want %v", line, got, err, want)
			}
		}
	}
	compare("GET a", "PING", "MULTI", "GET a")

	query(t, reference.Addr(), "REPLICAOF", "127.0.0.1", "1")
	c.Partition(replica)
	testkit.Eventually(t, timeout, "the link is down", func() error {
		status := info(t, replica.Addr())["master_link_status"]
		return testkit.Check(status == "down", "the link is %s", status)
	})
	compare(
		"EXEC", "GET a", "PING", "DBSIZE", "KEYS *", "EVAL return(1) 0", "EVAL_RO return(1) 0",
		"ECHO a", "SELECT 0", "CLIENT SETNAME a", "CONFIG GET replica-serve-stale-data", "WATCH a", "UNWATCH",
		"MULTI", "GET a", "EXEC", "MULTI", "ECHO a", "EXEC",
		"CONFIG SET replica-serve-stale-data yes", "GET a", "CONFIG SET slave-serve-stale-data no", "GET a",
	)
	if got := query(t, replica.Addr(), "SET", "a", "b"); !strings.HasPrefix(got.String(), "-READONLY") {
		t.Errorf("SET: got %v, want READONLY", got)
	}

	c.Heal()
	testkit.Eventually(t, timeout, "reads resume", func() error { return query(t, replica.Addr(), "GET", "a").Err() })
}
