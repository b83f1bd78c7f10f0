package raftfsm_test

import (
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/raftfsm"
)

// endlessScript runs one command, so that rig.called is invoked, and then loops until it exceeds
// the work limit.
const endlessScript = "redis.call('get', 'k') while true do end"

// newWithShortScripts returns a master on which endlessScript exhausts an entry's work budget.
func newWithShortScripts(t *testing.T, table *command.Table) *rig {
	t.Helper()
	r := newFSMWithTable(t, table)
	r.run(func(c *raftfsm.ProposerConfig) { c.Settings.WorkLimitMilli = 20 })
	r.establish(1)
	return r
}

// fromClient submits requests as a client of this node, without waiting.
func (r *rig) fromClient(requests ...command.Request) *command.Batch {
	b := batch(requests...)
	b.Origin = 1
	r.prop.Submit(b)
	return b
}

// A cheap request that arrives while an expensive script is running executes before the next
// expensive script, even if that script was queued earlier (P7).
func TestOthersGetATurnBetweenExpensiveScripts(t *testing.T) {
	testkit.SkipIfRace(t)
	table := dataTable(t)
	const runs = 8
	set, cheapScript := newRequest(t, table, "set", "k", "v"), newRequest(t, table, "eval", "return 1", "0")
	same := func(int) command.Request { return newRequest(t, table, "eval", endlessScript, "0") }
	distinct := func(i int) command.Request {
		return newRequest(t, table, "eval", endlessScript+" --"+strconv.Itoa(i), "0")
	}
	for name, c := range map[string]struct {
		expensive func(i int) command.Request
		pipelined int // scripts sent in one pipeline; each of the others has its own connection
		cheap     command.Request
	}{
		"many connections":      {same, 0, set},
		"distinct scripts":      {distinct, 0, set},
		"a cheap script":        {same, 0, cheapScript},
		"a pipeline among them": {distinct, runs / 2, set},
	} {
		t.Run(name, func(t *testing.T) {
			r := newWithShortScripts(t, table)
			queued := make(chan *command.Batch, runs)
			var cheap *command.Batch
			ran := 0
			r.called = func() { // runs on the FSM goroutine at the start of each script
				if ran++; ran == 1 {
					var pipeline []command.Request
					for i := range c.pipelined {
						pipeline = append(pipeline, c.expensive(runs+i))
					}
					if len(pipeline) > 0 {
						queued <- r.fromClient(pipeline...)
					}
					for i := 1 + c.pipelined; i < runs; i++ {
						queued <- r.fromClient(c.expensive(i))
					}
					close(queued)
				} else if len(cheap.Done()) == 0 {
					t.Errorf("script %d ran before the request that arrived during the previous one", ran)
				}
				cheap = r.fromClient(c.cheap)
			}
			waitDone(t, r.fromClient(c.expensive(0)))
			for b := range queued {
				waitDone(t, b)
			}
			if ran != runs {
				t.Errorf("%d scripts ran, want %d", ran, runs)
			}
		})
	}
}

// throttleSwitch is a script monitor that throttles all scripts while it is set.
type throttleSwitch struct{ atomic.Bool }

func (*throttleSwitch) Now() time.Duration             { return 0 }
func (*throttleSwitch) Aborted(command.Abort)          {}
func (s *throttleSwitch) Throttled(*command.Call) bool { return s.Load() }

// When a script is aborted, queued and later calls to it are rejected along with the rest of their
// batches. Other requests proceed.
func TestThrottledScriptsLeaveTheQueue(t *testing.T) {
	testkit.SkipIfRace(t)
	table := dataTable(t)
	var aborted throttleSwitch
	table.SetMonitor(&aborted)
	r := newWithShortScripts(t, table)
	eval, incr := newRequest(t, table, "eval", endlessScript, "0"), newRequest(t, table, "incr", "n")
	var retry, other *command.Batch
	r.called = func() {
		retry, other = r.fromClient(eval, incr), r.fromClient(incr)
		aborted.Store(true)
	}
	pipeline := r.fromClient(eval, eval)
	waitDone(t, pipeline)
	waitDone(t, retry)
	waitDone(t, other)
	wantOutcomes(t, other, ":1\r\n")
	later := r.submit(eval)
	for _, got := range [][]command.Request{pipeline.Requests[1:], retry.Requests, later.Requests} {
		for _, q := range got {
			if q.Outcome != command.Rejected || resp.Error(q.Reply.Bytes()) != resp.ErrScriptThrottled {
				t.Errorf("%s returned %q", q.Spec.Name, wire(q.Reply))
			}
		}
	}
}

// A proposal does not time out while the timeout clock is paused.
func TestProposalsWaitWhileTimeoutsArePaused(t *testing.T) {
	const timeout = 10 * time.Millisecond
	var timeouts clock.Pausable
	timeouts.Pause()
	r := newMaster(t, func(c *raftfsm.ProposerConfig) { c.Timeout, c.Timeouts = timeout, &timeouts })
	r.loop.SetDelay(10 * timeout)
	wantOutcomes(t, r.submit(incr("n")), ":1\r\n")

	timeouts.Resume()
	r.loop.Hold()
	if got := r.submit(incr("n")).Requests[0].Outcome; got != command.InDoubt {
		t.Errorf("got outcome %d after the pause, want InDoubt", got)
	}
}
