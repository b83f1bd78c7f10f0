package verify

import (
	"context"
	"fmt"
	"strconv"
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/testkit"
)

const bankAccounts = 5

// transferScript moves ARGV[1] from KEYS[1] to KEYS[2], and counts the transfer in KEYS[3].
const transferScript = `local from, to = redis.call('GET', KEYS[1]) or 0, redis.call('GET', KEYS[2]) or 0
redis.call('SET', KEYS[1], from - ARGV[1])
redis.call('SET', KEYS[2], to + ARGV[1])
return redis.call('INCR', KEYS[3])`

const balancesScript = `local balances = {}
for i, key in ipairs(KEYS) do balances[i] = redis.call('GET', key) end
return balances`

// bankWorkload checks that transactions are atomic and isolated on every node, and that WATCH
// prevents lost updates. Accounts start at zero and may be overdrawn, so their total is always
// zero. A transfer overwrites both balances, which makes any lost update change the total. Some
// transfers exceed a limit halfway, and must fail as a whole.
type bankWorkload struct {
	accounts []string
	counter  string // the key that counts transfers

	acknowledged, inDoubt atomic.Int64 // transfers
	unbalanced            atomic.Bool  // a wrong total persists, so only the first is reported
}

func (w *bankWorkload) Run(ctx context.Context, e *Env) {
	w.counter = e.Name + ":transfers"
	for i := range bankAccounts {
		w.accounts = append(w.accounts, fmt.Sprintf("%s:%d", e.Name, i))
	}
	driveClients(ctx, e, 4, func(id int, c *Client) {
		if id == 0 {
			w.audit(e, c)
			return
		}
		switch r := w.transfer(e, c); {
		case r.Outcome == testkit.Unknown:
			w.inDoubt.Add(1)
		case r.Outcome == testkit.Done && !r.Null:
			w.acknowledged.Add(1)
		}
	})
}

func (w *bankWorkload) transfer(e *Env, c *Client) Result {
	i, amount := e.IntN(bankAccounts), int64(1+e.IntN(100))
	from, to := w.accounts[i], w.accounts[(i+1+e.IntN(bankAccounts-1))%bankAccounts]
	if e.IntN(10) == 0 {
		return w.exceedLimit(e, c, from, to)
	}
	if e.IntN(2) == 0 {
		return c.Do("EVAL", transferScript, "3", from, to, w.counter, strconv.FormatInt(amount, 10))
	}
	balances := c.Pipeline([]string{"WATCH", from, to}, []string{"GET", from}, []string{"GET", to})[1:]
	if !c.Connected() {
		return Result{Outcome: testkit.Rejected}
	}
	return c.multiExec(
		[]string{"SET", from, strconv.FormatInt(balances[0].Int()-amount, 10)},
		[]string{"SET", to, strconv.FormatInt(balances[1].Int()+amount, 10)},
		[]string{"INCR", w.counter},
	)
}

// exceedLimit attempts a transfer that exceeds the work limit or the value size limit between the
// debit and the credit. Both are detected before any work is done.
func (w *bankWorkload) exceedLimit(e *Env, c *Client, from, to string) Result {
	scratch := e.Name + ":scratch"
	excess := [][]string{{"SRANDMEMBER", scratch, "-100000000000"}, {"SETRANGE", scratch + ":string", "500000000", "x"}}[e.IntN(2)]
	if e.IntN(2) == 0 {
		excess = append([]string{"EVAL", "redis.pcall(unpack(ARGV))", "0"}, excess...)
	}
	r := c.multiExec([]string{"DECR", from}, []string{"SADD", scratch, "m"}, excess, []string{"INCR", to})
	if r.Outcome == testkit.Done {
		e.Violatef("P5", "a transaction over a limit was not aborted: %s", describeCall("EXEC", r))
	}
	e.Count("transfer over a limit")
	return r
}

// audit reads all balances on a random node, which may be a replica.
func (w *bankWorkload) audit(e *Env, c *Client) {
	if !c.Connected() || e.IntN(20) == 0 {
		c.Close()
		nodes := e.Nodes()
		node := nodes[e.IntN(len(nodes))]
		var err error
		if c.conn, err = e.Dial(node.Data); err != nil {
			return
		}
		e.Event(c.name, "connected to "+node.ID)
	}
	var r Result
	switch e.IntN(3) {
	case 0:
		r = c.Do(append([]string{"MGET"}, w.accounts...)...)
	case 1:
		r = c.Do(append([]string{"EVAL_RO", balancesScript, strconv.Itoa(bankAccounts)}, w.accounts...)...)
	default:
		r = c.multiExec(w.gets()...)
	}
	if r.Outcome == testkit.Done {
		if a := checkBalances(r); a != nil && !w.unbalanced.Swap(true) {
			e.Violatef(a.guarantee, "%s", a.text)
		}
	}
}

func (w *bankWorkload) gets() (gets [][]string) {
	for _, account := range w.accounts {
		gets = append(gets, []string{"GET", account})
	}
	return gets
}

func (w *bankWorkload) Check(e *Env) {
	c := e.Client(checkerClient)
	defer c.Close()
	r, ok := c.readFinalState(append(w.gets(), []string{"GET", w.counter}))
	if !ok {
		return
	}
	executed := r.Elems[bankAccounts].Int()
	r.Elems = r.Elems[:bankAccounts]
	for _, a := range []*anomaly{checkBalances(r), checkTransfers(executed, w.acknowledged.Load(), w.inDoubt.Load())} {
		if a != nil {
			e.Violatef(a.guarantee, "final state: %s", a.text)
		}
	}
}

// checkBalances checks a snapshot of all accounts.
func checkBalances(r Result) *anomaly {
	var total int64
	for _, balance := range r.Elems {
		total += balance.Int()
	}
	if total != 0 || len(r.Elems) != bankAccounts {
		return &anomaly{"P2", fmt.Sprintf("want %d balances that total 0, got a total of %d: %s", bankAccounts, total, describeCall("read", r))}
	}
	return nil
}

// checkTransfers compares the number of executed transfers with the outcomes that clients saw.
func checkTransfers(executed, acknowledged, inDoubt int64) *anomaly {
	text := fmt.Sprintf("%d transfers were executed, but %d were acknowledged and %d are in doubt", executed, acknowledged, inDoubt)
	switch {
	case executed < acknowledged:
		return &anomaly{"P1", text}
	case executed > acknowledged+inDoubt:
		return &anomaly{"P5", text}
	}
	return nil
}
