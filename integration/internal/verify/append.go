package verify

import (
	"context"
	"strconv"
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/testkit"
)

// appendScript appends ARGV[i] to KEYS[i], or reads KEYS[i] if ARGV[i] is empty. Only its first
// write can be rejected, so an error means that it had no effect.
const appendScript = `local replies = {}
for i, key in ipairs(KEYS) do
	if ARGV[i] == '' then replies[i] = redis.call('LRANGE', key, 0, -1)
	else replies[i] = redis.call('RPUSH', key, ARGV[i]) end
end
return replies`

// appendWorkload checks that transactions and scripts are strictly serializable (P1, P2 and P5).
// They read lists and append unique elements to them, so the final lists reveal the order of all
// writes. The method is from Kingsbury and Alvaro, "Elle: Inferring Isolation Anomalies from
// Experimental Observations" (VLDB 2020).
type appendWorkload struct {
	keyRounds[appendTxn]
	serial atomic.Int64
}

func (w *appendWorkload) Run(ctx context.Context, e *Env) {
	w.maxOps = 48
	w.reads = func(r *keyRound[appendTxn]) (reads [][]string) {
		for list := range appendLists {
			reads = append(reads, appendOp{list: list}.command(r.key))
		}
		return reads
	}
	w.check = func(r *keyRound[appendTxn], final Result) *anomaly {
		h := newAppendHistory(r.ops, final.Elems)
		h.countDoubts(e.Count)
		return h.check(e.LocalReads)
	}
	w.run(ctx, e, 4, func(id int, c *Client) { w.step(e, id, c) })
}

// step sends one transaction. Client 0 only reads, so that no failed write disconnects it from a
// deposed master.
func (w *appendWorkload) step(e *Env, id int, c *Client) {
	txn := appendTxn{ops: make([]appendOp, 1+e.IntN(4)), via: "MULTI"}
	for i := range txn.ops {
		txn.ops[i].list = e.IntN(appendLists)
		if id > 0 && e.IntN(2) == 0 {
			txn.ops[i].element = strconv.FormatInt(w.serial.Add(1), 10)
		}
	}
	if e.IntN(2) == 0 {
		if txn.via = "EVAL"; txn.readOnly() && (id == 0 || e.IntN(2) == 0) {
			txn.via = "EVAL_RO"
		}
	}
	r := w.begin(e, 1, 0)
	txn.Result = txn.send(c, r.key)
	w.end(r, 1, 0, txn)
}

func (op appendOp) command(prefix string) []string {
	key := prefix + ":" + strconv.Itoa(op.list)
	if op.element == "" {
		return []string{"LRANGE", key, "0", "-1"}
	}
	return []string{"RPUSH", key, op.element}
}

func (t appendTxn) send(c *Client, prefix string) Result {
	var commands [][]string
	script, elements := []string{t.via, appendScript, strconv.Itoa(len(t.ops))}, []string(nil)
	for _, op := range t.ops {
		command := op.command(prefix)
		commands, script, elements = append(commands, command), append(script, command[1]), append(elements, op.element)
	}
	if t.via == "MULTI" {
		return c.multiExec(commands...)
	}
	return c.Do(append(script, elements...)...)
}

// countDoubts counts the writes in doubt that did and did not take effect.
func (h *appendHistory) countDoubts(count func(name string)) {
	for _, t := range h.txns {
		if t.Outcome != testkit.Unknown || t.readOnly() {
			continue
		}
		outcome := "not executed"
		if present, _ := h.appended(t); present > 0 {
			outcome = "executed"
		}
		count("in doubt, " + outcome)
		if t.Type == '-' {
			count("INDOUBT reply, " + outcome)
		}
	}
}
