package compat_test

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// shard is a single-shard Redis Cluster. The first address is the master's.
type shard struct {
	addrs []string
	names *strings.Replacer // maps node IDs and ports to names that are the same on both systems
}

// startRedisShard starts a Redis Cluster of three servers in which the first owns all slots.
func startRedisShard(t testing.TB) *shard {
	t.Helper()
	const bus = 8 // offset of the cluster bus ports in the port block
	first := testkit.Ports(t)
	var nodes []*testkit.Client
	var addrs []string
	for i := range 3 {
		text := fmt.Sprintf("port %d\nbind 127.0.0.1\ndir %%s\nsave \"\"\ncluster-enabled yes\ncluster-port %d\ncluster-node-timeout 2000\nrepl-diskless-sync-delay 0\n",
			first+i, first+bus+i)
		deployment.NewRedisProcess(t, "redis-server", i, text).Start()
		addr := testkit.Loopback(first + i)
		testkit.Eventually(t, deployment.HealthyTimeout, addr+" responds", func() error {
			_, err := testkit.Role(addr)
			return err
		})
		addrs, nodes = append(addrs, addr), append(nodes, testkit.MustDial(t, addr))
	}
	nodes[0].MustDo(t, "CLUSTER", "ADDSLOTSRANGE", "0", "16383")
	master := string(nodes[0].MustDo(t, "CLUSTER", "MYID").Text)
	for _, c := range nodes[1:] {
		c.MustDo(t, "CLUSTER", "MEET", "127.0.0.1", strconv.Itoa(first), strconv.Itoa(first+bus))
		testkit.Eventually(t, deployment.HealthyTimeout, "the replica has discovered the master", func() error {
			_, err := c.Do("CLUSTER", "REPLICATE", master)
			return err
		})
	}
	return newShard(t, addrs)
}

// startShard starts three Holdfast nodes with cluster-client-port and the given flags.
func startShard(t testing.TB) *shard {
	t.Helper()
	first := testkit.Ports(t)
	c := harness.StartStableCluster(t, testkit.ClusterOptions{NodeArgs: func(i int) []string {
		return []string{"--cluster-client-port", strconv.Itoa(first + i)}
	}})
	master := c.WaitHealthy(deployment.HealthyTimeout)
	addrs := []string{testkit.Loopback(first + master)}
	for i := range c.Nodes {
		if i != master {
			addrs = append(addrs, testkit.Loopback(first+i))
		}
	}
	return newShard(t, addrs)
}

// newShard writes a key and waits until all nodes report each other as healthy.
func newShard(t testing.TB, addrs []string) *shard {
	t.Helper()
	var names []string
	for i, addr := range addrs {
		c := testkit.MustDial(t, addr)
		names = append(names, string(c.MustDo(t, "CLUSTER", "MYID").Text), fmt.Sprintf("node%d", i))
		testkit.Eventually(t, deployment.HealthyTimeout, addr+" lists all nodes", func() error {
			if _, err := testkit.MustDial(t, addrs[0]).Do("SET", "{foo}", "1"); err != nil {
				return err
			}
			slots, err := c.Do("CLUSTER", "SLOTS")
			if err != nil {
				return err
			}
			shards, err := c.Do("CLUSTER", "SHARDS")
			if err != nil {
				return err
			}
			links, err := c.Do("CLUSTER", "LINKS") // one inbound and one outbound link per peer
			return errors.Join(err, testkit.Check(len(slots.Elems) == 1 && len(slots.Elems[0].Elems) == 2+len(addrs) &&
				strings.Count(shards.String(), "online") == len(addrs) && len(links.Elems) == 2*(len(addrs)-1),
				"SLOTS %v, SHARDS %v, LINKS %v", slots, shards, links))
		})
	}
	for i, addr := range addrs {
		_, port, _ := strings.Cut(addr, ":")
		names = append(names, port, fmt.Sprintf("port%d", i))
	}
	return &shard{addrs, strings.NewReplacer(names...)}
}

// varying matches the parts of replies that depend on timing or on the implementation.
var varying = []struct {
	pattern *regexp.Regexp
	shown   string
}{
	{regexp.MustCompile(`replication-offset" :[1-9]\d*`), `replication-offset" :N`},
	{regexp.MustCompile(`create-time" :[1-9]\d*`), `create-time" :N`},
	{regexp.MustCompile(`(send-buffer-\w+)" :\d+`), `$1" :N`},
	{regexp.MustCompile(`"rw?"`), `"r"`},
	{regexp.MustCompile(`@\d+`), `@bus`},
	{regexp.MustCompile(`( 0| [1-9]\d{12})( 0| [1-9]\d{12}) \d+ connected`), ` pinged answered epoch connected`},
	{regexp.MustCompile(`cluster_stats_messages_(ping|pong|meet|fail|publish|update|auth-req|auth-ack|mfstart|module|publishshard)_\w+:\d+\\r\\n`), ``},
	{regexp.MustCompile(`(cluster_stats_messages_\w+|cluster_current_epoch|cluster_my_epoch):\d+`), `$1:N`},
	{regexp.MustCompile(`"version" \$"[\d.]+"`), `"version"`},
	{regexp.MustCompile(`"id" :\d+`), `"id"`},
}

// query sends a command and returns the reply, normalized for comparison between the two systems.
func (s *shard) query(t testing.TB, c *testkit.Client, call ...string) string {
	t.Helper()
	r, err := c.Do(call...)
	if replyErr := testkit.ReplyError(""); err != nil && !errors.As(err, &replyErr) {
		t.Fatalf("%s: %v", call, err)
	}
	text := s.normalize(r).String()
	for _, v := range varying {
		text = v.pattern.ReplaceAllString(text, v.shown)
	}
	return text
}

// normalize replaces node IDs and ports with stable names. It also sorts the lines within each
// string, and the strings and nested arrays within each array.
func (s *shard) normalize(r testkit.Reply) testkit.Reply {
	lines := strings.SplitAfter(strings.TrimPrefix(s.names.Replace(string(r.Text)), "txt:"), "\n")
	slices.Sort(lines)
	r.Text = []byte(strings.Join(lines, ""))
	var strs, nested []int // indexes into r.Elems
	for i := range r.Elems {
		r.Elems[i] = s.normalize(r.Elems[i])
		switch {
		case len(r.Elems[i].Elems) > 0:
			nested = append(nested, i)
		case r.Elems[i].Type == '$':
			strs = append(strs, i)
		}
	}
	if r.Type == '*' && len(strs) == len(r.Elems) {
		sortAt(r.Elems, strs)
	}
	if r.Type == '*' && len(strs) == 0 {
		sortAt(r.Elems, nested)
	}
	return r
}

// sortAt sorts the elements at the given indexes and leaves the others in place.
func sortAt(elems []testkit.Reply, indexes []int) {
	var list []testkit.Reply
	for _, i := range indexes {
		list = append(list, elems[i])
	}
	slices.SortFunc(list, func(a, b testkit.Reply) int { return strings.Compare(a.String(), b.String()) })
	for n, i := range indexes {
		elems[i] = list[n]
	}
}

// clusterCalls lists the commands that are sent, in order, to each system's master and to one of
// its replicas. %0 stands for the master's ID and %1 for a replica's.
var clusterCalls = strings.Split(strings.TrimSpace(`
CLUSTER SLOTS
CLUSTER SHARDS
CLUSTER NODES
CLUSTER INFO
CLUSTER LINKS
CLUSTER MYID
CLUSTER REPLICAS %0
CLUSTER SLAVES %0
CLUSTER REPLICAS %1
CLUSTER REPLICAS nobody
CLUSTER COUNT-FAILURE-REPORTS %1
CLUSTER COUNT-FAILURE-REPORTS nobody
CLUSTER KEYSLOT foo{bar}
CLUSTER COUNTKEYSINSLOT 12182
CLUSTER COUNTKEYSINSLOT 16384
CLUSTER COUNTKEYSINSLOT x
CLUSTER GETKEYSINSLOT 12182 10
CLUSTER GETKEYSINSLOT 12182 0
CLUSTER GETKEYSINSLOT 12182 -1
CLUSTER NOSUCH
CLUSTER SLOTS x
HELLO
ASKING
INFO cluster
GET foo
SET foo 1
MGET foo bar
MGET {foo}1 {foo}2
MSET foo 1 bar 2
EXISTS foo bar
SELECT 0
SELECT 1
SELECT 17
SELECT x
SWAPDB 0 1
MOVE {foo}x 1
COPY {foo}x {foo}y DB 1
COPY {foo}x {foo}y DB 0
SORT {foo}l BY w_*
SORT {foo}l BY nosort
SORT {foo}l GET #
ZUNIONSTORE {foo}z 2 {foo}a bar
RENAME foo bar
WATCH foo bar
WATCH {foo}w
UNWATCH
MULTI
SET {foo}1 1
SET {foo}2 1
EXEC
MULTI
SET foo 1
SET bar 1
EXEC
EXEC
MULTI
MGET foo bar
EXEC
MULTI
GET foo
GET bar
NOSUCH
EXEC
READONLY
GET {foo}
SET foo 1
MGET foo bar
MULTI
GET {foo}
EXEC
MULTI
GET {foo}
SET {foo} 1
EXEC
READWRITE
GET {foo}
SPUBLISH foo x
PUBSUB SHARDNUMSUB foo
SSUBSCRIBE foo bar
FLUSHALL x
`), "\n")

// P8: the topology, redirections and errors match those of a single-shard Redis Cluster, field by
// field.
func TestOneShardLooksLikeRedisCluster(t *testing.T) {
	t.Parallel()
	systems := [2]*shard{startRedisShard(t), startShard(t)}
	for _, proto := range []string{"2", "3"} {
		for at, role := range []string{"master", "replica"} {
			var clients [2]*testkit.Client
			var ids [2]*strings.Replacer
			for i, s := range systems {
				s.waitReplicated(t)
				clients[i] = testkit.MustDial(t, s.addrs[at])
				clients[i].MustDo(t, "HELLO", proto)
				ids[i] = strings.NewReplacer("%0", s.id(t, 0), "%1", s.id(t, 1))
			}
			for _, call := range clusterCalls {
				if role == "replica" && (call == "SWAPDB 0 1" || call == "FLUSHALL x") {
					continue // a write without keys cannot be redirected, so it is forwarded
				}
				want := systems[0].query(t, clients[0], strings.Fields(ids[0].Replace(call))...)
				if got := systems[1].query(t, clients[1], strings.Fields(ids[1].Replace(call))...); got != want {
					t.Errorf("RESP%s, %s, %s:\n got %s\nwant %s", proto, role, call, got, want)
				}
			}
		}
	}
}

// waitReplicated waits until the first replica has all of the master's keys in the slot of "foo".
func (s *shard) waitReplicated(t testing.TB) {
	t.Helper()
	count := []string{"CLUSTER", "COUNTKEYSINSLOT", "12182"}
	want := testkit.MustDial(t, s.addrs[0]).MustDo(t, count...).Int()
	replica := testkit.MustDial(t, s.addrs[1])
	testkit.Eventually(t, harness.Timeout, "the replica has the master's keys", func() error {
		got := replica.MustDo(t, count...).Int()
		return testkit.Check(got == want, "%d of %d keys", got, want)
	})
}

// id returns the cluster node ID of node i.
func (s *shard) id(t testing.TB, i int) string {
	t.Helper()
	return string(testkit.MustDial(t, s.addrs[i]).MustDo(t, "CLUSTER", "MYID").Text)
}

// clusterScripts lists scripts that access keys without declaring them.
var clusterScripts = []string{
	"return redis.call('set', KEYS[1], '1')",
	"return redis.call('set', 'bar', '1')",
	"redis.call('set', 'foo', '1') return redis.call('set', 'bar', '1')",
	"#!lua\nredis.call('set', 'foo', '1') return redis.call('set', 'bar', '1')",
	"#!lua\nreturn redis.call('set', 'bar', '1')",
	"#!lua flags=allow-cross-slot-keys\nredis.call('set', 'foo', '1') return redis.call('set', 'bar', '1')",
	"#!lua flags=no-cluster\nreturn 1",
	"return redis.call('mget', 'foo', 'bar')",
	"return redis.pcall('mget', 'foo', 'bar')",
	"return redis.call('select', 0)",
	"return redis.call('select', 1)",
	"return redis.call('swapdb', 0, 1)",
	"return redis.call('move', 'foo', 1)",
	"return redis.call('sort', 'foo', 'by', 'w_*')",
}

// Key accesses in scripts are subject to the same slot checks as in Redis Cluster, including inside
// transactions and on a forwarding replica.
func TestClusterModeScriptsUseOneSlot(t *testing.T) {
	t.Parallel()
	reference, ours := startRedisShard(t), startShard(t)
	want := testkit.MustDial(t, reference.addrs[0])
	for _, addr := range ours.addrs[:2] {
		got := testkit.MustDial(t, addr)
		got.MustDo(t, "READONLY") // otherwise the replica redirects
		for _, script := range clusterScripts {
			for _, call := range [][]string{{"EVAL", script, "1", "foo"}, {"EVAL", script, "2", "foo", "bar"}, {"MULTI"}, {"EVAL", script, "1", "foo"}, {"EXEC"}} {
				if a, b := ours.query(t, got, call...), reference.query(t, want, call...); a != b {
					t.Errorf("%s, %q:\n got %s\nwant %s", addr, call, a, b)
				}
			}
		}
	}
}
