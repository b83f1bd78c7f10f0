package raftfsm

import (
	"slices"

	"github.com/holdfast/holdfast/store"
)

// An entry consists of operations of the server itself, and of whole batches of requests as long as
// they fit. What is too big to share an entry travels alone. So no entry is larger than
// max-entry-bytes, which limits every single request and every key.

// fillLocked puts what is waiting into f. There are few operations, and they come first, so that
// neither they nor requests wait for the other. Where both have no room they take turns.
func (p *Proposer) fillLocked(f *proposal) {
	if p.mu.behind && p.mu.pause == nil || p.awaitsTurnLocked() { // see evict; a pause waits for the requests
		f.ops, _ = p.takeOpsLocked(maxOpBytes, true)
		return
	}
	first := p.mu.requestsFirst
	p.mu.requestsFirst = false
	f.turn = p.mu.turns.owed > 0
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

// takeOpsLocked takes operations of the server itself that need at most room bytes: members and
// settings, and ticks up to the victims of one. If must is set, the first one may need more.
func (p *Proposer) takeOpsLocked(room int, must bool) (ops []*op, size int) {
	take := func(from *[]*op) {
		x := (*from)[0]
		(*from)[0] = nil
		*from = (*from)[1:]
		ops, size = append(ops, x), size+x.size
	}
	fits := func(x *op) bool { return size+x.size <= room || must && len(ops) == 0 }
	for len(p.mu.ops) > 0 && len(ops) < maxOps && fits(p.mu.ops[0]) {
		take(&p.mu.ops)
	}
	victims := 0
	for len(p.mu.ticks) > 0 && fits(p.mu.ticks[0]) {
		if victims += len(p.mu.ticks[0].victims); victims > maxVictims {
			break
		}
		take(&p.mu.ticks)
	}
	return ops, size
}

// takePartsLocked takes client requests that need at most room bytes. It takes whole batches as
// long as they fit. If not even the first one fits, it takes the beginning of that; if must is set,
// that is one request at least. Requests that are known to be much work take turns with all others,
// a piece at a time.
func (p *Proposer) takePartsLocked(room int, must bool) (parts []part, size int) {
	light := p.mu.queue.light()
	if owed := p.mu.turns.owed; owed > 0 {
		light, p.mu.turns.owed = light[:min(owed, len(light))], 0
	} else if p.mu.queue.heavy > 0 && (p.mu.heavyNext || len(light) == 0) {
		parts, size = p.takePieceLocked(len(light), room, must)
		p.mu.heavyNext = len(parts) == 0
		return parts, size
	}
	taken, count := 0, 0
	for ; taken < len(light); taken++ {
		count += light[taken].to - light[taken].from
		if count > maxRequests || size+light[taken].size > room {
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
		parts, size = p.takePieceLocked(0, room, must)
	}
	p.mu.heavyNext = len(parts) > 0
	return parts, size
}

// takePieceLocked takes as much as fits of the part at a place of the queue.
func (p *Proposer) takePieceLocked(at, room int, must bool) ([]part, int) {
	head, size := cut(p.mu.queue.parts[at].part, room, must)
	if head.from == head.to {
		return nil, 0
	}
	p.mu.queue.drop(at, 1)
	return []part{head}, size
}

// cut is the beginning of t that needs at most room bytes and is not too much work. It may be
// empty, unless must is set.
func cut(t part, room int, must bool) (head part, size int) {
	most := maxRequests
	if t.most > 0 {
		most = min(most, t.most)
	}
	for i := t.from; i < t.to; i++ {
		n := unitSize(&t.batch.Requests[i])
		bound := must && i == t.from
		if !bound && (size+n > room || i-t.from >= most) {
			t.to = i
			break
		}
		size += n
	}
	return t, size
}

// measure is the encoded size of the requests of t, and of the largest. The reads of transactions
// count, which bounds the reads beside one entry too. measure also sets how much of t one entry may
// have: a request that is much work is the last one of its entry.
func (t *part) measure() (sum, largest int) {
	for i := t.from; i < t.to; i++ {
		r := &t.batch.Requests[i]
		n := unitSize(r)
		sum, largest = sum+n, max(largest, n)
		if r.Heavy() && (t.most == 0 || i-t.from < t.most) {
			t.most = i - t.from + 1
		}
	}
	return sum, largest
}

// dropGone leaves out the calls that may wait whose clients have disconnected: nobody would get the
// element. f was not sent yet.
func (p *Proposer) dropGone(f *proposal) {
	var gone []part
	f.parts = slices.DeleteFunc(f.parts, func(t part) bool {
		waits := t.batch.Requests[t.from].MayWait()
		if !waits || t.batch.Abandoned == nil || !t.batch.Abandoned() {
			return false
		}
		gone = append(gone, t)
		return true
	})
	for _, t := range gone {
		p.refuse(t)
	}
}

// ticksOf makes ticks of victims. Each is small enough to share an entry, unless a single victim is
// not.
func ticksOf(victims []store.ExpiredKey) []*op {
	var ticks []*op
	for len(victims) > 0 {
		n, size := 0, tickOverhead
		for ; n < min(len(victims), maxVictims); n++ {
			more := victimSize(&victims[n])
			if n > 0 && size+more > maxOpBytes {
				break
			}
			size += more
		}
		x := newOp(unitTick)
		x.victims = append([]store.ExpiredKey(nil), victims[:n]...)
		x.size = size
		ticks = append(ticks, x)
		victims = victims[n:]
	}
	return ticks
}
