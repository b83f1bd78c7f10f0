package respserver

import (
	"maps"
	"slices"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// A blocking read, such as XREAD with BLOCK, consumes nothing, so it is not part of the replicated
// state. The node repeats the read whenever one of its keys changes, which also works on replicas.

// blockedRead holds the waiter state that is specific to reads.
type blockedRead struct {
	wait command.Wait
	// retry is the call to repeat. Its Spec is nil until the first attempt has found no data.
	retry command.Call
}

type databaseKey struct {
	db  int
	key string
}

type waiterSet map[*waiter]struct{}

// Watching reports whether any reads are blocked. It costs a single atomic load.
func (w *Waiters) Watching() bool { return w.reading.Load() }

// Changed wakes the reads that are blocked on the keys in events. It stops watching those keys, so
// that a burst of changes wakes each read only once.
func (w *Waiters) Changed(_ int64, events []store.Event) {
	var woken []waiterSet
	w.mu.Lock()
	for i := range events {
		key := databaseKey{events[i].DB, events[i].Key}
		if events[i].Class == store.ClassFlushed {
			woken = slices.AppendSeq(woken, maps.Values(w.mu.reads))
			w.mu.reads = nil
		} else if set := w.mu.reads[key]; set != nil && events[i].Class != store.ClassGroup {
			woken = append(woken, set)
			delete(w.mu.reads, key)
		}
	}
	w.reading.Store(len(w.mu.reads) > 0)
	w.mu.Unlock()
	for _, set := range woken {
		for x := range set {
			select {
			case x.result <- waitResult{}:
				x.wake()
			default: // another key has already woken the read
			}
		}
	}
}

// watch makes x receive a result when key next changes. A read may have many keys, so the lock is
// taken for one key at a time.
func (w *Waiters) watch(x *waiter, key databaseKey) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.reads == nil {
		w.mu.reads = map[databaseKey]waiterSet{}
	}
	if w.mu.reads[key] == nil {
		w.mu.reads[key] = waiterSet{}
	}
	w.mu.reads[key][x] = struct{}{}
	w.reading.Store(true)
}

func (w *Waiters) unwatch(x *waiter, key databaseKey) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if delete(w.mu.reads[key], x); len(w.mu.reads[key]) == 0 {
		delete(w.mu.reads, key)
	}
	w.reading.Store(len(w.mu.reads) > 0)
}

// attempt executes the read. The reply is a null array if the read should keep waiting.
func (b *blockedRead) attempt(c *command.Call, r *store.Reader, o command.Observer) resp.Value {
	if b.retry.Spec == nil {
		reply := c.Read(r, o)
		if reply.Kind() == resp.KindNullArray {
			b.retry = *c
			b.retry.Args = b.wait.Resume(r)
		}
		return reply
	}
	reply := b.retry.Read(r, o)
	if len(b.wait.Keys) == 1 && reply.IsError() && resp.Error(reply.Bytes()) == resp.ErrWrongType {
		return resp.NullArray // as in Redis, wait until the key has the right type again
	}
	return reply
}

// runBlockedRead executes a segment that consists of one blocking read.
func (c *client) runBlockedRead(s *step) {
	size, w := readSize(s.call.Args, len(s.read.wait.Keys)), c.srv.cfg.Waiters
	if size <= store.WaiterAllowance {
		size = 0
	}
	defer w.readBytes.Add(-size)
	if total := w.readBytes.Add(size); size == 0 || total <= store.MaxWaiterBytes {
		c.repeatRead(s)
	} else if c.beginReads() {
		if c.readNextChunk(); s.reply.Kind() == resp.KindNullArray {
			s.reply = resp.Err(resp.ErrTooManyBlocked)
		}
	}
	c.encode(0, 1)
}

// readSize estimates the memory of a blocked read in bytes.
func readSize(args [][]byte, keys int) int64 {
	const keyOverhead = 300
	size := keyOverhead * keys
	for _, arg := range args {
		size += len(arg)
	}
	return int64(size)
}

// repeatRead executes a blocking read until it finds data or stops waiting. From its first sleep
// on, the client counts as blocked, even while the read is being repeated.
func (c *client) repeatRead(s *step) {
	defer c.lc.endBlocked()
	keys := make([]databaseKey, len(s.read.wait.Keys))
	for i, key := range s.read.wait.Keys {
		keys[i] = databaseKey{s.call.DB, string(key)}
	}
	until, why := now()+s.read.wait.Timeout, wakeNone
	// If a key changes just before a timeout or CLIENT UNBLOCK, the read gets one more attempt.
	for changed := true; changed && !why.closes(); {
		// Watch first, so that a change between the read and the sleep is not missed.
		x := &waiter{read: s.read, result: make(chan waitResult, 1), wake: c.lc.interruptSleep}
		for _, key := range keys {
			c.srv.cfg.Waiters.watch(x, key)
		}
		if c.beginReads() {
			c.readNextChunk()
		}
		if changed = false; s.reply.Kind() == resp.KindNullArray && why == wakeNone {
			why = c.awaitChange(x, until)
			changed = why == wakeNone || len(x.result) > 0
		}
		for _, key := range keys {
			c.srv.cfg.Waiters.unwatch(x, key)
		}
	}
	switch {
	case why.closes():
		s.reply, c.lc.closing = resp.None, true
	case why == wakeError && s.reply.Kind() == resp.KindNullArray:
		s.reply = errUnblockedReply
	}
}

// awaitChange waits until a key of a blocked read changes, in which case it returns wakeNone. until
// is ignored if the read has no timeout.
func (c *client) awaitChange(x *waiter, until time.Duration) (why wakeup) {
	started, timeout := now(), time.Duration(0)
	if x.read.wait.Timeout > 0 {
		if timeout = until - started; timeout <= 0 {
			return wakeTimeout
		}
	}
	if c.replies.flush() != nil { // do not delay earlier replies
		return wakeDisconnected
	}
	_, why = c.sleep(x, timeout)
	c.seg.timing.started += now() - started
	return why
}
