package compat_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/workload"
)

// P1, P8: the go-redis failover client follows the master and loses no acknowledged write.
func TestGoRedisFollowsTheMaster(t *testing.T) {
	c := harness.StartCluster(t, testkit.ClusterOptions{})
	client := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: testkit.MasterName, SentinelAddrs: c.Sentinels()})
	t.Cleanup(func() { _ = client.Close() })
	job := &goRedisJob{client: client}
	const workers = 4
	var wait sync.WaitGroup
	for i := range workers {
		wait.Go(func() { job.work(fmt.Sprintf("go-redis:%d:", i)) })
	}
	testkit.Eventually(t, harness.Timeout, "first writes", job.moreThan(50))
	node := c.Nodes[c.WaitMaster(harness.Timeout)]
	killed := testkit.Now()
	node.Kill9()
	testkit.Eventually(t, harness.Timeout, "writes after the kill", job.moreThan(job.acknowledged.Load()+100))
	node.Start()
	c.WaitHealthy(harness.Timeout)
	job.stop.Store(true)
	wait.Wait()

	ws := &workload.Writers{All: job.done}
	all, worst := ws.Gaps(killed)
	t.Logf("%d writes acknowledged, longest gap %v, worst worker %v, failures %v", ws.Acknowledged(), all, worst, ws.Failures())
	ws.Verify(t, harness.DialMaster(t, c))
	if n := job.wrongReads.Load(); n > 0 {
		t.Errorf("%d reads did not return the value just written", n)
	}
	if all > goRedisGap {
		t.Errorf("longest time without a successful write is %v, want at most %v", all, goRedisGap)
	}
}

// goRedisGap is the longest acceptable time without a write: the failover time plus the library's
// own delay. If its Sentinel dies along with the master, go-redis keeps dialing that Sentinel for
// 2.5 s before trying another. The limit is higher in short runs because the machine may be busy.
var goRedisGap = harness.Pick(8*time.Second, 5*time.Second)

// goRedisJob runs workers that continuously write new keys.
type goRedisJob struct {
	client       *redis.Client
	stop         atomic.Bool
	acknowledged atomic.Int64
	wrongReads   atomic.Int64

	mu   sync.Mutex
	done []*workload.Writer // guarded by mu
}

func (j *goRedisJob) work(prefix string) {
	w := &workload.Writer{Key: prefix, Unknown: map[int]bool{}, Errors: map[string]int{}}
	for !j.stop.Load() {
		w.Tried++
		key, value := prefix+strconv.Itoa(w.Tried), strconv.Itoa(w.Tried)
		if err := j.write(key, value); err != nil {
			w.Unknown[w.Tried] = true
			w.Errors[err.Error()]++
		} else {
			w.Acks = append(w.Acks, testkit.Now())
			j.acknowledged.Add(1)
			j.read(key, value)
		}
		time.Sleep(4 * time.Millisecond)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.done = append(j.done, w)
}

func (j *goRedisJob) write(key, value string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return j.client.Set(ctx, key, value, 0).Err()
}

// read reads key and counts a stale read if the result differs from value. It ignores connection
// errors.
func (j *goRedisJob) read(key, value string) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	got, err := j.client.Get(ctx, key).Result()
	if errors.Is(err, redis.Nil) || err == nil && got != value {
		j.wrongReads.Add(1)
	}
}

func (j *goRedisJob) moreThan(n int64) func() error {
	return func() error {
		got := j.acknowledged.Load()
		return testkit.Check(got > n, "%d writes acknowledged", got)
	}
}
