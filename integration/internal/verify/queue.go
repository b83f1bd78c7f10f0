package verify

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// queueWorkload checks that blocking commands deliver elements in order and at most once, and lose
// one only if their outcome is unknown. Rounds alternate between BLPOP and BLMOVE, which keeps the
// elements in a second list and therefore never loses any.
type queueWorkload struct {
	keyRounds[queueOp]
	serial atomic.Int64
}

func (w *queueWorkload) Run(ctx context.Context, e *Env) {
	w.maxOps = 48
	w.reads = func(r *keyRound[queueOp]) [][]string {
		return [][]string{{"LRANGE", r.key + ":moved", "0", "-1"}, {"LRANGE", r.key, "0", "-1"}}
	}
	w.check = func(r *keyRound[queueOp], final Result) *anomaly {
		return checkQueue(r.ops, final.Elems[0].Strings(), final.Elems[1].Strings())
	}
	w.run(ctx, e, 4, func(id int, c *Client) {
		r := w.begin(e, 1, 0)
		// Timeouts are about as long as the interval between pushes, so that the two often race.
		timeout := min(time.Duration(e.IntN(int(3*e.Think))), time.Second) + time.Millisecond
		seconds := strconv.FormatFloat(timeout.Seconds(), 'f', 3, 64)
		var args []string
		switch {
		case id < 2:
			args = []string{"RPUSH", r.key, strconv.FormatInt(w.serial.Add(1), 10)}
		case r.number%2 == 0:
			args = []string{"BLPOP", r.key, seconds}
		default:
			args = []string{"BLMOVE", r.key, r.key + ":moved", "LEFT", "RIGHT", seconds}
		}
		w.end(r, 1, 0, queueOp{c.Do(args...), args})
	})
}

// queueOp is an RPUSH of one unique element, a BLPOP or a BLMOVE.
type queueOp struct {
	Result
	args []string
}

func (op queueOp) String() string { return describeCall(strings.Join(op.args, " "), op.Result) }

// element returns the element that op pushed or received, or "" if there is none.
func (op queueOp) element() string {
	switch {
	case op.args[0] == "RPUSH":
		return op.args[2]
	case op.Outcome != testkit.Done:
		return ""
	case len(op.Elems) == 2:
		return string(op.Elems[1].Text)
	}
	return string(op.Text)
}

// queueItem records what happened to an element.
type queueItem struct {
	push  queueOp
	pop   *queueOp // the call that received the element, if any
	rank  int      // position in the moved elements followed by the queued ones, or -1
	moved bool
}

func (it *queueItem) queued() bool { return it.rank >= 0 && !it.moved }

// queuedAt reports whether the element is known not to have left the queue by the time op ended.
func (it *queueItem) queuedAt(op queueOp) bool {
	return it.queued() || it.pop != nil && op.precedes(it.pop.Result)
}

// overtook reports whether the element is known to have been ahead of other in the queue.
func (it *queueItem) overtook(other *queueItem) bool {
	return it.rank >= 0 && it.rank < other.rank || it.pop != nil && other.queuedAt(*it.pop)
}

// queueHistory holds the operations on a queue, and an item for each push.
type queueHistory struct {
	ops   []queueOp
	items []*queueItem
}

// checkQueue checks a history, given the final contents of the list of moved elements and of the
// queue.
func checkQueue(ops []queueOp, moved, queued []string) *anomaly {
	h := queueHistory{ops: ops}
	for _, op := range ops {
		if op.args[0] == "RPUSH" {
			h.items = append(h.items, &queueItem{push: op, rank: -1})
		}
	}
	a := cmp.Or(h.traceLists(moved, queued), h.tracePops(), h.checkLosses(), h.checkOrder())
	if a != nil {
		a = newAnomaly(a.guarantee, fmt.Sprintf("%s; finally moved %v, queued %v", a.text, moved, queued), ops...)
	}
	return a
}

// item returns the item for an element that has been seen, or an anomaly if it should not exist.
func (h *queueHistory) item(element string) (*queueItem, *anomaly) {
	i := slices.IndexFunc(h.items, func(it *queueItem) bool { return it.push.element() == element })
	if i < 0 || h.items[i].push.Outcome == testkit.Rejected {
		return nil, &anomaly{"P5", "element " + element + " exists, but was rejected or never pushed"}
	}
	return h.items[i], nil
}

func (h *queueHistory) traceLists(moved, queued []string) *anomaly {
	for rank, element := range slices.Concat(moved, queued) {
		it, a := h.item(element)
		if a != nil {
			return a
		}
		if it.rank >= 0 {
			return &anomaly{"P2", "element " + element + " is stored twice"}
		}
		it.rank, it.moved = rank, rank < len(moved)
	}
	return nil
}

func (h *queueHistory) tracePops() *anomaly {
	for _, op := range h.ops {
		element := op.element()
		if op.args[0] == "RPUSH" || element == "" {
			continue
		}
		switch it, a := h.item(element); {
		case a != nil:
			return a
		case it.pop != nil:
			return &anomaly{"P2", "element " + element + " was delivered twice"}
		case op.precedes(it.push.Result):
			return &anomaly{"P2", "element " + element + " was delivered before it was pushed"}
		case it.queued() || it.moved != (op.args[0] == "BLMOVE"):
			return &anomaly{"P1", "element " + element + " was delivered, but the lists do not reflect that"}
		default:
			it.pop = &op
		}
	}
	return nil
}

// checkLosses checks that a call in doubt accounts for each element that left the queue without
// being delivered.
func (h *queueHistory) checkLosses() *anomaly {
	inDoubt := map[string]int{}
	for _, op := range h.ops {
		if op.Outcome == testkit.Unknown {
			inDoubt[op.args[0]]++
		}
	}
	var lost, moved []string
	for _, it := range h.items {
		switch {
		case it.pop != nil:
		case it.moved:
			moved = append(moved, it.push.element())
		case it.rank < 0 && it.push.Outcome == testkit.Done:
			lost = append(lost, it.push.element())
		}
	}
	switch {
	case len(lost) > inDoubt["BLPOP"]:
		return &anomaly{"P1", fmt.Sprintf("elements %v are lost, with %d BLPOP calls in doubt", lost, inDoubt["BLPOP"])}
	case len(moved) > inDoubt["BLMOVE"]:
		return &anomaly{"P5", fmt.Sprintf("elements %v were moved but not delivered, with %d BLMOVE calls in doubt", moved, inDoubt["BLMOVE"])}
	}
	return nil
}

// checkOrder checks that no element overtook another, and that no call timed out while an element
// was available.
func (h *queueHistory) checkOrder() *anomaly {
	for _, first := range h.items {
		for _, second := range h.items {
			if first.push.precedes(second.push.Result) && second.overtook(first) {
				return &anomaly{"P2", fmt.Sprintf("element %s overtook element %s", second.push.element(), first.push.element())}
			}
		}
		for _, op := range h.ops {
			if op.Null && first.push.precedes(op.Result) && first.queuedAt(op) {
				return &anomaly{"P2", fmt.Sprintf("element %s was available throughout %v", first.push.element(), op)}
			}
		}
	}
	return nil
}
