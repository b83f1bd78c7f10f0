package respserver

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/aclapi"
	"github.com/holdfast/holdfast/internal/frontend/activity"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/security/audit"
	"github.com/holdfast/holdfast/store"
)

// transaction holds the commands queued since MULTI. If any of them goes through the log, they all
// form one log entry. Otherwise EXEC is a read, and they all run in one view.
//
// Local commands run in order after the other commands have completed, and their replies are
// inserted at the original positions. They do not run if the transaction is aborted. A queued
// SELECT determines the database of the following commands as soon as it is queued.
type transaction struct {
	queue     []call       // owns copies of the arguments
	exec      command.Exec // the non-local commands, in the form that EXEC submits
	db        int          // database of the next queued command
	size      int          // memory of the queue, in bytes
	prefixes  int          // net number of tracking prefixes that the queued commands add
	locals    localBudget
	aborted   resp.Error // if set, the reply to EXEC; commands are then no longer stored
	hasLogged bool       // at least one command goes through the log
	hasReads  bool       // at least one command reads the state
	hasLocals bool       // at least one command is local
	covered   bool       // the client receives invalidations for the keys that it reads
	tracked   bool       // the keys read must be added to the tracking table
	// slot is the hash slot shared by a Redis Cluster client's keys, or command.NoSlot.
	slot    int
	slotErr error // set if the keys span several slots
}

// Approximate memory overhead of a queued command and of each argument, in bytes.
const (
	queuedOverhead = 64
	argOverhead    = 24
	// defaultQueueLimit is the queue's size limit when MaxEntryBytes is not set.
	defaultQueueLimit = 64 << 20
)

// limitErrors lists the errors for limits that are checked when a command is queued and that Redis
// does not have.
var limitErrors = []error{resp.ErrEntryTooBig, resp.ErrMemoryLimit, resp.ErrClientAttrTooLong, resp.ErrPrefixTooLong, resp.ErrTooManyPrefixes, resp.ErrSpansShards}

// abort makes EXEC fail because a command was rejected. Libraries often report only the reply to
// EXEC, so it names the first reason if that is one of limitErrors.
func (t *transaction) abort(reason error) {
	reply := resp.ErrExecAbort
	if slices.ContainsFunc(limitErrors, func(limit error) bool { return errors.Is(reason, limit) }) {
		reply = resp.ExecAborted(reason)
	}
	t.aborted = cmp.Or(t.aborted, reply)
	t.queue, t.size = nil, 0
}

// add queues a command. It copies the arguments, because the reader overwrites them.
func (t *transaction) add(q call, databases int) {
	size := queuedSize(q.Args)
	q.DB, q.Args = t.db, copyArgs(q.Args, size)
	t.queue, t.size = append(t.queue, q), t.size+size
	switch q.Spec.Do.Route {
	case command.RouteRead:
		t.hasReads = true
	case command.RouteLocal:
		t.hasLocals = true
		t.locals.args += len(q.Args) - 1
		if q.entry.isSelect {
			if db, err := parseDB(q.Args[1], databases); err == nil {
				t.db = db
			}
		}
	default:
		t.hasLogged = true
	}
}

func queuedSize(args [][]byte) int {
	size := queuedOverhead
	for _, a := range args {
		size += len(a) + argOverhead
	}
	return size
}

// copyArgs copies args into one allocation of at most size bytes.
func copyArgs(args [][]byte, size int) [][]byte {
	all := make([]byte, 0, size)
	copies := make([][]byte, len(args))
	for i, a := range args {
		at := len(all)
		all = append(all, a...)
		copies[i] = all[at:len(all):len(all)]
	}
	return copies
}

// queue queues a command for EXEC. As in Redis, its arguments are not validated until then.
func (c *client) queue(s *step) {
	t := c.tx
	if t.aborted == "" {
		if t.size+queuedSize(s.call.Args) > c.srv.runtimeConfig().queueLimit() {
			c.reject(s.call.entry, resp.ErrEntryTooBig, s.muted)
			return
		}
		t.add(s.call, c.srv.runtimeConfig().Databases)
		if c.cluster && t.slotErr == nil {
			slot, _ := s.call.Spec.Slot(s.call.Args) // already validated
			t.slot, t.slotErr = command.SameSlot(t.slot, slot)
		}
		c.info.tx.queued.Store(int64(t.size))
		c.info.tx.multi.Store(int32(len(t.queue)))
	}
	c.sendReply(resp.Queued, s.muted)
}

// queueLimit returns the memory limit for a transaction's queued commands. The same limit applies
// to its watched keys.
func (t *RuntimeConfig) queueLimit() int {
	if t.MaxEntryBytes > 0 {
		return t.MaxEntryBytes
	}
	return defaultQueueLimit
}

func (c *client) endTransaction() {
	c.tx = nil
	c.info.tx.multi.Store(-1)
	c.info.tx.queued.Store(0)
	c.watched = watchList{}
	c.info.tx.watched.Store(0)
}

// finishExec runs a transaction's local commands and assembles the EXEC reply. s.reply has one
// element per non-local command, unless the transaction was not executed.
//
// SUBSCRIBE produces several replies. The first takes the command's position and the rest follow
// the EXEC reply. If the EXEC reply is suppressed, all of them are sent separately, because
// SUBSCRIBE always replies.
//
// elapsed is the transaction's duration. If the transaction was slow, slow is the breakdown of that
// duration, excluding commands that were measured individually; otherwise it is nil.
func (c *client) finishExec(s *step, elapsed time.Duration, slow *activity.Breakdown) resp.Value {
	t := s.tx
	if s.reply.Kind() != resp.KindArray {
		c.auditUnfinished(t, s.reply)
		return s.reply
	}
	replies := s.reply.Elems()
	all, share, done := replies, elapsed/time.Duration(max(len(t.queue), 1)), 0
	if t.hasLocals {
		all = make([]resp.Value, len(t.queue))
	}
	executing := c.seg.executing
	c.seg.executing = true // a local command must not rerun the segment that contains its EXEC
	for i := range t.queue {
		q := &t.queue[i]
		if q.Spec.Do.Route == command.RouteLocal {
			all[i] = c.localInExec(q, s.muted, &t.locals)
			continue
		}
		if len(replies) > 0 {
			all[i], replies = c.publishReply(q, replies[0]), replies[1:]
			c.count(q, all[i], share)
			c.audit(q, all[i], audit.ViaMulti)
			c.logLateDenial(q, all[i], aclapi.InMulti)
			if slow != nil {
				slow.Running += t.exec.Duration(done)
				c.record.RecordSlow(q.entry.stats, &q.Call, slow)
			}
			done++
		}
		if t.hasLocals {
			c.sess.track.invalidate(t, &q.Call)
		}
	}
	c.seg.executing = executing
	return resp.Array(all...)
}

// localBudget tracks the memory of the replies to a transaction's local commands. All transactions
// that are executing share Server.localReplyLimit. Once it is exhausted, a command whose reply is
// longer than the command itself is not run again. Commands with short replies, such as SELECT, are
// not affected.
type localBudget struct {
	args    int   // total number of arguments after the command names
	used    int64 // bytes
	refused []*command.Spec
}

// charge adds n bytes and reports whether they fit. A small transaction always fits.
func (b *localBudget) charge(s *Server, n int64) bool {
	const alwaysFits = 4 << 10
	b.used += n
	return s.limits.localReplies.Add(n) <= s.localReplyLimit() || b.used <= alwaysFits
}

func (b *localBudget) release(s *Server) { s.limits.localReplies.Add(-b.used) }

// localInExec runs one of a transaction's local commands and returns its reply.
func (c *client) localInExec(q *call, muted bool, budget *localBudget) resp.Value {
	// The user's ACL rules may have changed since MULTI, even within this transaction.
	err := cmp.Or(checkAuth(c, q.entry, q.Args), checkPermission(c, q.entry, q.Args))
	if err == nil && slices.Contains(budget.refused, q.Spec) {
		err = resp.ErrReplyMemory
	}
	if err != nil {
		reply := resp.Err(err)
		c.count(q, reply, 0)
		c.audit(q, reply, audit.ViaMulti)
		return reply
	}
	late := len(c.replies.deferred)
	reply := c.callLocal(&step{call: *q})
	if size := reply.Memory(); !budget.charge(c.srv, size) && size > int64(queuedSize(q.Args)) {
		budget.refused = append(budget.refused, q.Spec)
	}
	if !muted && reply.Kind() == resp.KindNone && len(c.replies.deferred) > late {
		reply = c.replies.deferred[late]
		c.replies.deferred = slices.Delete(c.replies.deferred, late, late+1)
	}
	return reply
}

func (c *client) inExec() bool { return c.seg.executing }

// watchSearchDepth is the number of watched keys that are searched for a duplicate.
const watchSearchDepth = 64

// watchList holds the watched keys and their versions at the time of WATCH.
type watchList struct {
	keys []command.Watched
	size int // memory of the keys, in bytes
}

// missing returns the keys that are not yet watched and the memory they need. It searches only the
// first watchSearchDepth entries. Duplicates are harmless, because the version recorded by the
// first WATCH is still checked.
func (w *watchList) missing(db int, keys [][]byte) (names [][]byte, size int) {
	for _, k := range keys {
		known := slices.ContainsFunc(w.keys[:min(len(w.keys), watchSearchDepth)], func(w command.Watched) bool {
			return w.DB == db && bytes.Equal(w.Key, k)
		})
		if !known {
			names = append(names, k)
			size += queuedOverhead + len(k)
		}
	}
	return names, size
}

const (
	execName     = "exec"
	helloName    = "hello"
	cachingName  = "client|caching"
	trackingName = "client|tracking"
	touchName    = "touch"
)

func multi(c *client, _ [][]byte) resp.Value {
	if c.tx != nil {
		return resp.Err(resp.ErrNestedMulti)
	}
	c.tx = &transaction{db: c.sess.db, slot: command.NoSlot}
	c.info.tx.multi.Store(0)
	return resp.OK
}

func discard(c *client, _ [][]byte) resp.Value {
	if c.tx == nil {
		return resp.Err(resp.ErrDiscardNoTx)
	}
	c.endTransaction()
	return resp.OK
}

// exec implements EXEC. It adds the transaction to the segment as a single step, and the segment
// sends the reply. A transaction that does not access the store is answered directly.
func exec(c *client, _ [][]byte) resp.Value {
	t := c.tx
	if t == nil {
		return resp.Err(resp.ErrExecNoMulti)
	}
	t.exec.Watch = c.watched.keys
	c.endTransaction()
	if t.aborted != "" {
		return resp.Err(t.aborted)
	}
	if t.hasLocals {
		defer t.locals.release(c.srv)
		// SUBSCRIBE confirms each argument, and it is too late to reject it after the commit.
		if !t.locals.charge(c.srv, replyBytesPerArg*int64(t.locals.args)) {
			return resp.Err(resp.ExecAborted(resp.ErrReplyMemory))
		}
	}
	t.covered, t.tracked = c.sess.track.covers(), c.sess.track.tracksReads()
	for i := range t.queue {
		if q := &t.queue[i]; q.Spec.Do.Route != command.RouteLocal {
			t.exec.Queue = append(t.exec.Queue, q.Call)
		}
	}
	reads := t.hasReads || len(t.exec.Watch) > 0
	s := c.current
	s.tx, s.kind = t, stepExec
	switch {
	case t.hasLogged || reads && c.forwardsReads():
		// Memory or disk space may have run out since the commands were queued.
		if err := c.state.role.CheckCapacity(c.srv.cfg.CheckMemory, &command.Request{Exec: &t.exec}); err != nil {
			return resp.Err(resp.ExecAborted(err))
		}
		s.kind = stepLog
		if err := checkEntrySize(c, s.request()); err != nil {
			return resp.Err(resp.ExecAborted(err))
		}
	case !reads:
		c.runSegment()
		s.reply = resp.Array()
		return c.finishExec(&s, 0, nil)
	}
	c.current.call.entry = nil // the segment records this command's statistics
	c.addStep(&s, s.kind == stepExec)
	if t.hasLocals { // local commands may affect the commands that follow EXEC
		c.runSegment()
	}
	return resp.None
}

func watch(c *client, args [][]byte) resp.Value {
	if c.tx != nil {
		return resp.Err(resp.ErrWatchInMulti)
	}
	c.runSegment()
	w := &c.watched
	names, size := w.missing(c.sess.db, args[1:])
	if w.size+size > c.srv.runtimeConfig().queueLimit() {
		return resp.Err(resp.ErrTooManyWatched)
	}
	names = copyArgs(names, size)
	versions, known := c.keyVersions(names)
	if !known || len(versions) != len(names) {
		return errNoMasterReply
	}
	for i, k := range names {
		w.keys = append(w.keys, command.Watched{DB: c.sess.db, Key: k, Version: versions[i]})
	}
	w.size += size
	c.info.tx.watched.Store(int64(w.size))
	return resp.OK
}

// keyVersions returns the versions of keys, which are the same on all nodes, and reports whether it
// succeeded.
func (c *client) keyVersions(keys [][]byte) (versions []uint64, ok bool) {
	if c.forwardsReads() {
		ok = c.state.wait(func(ctx context.Context) (err error) {
			versions, err = c.srv.cfg.Forwarder.Versions(ctx, c.sess.db, keys)
			return err
		})
		return versions, ok
	}

	// A stale version of a session would abort the transaction as soon as a read has caught up.
	isSession := func(key []byte) bool { return isSessionKey(c.srv.policies(), c.sess.db, key) }
	linearizable := !c.state.allowsStaleReads() || slices.ContainsFunc(keys, isSession)
	if linearizable && !c.state.catchUp() {
		return nil, false
	}

	ok = c.state.view(c.sess.db, linearizable, func(r *store.Reader) { versions = r.Versions(keys) })
	return versions, ok
}

func unwatch(c *client, _ [][]byte) resp.Value {
	c.watched = watchList{}
	c.info.tx.watched.Store(0)
	return resp.OK
}

// TransactionSpecs returns MULTI, EXEC, DISCARD, WATCH and UNWATCH.
func TransactionSpecs() []*command.Spec {
	const common = command.FlagNoScript | command.FlagLoading | command.FlagStale
	const fast = common | command.FlagFast | command.FlagAllowBusy
	spec := func(name string, arity int, flags command.Flags, do handler) *command.Spec {
		s := command.LocalSpec(name, arity, flags, "", do)
		s.Group = "transactions"
		return s
	}
	multi := spec("multi", 1, fast|command.FlagNoQueue, multi)
	multi.Since, multi.Summary = "1.2.0", "Starts a transaction. Subsequent commands are queued until EXEC."
	exec := spec(execName, 1, common|command.FlagSkipSlowlog|command.FlagNoQueue, exec)
	exec.Since, exec.Summary = "1.2.0", "Executes the queued commands atomically, unless a watched key has changed."
	exec.Complexity = "Depends on commands in the transaction"
	discard := spec("discard", 1, fast|command.FlagNoQueue, discard)
	discard.Since, discard.Summary = "2.0.0", "Discards the transaction and unwatches all keys."
	discard.Complexity = "O(N), when N is the number of queued commands"
	watch := spec("watch", -2, fast|command.FlagNoQueue, watch)
	watch.Since, watch.Summary = "2.2.0", "Watches keys, so that the next EXEC aborts if any of them changes."
	watch.Complexity, watch.Syntax = "O(1) for every key.", "key [key ...]"
	watch.Keys = []command.Keys{{Flags: command.KeyRO, First: 1, Last: -1, Step: 1}}
	unwatch := spec("unwatch", 1, fast, unwatch)
	unwatch.Since, unwatch.Summary = "2.2.0", "Unwatches all keys."
	return []*command.Spec{multi, exec, discard, watch, unwatch}
}
