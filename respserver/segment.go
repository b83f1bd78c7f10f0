package respserver

import (
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/latency"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// stepKind is what is left to do for a step.
type stepKind uint8

const (
	stepAnswered stepKind = iota // nothing: reply is there
	stepLog                      // it goes through the log as a request of the batch
	stepRead                     // it reads the state, in a view or beside the log
	stepFrozen                   // it reads a frozen view
	stepExec                     // it is a transaction of reads
)

// call is a command of a client, with the table entry that counts it.
type call struct {
	command.Call
	entry *entry
	shown bool // to MONITOR, before it has run
}

// step is one command of a segment.
type step struct {
	call  call         // the entry is nil if the reply is not that of a command: an error, or QUEUED
	tx    *transaction // of EXEC
	reply resp.Value
	kind  stepKind
	muted bool          // the reply is not sent
	void  bool          // the reply is an error of this node, in place of what the command would answer
	ran   time.Duration // 0 if that was too short to be measured

	tracked bool  // the client gets an invalidation when a key that the step reads changes
	wait    *wait // of a command that may wait; nil for all others
}

// request is the step as it goes through the log.
func (s *step) request() command.Request {
	r := command.Request{Call: s.call.Call}
	if s.tx != nil {
		r.Exec = &s.tx.exec
	}
	if s.wait != nil {
		r.Wait = s.wait.id
	}
	r.Cached = s.cached()
	return r
}

// cached reports whether the client gets an invalidation when a key changes that the step reads.
func (s *step) cached() bool { return s.tracked || s.tx != nil && s.tx.tracked }

// segment gathers consecutive commands that are carried out together. If it has writes, its reads
// are short, and run beside the log entry of the writes. The arguments of the steps belong to the
// reader, which overwrites them after the pipeline.
type segment struct {
	srv   *Server
	id    int64 // of the client
	state *localState
	track *tracker

	lost  bool // a command ended INDOUBT: nothing later is submitted
	wrote bool // the client has written something, for WAIT

	steps    []step
	batch    *command.Batch  // nil until the first write
	probe    command.Request // is being measured; here so that it need not be allocated
	log      int             // steps of kind stepLog
	reads    int             // steps of the other kinds that are not answered
	long     bool            // one of the reads must not run beside an entry
	settling bool

	timing struct {
		began    time.Duration // when the first step came, or the last replies were encoded
		running  time.Duration // when reads began to run since then, 0 if none did
		measured time.Duration // what steps have run since then, as far as they say it
		reason   reason        // why steps wait before they run
		laps     latency.Laps  // of the reads
	}
	cursor struct {
		view     func(*store.Reader) // runs steps[from:to]; bound once
		from, to int
		keys     [][]byte // of warm; reused
		reader   int64    // the client if it keeps what the running read reads, otherwise 0
	}
}

const (
	// besideArgs is how many arguments a read may have that runs beside an entry, where it holds up
	// the state machine.
	besideArgs = 64
	// viewReads is how many reads share a view, and viewArgs how many arguments they may have
	// together: writes wait meanwhile.
	viewReads = 128
	viewArgs  = 4096
	// keptSteps is how many steps a connection keeps room for.
	keptSteps = 128
	// warmFrom is how many reads in one view are worth prefetching their keys for.
	warmFrom = 4
)

// Replies made once.
var (
	errInDoubtReply    = resp.Err(resp.ErrInDoubt)
	errMasterDownReply = resp.Err(resp.ErrMasterDown)
	errLoadingReply    = resp.Err(resp.ErrLoading)
)

// add appends a step that has yet to be carried out.
func (g *segment) add(s *step) {
	if g.log+g.reads == 0 {
		g.timing.began = now()
	}
	g.steps = append(g.steps, *s)
	if s.kind == stepLog {
		g.log++
		return
	}
	g.reads++
}

// clear empties the segment and forgets the commands.
func (g *segment) clear() {
	if cap(g.steps) > 2*keptSteps { // append makes more room than it needs
		g.steps = nil
	} else {
		clear(g.steps)
		g.steps = g.steps[:0]
	}
	g.log, g.reads, g.long = 0, 0, false
}

// fail answers all steps from the one at from on that are not answered yet.
func (g *segment) fail(from, to int, reply resp.Value) {
	for i := from; i < to; i++ {
		if s := &g.steps[i]; s.kind != stepAnswered {
			s.reply, s.kind, s.void = reply, stepAnswered, true
		}
	}
}

// chunk is the end of the steps that share a view with the one at from. A read that is not known to
// be fast has a view of its own.
func (g *segment) chunk(from int) int {
	args := 0
	for i := from; i < len(g.steps); i++ {
		if s := &g.steps[i]; s.call.entry != nil && !s.call.Spec.Has(command.FlagFast) {
			return max(i, from+1)
		}
		args += len(g.steps[i].call.Args)
		if i > from && (i-from >= viewReads || args > viewArgs) {
			return i
		}
	}
	return len(g.steps)
}

// run runs the reads among steps[from:to] under the store's shared lock. It may be called again for
// the same steps.
func (g *segment) run(r *store.Reader) {
	g.timing.running, g.timing.measured = g.timing.laps.Begin(), 0
	if r.Unloaded() { // since the pipeline began
		g.fail(g.cursor.from, g.cursor.to, errLoadingReply)
		return
	}
	if g.cursor.to-g.cursor.from >= warmFrom {
		g.warm(r)
	}
	for i := g.cursor.from; i < g.cursor.to; i++ {
		s, before := &g.steps[i], r.Work()
		if g.cursor.reader = 0; s.cached() {
			g.cursor.reader = g.id
		}
		switch {
		case s.kind == stepAnswered, g.refuseThrottled(s):
			continue
		case s.kind == stepExec:
			s.reply = s.tx.exec.Read(r, g)
		case s.call.WantsFrozen(r):
			s.kind = stepFrozen
			continue
		default:
			s.reply = s.call.Read(r, g)
		}
		s.ran = g.timing.laps.End(r.Work() - before)
		g.timing.measured += s.ran
	}
}

var _ command.Observer = (*segment)(nil)

// Panicked is called by a read that panics.
func (g *segment) Panicked(c *command.Call) { g.srv.panicked(c) }

// Called accounts for a command that a script among the reads has called.
func (g *segment) Called(c *command.Call, reply resp.Value, work int64) {
	g.srv.CalledByScript(g.cursor.reader, c, reply, work)
}

// Denied records an ACL denial inside a script among the reads.
func (g *segment) Denied(c *command.Call, why acl.Denial, object []byte) {
	g.srv.DeniedInScript(g.id, c, why, object)
}

// Ran measures a read of a transaction.
func (g *segment) Ran(x *command.Exec, i int, work int64) {
	x.Note(i, g.timing.laps.End(work))
	g.timing.measured += x.RanFor(i)
}

// warm prefetches the keys that steps[from:to] read from the database that r has selected.
func (g *segment) warm(r *store.Reader) {
	keys := g.cursor.keys[:0]
	for i := g.cursor.from; i < g.cursor.to; i++ {
		if s := &g.steps[i]; s.kind == stepRead && s.call.DB == r.DB() {
			if key := s.call.Spec.FirstKey(s.call.Args); key != nil {
				keys = append(keys, key)
			}
		}
	}
	r.Warm(keys)
	clear(keys)
	g.cursor.keys = keys
}

// runFrozen runs the reads among steps[from:to] that need a frozen view.
func (g *segment) runFrozen() {
	for i := g.cursor.from; i < g.cursor.to; i++ {
		if s := &g.steps[i]; s.kind == stepFrozen {
			g.srv.cfg.Data.ViewFrozen(func(f *store.Frozen) {
				if f.Unloaded() {
					g.fail(i, i+1, errLoadingReply)
				} else {
					s.reply = s.call.ReadFrozen(f, g)
				}
			})
		}
	}
}

// submit submits the steps from the one at from on as one batch, and waits for its end.
func (g *segment) submit(from int) {
	g.track.remember(g.steps[from:])
	if g.batch == nil {
		g.batch = command.NewBatch()
		g.batch.Abandoned = g.state.life.sock.HungUp
		g.batch.Origin = g.id
	}
	b := g.batch
	b.Elsewhere = !g.state.role.serves()
	for i := from; i < len(g.steps); i++ {
		if s := &g.steps[i]; s.kind != stepAnswered {
			b.Requests = append(b.Requests, s.request())
		}
	}
	life := g.state.life
	life.waits.Store(g.srv.waitTick.Load())
	defer life.waits.Store(0)
	g.srv.cfg.Submit.Submit(b)
	select {
	case <-b.Done():
	case <-life.ctx.Done(): // the batch still uses its memory and that of the arguments: the connection must end
		g.batch, g.lost = nil, true
		g.fail(from, len(g.steps), errInDoubtReply)
		return
	}
	n := 0
	for i := from; i < len(g.steps); i++ {
		if s := &g.steps[i]; s.kind != stepAnswered {
			r := &b.Requests[n]
			s.reply, s.ran, s.void = r.Reply, r.Ran, r.Outcome == command.Refused
			g.timing.measured += r.Ran
			if r.Exec != nil {
				for i := range r.Exec.Ran {
					g.timing.measured += r.Exec.Ran[i]
				}
			}
			g.lost = g.lost || r.Outcome == command.InDoubt
			n++
		}
	}
	g.wrote = g.wrote || g.log > 0
	b.Reset()
	if cap(b.Requests) > keptSteps {
		g.batch = nil
	}
}

// crowdedOut is the first step behind the one at from that must be submitted again: the replies before it
// took too much memory, or left no room for its own when the master answered reads together.
func (g *segment) crowdedOut(from int) int {
	for i := from + 1; i < len(g.steps); i++ {
		s := &g.steps[i]
		if s.kind == stepAnswered || !s.void || !s.reply.IsError() {
			continue
		}
		if why := resp.Error(s.reply.Bytes()); s.throttled() || why == resp.ErrPutOff || why == resp.ErrReplyTooBig && g.log == 0 {
			return i
		}
	}
	return len(g.steps)
}

// plan makes a step part of the segment. If it cannot run together with the steps before it, those
// are settled first: a long read would hold up the log. long says that the step is one.
func (c *client) plan(s *step, long bool) {
	g := &c.seg
	if (long && g.log > 0 || g.long && s.kind == stepLog) && !c.settleBefore(s.call.entry, s.muted) {
		return
	}
	g.add(s)
	g.long = g.long || long
}

// settleBefore settles the segment for a command that must wait for the commands before it, and
// refuses that command if the connection was lost meanwhile.
func (c *client) settleBefore(e *entry, muted bool) bool {
	c.settle()
	if err := refuseLost(c, e, nil); err != nil {
		c.reject(e, err, muted)
		return false
	}
	return true
}

// settle carries out the segment and encodes its replies.
func (c *client) settle() {
	g := &c.seg
	if len(g.steps) == 0 || g.settling {
		return
	}
	g.settling = true
	if g.log > 0 || c.forwardsReads() {
		g.timing.reason = forLog
		if !c.state.role.Master {
			g.timing.reason = forMaster
		}
		c.settleLog()
	} else {
		g.timing.reason = forConfirmation
		c.settleReads()
	}
	g.clear()
	g.settling = false
}

// forwardsReads reports whether reads are forwarded to the master like writes. It answers them
// sooner than this node could prove that its own state is fresh.
//
// A client that tracks keys is answered here. The master may have applied less than this node: it
// could answer with a value whose invalidation was already sent.
func (c *client) forwardsReads() bool {
	return c.state.role.Forward && !c.srv.cfg.LocalReads && !c.sess.track.on
}

// settleLog submits the segment and encodes the replies. What was refused because replies had no room
// beside each other is submitted again.
func (c *client) settleLog() {
	g := &c.seg
	for from, to := 0, 0; to < len(g.steps) && (from == 0 || c.replies.failed == nil); from = to {
		g.submit(from)
		retried := c.retryThrottled(from, func() { g.submit(from) })
		if s := &g.steps[from]; s.wait != nil {
			c.await(s)
		}
		to = len(g.steps)
		if !c.seg.lost && retried {
			to = g.crowdedOut(from)
		}
		c.encode(from, to)
	}
}

// settleReads runs the reads of the segment. The replies of one view are encoded before the next
// view begins, so that long replies do not pile up.
func (c *client) settleReads() {
	g := &c.seg
	if !c.state.fresh() {
		g.fail(0, len(g.steps), errMasterDownReply)
		c.encode(0, len(g.steps))
		return
	}
	if c.sess.track.on {
		c.pushes.sendInvalidations() // the reads show these changes: an invalidation behind them would be wrong
		c.sess.track.remember(g.steps)
	}
	for g.cursor.to = 0; g.cursor.to < len(g.steps) && c.replies.failed == nil; {
		g.cursor.from, g.cursor.to = g.cursor.to, g.chunk(g.cursor.to)
		c.readChunk()
		if !c.retryThrottled(g.cursor.from, c.readChunk) {
			g.cursor.to = len(g.steps)
			g.fail(g.cursor.from, g.cursor.to, errThrottledReply)
		}
		c.encode(g.cursor.from, g.cursor.to)
	}
}

// readChunk runs the reads among steps[from:to], which share a view.
func (c *client) readChunk() {
	g := &c.seg
	if s := &g.steps[g.cursor.from]; c.state.view(s.call.DB, g.cursor.view) {
		g.runFrozen()
	} else {
		g.fail(g.cursor.from, g.cursor.to, errMasterDownReply)
	}
}

// share divides the time since the last replies were encoded among n steps. If all of it is slowFrom
// or more, slow says where it went, without what is measured; otherwise slow is nil.
func (g *segment) share(n int, slowFrom time.Duration) (each time.Duration, slow *spent) {
	if n == 0 {
		return 0, nil
	}
	ended := now()
	together := ended - g.timing.began
	switch {
	case together < slowFrom:
	case g.timing.running == 0:
		slow = &spent{reason: g.timing.reason, waited: together - g.timing.measured}
	default:
		slow = &spent{reason: g.timing.reason, waited: g.timing.running - g.timing.began, running: ended - g.timing.running - g.timing.measured}
	}
	g.timing.began, g.timing.running, g.timing.measured = ended, 0, 0
	return together / time.Duration(n), slow
}

// replyMemory returns the memory that the replies of steps[from:to] hold.
func (g *segment) replyMemory(from, to int) (bytes int64) {
	for i := from; i < to; i++ {
		bytes += g.steps[i].reply.Memory()
	}
	return bytes
}

// encode writes the replies of steps[from:to] and counts the commands. They share the time since
// the last ones were encoded. What they have waited together is noted once, with the first of them.
func (c *client) encode(from, to int) {
	g := &c.seg
	share, slow := g.share(min(g.log+g.reads, to-from), c.record.slowFrom)
	c.out.Unsent = g.replyMemory(from, to)
	for i := from; i < to; i++ {
		s := &g.steps[i]
		if s.tx != nil {
			s.reply = c.finishExec(s, share, slow)
		}
		if c.cluster {
			s.reply = c.redirected(s)
		}
		if s.void {
			s.reply = c.explained(s.reply)
		}
		if s.call.entry != nil {
			if s.call.Spec.Publishes() {
				s.reply = c.reached(&s.call, s.reply)
			}
			c.record.count(&s.call, s.reply, share)
			if slow != nil {
				slow.running += s.ran
				c.record.noteSlow(&s.call, slow)
			}
		}
		if !s.muted {
			c.replies.put(s.reply, s.call.entry != nil)
		}
		if s.tx != nil {
			c.replies.sendLate()
		}
	}
	c.out.Unsent = 0
	c.record.endStreak()
	if to-from < len(g.steps) {
		clear(g.steps[from:to]) // the rest may take long
	}
}
