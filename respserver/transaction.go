package respserver

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// transaction is what was queued since MULTI. If one of its commands goes through the log, they all
// are one log entry. Otherwise EXEC is a read: everything runs in one view.
//
// Local commands run when the others have been answered, in their own order; then their replies are
// put in place. They do not run if the transaction is not carried out. A queued SELECT already
// decides which database the commands after it find.
type transaction struct {
	queue   []call       // with copies of the arguments
	exec    command.Exec // what EXEC runs: the commands that are not Local
	db      int          // the database that the next command will find selected
	size    int          // memory of the queue, in bytes
	broken  bool         // EXEC will refuse; the queue is not kept
	log     bool         // a command goes through the log
	reads   bool         // a command reads the state
	locals  bool         // a command is Local
	covered bool         // the client gets an invalidation when what it reads changes
	tracked bool         // the keys that it reads must be remembered for that
	slot    int          // of all keys, for clients of Redis Cluster; command.NoSlot if there are none
	crossed error        // the keys are in several slots
}

// The memory a queued command takes beside its bytes, about.
const (
	queuedOverhead = 64
	argOverhead    = 24
	// queueMax bounds a queue where no entry size does.
	queueMax = 64 << 20
)

// spoil makes EXEC refuse, and frees the queue.
func (t *transaction) spoil() {
	t.broken = true
	t.queue, t.size = nil, 0
}

// add queues a command. Its arguments are copied: the reader overwrites them.
func (t *transaction) add(q call, databases int) {
	size := queuedSize(q.Args)
	q.DB, q.Args = t.db, copyArgs(q.Args, size)
	t.queue, t.size = append(t.queue, q), t.size+size
	switch q.Spec.Do.Route {
	case command.RouteRead:
		t.reads = true
	case command.RouteLocal:
		t.locals = true
		if q.entry.selects {
			if db, err := parseDB(q.Args[1], databases); err == nil {
				t.db = db
			}
		}
	default:
		t.log = true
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

// queue keeps a command for EXEC. As in Redis its arguments are not checked before that.
func (c *client) queue(s *step) {
	t := c.tx
	if !t.broken {
		if t.size+queuedSize(s.call.Args) > c.srv.tuning().queueLimit() {
			c.reject(s.call.entry, resp.ErrEntryTooBig, s.muted)
			return
		}
		t.add(s.call, c.srv.tuning().Databases)
		if c.cluster && t.crossed == nil {
			slot, _ := s.call.Spec.Slot(s.call.Args) // it was checked before
			t.slot, t.crossed = command.SameSlot(t.slot, slot)
		}
		c.card.tx.queued.Store(int64(t.size))
		c.card.tx.multi.Store(int32(len(t.queue)))
	}
	c.answer(resp.Queued, s.muted)
}

// queueLimit bounds the memory of a transaction, and that of watched keys.
func (t *Tuning) queueLimit() int {
	if t.MaxEntryBytes > 0 {
		return t.MaxEntryBytes
	}
	return queueMax
}

// endTransaction forgets the transaction and the watched keys.
func (c *client) endTransaction() {
	c.tx = nil
	c.card.tx.multi.Store(-1)
	c.card.tx.queued.Store(0)
	c.seen = watchList{}
	c.card.tx.watched.Store(0)
}

// finishExec puts the replies to a transaction in order, and runs its Local commands. s.reply has an
// element for each of the other commands, unless the transaction was not carried out.
//
// SUBSCRIBE gives several replies. The first one takes the place of the command, the others follow
// the reply of EXEC. If EXEC is not answered, they all do: SUBSCRIBE is always answered.
//
// took is the time of the transaction. If that was long slow says where it went, but for the commands that
// were measured.
func (c *client) finishExec(s *step, took time.Duration, slow *spent) resp.Value {
	t := s.tx
	if s.reply.Kind() != resp.KindArray {
		return s.reply
	}
	replies := s.reply.Elems()
	all, share, done := replies, took/time.Duration(max(len(t.queue), 1)), 0
	if t.locals {
		all = make([]resp.Value, len(t.queue))
	}
	settling, room := c.seg.settling, int64(maxLocalReplies)
	c.seg.settling = true // a Local command must not settle the segment of its own EXEC
	for i := range t.queue {
		q := &t.queue[i]
		if q.Spec.Do.Route == command.RouteLocal {
			all[i] = c.localInExec(q, s.muted, &room)
			continue
		}
		if len(replies) > 0 {
			all[i], replies = c.reached(q, replies[0]), replies[1:]
			c.record.count(q, all[i], share)
			if slow != nil {
				slow.running += t.exec.RanFor(done)
				c.record.noteSlow(q, slow)
			}
			done++
		}
		if t.locals {
			c.sess.track.invalidate(t, &q.Call)
		}
	}
	c.seg.settling = settling
	return resp.Array(all...)
}

// localInExec runs a Local command of a transaction and returns its reply. room is the memory that
// the replies of the remaining ones may hold; once it is used up, they are refused.
func (c *client) localInExec(q *call, muted bool, room *int64) resp.Value {
	// The user's rules may have changed since MULTI, and by the transaction itself.
	err := cmp.Or(refuseUnauthenticated(c, q.entry, q.Args), refusePermission(c, q.entry, q.Args))
	if err == nil && *room < 0 {
		err = resp.ErrWork
	}
	if err != nil {
		reply := resp.Err(err)
		c.record.count(q, reply, 0)
		return reply
	}
	late := len(c.replies.late)
	reply := c.local(&step{call: *q})
	*room -= reply.Memory()
	for _, v := range c.replies.late[late:] {
		*room -= v.Memory()
	}
	if !muted && reply.Kind() == resp.KindNone && len(c.replies.late) > late {
		reply = c.replies.late[late]
		c.replies.late = slices.Delete(c.replies.late, late, late+1)
	}
	return reply
}

// inExec reports whether the command that runs now is one of a transaction.
func (c *client) inExec() bool { return c.seg.settling }

const (
	// maxWatched bounds the number of watched keys. Their size is bounded like that of a queue,
	// since EXEC takes them to the log.
	maxWatched = 100_000
	// searchWatched is among how many watched keys one is searched before it is watched again.
	searchWatched = 64
)

// watchList are the keys of WATCH, with the versions they had then.
type watchList struct {
	keys []command.Watched
	size int // memory of the keys, in bytes
}

// missing returns those of keys that are not watched yet, as far as a short search shows, and the
// memory that they take. The version that WATCH saw first is the one that counts.
func (w *watchList) missing(db int, keys [][]byte) (names [][]byte, size int) {
	for _, k := range keys {
		known := slices.ContainsFunc(w.keys[:min(len(w.keys), searchWatched)], func(w command.Watched) bool {
			return w.DB == db && bytes.Equal(w.Key, k)
		})
		if !known {
			names = append(names, k)
			size += queuedOverhead + len(k)
		}
	}
	return names, size
}
