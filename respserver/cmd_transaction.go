package respserver

import (
	"context"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

const (
	execName    = "exec"
	cachingName = "client|caching"
	touchName   = "touch"
)

func multi(conn command.Conn, _ [][]byte) resp.Value {
	c := conn.(*client)
	if c.tx != nil {
		return resp.Err(resp.ErrNestedMulti)
	}
	c.tx = &transaction{db: c.sess.db, slot: command.NoSlot}
	c.info.tx.multi.Store(0)
	return resp.OK
}

func discard(conn command.Conn, _ [][]byte) resp.Value {
	c := conn.(*client)
	if c.tx == nil {
		return resp.Err(resp.ErrDiscardNoTx)
	}
	c.endTransaction()
	return resp.OK
}

// exec implements EXEC. It adds the transaction to the segment as a single step, and the segment
// sends the reply. A transaction that does not access the store is answered directly.
func exec(conn command.Conn, _ [][]byte) resp.Value {
	c := conn.(*client)
	t := c.tx
	if t == nil {
		return resp.Err(resp.ErrExecNoMulti)
	}
	t.exec.Watch = c.watched.keys
	c.endTransaction()
	if t.aborted {
		return resp.Err(resp.ErrExecAbort)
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
		if err := checkEntrySize(c, &s); err != nil {
			return resp.Err(err)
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

func watch(conn command.Conn, args [][]byte) resp.Value {
	c := conn.(*client)
	if c.tx != nil {
		return resp.Err(resp.ErrWatchInMulti)
	}
	c.runSegment()
	w := &c.watched
	names, size := w.missing(c.sess.db, args[1:])
	if len(w.keys)+len(names) > maxWatched || w.size+size > c.srv.runtimeConfig().queueLimit() {
		return resp.Err(resp.ErrTooManyWatched)
	}
	names = copyArgs(names, size)
	var versions []uint64 // key versions are the same on all nodes
	var known bool
	if c.forwardsReads() {
		known = c.state.wait(func(ctx context.Context) (err error) {
			versions, err = c.srv.cfg.Forwarder.Versions(ctx, c.sess.db, names)
			return err
		})
	} else {
		known = c.state.awaitReadBarrier() && c.state.view(c.sess.db, func(r *store.Reader) { versions = r.Versions(names) })
	}
	if !known || len(versions) != len(names) {
		return errMasterDownReply
	}
	for i, k := range names {
		w.keys = append(w.keys, command.Watched{DB: c.sess.db, Key: k, Version: versions[i]})
	}
	w.size += size
	c.info.tx.watched.Store(int64(w.size))
	return resp.OK
}

func unwatch(conn command.Conn, _ [][]byte) resp.Value {
	c := conn.(*client)
	c.watched = watchList{}
	c.info.tx.watched.Store(0)
	return resp.OK
}

// TransactionSpecs returns MULTI, EXEC, DISCARD, WATCH and UNWATCH.
func TransactionSpecs() []*command.Spec {
	const common = command.FlagNoScript | command.FlagLoading | command.FlagStale
	const fast = common | command.FlagFast | command.FlagAllowBusy
	spec := func(name string, arity int, flags command.Flags, do func(command.Conn, [][]byte) resp.Value) *command.Spec {
		return &command.Spec{
			Name: name, Arity: arity, Flags: flags, Group: "transactions",
			Complexity: "O(1)", Do: command.Locally(do),
		}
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
