package respserver

import (
	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// handle dispatches one command. The command is either rejected, queued in a transaction, run
// immediately or added to the segment.
func (c *client) handle(args [][]byte) {
	muted := c.sess.muted.next()
	e, err := c.lookup(args)
	if err == nil && e.spec.Do.Prepare != nil {
		// Prepare hashes any passwords so that later code never sees them in plaintext.
		args = e.spec.Do.Prepare(args, c.srv.runtimeConfig().AllChannels)
	}
	if err == nil {
		c.awaitLoaded(e)
		err = runPrechecks(c, e, args)
		if err != nil && e.spec.Audited() {
			c.audit(&call{Call: c.newCall(e, args), entry: e}, resp.Err(err), c.via())
		}
	}
	if err != nil {
		if e != nil || !rejectHTTP(c, args[0]) {
			c.reject(e, err, muted)
		}
		return
	}
	if !c.awaitPause(e, args, muted) {
		return
	}
	s := step{call: call{Call: c.newCall(e, args), entry: e}, muted: muted}
	if s.call.RunsScript() && c.seg.address == nil {
		c.seg.address = []byte(c.sock.RemoteAddr())
	}
	if c.tx != nil && !e.spec.Has(command.FlagNoQueue) {
		c.queue(&s)
		return
	}
	if e.managesPeer {
		c.info.managesPeer.Store(true)
	}
	if !c.checkArgs(&s) {
		return
	}
	// MONITOR shows scripts and blocking commands before they run, and others afterward.
	if c.record.Monitored() && (e.spec.Do.Wait != nil || e.spec.Has(command.FlagSkipMonitor)) {
		c.record.Monitor(e.stats, &s.call.Call)
		s.call.monitored = true
	}
	c.route(&s)
}

// lookup returns the command's table entry, or nil if there is none. It returns an error if the
// name or argument count is wrong. Clients usually repeat their previous command, so that entry is
// tried first.
func (c *client) lookup(args [][]byte) (*entry, error) {
	if e := c.info.last.Load(); e != nil && c.srv.table.renames == nil && e.spec.Matches(args) {
		return e, nil
	}
	spec, err := c.srv.table.lookup(args)
	e := c.srv.table.entries[spec]
	c.info.last.Store(e)
	return e, err
}

func (c *client) route(s *step) {
	if !s.call.Spec.Has(command.FlagSubscribed) {
		c.pushes.awaitRegistered()
	}
	if c.srv.spansShards(s.call.Spec) {
		runOnAllShards(c, s)
		return
	}
	switch c.routeOf(s.call.Spec) {
	case command.RouteLocal:
		c.runLocal(s)
	case command.RouteRead:
		s.kind, s.tracked = stepRead, c.sess.track.tracksReads()
		if c.runIfBlocking(s) {
			return
		}
		// A read that must be served locally cannot be forwarded to the master along with writes.
		alone := c.state.role.Forward && !c.forwardsReads()
		c.addStep(s, !s.call.Spec.Has(command.FlagFast) || len(s.call.Args) > maxInlineArgs || alone)
	default:
		c.addLogStep(s)
	}
}

func (c *client) checkArgs(s *step) bool {
	if s.call.Spec.Do.Check == nil {
		return true
	}
	err := s.call.Spec.Do.Check(s.call.Args)
	if err == nil {
		return true
	}
	reply := resp.Err(err)
	c.countSingle(&s.call, reply, 0)
	c.sendReply(reply, s.muted)
	return false
}

// routeOf returns the route of a command outside a transaction. On a replica, scripts are routed as
// reads and fail if they try to write.
func (c *client) routeOf(s *command.Spec) command.Route {
	if s.Do.Script != nil && !c.state.role.ActsAsMaster() {
		return command.RouteRead
	}
	return s.Do.Route
}

func (c *client) newCall(e *entry, args [][]byte) command.Call {
	return command.Call{
		Spec: e.spec, DB: c.sess.db, Args: args, User: c.sess.identity.name, NoTouch: c.sess.noTouch && !e.isTouch,
		ClusterMode: c.cluster && e.spec.Do.Script != nil,
	}
}

func (c *client) addLogStep(s *step) {
	s.kind, s.tracked = stepLog, s.call.Spec.Do.Script != nil && c.sess.track.tracksReads()
	if err := checkEntrySize(c, s.request()); err != nil {
		c.reject(s.call.entry, err, s.muted)
		return
	}
	if !c.runIfBlocking(s) {
		c.addStep(s, false)
	}
}

// next reports whether the next reply is suppressed. It consumes a pending CLIENT REPLY SKIP.
func (m *muteMode) next() bool {
	now := *m
	if now == muteSkip {
		*m = muteOff
	}
	return now != muteOff
}

// reject sends err as the reply to command e without executing it. e is nil if the command is
// unknown.
func (c *client) reject(e *entry, err error, muted bool) {
	if e != nil {
		e.stats.CountRejection()
	}
	if c.tx != nil {
		c.tx.abort(err)
	}
	if e != nil && e.isExec {
		c.endTransaction()
		if !isRedirect(err) {
			err = resp.ExecAborted(err)
		}
	}

	// LOADING is the answer to a probe such as PING, whose sender is waiting for this very node.
	reply := resp.Err(err)
	if !isError(reply, resp.ErrLoading) || e.spec.Do.Route != command.RouteLocal {
		reply = c.explainRefusal(reply)
	}
	c.srv.activity.CountError(resp.Error(reply.Bytes()))
	c.sendReply(reply, muted)
}

// sendReply writes v in command order: immediately, or after the replies of the pending segment.
func (c *client) sendReply(v resp.Value, muted bool) {
	if len(c.seg.steps) > 0 && !c.seg.executing {
		c.seg.steps = append(c.seg.steps, step{reply: v, muted: muted})
		return
	}
	c.replies.write(v, muted)
}

// runsImmediately reports whether a local command can run while earlier commands are still pending.
func runsImmediately(s *command.Spec) bool {
	return s.Flags&(command.FlagFast|command.FlagNoQueue) != 0
}

// runLocal runs a local command and replies. If the command may be slow or may affect earlier
// commands, the pending segment runs first.
func (c *client) runLocal(s *step) {
	immediate := runsImmediately(s.call.Spec) || s.call.entry.isCaching
	if !immediate && !c.runSegmentBefore(s.call.entry, s.muted) {
		return
	}

	switch reply := c.callLocal(s); {
	case isInDoubt(reply):
		c.runSegment()
		c.endInDoubt(s, reply)
	case reply.Kind() != resp.KindNone:
		c.sendReply(c.explainRefusal(reply), s.muted)
	}
	c.replies.sendDeferred()
}

// localReplyLimit returns the memory that the reply to a local command, or to the local commands of
// all executing transactions, may use. These commands are exempt from the work limit.
func (s *Server) localReplyLimit() int64 { return max(s.cfg.PendingBudget/2, 4<<20) }

// replyBytesPerArg estimates the reply memory of a command that builds one reply per argument.
const replyBytesPerArg = 256

// collectsReplies reports whether a local command may build a reply for each argument before it
// sends any. WATCH has only one reply, and the subscription commands send theirs one by one.
func collectsReplies(s *command.Spec) bool {
	return !s.Has(command.FlagNoQueue) && !s.Has(command.FlagSubscribed)
}

// callLocal calls the handler of a local command, inside or outside a transaction. If the handler
// panics, the connection is closed because its state may be inconsistent.
func (c *client) callLocal(s *step) resp.Value {
	c.record.Flush() // the command may report statistics, so bring them up to date
	outer, blockedFor := c.current, c.blockedFor
	c.current, c.blockedFor = *s, 0
	started := now()
	var v resp.Value
	switch {
	case s.call.entry.clusterOnly && !c.cluster:
		v = resp.Err(resp.ErrNoCluster)
	case replyBytesPerArg*int64(len(s.call.Args)-1) > c.srv.localReplyLimit() && collectsReplies(s.call.Spec):
		v = resp.Err(resp.ErrReplyMemory)
	default:
		v = s.call.Spec.Do.Local(c, s.call.Args)
	}
	if c.current.call.entry != nil {
		elapsed := max(now()-started-c.blockedFor, 0)
		c.countSingle(&s.call, v, elapsed)
	}
	c.current, c.blockedFor = outer, blockedFor
	return v
}
