package verify

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/testkit"
)

// registerKind lists the commands for one type of key, without the key. "?" stands for a unique
// number. The first read returns the whole value.
type registerKind struct {
	reads, writes []string
	watch         bool // whether to use WATCH, which needs a string
}

var registerKinds = []registerKind{
	{[]string{"GET", "EXISTS"}, []string{"SET ?", "SET ? NX", "SET ? XX", "SET ? GET", "APPEND ?", "GETDEL", "DEL"}, true},
	{[]string{"GET"}, []string{"INCR", "INCR", "INCR", "SET ?", "DEL"}, true},
	{[]string{"HMGET a b", "HLEN"}, []string{"HSET a ?", "HSET b ?", "HSET a ? b ?", "HSETNX a ?", "HDEL a", "HDEL b", "DEL"}, false},
	{[]string{"SMISMEMBER a b", "SCARD"}, []string{"SADD a", "SADD b", "SADD a b", "SREM a", "SREM b", "DEL"}, false},
}

// registerWorkload checks that commands on a single key are linearizable (P1, P2 and P5). Each
// round uses one key, and the rounds cycle through the kinds.
type registerWorkload struct {
	keyRounds[registerOp]
	serial atomic.Int64
}

func (w *registerWorkload) Run(ctx context.Context, e *Env) {
	// The search is linear in the number of operations, but may try every permutation of the writes
	// in doubt.
	w.maxOps, w.maxDoubts = maxRegisterOps-1, 6
	w.reads = func(r *keyRound[registerOp]) [][]string {
		return [][]string{w.command(r, registerKindOf(r).reads[0])}
	}
	w.check = func(r *keyRound[registerOp], final Result) *anomaly {
		final.Reply = final.Elems[0]
		last := registerOp{Result: final, args: w.reads(r)[0]}
		return checkRegister(append(r.ops, last), e.LocalReads)
	}
	w.run(ctx, e, registerClients, func(id int, c *Client) { w.step(e, id, c) })
}

func registerKindOf(r *keyRound[registerOp]) registerKind {
	return registerKinds[r.number%len(registerKinds)]
}

// command fills in a template from registerKinds.
func (w *registerWorkload) command(r *keyRound[registerOp], template string) []string {
	args := slices.Insert(strings.Fields(template), 1, r.key)
	for i, arg := range args {
		if arg == "?" {
			args[i] = strconv.FormatInt(1000*w.serial.Add(1), 10) // leaves room for INCR
		}
	}
	return args
}

// step sends up to three commands. Client 0 only reads, so that no failed write disconnects it from
// a deposed master.
func (w *registerWorkload) step(e *Env, id int, c *Client) {
	n := max(1, e.IntN(4))
	writes := n * min(id, 1)
	r := w.begin(e, n, writes)
	var ops []registerOp
	if writes == 3 && registerKindOf(r).watch && e.IntN(2) == 0 {
		ops = w.compareAndSet(c, r)
	} else {
		ops = w.pipeline(c, r, n, writes > 0)
	}
	for i := range ops {
		ops[i].client = id
		if ops[i].Outcome == testkit.Unknown && !ops[i].readOnly {
			writes--
		}
	}
	w.end(r, n, writes, ops...)
}

func (w *registerWorkload) pipeline(c *Client, r *keyRound[registerOp], n int, mayWrite bool) []registerOp {
	ops, commands := make([]registerOp, n), make([][]string, n)
	for i := range ops {
		templates := registerKindOf(r).writes
		if ops[i].readOnly = !mayWrite || c.env.IntN(3) == 0; ops[i].readOnly {
			templates = registerKindOf(r).reads
		}
		commands[i] = w.command(r, templates[c.env.IntN(len(templates))])
	}

	send := c.Pipeline
	if n > 1 && c.env.IntN(2) == 0 {
		send = c.Overlap
	}
	for i, result := range send(commands...) {
		ops[i].args, ops[i].Result = commands[i], result
	}
	return ops
}

func (w *registerWorkload) compareAndSet(c *Client, r *keyRound[registerOp]) []registerOp {
	watch, get, set := w.command(r, "WATCH"), w.command(r, "GET"), w.command(r, "SET ?")
	results := c.Pipeline(watch, get)
	if !c.Connected() {
		return nil
	}
	return []registerOp{
		{Result: results[0], args: watch},
		{Result: results[1], args: get, readOnly: true},
		{Result: c.multiExec(set), args: append([]string{"EXEC"}, set...)},
	}
}
