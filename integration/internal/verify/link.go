package verify

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
)

// period is a closed interval on clock.Mono.
type period struct{ start, end time.Duration }

func (p period) String() string {
	return fmt.Sprintf("%.3f-%.3fs", p.start.Seconds(), p.end.Seconds())
}

func (r *Result) period() period { return period{r.Start, r.End} }

// link is a connection to one port that is reopened as needed. Unlike a Client, it survives error
// replies and does not write to the timeline, which suits polling. It is not safe for concurrent
// use.
type link struct {
	dial   func() (*testkit.Client, error)
	conn   *testkit.Client // nil while disconnected
	opened time.Duration   // when conn was opened
}

func (e *Env) linkTo(addr string) *link {
	return &link{dial: func() (*testkit.Client, error) { return e.Dial(addr) }}
}

// send pipelines the commands and returns one result for each.
func (l *link) send(commands ...[]string) []Result {
	var replies []testkit.Reply
	var err error
	if l.conn == nil {
		l.conn, err = l.dial()
		l.opened = clock.Mono()
	}
	start, unanswered := clock.Mono(), testkit.Rejected
	if err == nil {
		unanswered = testkit.Unknown
		replies, err = l.conn.Pipeline(commands...)
	}
	if err != nil {
		l.close()
	}
	results := make([]Result, len(commands))
	for i := range results {
		results[i] = Result{Outcome: unanswered, Start: start, End: clock.Mono()}
		if i < len(replies) {
			results[i].Reply, results[i].Outcome = replies[i], outcomeOf(replies[i])
		}
	}
	return results
}

func (l *link) do(args ...string) Result { return l.send(args)[0] }

func (l *link) close() {
	if l.conn != nil {
		l.conn.Close()
		l.conn = nil
	}
}

// isMasterRole reports whether r is the master's reply to ROLE.
func isMasterRole(r testkit.Reply) bool {
	return len(r.Elems) > 0 && string(r.Elems[0].Text) == "master"
}

// anyNode returns a random node.
func (e *Env) anyNode() Node {
	nodes := e.Nodes()
	return nodes[e.IntN(len(nodes))]
}

// onEachNode runs fn concurrently for every node, including those that are added later. It cancels
// the context of a node that is removed, and returns once ctx is done and all calls have returned.
func (e *Env) onEachNode(ctx context.Context, fn func(context.Context, Node)) {
	var wg sync.WaitGroup
	defer wg.Wait()
	running := map[Node]context.CancelFunc{}
	for ok := true; ok; ok = clock.Sleep(ctx, time.Second) {
		nodes := e.Nodes()
		for n, cancel := range running {
			if !slices.Contains(nodes, n) {
				cancel()
				delete(running, n)
			}
		}
		for _, n := range nodes {
			if running[n] == nil {
				nodeCtx, cancel := context.WithCancel(ctx)
				running[n] = cancel
				wg.Go(func() { fn(nodeCtx, n) })
			}
		}
	}
}

// pollPause is like Pause but waits a little longer, which limits the cost of polling every node.
func (e *Env) pollPause(ctx context.Context) bool {
	return clock.Sleep(ctx, 50*time.Millisecond) && e.Pause(ctx)
}

// settle calls try until it succeeds, for about 30 seconds. If try never succeeds, settle reports
// the last error as a violation and returns false.
func (e *Env) settle(guarantee string, try func() error) bool {
	deadline := clock.Mono() + 30*time.Second + e.Slack
	for {
		err := try()
		if err == nil {
			return true
		}
		if clock.Mono() > deadline {
			e.Violatef(guarantee, "after the faults ended, %v", err)
			return false
		}
		time.Sleep(200 * time.Millisecond)
	}
}

// reportAnomalies reports the first few anomalies, because one defect tends to cause many.
func (e *Env) reportAnomalies(guarantee string, anomalies []string) {
	for _, text := range anomalies[:min(len(anomalies), 3)] {
		e.Violatef(guarantee, "%s", text)
	}
}

// listen passes the messages on a subscribed connection to handle. It returns true when ctx is
// done, and false if the connection fails or does not answer a PING.
func listen(ctx context.Context, conn *testkit.Client, handle func(fields []string)) bool {
	for heard := clock.Mono(); ctx.Err() == nil; {
		if !conn.Readable(time.Second) {
			if clock.Mono()-heard > 2*replyTimeout || conn.Send("PING") != nil {
				return false
			}
			continue
		}
		r, err := conn.Read()
		if err != nil {
			return false
		}
		heard = clock.Mono()
		handle(r.Strings())
	}
	return true
}
