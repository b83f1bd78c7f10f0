package verify

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/anishathalye/porcupine"

	"github.com/holdfast/holdfast/internal/testkit"
)

const (
	registerClients = 4
	maxRegisterOps  = 64 // a set of operations must fit in a uint64
)

// registerOp is a command on a single key. "EXEC SET key value" stands for a transaction that
// follows the client's WATCH.
type registerOp struct {
	Result
	args     []string
	client   int
	readOnly bool // a read that may be stale with LocalReads
}

func (op registerOp) String() string { return describeCall(strings.Join(op.args, " "), op.Result) }

// registerValue models a key. It holds a string in element 0, or the fields or members "a" and "b"
// of a hash or set. An empty string means absent.
type registerValue [2]string

// execute applies a command and returns its reply in the format of testkit.Reply.String.
func (v *registerValue) execute(args []string) string {
	old, size := *v, v.size()
	switch args[0] {
	case "GET":
		return bulkText(v[0])
	case "EXISTS":
		return integerText(min(size, 1))
	case "SET":
		return v.set(args[2], strings.Join(args[3:], " "))
	case "APPEND":
		v[0] += args[2]
		return integerText(len(v[0]))
	case "INCR":
		n, _ := strconv.Atoi(v[0])
		v[0] = strconv.Itoa(n + 1)
		return integerText(n + 1)
	case "GETDEL":
		*v = registerValue{}
		return bulkText(old[0])
	case "DEL":
		*v = registerValue{}
		return integerText(min(size, 1))
	case "HMGET":
		return "*[" + bulkText(v[0]) + " " + bulkText(v[1]) + "]"
	case "SMISMEMBER":
		return "*[" + integerText(len(v[0])) + " " + integerText(len(v[1])) + "]"
	case "HLEN", "SCARD":
		return integerText(size)
	case "HSET", "HSETNX":
		for pair := range slices.Chunk(args[2:], 2) {
			if field := v.element(pair[0]); args[0] == "HSET" || *field == "" {
				*field = pair[1]
			}
		}
	case "SADD":
		for _, member := range args[2:] {
			*v.element(member) = member
		}
	case "HDEL", "SREM":
		*v.element(args[2]) = ""
	}
	return integerText(max(v.size()-size, size-v.size())) // the number of elements added or removed
}

func (v *registerValue) set(value, option string) string {
	old := v[0]
	if option == "NX" && old != "" || option == "XX" && old == "" {
		return bulkText("")
	}
	if v[0] = value; option == "GET" {
		return bulkText(old)
	}
	return "+OK"
}

func (v *registerValue) element(name string) *string { return &v[name[0]-'a'] }

func (v *registerValue) size() int { return min(len(v[0]), 1) + min(len(v[1]), 1) }

func integerText(n int) string { return ":" + strconv.Itoa(n) }

func bulkText(s string) string {
	if s == "" {
		return "$null"
	}
	return `$"` + s + `"`
}

// registerState is the state of the model after some operations.
type registerState struct {
	value    registerValue
	executed uint64 // the set of these operations
	// For each client, whether the key is unchanged since its last WATCH, and existed at that time.
	unchanged, existed [registerClients]bool
}

// registerStep is an operation as the model sees it.
type registerStep struct {
	*registerOp
	reply      string
	bit, after uint64 // the operation itself, and those that must precede it
	staleWatch bool   // WATCH may have seen an old version, so EXEC may always abort
}

// apply returns whether the operation could have had its reply in state s, and the next state.
func (op *registerStep) apply(s registerState) (bool, registerState) {
	if s.executed&op.after != op.after {
		return false, s
	}
	s.executed |= op.bit
	old, want := s.value, "+OK"
	switch {
	case op.args[0] == "WATCH":
		s.unchanged[op.client], s.existed[op.client] = true, old.size() > 0
	case op.args[0] != "EXEC":
		want = s.value.execute(op.args)
	case !s.unchanged[op.client], op.Null && (op.staleWatch || !s.existed[op.client]):
		want = "*null"
	default:
		want = "*[" + s.value.execute(op.args[1:]) + "]"
	}
	if s.value != old {
		s.unchanged = [registerClients]bool{}
	}
	return op.Outcome == testkit.Unknown || op.reply == want, s
}

var registerModel = porcupine.Model{
	Init: func() any { return registerState{} },
	Step: func(state, input, _ any) (bool, any) {
		return input.(*registerStep).apply(state.(registerState))
	},
}

// linearizable reports whether a history is linearizable, with the commands of each connection in
// order. A write in doubt stays open forever, so it may take effect at any later time or never.
func linearizable(history []registerOp, staleWatch bool) bool {
	var ops []porcupine.Operation
	earlier := map[ConnID]uint64{}
	for i := range history {
		op := &history[i]
		step := &registerStep{op, op.Reply.String(), 1 << i, earlier[op.Conn], staleWatch}
		switch {
		case op.Outcome == testkit.Done:
			earlier[op.Conn] |= step.bit
			ops = append(ops, porcupine.Operation{Input: step, Call: int64(op.Start), Return: int64(op.End)})
		case op.Outcome == testkit.Unknown && !op.readOnly:
			ops = append(ops, porcupine.Operation{Input: step, Call: int64(op.Start), Return: math.MaxInt64})
		}
	}
	return porcupine.CheckOperations(registerModel, ops)
}

// linearizableExceptReads reports whether the writes of a history are linearizable, and each read
// returns a value that the key once had, no older than the earlier writes on its connection.
//
// A stale read or WATCH is equivalent to one that began at the start of the history. The reads are
// checked one at a time, because the search is exponential in the number of overlapping operations.
func linearizableExceptReads(history []registerOp) bool {
	var writes []registerOp
	for _, op := range history {
		if op.args[0] == "WATCH" {
			op.Start = 0
		}
		if !op.readOnly {
			writes = append(writes, op)
		}
	}
	position := 0
	for _, op := range history {
		if !op.readOnly {
			position++
		} else if op.Start = 0; !linearizable(slices.Insert(slices.Clone(writes), position, op), true) {
			return false
		}
	}
	return linearizable(writes, true)
}

// checkRegister checks a history of at most maxRegisterOps operations, which must list those of
// each connection in order.
func checkRegister(history []registerOp, localReads bool) *anomaly {
	inDoubt := map[ConnID]bool{}
	for _, op := range history {
		if op.Outcome == testkit.Done && inDoubt[op.Conn] {
			return newAnomaly("P5", "a connection executed a command after one that is in doubt", history...)
		}
		inDoubt[op.Conn] = inDoubt[op.Conn] || op.Outcome == testkit.Unknown
	}
	valid := func(h []registerOp) bool {
		return linearizable(h, localReads) || localReads && linearizableExceptReads(h)
	}
	if valid(history) {
		return nil
	}
	for i, op := range history {
		if op.Outcome != testkit.Rejected {
			continue
		}
		suspect := slices.Clone(history)
		if suspect[i].Outcome = testkit.Unknown; valid(suspect) {
			return newAnomaly("P5", "the history is linearizable only if a rejected write took effect, such as "+op.String(), history...)
		}
	}
	return newAnomaly("P2", "the history is not linearizable", history...)
}
