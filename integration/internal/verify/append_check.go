package verify

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/testkit"
)

const appendLists = 3 // per round

// appendOp appends a unique element to a list, or reads the list if the element is empty.
type appendOp struct {
	list    int
	element string
}

// appendTxn is a transaction or script. If it succeeded, its reply has one element per operation.
type appendTxn struct {
	Result
	via string // MULTI, EVAL or EVAL_RO
	ops []appendOp
}

func (t appendTxn) readOnly() bool {
	return !slices.ContainsFunc(t.ops, func(op appendOp) bool { return op.element != "" })
}

func (t appendTxn) String() string {
	words := []string{t.via}
	for _, op := range t.ops {
		if op.element == "" {
			words = append(words, fmt.Sprintf("read(%d)", op.list))
		} else {
			words = append(words, fmt.Sprintf("append(%d, %s)", op.list, op.element))
		}
	}
	return describeCall(strings.Join(words, " "), t.Result)
}

// appendHistory holds transactions and the lists that resulted from them.
type appendHistory struct {
	txns   []appendTxn // in order within each connection
	final  [][]string
	writer map[appendOp]int // index in txns
}

func newAppendHistory(txns []appendTxn, final []testkit.Reply) *appendHistory {
	h := &appendHistory{txns: txns, writer: map[appendOp]int{}}
	for _, list := range final {
		h.final = append(h.final, list.Strings())
	}
	for i, t := range txns {
		for _, op := range t.ops {
			if op.element != "" {
				h.writer[op] = i
			}
		}
	}
	return h
}

// position returns the index of the element of op in its final list, or -1 if it is missing.
func (h *appendHistory) position(op appendOp) int { return slices.Index(h.final[op.list], op.element) }

// appended returns how many of t's elements are present in the final lists and how many are
// missing.
func (h *appendHistory) appended(t appendTxn) (present, missing int) {
	for _, op := range t.ops {
		switch {
		case op.element == "":
		case h.position(op) >= 0:
			present++
		default:
			missing++
		}
	}
	return present, missing
}

// check returns the first anomaly in the history, or nil if it is strictly serializable. With
// localReads, a read-only transaction may be stale, but must see the writes of its own connection.
func (h *appendHistory) check(localReads bool) *anomaly {
	a := h.checkElements()
	for i := 0; a == nil && i < len(h.txns); i++ {
		a = h.checkTxn(h.txns[i])
	}
	if a == nil {
		a = h.checkCycles(localReads)
	}
	if a != nil {
		a.text += fmt.Sprintf("\n\tfinal lists: %v", h.final)
	}
	return a
}

// checkElements checks that each element of the final lists was appended, and only once.
func (h *appendHistory) checkElements() *anomaly {
	for list, elements := range h.final {
		for i, element := range elements {
			op := appendOp{list, element}
			switch writer, ok := h.writer[op]; {
			case !ok:
				return &anomaly{"P2", fmt.Sprintf("element %q was never appended to list %d", element, list)}
			case h.position(op) != i:
				return newAnomaly("P5", "element "+element+" was appended twice", h.txns[writer])
			}
		}
	}
	return nil
}

// checkTxn checks that the outcome and the replies of a transaction agree with the final lists.
func (h *appendHistory) checkTxn(t appendTxn) *anomaly {
	switch present, missing := h.appended(t); {
	case t.Outcome == testkit.Rejected && present > 0:
		return newAnomaly("P5", "a rejected transaction took effect", t)
	case t.Outcome == testkit.Done && missing > 0:
		return newAnomaly("P1", "an acknowledged element is lost", t)
	case present > 0 && missing > 0:
		return newAnomaly("P2", "a transaction took effect only in part", t)
	case t.Outcome != testkit.Done:
		return nil
	case len(t.Elems) != len(t.ops):
		return newAnomaly("P2", "a transaction has the wrong number of replies", t)
	}
	lengths := map[int]int{} // of the lists that the transaction has accessed so far
	for i, op := range t.ops {
		reply, final := t.Elems[i], h.final[op.list]
		before, after := len(reply.Elems), len(reply.Elems)
		if op.element != "" {
			before, after = h.position(op), int(reply.Int())
			if after != before+1 {
				return newAnomaly("P1", "element "+op.element+" is not at its acknowledged position", t)
			}
		} else if reply.Type != '*' || !slices.Equal(reply.Strings(), final[:min(after, len(final))]) {
			return newAnomaly("P1", "a read is not a prefix of the final list", t)
		}
		if length, ok := lengths[op.list]; ok && length != before {
			return newAnomaly("P2", "a transaction disagrees with its own earlier operation", t)
		}
		lengths[op.list] = after
	}
	return nil
}

// dependencyGraph holds at [a][b] the reason why transaction a must precede b, or "" if there is
// none.
type dependencyGraph [][]string

// dependencies builds the graph of a history that has passed the other checks.
func (h *appendHistory) dependencies(localReads bool) dependencyGraph {
	g := make(dependencyGraph, len(h.txns))
	for i, a := range h.txns {
		g[i] = make([]string, len(h.txns))
		for j, b := range h.txns {
			switch {
			case a.precedes(b.Result) && (!localReads || !b.readOnly()):
				g[i][j] = "real time"
			case a.Outcome == testkit.Done && !a.readOnly() && a.Conn == b.Conn && i < j:
				g[i][j] = "connection order"
			}
		}
	}
	h.addDataDependencies(g)
	return g
}

// addDataDependencies adds the edges that follow from the contents of the lists.
func (h *appendHistory) addDataDependencies(g dependencyGraph) {
	writer := func(list, i int) int { return h.writer[appendOp{list, h.final[list][i]}] }
	for list, elements := range h.final {
		for i := 1; i < len(elements); i++ {
			g[writer(list, i-1)][writer(list, i)] = "write-write"
		}
	}
	for reader, t := range h.txns {
		for i, op := range t.ops {
			if t.Outcome != testkit.Done || op.element != "" {
				continue
			}
			n := len(t.Elems[i].Elems)
			if n > 0 {
				g[writer(op.list, n-1)][reader] = "write-read"
			}
			if n < len(h.final[op.list]) {
				g[reader][writer(op.list, n)] = "read-write"
			}
		}
	}
}

// cycleThrough returns a shortest cycle of at least two transactions that begins with start, or
// nil if there is none.
func (g dependencyGraph) cycleThrough(start int) []int {
	paths := make([][]int, len(g))
	paths[start] = []int{start}
	for queue := []int{start}; len(queue) > 0; queue = queue[1:] {
		from := queue[0]
		if from != start && g[from][start] != "" {
			return paths[from]
		}
		for to, reason := range g[from] {
			if reason != "" && paths[to] == nil {
				paths[to], queue = append(slices.Clip(paths[from]), to), append(queue, to)
			}
		}
	}
	return nil
}

// checkCycles reports a shortest cycle of dependencies, if there is one.
func (h *appendHistory) checkCycles(localReads bool) *anomaly {
	g := h.dependencies(localReads)
	var shortest []int
	for start := range g {
		if cycle := g.cycleThrough(start); cycle != nil && (shortest == nil || len(cycle) < len(shortest)) {
			shortest = cycle
		}
	}
	if shortest == nil {
		return nil
	}
	lines := []string{"each of these transactions must precede the next, and the last must precede the first"}
	for i, from := range shortest {
		lines = append(lines, h.txns[from].String(), "\tdependency: "+g[from][shortest[(i+1)%len(shortest)]])
	}
	return &anomaly{"P2", strings.Join(lines, "\n\t")}
}
