package respserver

import (
	"cmp"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/aclapi"
	"github.com/holdfast/holdfast/internal/frontend/activity"
	"github.com/holdfast/holdfast/internal/frontend/blocking"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/latency"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

type stepKind uint8

const (
	stepAnswered stepKind = iota // the reply is already known
	stepLog                      // written to the log as part of the batch
	stepRead                     // reads the state, either in a view or inline with a log entry
	stepFrozen                   // reads a frozen view
	stepExec                     // read-only transaction
)

type call struct {
	command.Call
	entry     *entry
	monitored bool // already reported to MONITOR
}

type step struct {
	call     call         // call.entry is nil if the step is only a reply, such as an error or QUEUED
	tx       *transaction // set for EXEC
	reply    resp.Value
	kind     stepKind
	long     bool          // a read that must not run inline
	muted    bool          // the reply is suppressed
	rejected bool          // the command was not executed, and reply holds the error
	runTime  time.Duration // execution time; 0 if too short to measure

	tracked bool             // the keys that the step reads are tracked for invalidation
	waiter  *blocking.Waiter // set for a blocking write
	read    *blocking.Read   // set for a blocking read
}

func (s *step) request() command.Request {
	r := command.Request{Call: s.call.Call}
	if s.tx != nil {
		r.Exec = &s.tx.exec
	}
	if s.waiter != nil {
		r.Wait = s.waiter.ID
	}
	r.Tracked = s.isTracked()
	return r
}

func (s *step) isTracked() bool { return s.tracked || s.tx != nil && s.tx.tracked }

// isLogged reports whether s must go through the log.
func (s *step) isLogged() bool { return s.kind == stepLog && (s.tx == nil || s.tx.hasLogged) }

// sentBack reports whether s is a read that was left for this node to execute, by the master
// or by collect.
func (s *step) sentBack() bool {
	return s.rejected && isError(s.reply, resp.ErrReadLocally) && !s.isLogged()
}

// segment collects consecutive commands that execute together. If it contains writes, they and the
// reads between them form a batch. The steps' arguments alias the reader's buffer, which is
// overwritten after the pipeline.
type segment struct {
	srv   *Server
	id    int64 // client ID
	state *localState
	track *tracker
	// address is the value of command.Batch.Client. It is nil until the client runs a script.
	address []byte

	inDoubt  bool // a command is in doubt, so nothing more may be submitted
	noMaster bool // a command failed for lack of a master, so later ones must not overtake it
	wrote    bool // the client has written data; used by WAIT

	steps       []step
	batch       *command.Batch  // nil until the first write
	sizeProbe   command.Request // scratch space for checkEntrySize, to avoid an allocation
	logSteps    int             // number of steps of kind stepLog
	readSteps   int             // number of other unanswered steps
	hasLongRead bool            // one of the reads must not run inline
	executing   bool

	forwardsReads bool // client.forwardsReads when the segment began to execute
	linearizable  bool // the running reads must not be stale; set by awaitReadable

	submitted bool              // the batch has been submitted, and its results are yet to be collected
	removal   *blocking.Removal // the keys that the current or next batch removes
	ahead     backlog           // the commands that have arrived behind the current pipeline
	shared    int               // positive while the connection counts as shared; see sharedPipelines

	timing struct {
		started  time.Duration       // time of the first step or of the last reply encoding
		running  time.Duration       // when reads started running; 0 if none since timing.started
		measured time.Duration       // execution time reported by the steps since timing.started
		reason   activity.WaitReason // what the steps wait for before they run
		laps     latency.Laps        // measures the execution time of reads
	}
	cursor struct {
		view     func(*store.Reader) // segment.run, bound once to avoid allocations
		from, to int
		keys     [][]byte // reused by prefetch
		reader   int64    // client ID if the running read is tracked; otherwise 0
	}
}

const (
	// maxInlineArgs limits the argument count of inline reads, because they block the state
	// machine.
	maxInlineArgs = 64
	// maxViewReads and maxViewArgs limit how many reads and arguments share one view, because
	// writes are blocked while a view is open.
	maxViewReads = 128
	maxViewArgs  = 4096
	// maxViewWork is the work after which a view ends early. Its reads share the limits of one
	// request, and their replies accumulate until it ends.
	maxViewWork = 512 << 10
	// maxRetainedSteps limits the capacity of the step buffer that a connection keeps for reuse.
	maxRetainedSteps = 128
	// minPrefetchReads is the minimum number of reads per view at which prefetching pays off.
	minPrefetchReads = 4
)

var (
	errInDoubtReply   = resp.Err(resp.ErrInDoubt)
	errNoMasterReply  = resp.Err(resp.ErrNoMaster)
	errAbandonedReply = resp.Err(resp.ErrAbandoned)
	errLoadingReply   = resp.Err(resp.ErrLoading)
)

func (g *segment) add(s *step) {
	if g.logSteps+g.readSteps == 0 {
		g.timing.started = now()
	}
	g.steps = append(g.steps, *s)
	g.count(s)
}

func (g *segment) count(s *step) {
	switch s.kind {
	case stepAnswered:
	case stepLog:
		g.logSteps++
	default:
		g.readSteps++
		g.hasLongRead = g.hasLongRead || s.long
	}
}

func (g *segment) recount() {
	g.logSteps, g.readSteps, g.hasLongRead = 0, 0, false
	for i := range g.steps {
		g.count(&g.steps[i])
	}
}

func (g *segment) clear() {
	if cap(g.steps) > 2*maxRetainedSteps { // the factor allows for overallocation by append
		g.steps = nil
	} else {
		clear(g.steps)
		g.steps = g.steps[:0]
	}
	g.recount()
}

func (g *segment) fail(from, to int, reply resp.Value) {
	for i := from; i < to; i++ {
		if s := &g.steps[i]; s.kind != stepAnswered {
			s.reply, s.kind, s.rejected = reply, stepAnswered, true
		}
	}
}

// chunkEnd returns the index just past the last step that shares a view with steps[from]. A read
// that may hold the store's lock for long gets its own view.
func (g *segment) chunkEnd(from int) int {
	const brief = command.FlagFast | command.FlagLazy
	args := 0
	for i := from; i < len(g.steps); i++ {
		if s := &g.steps[i]; s.call.entry != nil && s.call.Spec.Flags&brief == 0 {
			return max(i, from+1)
		}
		args += len(g.steps[i].call.Args)
		if i > from && (i-from >= maxViewReads || args > maxViewArgs) {
			return i
		}
	}
	return len(g.steps)
}

// run executes the reads in the cursor's range under the store's shared lock. It may be called
// again for the same steps, and may shorten the range.
func (g *segment) run(r *store.Reader) {
	g.timing.running, g.timing.measured = g.timing.laps.Begin(), 0
	if r.Unloaded() { // the keyspace was unloaded after the pipeline started
		g.fail(g.cursor.from, g.cursor.to, errLoadingReply)
		return
	}
	if !r.IsTrial() && g.abandoned() {
		g.fail(g.cursor.from, g.cursor.to, errAbandonedReply)
		return
	}
	if g.cursor.to-g.cursor.from >= minPrefetchReads {
		g.prefetch(r)
	}
	for i := g.cursor.from; i < g.cursor.to; i++ {
		s, before := &g.steps[i], r.Work()
		if before > maxViewWork {
			g.cursor.to = i
			break
		}
		if g.cursor.reader = 0; s.isTracked() {
			g.cursor.reader = g.id
		}
		switch {
		case s.kind == stepAnswered, s.skipThrottled():
			continue
		case s.kind == stepLog:
			reply, skipped := s.call.SkipRenewal(r)
			if !skipped {
				g.cursor.to = i
				return
			}
			s.reply = reply
		case s.kind == stepExec:
			s.reply = s.tx.exec.Read(r, g)
		case s.read != nil:
			s.reply = s.read.Attempt(&s.call.Call, r, g)
		case s.call.WantsFrozen(r):
			s.kind = stepFrozen
			continue
		default:
			s.reply = s.call.Read(r, g)
		}
		s.runTime = g.timing.laps.End(r.Work() - before)
		g.timing.measured += s.runTime
	}
}

// abandoned reports whether the client disconnected while its read waited behind other expensive
// reads. Executing such reads would let clients that time out and retry keep the queue growing.
func (g *segment) abandoned() bool {
	return now()-g.timing.started > halfCloseGrace && g.state.lc.sock.HungUp()
}

var _ command.Observer = (*segment)(nil)

func (g *segment) Panicked(c *command.Call) { g.srv.recordPanic(c) }

func (g *segment) Called(c *command.Call, reply resp.Value, work int64) {
	g.srv.RecordScriptCall(g.cursor.reader, c, reply, work)
}

func (g *segment) Denied(c *command.Call, why acl.Denial, object []byte) {
	g.srv.RecordScriptDenial(g.id, c, why, object)
}

// Applied implements command.Observer. Only reads execute here, so it is never called.
func (*segment) Applied(*command.Call, []store.Event) {}

func (g *segment) Ran(x *command.Exec, i int, work int64) {
	x.SetDuration(i, g.timing.laps.End(work))
	g.timing.measured += x.Duration(i)
}

func (g *segment) prefetch(r *store.Reader) {
	keys := g.cursor.keys[:0]
	for i := g.cursor.from; i < g.cursor.to; i++ {
		if s := &g.steps[i]; s.kind == stepRead && s.call.DB == r.DB() {
			if key := s.call.Spec.FirstKey(s.call.Args); key != nil {
				keys = append(keys, key)
			}
		}
	}
	r.Prefetch(keys)
	clear(keys)
	g.cursor.keys = keys
}

func (g *segment) runFrozen() {
	for i := g.cursor.from; i < g.cursor.to; i++ {
		if s := &g.steps[i]; s.kind == stepFrozen {
			g.srv.cfg.Data.ViewFrozen(func(f *store.Frozen) {
				switch {
				case f.Unloaded():
					g.fail(i, i+1, errLoadingReply)
				case g.abandoned():
					g.fail(i, i+1, errAbandonedReply)
				default:
					s.reply = s.call.ReadFrozen(f, g)
				}
			})
		}
	}
}

// addStep adds s to the segment, after running the pending steps if s cannot join them. long is
// true for a read that must not run inline.
func (c *client) addStep(s *step, long bool) {
	g := &c.seg
	s.long = long

	split := s.kind == stepLog && g.hasLongRead
	if g.logSteps > 0 {
		split = long && !c.mayLogRead(s)
	}
	if split && !c.runSegmentBefore(s.call.entry, s.muted) {
		return
	}

	g.add(s)
}

// runSegmentBefore runs the pending segment ahead of command e. If an earlier command's outcome is
// in doubt, it rejects e and returns false.
func (c *client) runSegmentBefore(e *entry, muted bool) bool {
	c.runSegment()
	if err := checkInDoubt(c, e, nil); err != nil {
		c.reject(e, err, muted)
		return false
	}
	return true
}

func (c *client) runSegment() {
	g := &c.seg
	if len(g.steps) == 0 || g.executing {
		return
	}

	g.executing, g.forwardsReads = true, c.forwardsReads()
	switch {
	case g.steps[0].read != nil:
		g.timing.reason = activity.WaitConfirmation
		c.runBlockedRead(&g.steps[0])
	case g.logSteps > 0 || g.forwardsReads:
		g.timing.reason = activity.WaitLog
		if !c.state.role.Master {
			g.timing.reason = activity.WaitMaster
		}
		c.runViaLog()
	default:
		g.timing.reason = activity.WaitConfirmation
		c.runReads()
	}
	g.clear()
	g.executing = false
}

// forwardsReads reports whether reads are forwarded to the master like writes. Forwarding is faster
// than waiting for a read barrier and reading locally.
//
// Tracking clients are always served locally. The master may have applied fewer entries than this
// node, so it could return a value whose invalidation has already been sent. So are NO-TOUCH
// clients, because the master would count their reads as accesses.
func (c *client) forwardsReads() bool {
	return c.state.role.Forward && !c.sess.track.on && !c.sess.noTouch
}

// runViaLog submits the segment and encodes the replies. It resubmits steps that were rejected
// because the batch's replies used too much memory.
func (c *client) runViaLog() {
	g := &c.seg
	for from, to := 0, 0; to < len(g.steps) && (from == 0 || c.replies.err == nil); from = to {
		if !g.steps[from].sentBack() {
			g.submit(from)
		}
		retried := c.retryThrottled(from, func() { g.submit(from) })
		if g.steps[from].sentBack() {
			to = c.readLocally(from)
			continue
		}

		if s := &g.steps[from]; s.waiter != nil {
			c.await(s)
		}
		to = len(g.steps)
		switch {
		case !retried:
			g.fail(from, to, errThrottledReply)
		case !g.inDoubt:
			to = g.firstRetry(from)
		}
		c.encode(from, to)
	}
}

// readLocally executes the consecutive reads that start at steps[from] on this node's state, and
// returns the index of the next step. The read barrier makes them as fresh as on the master.
func (c *client) readLocally(from int) (to int) {
	g := &c.seg
	all := g.steps
	for to = from; to < len(all) && !all[to].isLogged(); to++ {
		s := &all[to]
		if s.kind == stepLog { // a read-only transaction
			s.kind = stepExec
		}
		if s.kind != stepAnswered {
			s.reply, s.rejected = resp.None, false
		}
	}

	g.steps = all[from:to]
	c.runReads()
	g.steps = all
	return to
}

// runReads executes the segment without the log, and returns the number of steps that it has
// answered. It stops at a renewal that turns out to be a write. It encodes each view's replies
// before opening the next view, so that large replies do not accumulate.
func (c *client) runReads() (answered int) {
	g := &c.seg
	if !c.beginReads() {
		c.encode(0, len(g.steps))
		return len(g.steps)
	}

	for g.cursor.to < len(g.steps) && c.replies.err == nil {
		c.readNextChunk()
		if g.cursor.to == g.cursor.from {
			break
		}
		g.countSkipped()
		c.encode(g.cursor.from, g.cursor.to)
	}
	return g.cursor.to
}

// beginReads waits until the segment's reads may run. If they may not, it sets their replies and
// returns false.
func (c *client) beginReads() bool {
	g := &c.seg
	if g.noMaster || !g.awaitReadable() {
		g.fail(0, len(g.steps), errNoMasterReply)
		return false
	}
	if c.sess.track.on {
		c.pushes.sendInvalidations() // these reads will see the changes, so invalidate first
		c.sess.track.remember(g.steps)
	}
	g.cursor.to = 0
	return true
}

// awaitReadable waits until the local state is recent enough for the segment's reads, and reports
// whether it succeeded.
func (g *segment) awaitReadable() bool {
	g.awaitRemovals(g.steps, func(*step) bool { return true }) // the writes among them are renewals

	g.linearizable = g.mustBeLinearizable()
	return !g.linearizable || g.state.catchUp()
}

// awaitRemovals waits for other clients' pending removals of the keys in the selected steps.
func (g *segment) awaitRemovals(steps []step, selected func(*step) bool) {
	// A backlog exists here only if a batch is being resubmitted, so its removal is the older one.
	own := cmp.Or(g.ahead.removal, g.removal)

	g.srv.cfg.Removals.Await(g.state.lc.ctx, own, len(steps), func(i int) command.Request {
		if s := &steps[i]; s.kind != stepAnswered && selected(s) {
			return s.request()
		}
		return command.Request{}
	})
}

// readNextChunk advances the cursor to the next steps that share a view, and executes them.
func (c *client) readNextChunk() {
	g := &c.seg
	g.cursor.from, g.cursor.to = g.cursor.to, g.chunkEnd(g.cursor.to)
	c.readChunk()
	if !c.retryThrottled(g.cursor.from, c.readChunk) {
		g.cursor.to = len(g.steps)
		g.fail(g.cursor.from, g.cursor.to, errThrottledReply)
	}
}

func (c *client) readChunk() {
	g := &c.seg
	if s := &g.steps[g.cursor.from]; c.state.view(s.call.DB, g.linearizable, g.cursor.view) {
		g.runFrozen()
	} else {
		g.fail(g.cursor.from, g.cursor.to, errNoMasterReply)
	}
}

// splitElapsed divides the time elapsed since the last reply encoding evenly among n steps. If the
// total reaches slowThreshold, it also returns a breakdown, which excludes any execution time that
// was measured for individual steps.
func (g *segment) splitElapsed(n int, slowThreshold time.Duration) (each time.Duration, slow *activity.Breakdown) {
	if n == 0 {
		return 0, nil
	}
	ended := now()
	together := ended - g.timing.started
	switch {
	case together < slowThreshold:
	case g.timing.running == 0:
		slow = &activity.Breakdown{Reason: g.timing.reason, Waited: together - g.timing.measured}
	default:
		slow = &activity.Breakdown{Reason: g.timing.reason, Waited: g.timing.running - g.timing.started, Running: ended - g.timing.running - g.timing.measured}
	}
	g.timing.started, g.timing.running, g.timing.measured = ended, 0, 0
	return together / time.Duration(n), slow
}

func (g *segment) replyMemory(from, to int) (bytes int64) {
	for i := from; i < to; i++ {
		bytes += g.steps[i].reply.Memory()
	}
	return bytes
}

// encode writes the replies of steps[from:to] and records their statistics. The time elapsed since
// the previous encoding is split among the commands. In the slow log, their shared wait is
// attributed only to the first command.
func (c *client) encode(from, to int) {
	g := &c.seg
	share, slow := g.splitElapsed(min(g.logSteps+g.readSteps, to-from), c.record.SlowThreshold)
	c.out.Unsent = g.replyMemory(from, to)
	for i := from; i < to; i++ {
		s := &g.steps[i]
		if s.tx != nil {
			s.reply = c.finishExec(s, share, slow)
		}
		if c.cluster {
			s.reply = c.redirectReply(s)
		}
		if s.call.entry != nil {
			s.reply = c.explainRefusal(s.reply)
			if s.call.Spec.Publishes() {
				s.reply = c.publishReply(&s.call, s.reply)
			}
			c.count(&s.call, s.reply, share)
			c.audit(&s.call, s.reply, "")
			c.logLateDenial(&s.call, s.reply, aclapi.AtTopLevel)
			if slow != nil {
				slow.Running += s.runTime
				c.record.RecordSlow(s.call.entry.stats, &s.call.Call, slow)
			}
		}
		switch {
		case s.call.entry != nil && isInDoubt(s.reply):
			c.endInDoubt(s, s.reply)
		case !s.muted:
			c.replies.put(s.reply, s.call.entry != nil)
		}
		if s.tx != nil {
			c.replies.sendDeferred()
		}
	}
	c.out.Unsent = 0
	c.record.Flush()
	if to-from < len(g.steps) {
		clear(g.steps[from:to]) // free memory early, because the remaining steps may be slow
	}
}
