package respserver

import (
	"slices"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// This file turns a segment into a batch, and the batch's results into replies.
//
// Short reads run inline, on the proposing node only. A long read cannot, because nothing would
// limit the work of an entry full of them. If it lies between two writes, it is logged as a
// transaction of its own, which counts toward the entry's budget and saves the later write a second
// commit. Long reads after the last write wait until the batch is done.

// maxSmallKeysBytes is the total size up to which the keys of a read count as small.
const maxSmallKeysBytes = 64 << 10

// mayLogRead reports whether the long read s could be logged if a write were to follow it.
func (c *client) mayLogRead(s *step) bool {
	master := c.state.role.Master
	if !master && !c.forwardsReads() {
		return false
	}

	// Every node executes a logged read, so it must be deterministic and must name its keys.
	unsuitable := func(q *command.Call) bool { return q.Spec.PerNode || !q.Spec.NamesAllKeys(q.Args) }
	r := s.asTransaction()
	if r.Any(unsuitable) || r.Heavy() || checkEntrySize(c, r) != nil {
		return false
	}

	// A replica buffers the reply to a logged read in full, whereas it streams its own replies.
	return master || !r.Any(c.srv.mayReadLargeKeys)
}

// mayReadLargeKeys predicts from the local state whether the keys of c are large. A missing key may
// be, because it is often the destination of a RENAME or ZUNIONSTORE that this node has yet to
// apply. If the prediction is wrong, the read is subject to the limits of a forwarded transaction.
func (s *Server) mayReadLargeKeys(c *command.Call) bool {
	keys := c.Spec.KeysOf(nil, c.Args)
	if len(keys) > maxViewArgs {
		return true
	}

	var size int64
	var missing bool
	s.cfg.Data.View(c.DB, func(r *store.Reader) {
		size = 0
		for _, at := range keys {
			e := r.Peek(c.Args[at.Pos])
			if e == nil {
				missing = true
				return
			}
			size += e.Size()
		}
	})
	return missing || size > maxSmallKeysBytes
}

// asTransaction returns the request by which the long read s is logged.
func (s *step) asTransaction() command.Request {
	r := s.request()
	if r.Exec == nil {
		r.Exec = &command.Exec{Queue: []command.Call{r.Call}}
	}
	return r
}

// setResult takes the result of s from its completed request.
func (s *step) setResult(r *command.Request) {
	s.reply, s.runTime, s.rejected = r.Reply, r.Duration, r.Outcome == command.Rejected
	if r.Exec == nil || s.tx != nil {
		return
	}

	// The client knows nothing of the transaction that asTransaction has added.
	s.runTime += r.Exec.Duration(0)
	if r.Reply.Len() == 1 {
		s.reply = r.Reply.Elems()[0]
	} else if r.Reply.IsError() {
		s.reply = resp.Err(resp.ExecAbortCause(resp.Error(r.Reply.Bytes())))
	}
}

// usesLog reports whether the batch that starts at steps[from] goes through the log. Otherwise it
// consists of forwarded reads.
func (g *segment) usesLog(from int) bool {
	return !g.forwardsReads || slices.ContainsFunc(g.steps[from:], func(s step) bool { return s.kind == stepLog })
}

// batchEnd returns the index just past the last step of the batch that starts at steps[from].
func (g *segment) batchEnd(from int) (to int) {
	to = len(g.steps)
	if !g.usesLog(from) {
		return to
	}

	for i := to - 1; i > from && g.steps[i].kind != stepLog; i-- {
		if g.steps[i].long {
			to = i
		}
	}
	return to
}

// submit executes steps[from:] and waits for them to complete. If this node turns out to have been
// deposed, the steps that it has not executed are passed on to the next master. They are always the
// last ones, because the Proposer executes nothing after a request that it has rejected.
func (g *segment) submit(from int) {
	if g.noMaster {
		g.fail(from, len(g.steps), errNoMasterReply)
		return
	}

	if !g.submitted {
		g.start(from, false, nil)
	}
	g.collect(from)

	for i := from; i < len(g.steps) && !g.inDoubt; i++ {
		if s := &g.steps[i]; s.rejected && isError(s.reply, resp.ErrReadOnly) {
			g.start(i, true, nil)
			g.collect(i)
			return
		}
	}
}

// start submits the batch that begins at steps[from], without waiting for it. onDone may be nil.
func (g *segment) start(from int, again bool, onDone func()) {
	lc := g.state.lc
	if g.batch == nil {
		g.batch = command.NewBatch()
		g.batch.Abandoned, g.batch.Origin = lc.sock.HungUp, g.id
	}
	b := g.batch
	b.Resubmitted, b.ExpectsMaster, b.Caching, b.OnDone = again, lc.sawMaster.Load(), g.track.on, onDone
	b.Client = g.address
	b.Backlog.Shared.Store(g.shared > 0)

	to, usesLog := g.batchEnd(from), g.usesLog(from)
	for i := from; i < to; i++ {
		switch s := &g.steps[i]; {
		case s.kind == stepAnswered:
		case s.long && usesLog:
			b.Requests = append(b.Requests, s.asTransaction())
		default:
			b.Requests = append(b.Requests, s.request())
			g.removal = g.srv.cfg.Removals.Add(g.removal, &b.Requests[len(b.Requests)-1])
		}
	}

	// Log order alone would let a read overtake a removal that is still in another connection's
	// backlog, or in a batch that has been withdrawn.
	g.awaitRemovals(g.steps[from:to], func(s *step) bool { return !s.isLogged() })
	g.track.remember(g.steps[from:to])

	g.submitted = true
	lc.waitStart.Store(g.srv.waitTick.Load())
	g.srv.cfg.Submit.Submit(b)
}

// withdraw undoes start if the batch is still queued, and reports whether it did.
func (g *segment) withdraw() bool {
	if g.srv.cfg.Withdraw == nil || !g.srv.cfg.Withdraw(g.batch) {
		return false
	}

	g.batch.Reset()
	g.submitted = false
	g.state.lc.waitStart.Store(0)
	return true
}

// collect waits for the batch that begins at steps[from], and sets the results of steps[from:].
func (g *segment) collect(from int) {
	b, lc := g.batch, g.state.lc
	g.submitted = false
	defer lc.waitStart.Store(0)
	defer g.releaseRemoval()

	select {
	case <-b.Done():
	// The batch still references the arguments, so the connection must close.
	case <-lc.ctx.Done():
		g.batch, g.inDoubt = nil, true
		g.fail(from, len(g.steps), errInDoubtReply)
		return
	}
	if b.OnDone != nil {
		lc.sock.Resume() // see readAhead
	}

	// These replies tell runViaLog where to execute the reads that follow the batch.
	postponed := resp.ErrReadLocally
	if g.forwardsReads {
		postponed = resp.ErrDeferred
	}

	results := b.Requests
	for i := from; i < len(g.steps); i++ {
		switch s := &g.steps[i]; {
		case s.kind == stepAnswered:
		case len(results) > 0:
			s.setResult(&results[0])
			g.timing.measured += totalDuration(&results[0])
			g.inDoubt = g.inDoubt || results[0].Outcome == command.InDoubt
			results = results[1:]
		default:
			s.reply, s.rejected = resp.Err(postponed), true
		}
	}

	g.wrote = g.wrote || g.logSteps > 0
	b.Reset()
	if cap(b.Requests) > maxRetainedSteps {
		g.batch = nil
	}
}

func totalDuration(r *command.Request) time.Duration {
	total := r.Duration
	if r.Exec != nil {
		for _, d := range r.Exec.Durations {
			total += d
		}
	}
	return total
}

func (g *segment) releaseRemoval() {
	g.srv.cfg.Removals.Release(g.removal)
	g.removal = nil
}

// firstRetry returns the index of the first step after steps[from] that must be resubmitted, or
// len(steps) if there is none. A step is resubmitted if it was throttled, or if earlier replies
// used up the batch's reply memory.
func (g *segment) firstRetry(from int) int {
	for i := from + 1; i < len(g.steps); i++ {
		s := &g.steps[i]
		if s.kind == stepAnswered || !s.rejected || !s.reply.IsError() {
			continue
		}
		if why := resp.Error(s.reply.Bytes()); why.Resubmits() || why == resp.ErrReplyTooBig && g.logSteps == 0 {
			return i
		}
	}
	return len(g.steps)
}
