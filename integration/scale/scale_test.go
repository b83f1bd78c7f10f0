// Package scale_test checks that requests that Redis handles in 200 ms work on Holdfast with
// default settings.
//
// testdata/cases.txt has a request for every command, and describes its own format. It also records
// how large each request must be for Redis to need 200 ms. The comparison uses the recorded sizes,
// and Holdfast's work is deterministic, so the result is the same on every machine.
package scale_test

import (
	"cmp"
	"flag"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

var (
	rewrite = flag.Bool("rewrite", false, "measure missing sizes, and record sizes and exceptions instead of checking them")
	measure = flag.Bool("measure", false, "with -rewrite, measure all sizes again; use an idle machine")
)

func TestMain(m *testing.M) { os.Exit(testkit.Main(m)) }

// Every command, alone and in MULTI, gives the same reply as Redis at the recorded size. If it is a
// recorded exception, it gives the same reply only at the recorded smaller size.
func TestScale(t *testing.T) {
	if !testkit.Full() {
		t.Skip(`part of "make test-full"`)
	}
	if *rewrite {
		t.Cleanup(func() { checkDocument(t) })
	}
	for _, d := range readCases(t) {
		for _, oracle := range append([]testkit.Oracle{{}}, testkit.NewerOracles...) {
			trials := slices.DeleteFunc(d.trials(), func(tr *trial) bool { return !oracle.Verifies(tr.since) })
			if len(trials) == 0 {
				continue
			}
			t.Run(d.name+"/"+oracle.String(), func(t *testing.T) {
				t.Parallel()
				acquireCPU(t)
				redis := newServer(d, oracle.Start(t).Addr())
				if *rewrite {
					measureSizes(t, redis, trials)
					redis.spoiled = true
				}
				node := testkit.StartCluster(t, testkit.ClusterOptions{Size: 1, OnDisk: true}).Nodes[0]
				compareAll(t, newServer(d, node.Addr()), redis, trials)
			})
		}
	}
}

// running limits the number of datasets in memory.
var running = make(chan struct{}, 2)

func acquireCPU(t *testing.T) {
	t.Helper()
	running <- struct{}{}
	t.Cleanup(func() { <-running })
}

// compareAll runs the trials, and repeats those whose replies differ at half the size. Each round
// is ordered by the size of the data, so that the dataset only has to grow.
func compareAll(t *testing.T, holdfast, redis *server, trials []*trial) {
	t.Helper()
	for divisor := 1; len(trials) > 0; divisor *= 2 {
		size := func(tr *trial) int { return round(tr.size / divisor) }
		slices.SortStableFunc(trials, func(a, b *trial) int { return cmp.Compare(a.dataSize(size(a)), b.dataSize(size(b))) })
		trials = slices.DeleteFunc(trials, func(tr *trial) bool {
			retry := false
			t.Run(tr.name(), func(t *testing.T) { retry = compare(t, holdfast, redis, tr, size(tr)) })
			return !retry
		})
	}
}

// compare runs a trial at size n, and reports whether it must be repeated at a smaller size.
func compare(t *testing.T, holdfast, redis *server, tr *trial, n int) (retry bool) {
	t.Helper()
	if tr.size == 0 {
		t.Fatal("no size is recorded; run this test with -rewrite")
	}
	replies := run(t, tr, n, redis, holdfast)
	want, got := replies[0], replies[1]
	if want.firstError != "" {
		t.Fatalf("Redis rejects %s at size %d: %s", tr.text, n, want.firstError)
	}
	same := got.firstError == "" && got.digests[tr.comparison] == want.digests[tr.comparison]
	t.Logf("size %d: Redis took %v and Holdfast %v; same reply: %t %s", n, want.elapsed, got.elapsed, same, got.firstError)
	switch {
	case !same && (tr.exception == "" || n == 1):
		t.Errorf("%s at size %d: the reply has %d values, and that of Redis %d; first error: %q",
			tr.text, n, got.values, want.values, got.firstError)
	case !same:
		return true
	case *rewrite:
		tr.reached = n
		record(t, tr)
	case n != tr.reached:
		t.Errorf("%s works at size %d, but %d is recorded; run this test with -rewrite", tr.text, n, tr.reached)
	}
	return false
}

// redisBudget is the CPU time that Redis may spend executing a request.
const redisBudget = 200 * time.Millisecond

// measureSizes grows the trials that have no size until Redis needs redisBudget, the request
// reaches a size limit, or the dataset reaches its maximum. The trials grow together, so that they
// share the data.
func measureSizes(t *testing.T, redis *server, trials []*trial) {
	t.Helper()
	next := map[*trial]int{}
	trials = slices.DeleteFunc(slices.Clone(trials), func(tr *trial) bool { return tr.size > 0 && !*measure })
	for _, tr := range trials {
		if next[tr] = 1; !tr.multi {
			next[tr] = 1000 // enough that single pops do not empty a collection
		}
	}
	for len(trials) > 0 {
		tr := slices.MinFunc(trials, func(a, b *trial) int { return cmp.Compare(a.dataSize(next[a]), b.dataSize(next[b])) })
		n := next[tr]
		next[tr] = 0
		t.Run(tr.name(), func(t *testing.T) { next[tr] = measureAt(t, redis, tr, n) })
		if next[tr] == 0 {
			trials = slices.DeleteFunc(trials, func(other *trial) bool { return other == tr })
		}
	}
}

// measureAt runs a trial on Redis at size n and extrapolates its final size. If that is close to n,
// measureAt records it and returns 0. Otherwise it returns the next size to try.
func measureAt(t *testing.T, redis *server, tr *trial, n int) (next int) {
	t.Helper()
	r := run(t, tr, n, redis)[0]
	if r.firstError != "" {
		t.Fatalf("Redis rejects %s at size %d: %s", tr.text, n, r.firstError)
	}
	estimate := min(int(float64(n)/max(r.cpu.Seconds()/redisBudget.Seconds(), r.fill)), tr.sizeLimit())
	step, near := 64, 4*n // the time of a transaction is proportional to its length
	if !tr.multi {
		step, near = 4, n+n/4
	}
	if estimate > near {
		return min(step*n, max(estimate*n/near+1, n+n/8+1))
	}
	t.Logf("Redis needs %v of CPU time at size %d, which is %.0f%% of the size limit", r.cpu, n, 100*r.fill)
	tr.size = round(estimate)
	tr.reached = tr.size
	record(t, tr)
	return 0
}

// round rounds n down to two significant digits, but not below 1.
func round(n int) int {
	unit := 1
	for n/unit >= 100 {
		unit *= 10
	}
	return max(n/unit*unit, 1)
}
