package sharding_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast/holdfast/integration/internal/clientlib"
	"github.com/holdfast/holdfast/integration/internal/verify"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
)

// kinds lists the commands that write and read a key of each type. "@" stands for the key.
var kinds = []struct{ write, read string }{
	{"SET @ value-@", "GET @"},
	{"RPUSH @ a @ c", "LRANGE @ 0 -1"},
	{"SADD @ a @ c", "SMISMEMBER @ a @ c; SCARD @"},
	{"ZADD @ 0.1 a -inf @", "ZRANGE @ 0 -1 WITHSCORES"},
	{"HSET @ a 1 b @; HEXPIRE @ 7200 FIELDS 1 a", "HGETALL @; HPEXPIRETIME @ FIELDS 2 a b"},
	{"XADD @ * a @", "XRANGE @ - +"},
	{"PFADD @ a @", "GET @"},
}

// dataset is the expected contents of the keys that fill has written.
type dataset struct {
	reads   []string
	replies []string
}

// fill writes n keys of all types, half of them with a TTL.
func (f fleet) fill(n int) dataset {
	f[0].t.Helper()
	var writes, reads []string
	for i := range n {
		kind, key := kinds[i%len(kinds)], "key:"+strconv.Itoa(i)
		if i%2 == 0 {
			kind.write += "; EXPIRE @ " + strconv.Itoa(3600+i)
		}
		writes = append(writes, strings.Split(strings.ReplaceAll(kind.write, "@", key), ";")...)
		reads = append(reads, strings.Split(strings.ReplaceAll(kind.read+"; PEXPIRETIME @", "@", key), ";")...)
	}
	f.pipeline(writes...)
	return f.record(reads...)
}

// record returns the dataset that the given commands read.
func (f fleet) record(reads ...string) dataset { return dataset{reads, f.pipeline(reads...)} }

// pipeline executes command lines with a new cluster client, and returns their formatted replies.
func (f fleet) pipeline(lines ...string) (replies []string) {
	t, c := f[0].t, f.client()
	t.Helper()
	defer c.Close()
	for chunk := range slices.Chunk(lines, 2000) {
		p := c.Pipeline()
		for _, line := range chunk {
			var args []any
			for arg := range strings.FieldsSeq(line) {
				args = append(args, arg)
			}
			p.Do(t.Context(), args...)
		}
		cmds, _ := p.Exec(t.Context()) // the commands hold the errors
		for _, cmd := range cmds {
			if err := cmd.Err(); err != nil && !errors.Is(err, redis.Nil) {
				t.Fatalf("%.100s: %v", cmd, err)
			}
			replies = append(replies, fmt.Sprint(cmd.(*redis.Cmd).Val()))
		}
	}
	return replies
}

func (f fleet) checkData(want dataset) {
	f[0].t.Helper()
	for i, got := range f.pipeline(want.reads...) {
		if got != want.replies[i] {
			f[0].t.Fatalf("%.100s = %.1000s, want %.1000s", want.reads[i], got, want.replies[i])
		}
	}
}

// think is the pause between two operations of a background client.
const think = 20 * time.Millisecond

// background runs fn until the returned function is called or the test ends. Either cancels ctx
// and waits for fn.
func background(t testing.TB, fn func(ctx context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { fn(ctx) })
	t.Cleanup(running.Wait)
	return func() {
		cancel()
		running.Wait()
	}
}

// startCounters increments each key in turn, and fails the test if an increment fails, is lost or
// is executed twice. The returned function stops it and returns the highest latency.
func startCounters(t testing.TB, c *redis.ClusterClient, keys ...string) func() time.Duration {
	var slowest time.Duration
	stop := background(t, func(ctx context.Context) {
		for want, last := int64(1), false; !last; want++ {
			last = !clock.Sleep(ctx, think)
			for _, key := range keys {
				started := testkit.Now()
				if got, err := c.Incr(context.WithoutCancel(ctx), key).Result(); got != want {
					t.Errorf("INCR %s = %d (%v), want %d", key, got, err, want)
					return
				}
				slowest = max(slowest, testkit.Now()-started)
			}
		}
	})
	return func() time.Duration {
		stop()
		return slowest
	}
}

// failingRecorder fails a test on any violation.
type failingRecorder struct{ t testing.TB }

func (failingRecorder) Event(_, _ string) {}

func (failingRecorder) Count(string) {}

func (r failingRecorder) Violation(guarantee, text string) { r.t.Errorf("%s: %s", guarantee, text) }

// startHistory runs the register workload on keys with the given tag. After a redirection, its
// clients try a random node, so they would also find a second shard that serves the slot. The
// returned function stops them and checks that the history is linearizable.
func (f fleet) startHistory(tag string) (check func(serving *shard)) {
	t, all := f[0].t, verify.All()
	var nodes []verify.Node
	for _, addr := range f.addrs() {
		nodes = append(nodes, verify.Node{Data: addr})
	}
	target := verify.Target{Nodes: func() []verify.Node { return nodes }, Forwarding: true, ElectionTimeout: time.Second}
	e := verify.NewEnv(tag+"register", target, failingRecorder{t}, think, testkit.Seed(t))
	w := all[slices.IndexFunc(all, func(d verify.Definition) bool { return d.Name == "register" })].New()
	stop := background(t, func(ctx context.Context) { w.Run(ctx, e) })
	return func(serving *shard) {
		stop()
		e.Nodes = func() []verify.Node { return []verify.Node{{Data: serving.master().Addr()}} }
		w.Check(e)
	}
}

// building keeps parallel tests from running npm in the same directory.
var building sync.Mutex

// buildLibraries returns go-redis, ioredis and redis-py in cluster mode.
func buildLibraries(t testing.TB) []clientlib.Library {
	t.Helper()
	building.Lock()
	defer building.Unlock()
	return clientlib.Build(t, slices.DeleteFunc(slices.Clone(clientlib.ClusterLibraries), func(l clientlib.Library) bool {
		return !slices.Contains([]string{"go-redis", "ioredis", "redis-py"}, strings.Fields(l.Name)[0])
	}))
}

// apps is a group of programs, each of which increments one key through a client library.
type apps struct {
	clientlib.Scenario
	keys []string
}

// startApps starts a program for each library and key prefix, and waits until all are writing.
func (f fleet) startApps(libraries []clientlib.Library, prefixes ...string) *apps {
	a := &apps{Scenario: clientlib.Scenario{T: f[0].t, System: &deployment.System{Name: "shards"}}}
	a.T.Helper()
	for _, prefix := range prefixes {
		for _, l := range libraries {
			key := prefix + strings.Fields(l.Name)[0]
			a.keys = append(a.keys, key)
			a.Clients = append(a.Clients, clientlib.StartClient(a.T, l, key, f.addrs(), deployment.Credentials{}))
			a.waitWriting()
		}
	}
	return a
}

func (a *apps) waitWriting() {
	a.T.Helper()
	a.WaitRecovered(a.T, testkit.Now())
}

// finish stops the programs, and checks that no acknowledged increment was lost.
func (a *apps) finish(f fleet) {
	a.T.Helper()
	a.waitWriting()
	for i, c := range a.Clients {
		c.Quit(a.T)
		c.Counter, _ = strconv.ParseInt(f.pipeline("GET " + a.keys[i])[0], 10, 64)
	}
	a.CheckLosses()
}

// finishUndisturbed is like finish, but also checks that no increment failed or was repeated.
func (a *apps) finishUndisturbed(f fleet) {
	a.T.Helper()
	a.finish(f)
	for i, c := range a.Clients {
		if failed, repeated := c.Failed(0, testkit.Now()), c.Repeated(0, testkit.Now()); len(failed) > 0 || repeated {
			a.T.Errorf("INCR %s: failures %v, executed twice: %t", a.keys[i], failed, repeated)
		}
	}
}
