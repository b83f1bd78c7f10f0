package durability_test

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/workload"
)

// P4, P6, P8: 50,000 keys that expire in the same second are removed promptly, and at the same log
// index on every node. Meanwhile, reads of other keys have a p99 below 10 ms.
//
// Replaying each node's log shows the index at which each key was removed. The expired key count,
// applied index and digest that INFO reported on the running nodes must agree with the replay.
func TestMassExpiry(t *testing.T) {
	delay := 0
	testkit.Retry(t, harness.Attempts(), func(try testing.TB) {
		delay += 8
		massExpiry(t, try, delay)
	})
}

// massExpiry writes keys that expire delay seconds after the first write. Differences between the
// nodes' logs are reported to strict. Other failures go to t and may be retried, because writes and
// reads can be slow on a busy machine.
func massExpiry(strict, t testing.TB, delay int) {
	t.Helper()
	c := harness.StartCluster(t, testkit.ClusterOptions{})
	const keys = 50_000
	m := harness.NewRetryClient(t, c)
	m.MustDo(t, "SET", "stays", "here")
	expireAt := fillWave(t, c, keys, delay)
	if got := m.MustDo(t, "DBSIZE").Int(); got != keys+1 {
		t.Fatalf("%d keys before the mass expiry, want %d", got, keys+1)
	}
	before := func(seconds int64) func() error {
		return func() error {
			at, _, err := m.Do("TIME")
			if err != nil {
				return err
			}
			s, _ := strconv.ParseInt(string(at.Elems[0].Text), 10, 64)
			return testkit.Check(s >= expireAt-seconds, "%d s to go", expireAt-s)
		}
	}
	watch := sampleInfo(t, c)
	limit := 10 * time.Millisecond
	// Use the spare time to measure the machine's baseline latency.
	if !harness.Long() && before(3)() != nil {
		if baseline, err := readDuring(t, c, time.Second); err == nil {
			limit = max(limit, 3*micros(baseline.ValueAtQuantile(99)))
		}
	}
	testkit.Eventually(t, time.Minute, "the second before the mass expiry", before(1))
	hist, err := readDuring(t, c, 4*time.Second)
	t.Logf("%d reads during the mass expiry: p50 %v, p99 %v, worst %v", hist.TotalCount(),
		micros(hist.ValueAtQuantile(50)), micros(hist.ValueAtQuantile(99)), micros(hist.Max()))
	for _, n := range c.Nodes {
		testkit.Eventually(t, 15*time.Second, "all expired keys are removed from "+n.ID, func() error {
			got, err := harness.Query(n, "DBSIZE")
			return errors.Join(err, testkit.Check(got.Int() == 1, "%d keys left", got.Int()-1))
		})
	}
	seen := watch.finish()
	if t.Failed() {
		return // the samples are incomplete
	}
	compareWithLogs(strict, t, c, seen, keys)
	if err != nil {
		t.Errorf("GET during the mass expiry: %v", err)
	}
	if p99 := micros(hist.ValueAtQuantile(99)); p99 >= limit {
		t.Errorf("GET p99 during the mass expiry is %v, want below %v", p99, limit)
	}
}

// fillWave writes keys that all expire within the same second, delay seconds from now. It returns
// that second in cluster time.
func fillWave(t testing.TB, c *testkit.Cluster, keys, delay int) (expireAt int64) {
	t.Helper()
	seconds, _ := strconv.ParseInt(string(harness.NewRetryClient(t, c).MustDo(t, "TIME").Elems[0].Text), 10, 64)
	expireAt = seconds + int64(delay)
	p := workload.Pipeliner{Cluster: c}
	defer p.Close()
	for first := 0; first < keys; first += 1000 {
		var commands [][]string
		for i := first; i < first+1000; i++ {
			at := strconv.FormatInt(expireAt*1000+int64(i%1000), 10)
			commands = append(commands, []string{"SET", "wave:" + strconv.Itoa(i), "session", "PXAT", at})
		}
		testkit.Eventually(t, harness.Timeout, "the keys are written", func() error { return p.Do(commands) })
	}
	return expireAt
}

// infoSampler polls INFO on every node.
type infoSampler struct {
	stop atomic.Bool
	wait sync.WaitGroup
	seen [][]sample // samples by node index
}

// sampleInfo polls INFO on all nodes until finish is called.
func sampleInfo(t testing.TB, c *testkit.Cluster) *infoSampler {
	t.Helper()
	w := &infoSampler{seen: make([][]sample, len(c.Nodes))}
	for i, n := range c.Nodes {
		w.wait.Go(func() {
			var client *testkit.Client
			poll := func() (err error) {
				if client == nil {
					if client, err = testkit.Dial(n.Addr(), 5*time.Second); err != nil {
						client = nil
						return err
					}
				}
				r, err := client.Do("INFO")
				if err != nil { // an election closes connections
					_ = client.Close()
					client = nil
					return err
				}
				w.seen[i] = append(w.seen[i], parseSample(testkit.ParseInfo(string(r.Text))))
				return nil
			}
			for !w.stop.Load() {
				_ = poll()
				time.Sleep(5 * time.Millisecond)
			}
			testkit.Eventually(t, harness.Timeout, "a final sample from "+n.ID, poll)
			_ = client.Close()
		})
	}
	t.Cleanup(func() { w.finish() }) // runs before the nodes are killed
	return w
}

// finish takes a final sample from each node and returns all samples.
func (w *infoSampler) finish() [][]sample {
	w.stop.Store(true)
	w.wait.Wait()
	return w.seen
}

func parseSample(info map[string]string) (s sample) {
	s.expired, _ = strconv.ParseUint(info["expired_keys"], 10, 64)
	s.applied, _ = strconv.ParseUint(info["raft_applied_index"], 10, 64)
	s.digest, _ = strconv.ParseUint(info["raft_digest"], 16, 64)
	return s
}

// compareWithLogs stops the nodes and replays their logs. Each key must expire at the same index in
// every log, and the logs must agree with the INFO samples. Violations are reported to strict. If
// no sample was taken while the keys were expiring, the failure is reported to t.
func compareWithLogs(strict, t testing.TB, c *testkit.Cluster, seen [][]sample, keys int) {
	t.Helper()
	for _, n := range c.Nodes {
		n.Kill9()
	}
	var first *logReplay
	for i, n := range c.Nodes {
		last := seen[i][len(seen[i])-1]
		r := replayLog(strict, n.DataDir, last.applied)
		if len(r.expiredAt) != keys || len(r.repeated) != 0 {
			strict.Errorf("%s: log expired %d keys, %d of them repeatedly; want %d, once each", n.ID, len(r.expiredAt), len(r.repeated), keys)
		}
		if first == nil {
			first = r
		}
		for key, index := range first.expiredAt {
			if r.expiredAt[key] != index {
				strict.Fatalf("%s expired at index %d on %s but at %d on %s", key, index, c.Nodes[0].ID, r.expiredAt[key], n.ID)
			}
		}
		if !r.exact(last) || last.expired != uint64(keys) {
			strict.Errorf("%s: last sample = %+v, replay = %+v", n.ID, last, r.points[len(r.points)-1])
		}
		during, exact := 0, 0
		for k, s := range seen[i] {
			if k > 0 {
				if err := r.explain(seen[i][k-1], s); err != nil {
					strict.Fatalf("%s: %v", n.ID, err)
				}
			}
			if s.expired == 0 || s.expired == uint64(keys) {
				continue
			}
			during++
			if r.exact(s) {
				exact++
			}
		}
		t.Logf("%s: %d samples, %d during the mass expiry, %d of those matching the replay exactly", n.ID, len(seen[i]), during, exact)
		if exact == 0 {
			t.Errorf("%s: no sample taken during the mass expiry matches the replayed digest", n.ID)
		}
	}
}

func micros(n int64) time.Duration { return time.Duration(n) * time.Microsecond }

// readDuring reads one key over several connections for d, and returns the latencies in µs.
func readDuring(t testing.TB, c *testkit.Cluster, d time.Duration) (*hdrhistogram.Histogram, error) {
	t.Helper()
	addr := c.Nodes[c.WaitMaster(harness.Timeout)].Addr()
	sum := hdrhistogram.New(1, time.Minute.Microseconds(), 3)
	var mu sync.Mutex
	var failed error
	var wait sync.WaitGroup
	end := testkit.Now() + d
	for range 8 {
		client := testkit.MustDial(t, addr)
		wait.Go(func() {
			own := hdrhistogram.New(1, time.Minute.Microseconds(), 3)
			for testkit.Now() < end {
				sent := testkit.Now()
				reply, err := client.Do("GET", "stays")
				if err := errors.Join(err, testkit.Check(string(reply.Text) == "here", "got %v", reply)); err != nil {
					mu.Lock()
					defer mu.Unlock()
					failed = err
					return
				}
				_ = own.RecordValue((testkit.Now() - sent).Microseconds())
				time.Sleep(time.Millisecond)
			}
			mu.Lock()
			defer mu.Unlock()
			sum.Merge(own)
		})
	}
	wait.Wait()
	return sum, failed
}

// watchedKey is a key whose expiry is being observed. Times are on the testkit.Now clock.
type watchedKey struct {
	key          string
	earliest     time.Duration // lower bound of its expire time
	latest       time.Duration // upper bound of its expire time
	seenGone     bool
	resurrection bool // a reappearance has been reported
}

// P4: a key disappears no more than 250 ms before its expire time, and no more than 250 ms after it
// on the master or 1 s after it on a replica. It never reappears. The same holds across a failover.
func TestKeysExpireOnTime(t *testing.T) {
	harness.Parallel(t)
	for _, kill := range []bool{false, true} {
		name := "steady"
		if kill {
			name = "failover"
		}
		t.Run(name, func(t *testing.T) {
			harness.Parallel(t)
			testkit.Retry(t, harness.Attempts(), func(try testing.TB) { checkExpiry(t, try, kill) })
		})
	}
}

// checkExpiry watches keys on the master and, unless the master is killed, on a replica. It reports
// failures as watchExpiry does.
func checkExpiry(strict, t testing.TB, kill bool) {
	t.Helper()
	c := harness.StartCluster(t, testkit.ClusterOptions{})
	spans := writeExpiringKeys(t, c, harness.Pick(100, 500), 2*time.Second, 6*time.Second)
	var stop atomic.Bool
	var wait sync.WaitGroup
	defer func() {
		stop.Store(true)
		wait.Wait()
	}()
	observe := func(at reader) {
		own := slices.Clone(spans)
		wait.Go(func() { watchExpiry(strict, t, &stop, at, own) })
	}
	observe(reader{masterDialer(c), 250 * time.Millisecond})
	if !kill {
		replica := c.Nodes[(c.WaitMaster(harness.Timeout)+1)%3]
		testkit.Eventually(t, 10*time.Second, "the replica has all keys", func() error {
			r, err := harness.Query(replica, "EXISTS", spans[len(spans)-1].key)
			return errors.Join(err, testkit.Check(r.Int() == 1, "last key is missing"))
		})
		observe(reader{func() (*testkit.Client, error) { return testkit.Dial(replica.Addr(), time.Second) }, time.Second})
	} else {
		time.Sleep(time.Second)
		c.Nodes[c.WaitMaster(harness.Timeout)].Kill9()
	}
	time.Sleep(spans[len(spans)-1].latest + 2*time.Second - testkit.Now())
}

// masterDialer returns a function that finds the master through the Sentinel ports and connects to
// it.
func masterDialer(c *testkit.Cluster) func() (*testkit.Client, error) {
	sentinels := c.Sentinels()
	return func() (*testkit.Client, error) {
		for _, s := range sentinels {
			addr, err := testkit.QuerySentinel(s)
			if err != nil {
				continue
			}
			if role, err := testkit.Role(addr); err == nil && role == "master" {
				return testkit.Dial(addr, time.Second)
			}
		}
		return nil, errors.New("no master")
	}
}

// writeExpiringKeys writes n keys with increasing TTLs in the given range. Half of the keys use a
// relative TTL, and the other half use an absolute time from this machine's clock.
func writeExpiringKeys(t testing.TB, c *testkit.Cluster, n int, shortest, longest time.Duration) []watchedKey {
	t.Helper()
	m := harness.NewRetryClient(t, c)
	spans := make([]watchedKey, n)
	for i := range spans {
		ttl := shortest + (longest-shortest)*time.Duration(i)/time.Duration(n)
		key := fmt.Sprintf("expiring:%d", i)
		sent := testkit.Now()
		option, expiry := "PX", ttl.Milliseconds()
		if i%2 == 1 {
			option, expiry = "PXAT", time.Now().Add(ttl).UnixMilli()
		}
		m.MustDo(t, "SET", key, "here", option, strconv.FormatInt(expiry, 10))
		spans[i] = watchedKey{key: key, earliest: sent + ttl.Truncate(time.Millisecond), latest: testkit.Now() + ttl}
	}
	return spans
}

// reader describes a node to read keys from, and how long after a key's expiry that node may still
// return the key.
type reader struct {
	connect func() (*testkit.Client, error)
	late    time.Duration
}

// watchExpiry reads all keys repeatedly. A key that expires early or reappears is reported to
// strict. A key that expires late is reported to t, which allows a retry, because a busy machine
// can delay expiry.
func watchExpiry(strict, t testing.TB, stop *atomic.Bool, at reader, spans []watchedKey) {
	t.Helper()
	const early = 250 * time.Millisecond
	var client *testkit.Client
	readings := 0
	for !stop.Load() {
		if client == nil {
			var err error
			if client, err = at.connect(); err != nil {
				time.Sleep(harness.RetryPause)
				continue
			}
		}
		for i := range spans {
			s := &spans[i]
			sent := testkit.Now()
			reply, err := client.Do("GET", s.key)
			got := testkit.Now()
			if err != nil {
				client.Close()
				client = nil
				break
			}
			readings++
			switch {
			case reply.Null && got < s.earliest-early:
				strict.Errorf("%s disappeared %v before its expire time", s.key, s.earliest-got)
			case !reply.Null && sent > s.latest+at.late:
				t.Errorf("%s still existed %v after its expire time", s.key, sent-s.latest)
			case !reply.Null && s.seenGone && !s.resurrection:
				s.resurrection = true
				strict.Errorf("%s reappeared", s.key)
			}
			s.seenGone = s.seenGone || reply.Null
		}
		time.Sleep(5 * time.Millisecond)
	}
	for _, s := range spans {
		if !s.seenGone {
			t.Errorf("%s never expired", s.key)
		}
	}
	if client != nil {
		client.Close()
	}
	t.Logf("%d reads", readings)
}
