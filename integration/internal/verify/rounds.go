package verify

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
)

// roundRetention is how long the keys of a finished round are kept before they are checked and
// deleted. A write that a fault loses within this time is detected.
const roundRetention = 20 * time.Second

// checkerClient is the first client number that is not used for load.
const checkerClient = 8

// roundOp is an operation in a round.
type roundOp interface{ sent() bool }

// keyRound is a short history of operations on keys that no other round uses.
type keyRound[Op roundOp] struct {
	number int
	key    string // the key, or the common prefix of the keys

	// The remaining fields are guarded by keyRounds.mu.
	ops     []Op // in order of completion
	pending int  // operations in flight
	doubts  int  // writes that are in flight or in doubt
	lastUse time.Duration
}

// keyRounds splits the history of a workload into rounds, which bounds both the dataset and the
// cost of a check. Nothing is lost by checking rounds separately, because a history is linearizable
// if it is linearizable for each of several disjoint sets of keys.
type keyRounds[Op roundOp] struct {
	maxOps    int // per round
	maxDoubts int // per round; relevant only to workloads that pass writes to begin
	// reads returns the commands that read all keys of a round. Each command has one key.
	reads func(r *keyRound[Op]) [][]string
	// check checks a round. The elements of final are the replies to reads.
	check func(r *keyRound[Op], final Result) *anomaly

	mu        sync.Mutex
	unchecked []*keyRound[Op] // oldest first; the last one is the current round
}

// begin reserves room for a number of operations, of which some may be writes, and returns their
// round. The caller must call end.
func (s *keyRounds[Op]) begin(e *Env, ops, writes int) *keyRound[Op] {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.unchecked) == 0 {
		s.open(e, 0)
	}
	r := s.unchecked[len(s.unchecked)-1]
	if len(r.ops)+r.pending+ops > s.maxOps || r.doubts+writes > s.maxDoubts {
		r = s.open(e, r.number+1)
	}
	r.pending += ops
	r.doubts += writes
	return r
}

// open starts a new round. The caller must hold s.mu.
func (s *keyRounds[Op]) open(e *Env, number int) *keyRound[Op] {
	r := &keyRound[Op]{number: number, key: fmt.Sprintf("%s:%d", e.Name, number)}
	s.unchecked = append(s.unchecked, r)
	return r
}

// end records the operations that were sent, and releases the room that begin reserved. Writes in
// doubt keep their room, so the caller must not include them in writes.
func (s *keyRounds[Op]) end(r *keyRound[Op], ops, writes int, results ...Op) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r.pending -= ops
	r.doubts -= writes
	r.lastUse = clock.Mono()
	for _, op := range results {
		if op.sent() {
			r.ops = append(r.ops, op)
		}
	}
}

// run is like driveClients, but also checks old rounds in the background.
func (s *keyRounds[Op]) run(ctx context.Context, e *Env, n int, step func(id int, c *Client)) {
	var clients sync.WaitGroup
	defer clients.Wait()
	clients.Go(func() { driveClients(ctx, e, n, step) })
	c := e.Client(checkerClient)
	defer c.Close()
	for clock.Sleep(ctx, roundRetention/4) {
		for r := s.due(); r != nil && ctx.Err() == nil; r = s.due() {
			final := c.readLatest(s.reads(r))
			if final.Outcome != testkit.Done {
				break
			}
			s.retire(c, r, final)
		}
	}
}

// due returns the oldest round if it is ready to be checked, and nil otherwise.
func (s *keyRounds[Op]) due() *keyRound[Op] {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.unchecked) < 2 || s.unchecked[0].pending > 0 || clock.Mono()-s.unchecked[0].lastUse < roundRetention {
		return nil
	}
	return s.unchecked[0]
}

// retire checks the oldest round, r, and deletes its keys.
func (s *keyRounds[Op]) retire(c *Client, r *keyRound[Op], final Result) {
	if a := s.check(r, final); a != nil {
		c.env.Violatef(a.guarantee, "%s: %s", r.key, a.text)
	}
	del := []string{"DEL"}
	for _, read := range s.reads(r) {
		key := slices.IndexFunc(read, func(arg string) bool { return strings.HasPrefix(arg, r.key) })
		del = append(del, read[key])
	}
	c.Do(del...) // a failure merely leaves some unused keys behind
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unchecked = slices.Delete(s.unchecked, 0, 1)
}

// Check implements Workload by checking the remaining rounds.
func (s *keyRounds[Op]) Check(e *Env) {
	c := e.Client(checkerClient + 1)
	defer c.Close()
	for _, r := range slices.Clone(s.unchecked) {
		final, ok := c.readFinalState(s.reads(r))
		if !ok {
			return
		}
		s.retire(c, r, final)
	}
}
