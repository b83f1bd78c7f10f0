package verify

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// anomaly is a violation that a checker has found in a history.
type anomaly struct{ guarantee, text string }

// newAnomaly returns an anomaly that lists the operations involved below its summary.
func newAnomaly[T fmt.Stringer](guarantee, summary string, ops ...T) *anomaly {
	lines := []string{summary}
	for _, op := range ops {
		lines = append(lines, op.String())
	}
	return &anomaly{guarantee, strings.Join(lines, "\n\t")}
}

// describeCall formats a request and its result as one line of a history.
func describeCall(request string, r Result) string {
	outcome := map[testkit.Outcome]string{testkit.Rejected: " (rejected)", testkit.Unknown: " (in doubt)"}
	return fmt.Sprintf("[%.6fs, %.6fs] %s#%d: %s -> %v%s",
		r.Start.Seconds(), r.End.Seconds(), r.Conn.Client, r.Conn.Number, request, r.Reply, outcome[r.Outcome])
}

// sent reports whether the client had a connection to send the command on.
func (r Result) sent() bool { return r.Outcome != testkit.Rejected || r.Type != 0 }

// precedes reports whether r is known to have been executed before next was sent.
func (r Result) precedes(next Result) bool { return r.Outcome == testkit.Done && r.End < next.Start }

// multiExec sends commands between MULTI and EXEC and returns the result of EXEC.
func (c *Client) multiExec(commands ...[]string) Result {
	results := c.Pipeline(slices.Concat([][]string{{"MULTI"}}, commands, [][]string{{"EXEC"}})...)
	r := results[len(results)-1]

	// If the cluster is fenced, or starts to sync or to check its peer, just before EXEC, each read
	// of a read-only transaction is refused.
	served := func(reply testkit.Reply) bool {
		code, _, _ := strings.Cut(string(reply.Text), " ")
		return reply.Err() == nil || code != "MASTERDOWN" && code != "LOADING"
	}
	if len(r.Elems) > 0 && !slices.ContainsFunc(r.Elems, served) {
		r.Outcome = testkit.Rejected
	}
	return r
}

// readLatest executes reads in a transaction that also contains a write, so that the replies are
// current in every read mode.
func (c *Client) readLatest(reads [][]string) Result {
	r := c.multiExec(append(slices.Clip(reads), []string{"DEL", c.env.Name + ":barrier"})...)
	if r.Outcome == testkit.Done {
		r.Elems = r.Elems[:len(reads)]
	}
	return r
}

// readFinalState retries readLatest a few times. If it keeps failing, readFinalState reports a
// violation and returns false.
func (c *Client) readFinalState(reads [][]string) (r Result, ok bool) {
	const attempts = 20
	for range attempts {
		if r = c.readLatest(reads); r.Outcome == testkit.Done {
			return r, true
		}
		time.Sleep(c.env.ElectionTimeout)
	}
	c.env.Violatef("P8", "cannot read the final state in %d attempts: %s", attempts, describeCall(fmt.Sprint(reads), r))
	return r, false
}

// driveClients runs n clients until ctx is done. Each one alternates between a pause and a step.
func driveClients(ctx context.Context, e *Env, n int, step func(id int, c *Client)) {
	var clients sync.WaitGroup
	for id := range n {
		clients.Go(func() {
			c := e.Client(id)
			defer c.Close()
			for e.Pause(ctx) {
				step(id, c)
			}
		})
	}
	clients.Wait()
}
