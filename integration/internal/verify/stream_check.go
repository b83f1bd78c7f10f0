package verify

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// streamItem records what happened to an entry of the final stream.
type streamItem struct {
	streamEntry
	add      streamOp
	delivery *streamOp  // the XREADGROUP that returned the entry, if any
	claims   []streamOp // the XAUTOCLAIM calls that returned the entry
	acks     []streamOp // the XACK calls that were not rejected
}

// streamHistory holds the operations on a stream, and an item for each of its final entries.
type streamHistory struct {
	ops       []streamOp
	final     streamState
	items     []streamItem
	delivered int // number of items up to the group's last delivered ID
}

// checkStream checks a history, given the final state. If staleReads is set, XREAD may miss the
// latest entries.
func checkStream(ops []streamOp, final streamState, staleReads bool) *anomaly {
	h := streamHistory{ops: ops, final: final}
	a := h.traceAdds()
	for _, op := range ops {
		a = cmp.Or(a, h.trace(op))
	}
	for i := range h.items {
		a = cmp.Or(a, h.checkOrder(i), h.checkAcks(i), h.checkPending(i))
	}
	for _, op := range ops {
		if op.Null && (op.is("XREADGROUP") || !staleReads) {
			a = cmp.Or(a, h.checkEmptyRead(op))
		}
	}
	if a = cmp.Or(a, h.checkUnreceived()); a != nil {
		a = newAnomaly(a.guarantee, fmt.Sprintf("%s; finally %+v", a.text, final), ops...)
	}
	return a
}

// index returns the position of the entry with the given ID in the final stream, or -1.
func (h *streamHistory) index(id string) int {
	return slices.IndexFunc(h.items, func(it streamItem) bool { return it.id == id })
}

// inDoubt returns the calls of a command whose outcome is unknown.
func (h *streamHistory) inDoubt(command string) []streamOp {
	return slices.DeleteFunc(slices.Clone(h.ops), func(op streamOp) bool {
		return !op.is(command) || op.Outcome != testkit.Unknown
	})
}

// traceAdds creates the items, and checks that a different XADD accounts for each.
func (h *streamHistory) traceAdds() *anomaly {
	for _, e := range h.final.entries {
		i := slices.IndexFunc(h.ops, func(op streamOp) bool { return op.is("XADD") && op.last() == e.value })
		if i < 0 || h.ops[i].Outcome == testkit.Rejected {
			return &anomaly{"P5", "entry " + e.id + " exists, but was rejected or never added"}
		}
		if slices.ContainsFunc(h.items, func(it streamItem) bool { return it.value == e.value }) {
			return &anomaly{"P2", "value " + e.value + " is stored twice"}
		}
		h.items = append(h.items, streamItem{streamEntry: e, add: h.ops[i]})
	}
	h.delivered = h.index(h.final.lastDelivered) + 1
	return nil
}

// trace checks that the entries in a reply have survived, and records op in their items.
func (h *streamHistory) trace(op streamOp) *anomaly {
	entries := op.entries
	if op.is("XADD") && op.Outcome == testkit.Done {
		entries = []streamEntry{{string(op.Text), op.last()}}
	}
	if i := h.index(op.last()); op.is("XACK") && op.Outcome != testkit.Rejected && i >= 0 {
		h.items[i].acks = append(h.items[i].acks, op)
	}
	for n, e := range entries {
		i := h.index(e.id)
		if i < 0 || h.items[i].value != e.value {
			return &anomaly{"P1", "entry " + e.id + " is lost"}
		}
		switch it := &h.items[i]; {
		case op.is("XADD"):
		case op.is("XREAD"):
			if i != h.index(op.last())+1+n {
				return &anomaly{"P2", "XREAD skipped or repeated an entry before " + e.id}
			}
		case i >= h.delivered:
			return &anomaly{"P1", "entry " + e.id + " was delivered, but the group does not reflect that"}
		case op.is("XAUTOCLAIM"):
			it.claims = append(it.claims, op)
		case it.delivery != nil:
			return &anomaly{"P2", "entry " + e.id + " was delivered as new twice"}
		case i != h.index(entries[0].id)+n:
			return &anomaly{"P2", "XREADGROUP skipped an entry before " + e.id}
		default:
			it.delivery = &op
		}
	}
	return nil
}

// checkOrder checks that item i was neither added nor delivered before an earlier item.
func (h *streamHistory) checkOrder(i int) *anomaly {
	it := h.items[i]
	for _, earlier := range h.items[:i] {
		if it.add.precedes(earlier.add.Result) ||
			it.delivery != nil && earlier.delivery != nil && it.delivery.precedes(earlier.delivery.Result) {
			return &anomaly{"P2", fmt.Sprintf("entry %s overtook entry %s", it.id, earlier.id)}
		}
	}
	return nil
}

// checkAcks checks that item i was acknowledged at most once, and was not pending afterward.
func (h *streamHistory) checkAcks(i int) *anomaly {
	it, removals := h.items[i], int64(0)
	_, pending := h.final.pending[it.id]
	for _, ack := range it.acks {
		follows := func(claim streamOp) bool { return ack.precedes(claim.Result) }
		explains := func(other streamOp) bool {
			return (other.Int() == 1 || other.Outcome == testkit.Unknown) && !ack.precedes(other.Result)
		}
		switch removals += ack.Int(); {
		case ack.Outcome != testkit.Done:
		case pending || removals > 1 || slices.ContainsFunc(it.claims, follows):
			return &anomaly{"P1", "entry " + it.id + " was still pending after XACK"}
		case !slices.ContainsFunc(it.acks, explains):
			return &anomaly{"P1", "entry " + it.id + " was not pending before its first XACK"}
		}
	}
	return nil
}

// checkPending checks that item i is pending if it was delivered and not acknowledged, so that a
// consumer can still claim it, and that its delivery count is accurate.
func (h *streamHistory) checkPending(i int) *anomaly {
	it := h.items[i]
	count, pending := h.final.pending[it.id]
	switch known := 1 + len(it.claims); {
	case !pending && i < h.delivered && len(it.acks) == 0:
		return &anomaly{"P1", "entry " + it.id + " is neither pending nor acknowledged"}
	case pending && i >= h.delivered:
		return &anomaly{"P2", "entry " + it.id + " is pending, but would be delivered as new"}
	case pending && (count < known || count > known+len(h.inDoubt("XAUTOCLAIM"))):
		return &anomaly{"P1", fmt.Sprintf("entry %s has a delivery count of %d, want %d", it.id, count, known)}
	}
	return nil
}

// checkEmptyRead checks that no entry was available to a read that returned none.
func (h *streamHistory) checkEmptyRead(op streamOp) *anomaly {
	// The log orders the timeout of XREADGROUP with the entries. XREAD is current only when it
	// starts, because its node may be deposed while it waits.
	until, available := op.Start, h.items[h.index(op.last())+1:]
	if op.is("XREADGROUP") {
		until += time.Duration(op.option("BLOCK")) * time.Millisecond
	}
	for _, it := range available {
		remained := op.is("XREAD") || h.index(it.id) >= h.delivered || it.delivery != nil && op.precedes(it.delivery.Result)
		if remained && it.add.precedes(Result{Start: until}) {
			return &anomaly{"P2", fmt.Sprintf("entry %s was available to %v", it.id, op)}
		}
	}
	return nil
}

// checkUnreceived checks that calls in doubt account for the deliveries that no consumer received.
func (h *streamHistory) checkUnreceived() *anomaly {
	var unreceived []string
	for _, it := range h.items[:h.delivered] {
		if it.delivery == nil {
			unreceived = append(unreceived, it.id)
		}
	}
	allowed := 0
	for _, op := range h.inDoubt("XREADGROUP") {
		allowed += op.option("COUNT")
	}
	if len(unreceived) > allowed {
		return &anomaly{"P5", fmt.Sprintf("entries %v reached no consumer, but only %d are in doubt", unreceived, allowed)}
	}
	return nil
}
