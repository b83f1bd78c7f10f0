package raftfsm

import (
	"slices"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
)

// An entry holds the server's own operations, followed by as many whole request batches as fit. A
// request or operation that is too large to share an entry is sent alone. Because max-entry-bytes
// limits each request and each key, no entry exceeds that limit.

// fillLocked moves queued work into f. Operations go first; there are so few that they rarely delay
// requests. If operations and requests do not both fit, they take turns.
func (p *Proposer) fillLocked(f *proposal) {
	// Hold back requests while eviction catches up, unless a pause needs to drain them.
	if p.mu.evictBehind && p.mu.pause == nil || p.awaitsTurnLocked() {
		f.ops, _ = p.takeOpsLocked(maxOpBytes, true)
		return
	}
	first := p.mu.requestsFirst
	p.mu.requestsFirst = false
	f.sched.turn = p.mu.turns.owed > 0
	var size int
	if first {
		f.parts, size = p.takePartsLocked(maxBytes, true)
		f.ops, _ = p.takeOpsLocked(maxBytes-size, false)
		return
	}
	f.ops, size = p.takeOpsLocked(maxOpBytes, true)
	f.parts, _ = p.takePartsLocked(maxBytes-size, len(f.ops) == 0)
	p.mu.requestsFirst = len(f.parts) == 0 && len(p.mu.queue.parts) > 0
}

// takeOpsLocked dequeues operations that fit in the given space (in bytes), including at most one
// entry's worth of ticks. If force is set, the first operation is taken even if it does not fit.
func (p *Proposer) takeOpsLocked(space int, force bool) (ops []*op, size int) {
	take := func(from *[]*op) {
		x := (*from)[0]
		(*from)[0] = nil
		*from = (*from)[1:]
		ops, size = append(ops, x), size+x.size
	}
	fits := func(x *op) bool { return size+x.size <= space || force && len(ops) == 0 }
	for len(p.mu.ops) > 0 && len(ops) < maxOps && fits(p.mu.ops[0]) {
		take(&p.mu.ops)
	}
	keys := 0
	for len(p.mu.ticks) > 0 && fits(p.mu.ticks[0]) {
		if keys += len(p.mu.ticks[0].keys); keys > maxTickKeys {
			break
		}
		take(&p.mu.ticks)
	}
	return ops, size
}

// takePartsLocked dequeues client requests that fit in the given space (in bytes). It takes as many
// whole batches as fit, or a prefix of the first batch if that is too large. If force is set, it
// takes at least one request. Entries alternate between light parts and one chunk of a heavy part.
func (p *Proposer) takePartsLocked(space int, force bool) (parts []part, size int) {
	light := p.mu.queue.light()
	if owed := p.mu.turns.owed; owed > 0 {
		light, p.mu.turns.owed = light[:min(owed, len(light))], 0
	} else if p.mu.queue.heavy > 0 && (p.mu.heavyNext || len(light) == 0) {
		parts, size = p.takeChunkLocked(len(light), space, force)
		p.mu.heavyNext = len(parts) == 0
		return parts, size
	}
	taken, count := 0, 0
	for ; taken < len(light); taken++ {
		count += light[taken].to - light[taken].from
		if count > maxRequests || size+light[taken].size > space {
			break
		}
		size += light[taken].size
	}
	switch {
	case taken > 0:
		parts = make([]part, taken)
		for i := range parts {
			parts[i] = light[i].part
		}
		p.mu.queue.drop(0, taken)
	case len(light) > 0:
		parts, size = p.takeChunkLocked(0, space, force)
	}
	p.mu.heavyNext = len(parts) > 0
	return parts, size
}

// takeChunkLocked dequeues the longest prefix that fits in space from the part at queue index at.
func (p *Proposer) takeChunkLocked(at, space int, force bool) ([]part, int) {
	head, size := prefix(p.mu.queue.parts[at].part, space, force)
	if head.from == head.to {
		return nil, 0
	}
	p.mu.queue.drop(at, 1)
	return []part{head}, size
}

// prefix returns the longest prefix of t that fits in the given space (in bytes) and within t's
// request limit. The result may be empty unless force is set.
func prefix(t part, space int, force bool) (head part, size int) {
	limit := maxRequests
	if t.limit > 0 {
		limit = min(limit, t.limit)
	}
	for i := t.from; i < t.to; i++ {
		n := packedSize(&t.batch.Requests[i])
		forced := force && i == t.from
		if !forced && (size+n > space || i-t.from >= limit) {
			t.to = i
			break
		}
		size += n
	}
	return t, size
}

// inlineArgBytes is the space that each further argument of an inline read takes up in an entry.
// Each argument may add a copy of a small value to the reply, so their number per entry must be
// limited.
const inlineArgBytes = maxBytes / maxRequests

// packedSize returns the space that r takes up in an entry. Inline reads are not encoded, but they
// count in order to bound the memory of their replies.
func packedSize(r *command.Request) int {
	if size := unitSize(r); size > 0 {
		return size
	}
	return inlineArgBytes * max(len(r.Args)-2, 0)
}

// measure returns the total packed size of the requests in t and the size of the largest one.
// If it finds an expensive request, it lowers t.limit so that the entry ends with that request.
func (t *part) measure() (sum, largest int) {
	for i := t.from; i < t.to; i++ {
		r := &t.batch.Requests[i]
		n := packedSize(r)
		sum, largest = sum+n, max(largest, n)
		if r.Heavy() && (t.limit == 0 || i-t.from < t.limit) {
			t.limit = i - t.from + 1
		}
	}
	return sum, largest
}

// dropDisconnected removes two kinds of request from f if their clients have disconnected:
//   - Blocking commands, because an element popped for them would be lost.
//   - Requests that were queued for longer than the proposal timeout. Otherwise, clients that time
//     out and retry would keep the queue growing. More recent requests are executed, because a
//     client may send a write and disconnect without waiting for the reply.
//
// They end in doubt, so that their connections execute nothing else. f must not have been sent.
func (p *Proposer) dropDisconnected(f *proposal) {
	now := clock.Mono()
	f.parts = slices.DeleteFunc(f.parts, func(t part) bool {
		needsClient := t.batch.Requests[t.from].MayWait() || now-t.queuedAt > p.cfg.Timeout
		if !needsClient || t.batch.Abandoned == nil || !t.batch.Abandoned() {
			return false
		}

		t.to = t.total
		t.end(command.InDoubt, resp.Err(resp.ErrInDoubt))
		return true
	})
}

// newTicks splits keys into ticks that are small enough to share an entry with requests. A key that
// is too large for that gets its own tick.
func newTicks(keys []store.ExpiredKey) []*op {
	var ticks []*op
	for len(keys) > 0 {
		n, size := 0, tickOverhead
		for ; n < min(len(keys), maxTickKeys); n++ {
			more := expiredKeySize(&keys[n])
			if n > 0 && size+more > maxOpBytes {
				break
			}
			size += more
		}
		x := newOp(unitTick)
		x.keys = append([]store.ExpiredKey(nil), keys[:n]...)
		x.size = size
		ticks = append(ticks, x)
		keys = keys[n:]
	}
	return ticks
}
