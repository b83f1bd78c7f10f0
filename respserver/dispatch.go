package respserver

import (
	"errors"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// handle decides what becomes of one command: it is refused, queued, run at once, or planned as a
// step of the segment.
func (c *client) handle(args [][]byte) {
	muted := c.sess.muted.next()
	e, err := c.lookup(args)
	if err == nil && e.spec.Do.Prepare != nil {
		args = e.spec.Do.Prepare(args, c.srv.tuning().AllChannels) // nothing behind this line sees a password
	}
	if err == nil {
		err = refuse(c, e, args)
	}
	if err != nil {
		if e != nil || !refuseHTTP(c, args[0]) {
			c.reject(e, err, muted)
		}
		return
	}
	if !c.awaitPause(e) {
		return
	}
	s := step{call: call{Call: c.callOf(e, args), entry: e}, muted: muted}
	if c.tx != nil && !e.spec.Has(command.FlagQueueless) {
		c.queue(&s)
		return
	}
	if !c.checked(&s) {
		return
	}
	c.record.showEarly(&s.call)
	c.route(&s)
}

// lookup is the entry of a command, or nil if it is unknown, and what is wrong with its words. Most
// commands are the same as the one before, and need no search.
func (c *client) lookup(args [][]byte) (*entry, error) {
	if e := c.card.last.Load(); e != nil && c.srv.names == nil && e.spec.Matches(args) {
		return e, nil
	}
	spec, err := c.srv.lookup(args)
	e := c.srv.table.entries[spec]
	c.card.last.Store(e)
	return e, err
}

// route runs a command at once, or plans it, by its route.
func (c *client) route(s *step) {
	switch c.routeOf(s.call.Spec) {
	case command.RouteLocal:
		c.runLocal(s)
	case command.RouteRead:
		s.kind, s.tracked = stepRead, c.sess.track.reads()
		alone := c.state.role.Forward && c.sess.track.on // see forwardsReads
		c.plan(s, !s.call.Spec.Has(command.FlagFast) || len(s.call.Args) > besideArgs || alone)
	default:
		c.planLogged(s)
	}
}

// checked reports whether the arguments of a command are well formed, and answers it otherwise.
func (c *client) checked(s *step) bool {
	if s.call.Spec.Do.Check == nil {
		return true
	}
	err := s.call.Spec.Do.Check(s.call.Args)
	if err == nil {
		return true
	}
	reply := resp.Err(err)
	c.record.countAlone(&s.call, reply, 0)
	c.answer(reply, s.muted)
	return false
}

// routeOf is where a command runs that is not part of a transaction. A replica runs scripts among its
// reads: they may do anything but write.
func (c *client) routeOf(s *command.Spec) command.Route {
	if s.Do.Script != nil && !c.state.role.serves() {
		return command.RouteRead
	}
	return s.Do.Route
}

// callOf is a command as it is carried out for the client.
func (c *client) callOf(e *entry, args [][]byte) command.Call {
	return command.Call{
		Spec: e.spec, DB: c.sess.db, Args: args, User: c.sess.who.name, Unseen: c.sess.unseen && !e.touches,
		Clustered: c.cluster && e.spec.Do.Script != nil,
	}
}

// planLogged plans a command that goes through the log.
func (c *client) planLogged(s *step) {
	s.kind, s.tracked = stepLog, s.call.Spec.Do.Script != nil && c.sess.track.reads()
	if err := refuseSize(c, s); err != nil {
		c.reject(s.call.entry, err, s.muted)
		return
	}
	if s.call.Spec.Do.Wait != nil {
		c.runWaiting(s)
		return
	}
	c.plan(s, false)
}

// next reports whether the next command gets no reply.
func (m *muteMode) next() bool {
	now := *m
	if now == muteSkip {
		*m = muteOff
	}
	return now != muteOff
}

// reject answers a command that is not carried out; e is nil for an unknown one.
func (c *client) reject(e *entry, err error, muted bool) {
	if e != nil {
		e.rejected.Add(1)
	}
	if c.tx != nil {
		c.tx.spoil()
	}
	c.misled = c.misled || c.led && errors.Is(err, resp.ErrReadOnly)
	if e != nil && e.commits {
		c.endTransaction()
		if !redirects(err) {
			err = resp.ExecAborted(err)
		}
	}
	reply := resp.Err(err)
	c.srv.stats.errors.count(resp.Error(reply.Bytes()))
	c.answer(c.explained(reply), muted)
}

// explained is a reply to a command that this node has refused. If that is so because there is no master,
// the reply says why there is none. Clients look at the first word of such an error.
func (c *client) explained(reply resp.Value) resp.Value {
	if c.srv.cfg.Outage == nil || !reply.IsError() {
		return reply
	}
	text := resp.Error(reply.Bytes())
	if text != resp.ErrReadOnly && text != resp.ErrMasterDown {
		return reply
	}
	if why := c.srv.cfg.Outage(); why != "" {
		return resp.Err(text + " " + resp.Error(why))
	}
	return reply
}

// answer gives a reply in its turn: now, or when the segment is settled.
func (c *client) answer(v resp.Value, muted bool) {
	if len(c.seg.steps) > 0 && !c.seg.settling {
		c.seg.steps = append(c.seg.steps, step{reply: v, muted: muted})
		return
	}
	c.replies.write(v, muted)
}

// runLocal runs a Local command and answers it. A command that may take long, or change what the
// commands before it mean, first settles the segment.
func (c *client) runLocal(s *step) {
	prompt := s.call.Spec.Flags&(command.FlagFast|command.FlagQueueless) != 0 || s.call.entry.prompt
	if !prompt && !c.settleBefore(s.call.entry, s.muted) {
		return
	}
	if v := c.local(s); v.Kind() != resp.KindNone {
		c.answer(v, s.muted)
	}
	c.replies.sendLate()
}

// Local commands are not metered, so these limits bound the replies that they build.
const (
	// maxLocalArgs limits the arguments of a command whose reply grows with each of them.
	maxLocalArgs = 16 << 10
	// maxLocalReplies limits the memory of the replies to the Local commands of a transaction.
	maxLocalReplies = 4 << 20
)

// collectsReplies reports whether a Local command may build a reply for each argument before it
// sends any. WATCH has a single reply, and SUBSCRIBE and its relatives send theirs one by one,
// except in a transaction.
func (c *client) collectsReplies(s *command.Spec) bool {
	return !s.Has(command.FlagQueueless) && (!s.Has(command.FlagSubscribed) || c.inExec())
}

// local calls the body of a Local command. All of them are run here, also those of transactions. A
// panic ends the connection: part of its state may have changed.
func (c *client) local(s *step) resp.Value {
	c.record.endStreak() // it may show counts
	outer, idled := c.now, c.idled
	c.now, c.idled = *s, 0
	began := now()
	var v resp.Value
	switch {
	case s.call.entry.cluster && !c.cluster:
		v = resp.Err(resp.ErrNoCluster)
	case len(s.call.Args) > maxLocalArgs && c.collectsReplies(s.call.Spec):
		v = resp.Err(resp.ErrWork)
	default:
		v = s.call.Spec.Do.Local(c, s.call.Args)
	}
	if c.now.call.entry != nil {
		took := max(now()-began-c.idled, 0)
		c.record.countAlone(&s.call, v, took)
	}
	c.now, c.idled = outer, idled
	return v
}
