package migration_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/differential"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// Keys of all types survive a round trip: they are imported from a Redis RDB file, then copied from
// a replica back to Redis with SCAN, PTTL, DUMP and RESTORE, as migration tools do.
func TestDumpRestoreRoundTrip(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	old := differential.StartRedis(t)
	redis := testkit.MustDial(t, old.Addr())
	for i := range 50 {
		id := strconv.Itoa(i)
		elements := make([]string, 1+i*i)
		for j := range elements {
			elements[j] = fmt.Sprint("element ", j*7919%9973)
		}
		scores := make([]string, 0, 2*len(elements))
		for j, e := range elements {
			scores = append(scores, strconv.Itoa(j%10), e)
		}
		redis.MustDo(t, "SET", "string:"+id, strings.Repeat("text", i*i), "PX", "100000000")
		redis.MustDo(t, append([]string{"HSET", "hash:" + id}, scores...)...)
		redis.MustDo(t, append([]string{"RPUSH", "list:" + id}, elements...)...)
		redis.MustDo(t, append([]string{"SADD", "set:" + id}, elements...)...)
		redis.MustDo(t, append([]string{"ZADD", "zset:" + id}, scores...)...)
	}
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	at := c.WaitHealthy(harness.Timeout)
	redis.MustDo(t, "SAVE")
	importFiles(t, filepath.Join(redisDir(t, redis), "dump.rdb"), c.Nodes[at].Addr())

	harness.WaitEqualInfo(t, c, "raft_applied_index")
	replica := testkit.MustDial(t, c.Nodes[(at+1)%len(c.Nodes)].Addr())
	replica.MustDo(t, "CLIENT", "NO-TOUCH", "ON") // makes the replica read its own state
	keys := redis.MustDo(t, "KEYS", "*").Strings()
	digests := redis.MustDo(t, append([]string{"DEBUG", "DIGEST-VALUE"}, keys...)...).Strings()
	redis.MustDo(t, "SELECT", "1")
	copyKeys(t, replica, redis)
	for i, digest := range redis.MustDo(t, append([]string{"DEBUG", "DIGEST-VALUE"}, keys...)...).Strings() {
		if digest != digests[i] {
			t.Errorf("value of %s changed", keys[i])
		}
	}
	if left := redis.MustDo(t, "PTTL", "string:7").Int(); left < 90_000_000 || left > 100_000_000 {
		t.Errorf("key with a TTL of 100,000 s has %d ms left", left)
	}
}

// copyKeys copies all keys of the selected database.
func copyKeys(t *testing.T, from, to *testkit.Client) {
	t.Helper()
	for cursor := ""; cursor != "0"; {
		page := from.MustDo(t, "SCAN", max(cursor, "0"), "COUNT", "100").Elems
		cursor = string(page[0].Text)
		var reads, writes [][]string
		for _, key := range page[1].Strings() {
			reads = append(reads, []string{"PTTL", key}, []string{"DUMP", key})
		}
		replies, err := from.Pipeline(reads...)
		if err != nil {
			t.Fatal(err)
		}
		for pair := range slices.Chunk(replies, 2) {
			ttl := strconv.FormatInt(max(pair[0].Int(), 0), 10)
			writes = append(writes, []string{"RESTORE", reads[2*len(writes)][1], ttl, string(pair[1].Text), "REPLACE"})
		}
		replies, err = to.Pipeline(writes...)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range replies {
			if r.Err() != nil {
				t.Fatal(r)
			}
		}
	}
}
