package clients_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast/holdfast/integration/internal/clientlib"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// queues names the lists that the consumers pop from.
var queues = []string{"jobs:0", "jobs:1"}

// consumers pops elements from the queues and records them.
type consumers struct {
	mu     sync.Mutex
	taken  map[string]int // delivery count by element
	closed int            // connections that were closed without a reply
	stop   atomic.Bool
	wait   sync.WaitGroup
}

func (s *consumers) take(element string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.taken[element]++
}

// plain runs a consumer that connects to a single node and does not retry commands.
func (s *consumers) plain(addr string) {
	p := &harness.NodeClient{Addr: addr}
	defer p.Close()
	for !s.stop.Load() {
		r, outcome, err := p.Do("BLPOP", queues[0], queues[1], "1")
		if err != nil {
			if outcome == testkit.Unknown {
				s.mu.Lock()
				s.closed++
				s.mu.Unlock()
			}
			time.Sleep(harness.RetryPause)
			continue
		}
		if len(r.Elems) == 2 {
			s.take(string(r.Elems[1].Text))
		}
	}
}

// goRedis runs a go-redis consumer and returns the errors that the application saw.
func (s *consumers) goRedis(client *redis.Client) (failures []error) {
	for !s.stop.Load() {
		r, err := client.BLPop(context.Background(), time.Second, queues...).Result()
		switch {
		case err == nil:
			s.take(r[1])
		case !errors.Is(err, redis.Nil):
			failures = append(failures, err)
			time.Sleep(harness.RetryPause)
		}
	}
	return failures
}

// P1, P5, P8: consumers on all nodes, some using client libraries, pop from queues during a
// handover and a master crash. Each element is delivered at most once. A handover loses no elements
// and causes no go-redis errors. In a crash, an element may be lost if its connection breaks during
// delivery.
func TestQueuesSurviveMasterChanges(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	c.WaitHealthy(harness.Timeout)
	lost, closed, failures := runQueues(t, c, "handover", func() {
		old := c.Nodes[c.WaitHealthy(harness.Timeout)]
		harness.RetryWhileMaster(t, c, old, func() error {
			_, err := harness.Query(old, "FAILOVER")
			return err
		})
	})
	t.Logf("%d connections closed", closed)
	if len(lost) > 0 || len(failures) > 0 {
		t.Errorf("lost %v; go-redis failed: %v", lost, failures)
	}

	lost, closed, failures = runQueues(t, c, "kill", func() {
		old := c.Nodes[c.WaitHealthy(harness.Timeout)]
		old.Kill9()
		c.WaitMaster(harness.Timeout)
		old.Start()
	})
	t.Logf("lost %v, %d connections closed, go-redis failed: %v", lost, closed, failures)
	if len(lost) > closed+libraryConsumers {
		t.Errorf("%d elements were lost, but only %d connections could have been broken", len(lost), closed+libraryConsumers)
	}
}

// libraryConsumers is the number of library consumers: three each for go-redis and redis-py.
const libraryConsumers = 6

// runQueues pushes elements prefixed with name through the queues while disrupt runs. It returns
// the acknowledged elements that were never delivered, the number of connections closed without a
// reply, and the go-redis errors.
func runQueues(t *testing.T, c *testkit.Cluster, name string, disrupt func()) (lost []string, closed int, failures []error) {
	t.Helper()
	s := &consumers{taken: map[string]int{}}
	python := clientlib.StartProgram(t, "python/consumers.py", append([]string{"--sentinels", strings.Join(c.Sentinels(), ","), "--queues"}, queues...)...)
	client := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: testkit.MasterName, SentinelAddrs: c.Sentinels()})
	defer client.Close()
	for i := range 12 {
		s.wait.Go(func() { s.plain(c.Nodes[i%3].Addr()) })
	}
	var mu sync.Mutex
	for range 3 {
		s.wait.Go(func() {
			failed := s.goRedis(client)
			mu.Lock()
			defer mu.Unlock()
			failures = append(failures, failed...)
		})
	}
	python.Await(t, "started", harness.Timeout, &struct{}{})

	var done atomic.Bool
	acknowledged, rejected := map[string]bool{}, map[string]bool{}
	var producer sync.WaitGroup
	producer.Go(func() {
		f := testkit.NewSentinelClient(c.Sentinels(), time.Second)
		defer f.Close()
		for i := 0; !done.Load(); i++ {
			if err := f.Connect(); err != nil {
				time.Sleep(harness.RetryPause)
				continue
			}
			element := fmt.Sprintf("%s-%d", name, i)
			_, outcome, err := f.Do("RPUSH", queues[i%2], element)
			acknowledged[element], rejected[element] = err == nil, err != nil && outcome == testkit.Rejected
			time.Sleep(time.Millisecond)
		}
	})
	// Let the consumers run normally before and after the disruption.
	time.Sleep(500 * time.Millisecond)
	disrupt()
	c.WaitHealthy(harness.Timeout)
	time.Sleep(500 * time.Millisecond)
	done.Store(true)
	producer.Wait()
	s.stop.Store(true)
	s.wait.Wait()
	var report struct{ Taken, Errors []string }
	python.Finish(t, &report)
	for _, element := range report.Taken {
		s.take(element)
	}
	t.Logf("%d elements, %d consumed by redis-py with errors %v", len(acknowledged), len(report.Taken), report.Errors)

	left := harness.DialMaster(t, c)
	for _, queue := range queues {
		for _, element := range left.MustDo(t, "LRANGE", queue, "0", "-1").Strings() {
			s.take(element)
		}
		left.MustDo(t, "DEL", queue)
	}
	for element, n := range s.taken {
		if n > 1 || rejected[element] {
			t.Errorf("%s was delivered %d times; push rejected: %v", element, n, rejected[element])
		}
	}
	for element, ok := range acknowledged {
		if ok && s.taken[element] == 0 {
			lost = append(lost, element)
		}
	}
	return lost, s.closed, failures
}
