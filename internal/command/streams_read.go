package command

import (
	"math"
	"slices"
	"time"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/decimal"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// The key specifications of XREAD and XREADGROUP search for STREAMS starting at these positions.
const (
	xreadKeyword      = 1
	xreadgroupKeyword = 4
)

func streamReadSpecs() []*Spec {
	const complexity = "O(log(N)+M) for each stream of N entries and M entries returned"
	keys := func(flags KeyFlags, first int) []Keys {
		return []Keys{{Flags: flags, Keyword: "STREAMS", First: first, Last: -1, Step: 1, Limit: 2}}
	}
	plain, inGroup := Reads(parseXRead, xread), Writes(parseXReadGroup, xreadgroup)
	plain.Wait, inGroup.Wait = waitForEntries, waitForGroup
	return []*Spec{
		{
			Name: "xread", Arity: -4, Flags: FlagBlocking | FlagMovableKeys, Keys: keys(KeyRO|KeyAccess, xreadKeyword),
			Since: "5.0.0", Complexity: complexity,
			Summary: "Returns the entries that follow a given ID in one or more streams, optionally blocking until an entry is available.",
			Syntax:  "[COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]",
			Do:      plain,
		},
		{
			Name: "xreadgroup", Arity: -7, Flags: FlagBlocking | FlagMovableKeys, Keys: keys(KeyRW|KeyAccess, xreadgroupKeyword),
			Since: "5.0.0", Complexity: "O(log N) for each entry returned",
			Summary: "Delivers new or pending entries to a consumer in a group, optionally blocking until a new entry is available.",
			Syntax:  "GROUP group consumer [COUNT count] [BLOCK milliseconds] [NOACK] STREAMS key [key ...] id [id ...]",
			Do:      inGroup,
		},
	}
}

// xreadOp is a call of XREAD or XREADGROUP.
type xreadOp struct {
	count   int64
	block   bool
	timeout time.Duration
	// keys and ids have the same length. Each ID is valid, or is "$" for XREAD or ">" for
	// XREADGROUP.
	keys, ids [][]byte

	// These fields are set only for XREADGROUP.
	inGroup         bool
	group, consumer []byte
	noAck           bool
}

func parseXRead(args [][]byte) (op xreadOp, err error) {
	streams, err := op.parseOptions(args[1:], false)
	switch {
	case err != nil:
		return op, err
	case len(streams)%2 != 0:
		return op, resp.UnbalancedStreams("xread", "$")
	}
	err = op.parseStreams(streams)
	return op, err
}

func parseXReadGroup(args [][]byte) (op xreadOp, err error) {
	streams, err := op.parseOptions(args[1:], true)
	switch {
	case err != nil:
		return op, err
	case len(streams)%2 != 0:
		return op, resp.UnbalancedStreams("xreadgroup", ">")
	case !op.inGroup:
		return op, resp.ErrMissingGroup
	// The key specification would mistake this name for the keyword, and the ACL check would then
	// miss the real keys.
	case slices.ContainsFunc(args[xreadgroupKeyword:len(args)-len(streams)-1], func(arg []byte) bool { return is(arg, "streams") }):
		return op, resp.ErrSyntax
	}
	if err = op.parseStreams(streams); err == nil {
		err = checkStreamNames(op.group, op.consumer)
	}
	return op, err
}

// parseOptions parses the arguments up to STREAMS and returns those that follow it.
func (op *xreadOp) parseOptions(args [][]byte, allowGroup bool) (streams [][]byte, err error) {
	op.count = math.MaxInt64
	for err == nil && len(args) > 0 {
		option, more, used := args[0], len(args)-1, 2
		switch {
		case is(option, "streams") && more > 0:
			return args[1:], nil
		case is(option, "count") && more > 0:
			if op.count, err = resp.ParseInt(args[1]); op.count <= 0 {
				op.count = math.MaxInt64
			}
		case is(option, "block") && more > 0:
			op.block = true
			op.timeout, err = parseBlock(args[1])
		case is(option, "group") && more > 1:
			if !allowGroup {
				return nil, resp.GroupOption("GROUP")
			}
			op.inGroup, op.group, op.consumer, used = true, args[1], args[2], 3
		case is(option, "noack"):
			if !allowGroup {
				return nil, resp.GroupOption("NOACK")
			}
			op.noAck, used = true, 1
		default:
			return nil, resp.ErrSyntax
		}
		args = args[used:]
	}
	if err == nil {
		err = resp.ErrSyntax
	}
	return nil, err
}

// parseBlock parses a timeout in milliseconds.
func parseBlock(arg []byte) (time.Duration, error) {
	ms, ok := decimal.Parse(arg)
	if !ok {
		return 0, resp.ErrTimeout
	}
	return timeoutOf(ms)
}

func (op *xreadOp) parseStreams(args [][]byte) (err error) {
	op.keys, op.ids = args[:len(args)/2], args[len(args)/2:]
	for _, id := range op.ids {
		switch last, undelivered := string(id) == "$", string(id) == ">"; {
		case last && op.inGroup:
			return resp.ErrLastIDInGroup
		case undelivered && !op.inGroup:
			return resp.ErrNewIDOutside
		case !last && !undelivered:
			if _, err := parseStreamID(id, 0); err != nil {
				return err
			}
		}
	}
	return nil
}

// streamsReply returns the reply of XREAD or XREADGROUP for alternating keys and arrays of entries.
func streamsReply(pairs []resp.Value) resp.Value {
	if len(pairs) == 0 {
		return resp.NullArray
	}
	return resp.NestedMap(pairs...)
}

func xread(r *store.Reader, op xreadOp) resp.Value {
	var pairs []resp.Value
	for i, key := range op.keys {
		e, s, err := borrowStream(r, key)
		if err != nil {
			return resp.Err(err)
		}
		after, err := parseStreamID(op.ids[i], 0)
		if err != nil { // "$"
			continue
		}
		if from := s.SearchAfter(after); from < s.Len() {
			r.Spend(searchWork + 2*valueWork)
			pairs = append(pairs, resp.Bulk(clone(key)), entriesFrom(r, e, from, int(min(int64(s.Len()-from), op.count))))
		}
	}
	return streamsReply(pairs)
}

func waitForEntries(args [][]byte) Wait {
	op, _ := parseXRead(args) // Check has already validated args
	if !op.block {
		return Wait{}
	}
	return Wait{Type: store.TypeStream, Keys: op.keys, Timeout: op.timeout, Resume: func(r *store.Reader) [][]byte {
		resumed := slices.Clone(args)
		for i, key := range op.keys {
			if string(op.ids[i]) == "$" {
				s := r.Borrow(r.Peek(key)).Stream() // the call has just checked the type
				resumed[len(args)-len(op.ids)+i] = s.State().LastID.Append(nil)
			}
		}
		return resumed
	}}
}

func waitForGroup(args [][]byte) Wait {
	op, _ := parseXReadGroup(args) // Check has already validated args
	if !op.block {
		return Wait{}
	}
	return Wait{
		Type: store.TypeStream, Keys: op.keys, Group: op.group, Timeout: op.timeout,
		ForKey: func([]byte) [][]byte { return args },
		Least: func(key []byte) [][]byte { // the last COUNT before STREAMS takes effect
			options := args[:len(args)-2*len(op.keys)-1]
			return slices.Concat(options, [][]byte{[]byte("COUNT"), []byte("1"), []byte("STREAMS"), key, []byte(">")})
		},
	}
}

func xreadgroup(tx *store.Tx, op xreadOp) resp.Value {
	budget := newDeliveryBudget(tx)
	for _, key := range op.keys {
		_, s, err := borrowStream(&tx.Reader, key)
		if _, found := s.Group(op.group); err != nil || !found {
			return resp.ErrOr(err, resp.Err(resp.NoGroupToRead(key, op.group)))
		}
	}
	var pairs []resp.Value
	for i, key := range op.keys {
		c, err := editConsumer(tx, key, op.group, op.consumer)
		if err != nil {
			return resp.Err(err)
		}
		var entries []resp.Value
		after, err := parseStreamID(op.ids[i], 0)
		history := err == nil
		if history {
			entries = c.redeliver(after, op.count, budget)
		} else {
			entries = c.deliver(op.count, op.noAck, budget)
		}
		if c.store(); history || len(entries) > 0 {
			pairs = append(pairs, resp.Bulk(clone(key)), resp.Array(entries...))
		}
	}
	return streamsReply(pairs)
}

// deliveryBudget ends a delivery early, so that a consumer with a large backlog and no COUNT gets
// part of the backlog instead of exceeding the work limit on every attempt.
type deliveryBudget struct {
	tx    *store.Tx
	until int64 // the work at which the budget is spent
}

// newDeliveryBudget leaves half of the remaining work for the transaction's later commands.
func newDeliveryBudget(tx *store.Tx) deliveryBudget {
	return deliveryBudget{tx: tx, until: tx.Work() + tx.Left()/2}
}

func (b deliveryBudget) spent() bool { return b.tx.Work() > b.until || b.tx.Left() < 0 }

// deliver delivers up to count entries that the group has not delivered yet.
func (c *consumerEdit) deliver(count int64, noAck bool, budget deliveryBudget) (replies []resp.Value) {
	from, first := c.SearchAfter(c.group.LastID), c.FirstID()
	for i := from; i < c.Len() && int64(i-from) < count && (i == from || !budget.spent()); i++ {
		e := c.At(i)
		c.tx.Spend(seekWork)
		replies = append(replies, copyEntry(&c.tx.Reader, e))
		c.group.EntriesRead = countersOf(&c.Stream, first).readThrough(&c.group, e.ID)
		if c.group.LastID = e.ID; !noAck {
			c.assign(collection.PendingEntry{ID: e.ID, DeliveryTime: c.tx.Now(), DeliveryCount: 1})
		}
	}
	return replies
}

// redeliver delivers up to count of the consumer's pending entries that follow the given ID.
func (c *consumerEdit) redeliver(after collection.StreamID, count int64, budget deliveryBudget) (replies []resp.Value) {
	for int64(len(replies)) < count && (len(replies) == 0 || !budget.spent()) {
		p, found := c.nextOwned(after)
		if !found {
			break
		}
		after = p.ID
		c.tx.Spend(4 * seekWork)
		i, exists := c.Search(p.ID)
		if !exists {
			replies = append(replies, resp.Array(idReply(p.ID), resp.NullArray))
			continue
		}
		replies = append(replies, copyEntry(&c.tx.Reader, c.At(i)))
		p.DeliveryTime, p.DeliveryCount = c.tx.Now(), incremented(p.DeliveryCount)
		c.setPending(p)
	}
	return replies
}

// nextOwned returns the consumer's first pending entry after the given ID.
func (c *consumerEdit) nextOwned(after collection.StreamID) (p collection.PendingEntry, found bool) {
	if from, ok := after.Next(); ok {
		for id := range c.OwnedFrom(c.group.Name, c.consumer.Name, from) {
			return c.Pending(c.group.Name, id)
		}
	}
	return p, false
}

// incremented returns n+1, unless that overflows. A client can set a counter to any value.
func incremented(n int64) int64 { return max(n+1, n) }
