package raftfsm

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/codec"
	"github.com/holdfast/holdfast/store"
)

// A blocked command such as BLPOP (a waiter) becomes part of the replicated state when its entry is
// applied. The unit that adds an element also serves the waiter, identically on every node, so no
// later command can take the element first. Timeouts are log entries too, so the log order decides
// whether a waiter is served or times out.

type endedWait struct {
	id      store.WaitID
	outcome command.Outcome
	reply   resp.Value
}

// wait runs a blocking command. If it finds no data, wait registers a waiter and returns resp.None.
func (a *applier) wait(tx *store.Tx, u *unit) resp.Value {
	reply := a.write(tx, &u.cmd)
	if reply.Kind() != resp.KindNull && reply.Kind() != resp.KindNullArray {
		return reply
	}
	if tx.Wait(u.cmd.Waiter(u.wait)) != nil {
		return resp.Err(resp.ErrTooManyBlocked)
	}
	return resp.None
}

// endWaits cancels one waiter, all of a process's waiters (if id.Seq is 0), or all waiters (if id
// is the zero value).
func (a *applier) endWaits(tx *store.Tx, id store.WaitID) {
	ended := []store.WaitID{id}
	if id.Seq == 0 {
		ended = tx.RemoveWaiters(id.Process)
	} else if !tx.RemoveWaiter(id) {
		return
	}
	for _, id := range ended {
		a.ended = append(a.ended, endedWait{id: id, outcome: command.Rejected})
	}
}

// redirectWaits releases the waiters whose slot is no longer served.
func (a *applier) redirectWaits(tx *store.Tx) {
	for _, id := range tx.RemoveHiddenWaiters() {
		a.ended = append(a.ended, endedWait{id: id, outcome: command.Replied, reply: resp.Err(resp.ErrSlotMoving)})
	}
}

// serve runs the waiters unblocked by the given events and returns the resulting events. As in
// Redis, keys are served in the order in which they changed, and each key's waiters in FIFO order.
// Elements that waiters push to other keys are served afterward. Each waiter has its own work
// budget and is released when it runs, so the number of steps is bounded by the number of waiters.
// Their replies share one memory limit.
func (a *applier) serve(events []store.Event, timestamp int64, seed uint64) (all []store.Event) {
	if len(events) > 0 && events[0].Name == store.EventSlotsReleased && events[0].Class == store.ClassFlushed {
		a.store.Update(timestamp, seed, a.redirectWaits)
	}
	budget, replies := a.work+serveWork, int64(0)
	for len(events) > 0 {
		var next []store.Event
		keys, work := a.store.ReadyKeys(events)
		a.work += work
		for _, p := range keys {
			var last *store.Waiter
			for more := true; more; more = last != nil {
				taken := a.store.Update(timestamp, seed, func(tx *store.Tx) {
					tx.SetMemoryBudget(a.entry.memory)
					tx.Memory.KeepReply(replies, false)
					if last = tx.NextWaiter(p, last); last != nil {
						a.serveWaiter(tx, last, p.Key, a.work > budget)
					}
					a.work, replies = a.work+tx.Work(), tx.Memory.Replies()
				})
				next = append(next, taken...)
			}
		}
		all, events = append(all, next...), next
	}
	return all
}

// serveWork is the work after which the remaining waiters of a unit get as little data as possible.
// Reading a stream does not consume it, so the amount of data alone would not bound their work.
const serveWork = 25 * store.WorkPerMilli

// serveWaiter runs and releases a waiter whose key is ready.
func (a *applier) serveWaiter(tx *store.Tx, w *store.Waiter, key string, least bool) {
	c := command.Call{Spec: a.lookup(w.Command), DB: w.DB, User: w.User}
	if wait := c.Spec.Do.Wait(w.Args); least && wait.Least != nil {
		c.Args = wait.Least([]byte(key))
	} else {
		c.Args = wait.ForKey([]byte(key))
	}
	reply := a.write(tx, &c)
	tx.RemoveWaiter(w.ID)
	a.ended = append(a.ended, endedWait{id: w.ID, outcome: command.Replied, reply: reply})
}

// endWaits reports the waiters released by the last unit.
func (f *FSM) endWaits() {
	ended := f.applier.ended
	if len(ended) == 0 {
		return
	}
	if f.cfg.Waits != nil {
		for i := range ended {
			f.cfg.Waits.Ended(ended[i].id, ended[i].outcome, ended[i].reply)
		}
	}
	clear(ended)
	f.applier.ended = ended[:0]
}

// EndWaits cancels a waiter, or all waiters of a process if id.Seq is 0, and waits until the
// cancellation is applied locally. Waiters that were already served keep their replies.
func (p *Proposer) EndWaits(ctx context.Context, id store.WaitID) error {
	return p.put(ctx, appendWait(nil, unitEndWaits, id))
}

// writeWaiters writes each waiter as
//
//	ID, since, database, user, command, argument count, arguments
//
// The block is omitted if there are none.
func writeWaiters(b *blockWriter, list []*store.Waiter) {
	b.begin(blockWaits)
	for _, w := range list {
		rec := binary.LittleEndian.AppendUint64(nil, w.ID.Process)
		rec = binary.LittleEndian.AppendUint64(rec, w.ID.Seq)
		rec = appendInt(binary.AppendUvarint(rec, w.Since), w.DB)
		rec = codec.AppendBytes(codec.AppendBytes(rec, w.User), w.Command)
		rec = binary.AppendUvarint(rec, uint64(len(w.Args)))
		for _, arg := range w.Args {
			rec = codec.AppendBytes(rec, arg)
		}
		b.write(rec)
	}
}

func (b *blockReader) readWaiters(databases int, v *visitor) error {
	for b.more(blockWaits) {
		head := decode(b.take(waitSize))
		id := store.WaitID{Process: head.Fixed64(), Seq: head.Fixed64()}
		since := b.uvarint(math.MaxUint64)
		c := command.Call{DB: int(b.uvarint(uint64(databases) - 1)), User: b.readString(store.MaxSharedName)}
		name := b.readString(store.MaxSharedName)
		for n := b.uvarint(store.MaxWaiterBytes); n > 0 && b.err == nil; n-- {
			c.Args = append(c.Args, []byte(b.readString(store.MaxWaiterBytes)))
		}
		if b.err != nil || v.waiter == nil {
			continue
		}
		if c.Spec = v.lookup(name); c.Spec == nil || !c.MayBecomeWaiter() {
			return fmt.Errorf("%w: waiter is not a valid blocking command", ErrBadSnapshot)
		}
		if err := v.waiter(id, &c, since); err != nil {
			return err
		}
	}
	return b.err
}
