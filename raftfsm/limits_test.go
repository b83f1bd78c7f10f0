package raftfsm_test

import (
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// Only one expensive read runs at a time, no matter how many clients send them (P7).
func TestExpensiveReadsRunOneAtATime(t *testing.T) {
	r := newFSMWithTable(t, dataTable(t))
	var running, limit atomic.Int64
	var all sync.WaitGroup
	for range 50 {
		all.Go(func() {
			r.fsm.View(0, func(r *store.Reader) {
				if r.Spend(50 * store.WorkPerMilli); r.Left() < 0 {
					return
				}
				now := running.Add(1)
				for before := limit.Load(); now > before && !limit.CompareAndSwap(before, now); before = limit.Load() {
				}
				for range 100 {
					runtime.Gosched()
				}
				running.Add(-1)
			})
		})
	}
	all.Wait()
	if n := limit.Load(); n != 1 {
		t.Errorf("%d expensive reads ran at the same time", n)
	}
}

// The memory used by a pipeline's script replies is bounded. Once it exceeds the limit, the
// remaining requests are rejected so that they can be resubmitted (P7).
func TestLargeScriptRepliesDeferRestOfPipeline(t *testing.T) {
	table := dataTable(t)
	r := newMasterWithTable(t, table)
	var requests []command.Request
	for range 20 {
		requests = append(requests, newRequest(t, table, "eval", "redis.call('incr', 'n') return ('x'):rep(1e7)", "0"))
	}
	b := r.submit(requests...)
	held, done := 0, 0
	for i := range b.Requests {
		if q := &b.Requests[i]; q.Outcome == command.Replied {
			held += len(q.Reply.Bytes())
			done++
		} else if q.Outcome != command.Rejected || string(q.Reply.Bytes()) != string(resp.ErrDeferred) {
			t.Errorf("request %d failed with %s", i, q.Reply.Bytes())
		}
	}
	if held == 0 || held > 64<<20 {
		t.Errorf("the pipeline holds %d bytes of replies", held)
	}
	if n := r.value("n"); n != strconv.Itoa(done) {
		t.Errorf("%s scripts ran, but %d got replies", n, done)
	}
}
