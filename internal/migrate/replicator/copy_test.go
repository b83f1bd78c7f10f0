package replicator_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/migrate/psyncclient"
	"github.com/holdfast/holdfast/internal/migrate/replicator"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store/primacy"
)

// P1: The cluster has all keys and TTLs of the source, and applies later changes.
func TestKeysAreCopiedAndUpdated(t *testing.T) {
	t.Parallel()
	for name, kind := range redisKinds {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			addr := testkit.StartRedis(t).Addr()
			testkit.MustDial(t, addr).MustDo(t, "EVAL", "for i = 1, 600 do redis.call('SET', 's' .. i, i, 'PXAT', ARGV[1]) end", "0", expireTime)
			run(t, addr, "HSET hash f 1 g 2", "RPUSH list a b", "SADD set 1 2 x", "ZADD zset 1.5 a -2 b", "SELECT 3", "SET other db")
			c := following(t, kind, addr)
			c.checkEqual()
			if record := c.store.Import(); record.Copying || record.Keys != 605 || c.store.Import().CompleteUntil == 0 || c.Problem() != nil {
				t.Errorf("the record is %+v, and the problem is %v", record, c.Problem())
			}
			run(t, addr, "DEL s1", "SET s2 new KEEPTTL", "PERSIST s3", "PEXPIREAT hash "+expireTime, "RENAME list moved", "SELECT 3", "INCR n")
			c.checkEqual()
			c.failOver()
			run(t, addr, "SELECT 3", "INCR n", "DEL other")
			c.checkEqual()
			if syncs := info(t, addr, "sync_full"); kind.Streams() && syncs != "1" {
				t.Errorf("%s full syncs, want 1", syncs)
			}
		})
	}
}

// P1: Streams stay in sync when Redis propagates approximate trimming and deliveries as other
// commands. So does entries-read, unlike on a Redis 7 replica.
func TestStreamsAreUpdated(t *testing.T) {
	t.Parallel()
	addr := testkit.StartRedis(t, "--stream-node-max-entries", "3").Addr()
	c := following(t, primacy.Redis, addr)
	for _, trim := range []string{"MAXLEN ~ 4", "MINID ~ 17", "MAXLEN ~ 0 LIMIT 4", "MINID ~ 99 LIMIT 7", "MINID ~ 99"} {
		run(t, addr, "DEL s", "XGROUP CREATE s g 0 MKSTREAM")
		for i := range 20 {
			run(t, addr, fmt.Sprintf("XADD s %d-* f v", i+1))
		}
		run(t, addr, "XREADGROUP GROUP g a COUNT 9 STREAMS s >", "XDEL s 4-0 12-0", "XTRIM s "+trim)
		c.checkEqual()
		run(t, addr, "XADD s "+trim+" * f v", "XAUTOCLAIM s g a 0 0 COUNT 2", "XACK s g 9-0")
		c.checkEqual()
	}
	if syncs := info(t, addr, "sync_full"); syncs != "1" {
		t.Errorf("%s full syncs, want 1", syncs)
	}
}

// P1: A scan deletes a key that has expired on the source, although reads here already hide it.
func TestScanDeletesExpiredKeys(t *testing.T) {
	t.Parallel()
	addr := testkit.StartRedis(t).Addr()
	c := following(t, primacy.RedisScan, addr)
	_, resume := c.Pause(c.t.Context())
	expired := command.Effect{Args: bytes.Fields([]byte("SET k v PXAT 1"))}
	if c.setPrimacy(func(*primacy.State) {}, nil, expired); len(c.keys()) != 1 {
		t.Fatal("the expired key was not stored")
	}
	resume()
	c.checkEqual()
}

// P1: All masters of a Redis Cluster are copied.
func TestRedisClusterIsScanned(t *testing.T) {
	t.Parallel()
	var addrs []string
	var meet string
	for _, slots := range []string{"8000 16383", "0 7999"} {
		bus := testkit.Ports(t)
		r := testkit.StartRedis(t, "--cluster-enabled", "yes", "--cluster-port", fmt.Sprint(bus))
		run(t, r.Addr(), "CLUSTER ADDSLOTSRANGE "+slots)
		addrs, meet = append(addrs, r.Addr()), fmt.Sprint("CLUSTER MEET 127.0.0.1 ", r.Port, " ", bus)
	}
	c := newCluster(t)
	if err := c.Survey(t.Context(), primacy.Peer{Kind: primacy.RedisCluster, Addr: addrs[0]}); !strings.Contains(fmt.Sprint(err), "slot 0") {
		t.Errorf("got %v for a cluster with unassigned slots", err)
	}
	run(t, addrs[0], meet)
	for _, addr := range addrs {
		conn := testkit.MustDial(t, addr)
		testkit.Eventually(t, timeout, "all slots are served", func() error {
			state := string(conn.MustDo(t, "CLUSTER", "INFO").Text)
			return testkit.Check(strings.Contains(state, "cluster_state:ok"), "%s", state)
		})
	}
	run(t, addrs[0], "SET a 1", "SET d 1")
	run(t, addrs[1], "SET b 1", "SET c 1")
	c.start(primacy.RedisCluster, addrs[0])
	c.drain()
	run(t, addrs[0], "DEL d")
	run(t, addrs[1], "DEL c")
	c.drain()
	want := sourceKeys(t, addrs[0])
	maps.Copy(want, sourceKeys(t, addrs[1]))
	c.checkKeys(want)
	if masters, _, err := replicator.ClusterNodes(t.Context(), c.connect(), addrs[0]); !slices.Equal(masters, []string{addrs[1], addrs[0]}) {
		t.Errorf("the masters are %v (%v), want the owner of slot 0 first", masters, err)
	}

	// A scan can miss the keys of a migrating slot, so it must not succeed or delete anything.
	destination := testkit.MustDial(t, addrs[1]).MustDo(t, "CLUSTER", "MYID").Text
	run(t, addrs[0], "DEL a", "CLUSTER SETSLOT 8000 MIGRATING "+string(destination))
	if err := c.tryDrain(); !strings.Contains(fmt.Sprint(err), "moved during the scan") {
		t.Errorf("got %v while a slot is migrating", err)
	}
	c.checkKeys(want)
}

// fillCollections creates a collection of each type. Each one takes about 3 MB and has a TTL.
func fillCollections(t *testing.T, addr string) {
	t.Helper()
	conn := testkit.MustDial(t, addr)
	for _, add := range []string{"'HSET', 'hash', i, v", "'SADD', 'set', v", "'ZADD', 'zset', i, v", "'RPUSH', 'list', v", "'XADD', 'stream', i .. '-1', 'f', v"} {
		for part := range 3 {
			script := "for i = ARGV[1] * 500, ARGV[1] * 500 + 499 do local v = i .. string.rep('x', 2000) redis.call(" + add + ") end"
			conn.MustDo(t, "EVAL", script, "0", fmt.Sprint(part))
		}
	}
	// Some of the pending entries have no entry.
	run(t, addr, "XGROUP CREATE stream g 0", "XREADGROUP GROUP g c COUNT 1400 STREAMS stream >", "XTRIM stream MINID 10", "XDEL stream 700-1")
	for _, key := range []string{"hash", "set", "zset", "list", "stream"} {
		conn.MustDo(t, "PEXPIREAT", key, expireTime)
	}
}

// P7: A full sync copies collections that exceed max-entry-bytes and the memory budget. A scan
// reads each value whole, so it is limited by the memory budget.
func TestLargeCollectionsAreCopiedInParts(t *testing.T) {
	t.Parallel()
	for name, kind := range redisKinds {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			addr := testkit.StartRedis(t, "--rdbcompression", "no").Addr()
			fillCollections(t, addr)
			c, peer := newCluster(t), primacy.Peer{Kind: kind, Addr: addr}
			c.budget = 2 << 20
			if !kind.Streams() {
				if err := c.Survey(t.Context(), peer); !errors.Is(err, replicator.ErrUnsupported) {
					t.Errorf("got %v for values that exceed the memory budget", err)
				}
				c.budget = 4 << 20
			}
			if err := c.Survey(t.Context(), peer); err != nil {
				t.Error(err)
			}
			c.start(kind, addr)
			c.checkEqual()
			// Each scan pass restarts the count, and checkEqual may have interrupted one.
			testkit.Eventually(t, timeout, "all keys are counted", func() error {
				keys := c.store.Import().Keys
				return testkit.Check(keys == 5, "%d keys were counted, want 5", keys)
			})
		})
	}
}

func TestUnsupportedDataIsListedAndHaltsReplication(t *testing.T) {
	t.Parallel()
	for name, kind := range redisKinds {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			addr := testkit.StartRedis(t, "--databases", "20", "--rdbcompression", "no").Addr()
			c, long := following(t, kind, addr), strings.Repeat("x", 1<<20)
			run(t, addr, "PFADD h a", "PFDEBUG TODENSE h") // the first thing that a PSYNC source sends
			run(t, addr, "XGROUP CREATE a "+long[:513]+" 0 MKSTREAM", "COPY a b", "SADD long 1"+long+" 2"+long, "SELECT 17", "SET k v")
			err := c.Survey(t.Context(), primacy.Peer{Kind: kind, Addr: addr})
			for _, want := range []string{"2 × stream", "1 × string or element larger than max-entry-bytes", "1 × key in a database"} {
				if !errors.Is(err, replicator.ErrUnsupported) || !strings.Contains(err.Error(), want) {
					t.Errorf("got %v, want %q", err, want)
				}
			}
			c.checkHalts("supported")
		})
	}
}

func TestSurveyReportsRefusedPSYNC(t *testing.T) {
	t.Parallel()
	peer := primacy.Peer{Kind: primacy.Redis, Addr: testkit.StartRedis(t, "--rename-command", "PSYNC", "").Addr()}
	if err := newCluster(t).Survey(t.Context(), peer); !errors.Is(err, psyncclient.ErrRefused) {
		t.Errorf("got %v, want %v", err, psyncclient.ErrRefused)
	}
}

func loadLibrary(t *testing.T, conn *testkit.Client, name string, padding int) {
	t.Helper()
	code := fmt.Sprintf("#!lua name=%s\nredis.register_function('%[1]s', function() return 1 end)\n--", name)
	conn.MustDo(t, "FUNCTION", "LOAD", code+strings.Repeat("x", padding))
}

func TestEpochLibrariesAreNotImported(t *testing.T) {
	t.Parallel()
	for name, kind := range redisKinds {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			addr := testkit.StartRedis(t).Addr()
			conn := testkit.MustDial(t, addr)
			loadLibrary(t, conn, "app", 0)
			loadLibrary(t, conn, replicator.EpochLibraryPrefix+"1", 0)
			c := following(t, kind, addr)
			check := func(after string, want ...string) {
				t.Helper()
				if c.drain(); !slices.Equal(c.libraries(), want) {
					t.Errorf("after %s the libraries are %v, want %v", after, c.libraries(), want)
				}
			}
			check("the first copy", "app")
			loadLibrary(t, conn, replicator.EpochLibraryPrefix+"2", 0)
			check("FUNCTION LOAD", "app")
			conn.MustDo(t, "FUNCTION", "DELETE", replicator.EpochLibraryPrefix+"1")
			check("FUNCTION DELETE", "app")
			conn.MustDo(t, "FUNCTION", "RESTORE", string(conn.MustDo(t, "FUNCTION", "DUMP").Text), "FLUSH")
			check("FUNCTION RESTORE", "app")
			c.stop()
			conn.MustDo(t, "FUNCTION", "FLUSH")
			c.failOver()
			check("FUNCTION FLUSH")
		})
	}
}

// P1: A copy replaces all libraries in one operation, unless that exceeds the work limit.
func TestLibrariesAreReplacedTogether(t *testing.T) {
	t.Parallel()
	for libraries, atomically := range map[int]bool{4: true, 25: false} {
		addr := testkit.StartRedis(t).Addr()
		conn := testkit.MustDial(t, addr)
		for i := range libraries {
			loadLibrary(t, conn, fmt.Sprint("l", i), 100<<10)
		}
		c := newCluster(t)
		var operations atomic.Int64
		c.onOperation(func(op [][]byte) bool {
			if mentions(op, "FUNCTION") {
				operations.Add(1)
			}
			return false
		})
		c.start(primacy.Redis, addr)
		if c.drain(); len(c.libraries()) != libraries || (operations.Load() == 1) != atomically {
			t.Errorf("%d of %d libraries were loaded in %d operations", len(c.libraries()), libraries, operations.Load())
		}
	}
}

// mentions reports whether an argument of an operation starts with prefix.
func mentions(op [][]byte, prefix string) bool {
	return slices.ContainsFunc(op, func(arg []byte) bool { return bytes.HasPrefix(arg, []byte(prefix)) })
}

// No data is copied, and CompleteUntil does not advance, while Verify fails.
func TestVerifyGuardsReplication(t *testing.T) {
	t.Parallel()
	for name, kind := range redisKinds {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			addr := testkit.StartRedis(t).Addr()
			c, errWrongPeer := following(t, kind, addr), errors.New("wrong peer")
			c.verify.Store(&errWrongPeer)
			if !kind.Streams() {
				_ = c.tryDrain() // starts a pass
			}
			testkit.Eventually(t, timeout, "the session ends", func() error {
				return testkit.Check(errors.Is(c.Problem(), errWrongPeer), "the problem is %v", c.Problem())
			})
			complete := c.store.Import().CompleteUntil
			run(t, addr, "SET k v")
			c.failOver()
			testkit.Eventually(t, timeout, "the next session fails", func() error {
				return testkit.Check(errors.Is(c.Problem(), errWrongPeer), "the problem is %v", c.Problem())
			})
			if c.checkKeys(nil); c.store.Import().CompleteUntil > complete {
				t.Errorf("CompleteUntil advanced from %d to %d", complete, c.store.Import().CompleteUntil)
			}
			c.verify.Store(nil)
			c.checkEqual()
		})
	}
}

func TestSubmitWrapsTheReply(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	if err := c.Replicator.Submit(t.Context(), command.PrimacySet(&primacy.State{}, nil)); !errors.Is(err, resp.ErrSyntax) {
		t.Errorf("got %v, want %v", err, resp.ErrSyntax)
	}
}
