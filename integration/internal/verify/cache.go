package verify

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
)

const (
	cacheGuarantee = "client-side caching"
	// cacheKeys is the number of keys. Key 0 has a TTL, and the others are counters.
	cacheKeys = 6
)

// cacheWorkload checks that cached values are invalidated. One client changes keys, while one
// client per node caches them with CLIENT TRACKING.
type cacheWorkload struct {
	mu    sync.Mutex
	acked [cacheKeys]int64 // the highest acknowledged value of each counter
	open  []*cachingClient // the clients that were still connected when Run ended
}

// cachingClient is one connection with tracking enabled, and its cache.
type cachingClient struct {
	*link
	node  Node
	mode  string
	cache clientCache
}

func cacheKey(e *Env, i int) string { return e.Name + ":" + strconv.Itoa(i) }

func (w *cacheWorkload) Run(ctx context.Context, e *Env) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { e.onEachNode(ctx, func(ctx context.Context, n Node) { w.read(ctx, e, n) }) })
	c := e.Client(0)
	defer c.Close()
	// Writes are rarer than reads, so that the next write does not hide a missing invalidation.
	for n := 0; clock.Sleep(ctx, e.Think) && e.pollPause(ctx); n++ {
		i := e.IntN(cacheKeys)
		if i == 0 {
			c.Do("SET", cacheKey(e, 0), strconv.Itoa(n), "NX", "PX", strconv.Itoa(100+e.IntN(3000)))
		} else if r := c.Do("INCR", cacheKey(e, i)); r.Outcome == testkit.Done {
			w.mu.Lock()
			w.acked[i] = r.Int()
			w.mu.Unlock()
		}
	}
}

// read keeps a caching client connected to n, and leaves the last connection open for Check.
func (w *cacheWorkload) read(ctx context.Context, e *Env, n Node) {
	var c *cachingClient
	for e.pollPause(ctx) {
		if c == nil {
			c = newCachingClient(e, n)
		} else if !w.round(e, c, e.IntN(cacheKeys)) || e.IntN(500) == 0 {
			c.close()
			c = nil
		}
	}
	if c != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.open = append(w.open, c)
	}
}

// newCachingClient enables tracking in a random mode. It returns nil if it fails.
func newCachingClient(e *Env, n Node) *cachingClient {
	c := &cachingClient{link: e.linkTo(n.Data), node: n, mode: "default", cache: clientCache{}}
	track := []string{"CLIENT", "TRACKING", "ON"}
	if e.IntN(2) == 0 {
		c.mode, track = "BCAST", append(track, "BCAST", "PREFIX", e.Name+":")
	}
	if r := c.send([]string{"HELLO", "3"}, track); r[0].Outcome != testkit.Done || r[1].Outcome != testkit.Done {
		c.close()
		return nil
	}
	e.Event(e.Name, fmt.Sprintf("tracking on %s in %s mode", n.ID, c.mode))
	return c
}

// call sends a command and applies the invalidations that precede its reply. It returns false if
// the command fails.
func (c *cachingClient) call(e *Env, args ...string) (testkit.Reply, bool) {
	if c.conn.Send(args...) != nil {
		return testkit.Reply{}, false
	}
	for {
		r, err := c.conn.Read()
		if err != nil || r.Type != '>' {
			return r, err == nil && r.Err() == nil
		}
		if c.cache.invalidate(r.Elems[1]) {
			e.Count("cache: invalidations in " + c.mode + " mode")
		}
	}
}

// round reads one key and looks for cached values that are known to have changed on the client's
// node. It returns false if the connection is no longer usable.
func (w *cacheWorkload) round(e *Env, c *cachingClient, i int) bool {
	w.mu.Lock()
	acked := w.acked
	w.mu.Unlock()
	start := clock.Mono()
	role, ok := c.call(e, "ROLE")
	if !ok {
		return false
	}
	master := isMasterRole(role)
	for k := 1; master && k < cacheKeys; k++ {
		c.cache.acknowledged(cacheKey(e, k), acked[k], clock.Mono())
	}
	r, ok := c.call(e, "GET", cacheKey(e, i))
	if !ok {
		return r.Type == '-'
	}
	// A forwarded read can be ahead of the node, and a stale read hides an expired key before the
	// key is removed. In both cases, the invalidation may take arbitrarily long.
	applied := (master || !e.Forwarding) && (!r.Null || master && !e.LocalReads)
	c.cache.store(cacheKey(e, i), string(r.Text), clock.Mono(), applied)
	for _, text := range c.cache.overdue(start - e.Slack) {
		e.Violatef(cacheGuarantee, "on %s in %s mode, %s", c.node.ID, c.mode, text)
	}
	return true
}

// Check changes every key and waits until each remaining client has an empty cache or is
// disconnected.
func (w *cacheWorkload) Check(e *Env) {
	writer := e.Client(0)
	defer writer.Close()
	changed := e.settle(cacheGuarantee, func() error {
		for i := range cacheKeys {
			if r := writer.Do("SET", cacheKey(e, i), "-1"); r.Outcome != testkit.Done {
				return fmt.Errorf("cannot write %s: %v", cacheKey(e, i), r.Reply)
			}
		}
		return nil
	})
	for _, c := range w.open {
		if changed && slices.Contains(e.Nodes(), c.node) {
			e.settle(cacheGuarantee, func() error {
				_, connected := c.call(e, "PING")
				return testkit.Check(!connected || len(c.cache) == 0, "%s never invalidated %v in %s mode",
					c.node.ID, slices.Sorted(maps.Keys(c.cache)), c.mode)
			})
		}
		c.close()
	}
}

// clientCache holds the values that one connection has read and that have not been invalidated.
type clientCache map[string]*cachedValue

type cachedValue struct {
	value    string
	readAt   time.Duration
	evidence string        // how the change of the value became known; "" if it has not
	knownAt  time.Duration // when it became known
}

// invalidate applies the payload of an invalidation message, and reports whether it removed a key.
func (c clientCache) invalidate(keys testkit.Reply) bool {
	before := len(c)
	if keys.Null {
		clear(c)
	}
	for _, key := range keys.Strings() {
		delete(c, key)
	}
	return len(c) < before
}

// store records a read. If applied is set, the value reflects a change that the node has applied.
func (c clientCache) store(key, value string, now time.Duration, applied bool) {
	switch v := c[key]; {
	case v == nil:
		c[key] = &cachedValue{value: value, readAt: now}
	case applied && v.value != value && v.evidence == "":
		v.evidence, v.knownAt = fmt.Sprintf("the node returned %q", value), now
	}
}

// acknowledged records that the node is the master and that a counter had already reached value.
func (c clientCache) acknowledged(key string, value int64, now time.Duration) {
	if v := c[key]; v != nil && v.evidence == "" {
		if cached, _ := strconv.ParseInt(v.value, 10, 64); cached < value {
			v.evidence, v.knownAt = fmt.Sprintf("the value %d had been acknowledged", value), now
		}
	}
}

// overdue removes and describes the values that were known to have changed before the given time,
// when a round trip started that has since finished.
func (c clientCache) overdue(before time.Duration) (anomalies []string) {
	for key, v := range c {
		if v.evidence != "" && v.knownAt < before {
			anomalies = append(anomalies, fmt.Sprintf("%s = %q was cached at %.3fs and not invalidated, although %s at %.3fs",
				key, v.value, v.readAt.Seconds(), v.evidence, v.knownAt.Seconds()))
			delete(c, key)
		}
	}
	slices.Sort(anomalies)
	return anomalies
}
