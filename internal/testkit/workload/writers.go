package workload

import (
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// Writers is a group of clients that continuously write new keys and record which writes were
// acknowledged. After an error, a writer continues with the next key.
type Writers struct {
	Prefix string
	All    []*Writer
	stop   atomic.Bool
	wait   sync.WaitGroup
}

// Writer is a single client in a Writers workload. Its goroutine owns the fields until Writers.Stop
// returns.
type Writer struct {
	Key      string
	Tried    int
	Unknown  map[int]bool    // writes that were sent but not acknowledged
	Acks     []time.Duration // acknowledgment times
	rejected int
	Errors   map[string]int // number of errors by message
}

// Client is the connection that a writer sends its commands on.
type Client interface {
	Connect() error
	Do(args ...string) (testkit.Reply, testkit.Outcome, error)
	Close()
}

// StartWriters starts n writers that follow the master and write keys with the given prefix.
func StartWriters(t testing.TB, c *testkit.Cluster, n int, prefix string) *Writers {
	t.Helper()
	return StartWritersWith(t, n, prefix, func(int) Client { return testkit.NewSentinelClient(c.Sentinels(), time.Second) })
}

// StartWritersWith is like StartWriters but obtains its clients from dial.
func StartWritersWith(t testing.TB, n int, prefix string, dial func(i int) Client) *Writers {
	t.Helper()
	ws := &Writers{Prefix: prefix}
	for i := range n {
		w := &Writer{Key: fmt.Sprintf("%s:%d:", prefix, i), Unknown: map[int]bool{}, Errors: map[string]int{}}
		ws.All = append(ws.All, w)
		ws.wait.Go(func() { w.run(&ws.stop, dial(i)) })
	}
	t.Cleanup(ws.Stop)
	return ws
}

func (w *Writer) run(stop *atomic.Bool, f Client) {
	defer f.Close()
	for !stop.Load() {
		if err := f.Connect(); err != nil {
			w.Errors[err.Error()]++
			time.Sleep(harness.RetryPause)
			continue
		}
		w.Tried++
		_, outcome, err := f.Do("SET", w.Key+strconv.Itoa(w.Tried), strconv.Itoa(w.Tried))
		if err == nil {
			w.Acks = append(w.Acks, testkit.Now())
			continue
		}
		w.Errors[err.Error()]++
		w.Unknown[w.Tried] = true
		if outcome == testkit.Rejected {
			w.rejected++
			time.Sleep(harness.RetryPause)
		}
	}
}

// Stop stops the writers and waits for them to exit.
func (ws *Writers) Stop() {
	ws.stop.Store(true)
	ws.wait.Wait()
}

// Acknowledged returns the number of acknowledged writes. Call it after Stop.
func (ws *Writers) Acknowledged() int {
	n := 0
	for _, w := range ws.All {
		n += len(w.Acks)
	}
	return n
}

// Verify fails the test if an acknowledged write is missing. Call it after Stop.
func (ws *Writers) Verify(t testing.TB, c harness.Doer) {
	t.Helper()
	lost := 0
	for _, w := range ws.All {
		for n, value := range ReadAll(t, c, w.Key, w.Tried) {
			if value == strconv.Itoa(n) || w.Unknown[n] && value == "" {
				continue
			}
			if lost++; lost <= 10 {
				t.Errorf("acknowledged write %s%d was lost: got %q", w.Key, n, value)
			}
		}
	}
	if lost > 0 {
		t.Errorf("%d of %d acknowledged writes were lost", lost, ws.Acknowledged())
	}
}

// ReadAll reads the keys <prefix>1 through <prefix>n and returns their values, keyed by number. A
// missing key yields "".
func ReadAll(t testing.TB, c harness.Doer, prefix string, n int) map[int]string {
	t.Helper()
	const batchSize = 1000
	found := make(map[int]string, n)
	for first := 1; first <= n; first += batchSize {
		args := []string{"MGET"}
		last := min(first+batchSize-1, n)
		for i := first; i <= last; i++ {
			args = append(args, prefix+strconv.Itoa(i))
		}
		for i, value := range c.MustDo(t, args...).Strings() {
			found[first+i] = value
		}
	}
	return found
}

// Gaps returns the longest interval without an acknowledgment since the given time, both for the
// group as a whole and for the worst single writer. If there has been no acknowledgment since then,
// the gap extends to the current time. Call it after Stop.
func (ws *Writers) Gaps(after time.Duration) (all, worst time.Duration) {
	var merged []time.Duration
	for _, w := range ws.All {
		merged = append(merged, w.Acks...)
		worst = max(worst, longestGap(w.Acks, after))
	}
	slices.Sort(merged)
	return longestGap(merged, after), worst
}

// longestGap returns the longest interval between consecutive acknowledgments since the given time.
func longestGap(acks []time.Duration, after time.Duration) time.Duration {
	longest := time.Duration(0)
	last := after
	for _, at := range acks {
		if at > after {
			longest = max(longest, at-last)
		}
		last = max(at, after)
	}
	if len(acks) == 0 || acks[len(acks)-1] < after {
		return testkit.Now() - after
	}
	return longest
}

// Failures returns the writers' error counts by message. Call it after Stop.
func (ws *Writers) Failures() map[string]int {
	sum := map[string]int{}
	for _, w := range ws.All {
		for text, n := range w.Errors {
			sum[text] += n
		}
	}
	return sum
}
