package command

import (
	"bytes"
	"iter"
	"math"
	"slices"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/decimal"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

func pendingSpecs() []*Spec {
	return []*Spec{
		{
			Name: "xack", Arity: -4, Flags: FlagFast, Keys: oneKey(KeyRW | KeyUpdate), Since: "5.0.0", Complexity: "O(log N) for each ID",
			Summary: "Acknowledges entries, removing them from a consumer group's pending entries list.", Syntax: "key group id [id ...]",
			Do: Writes(parseXAck, xack),
		},
		{
			Name: "xpending", Arity: -3, Keys: oneKey(KeyRO | KeyAccess), Tips: nondeterministic(), Since: "5.0.0", LexBounds: true,
			Complexity: "O(N) in the number of pending entries examined, or of their consumers for the summary",
			Summary:    "Summarizes or lists a consumer group's pending entries, which have been delivered but not acknowledged.",
			Syntax:     "key group [[IDLE min-idle-time] start end count [consumer]]",
			Do:         Reads(parseXPending, xpending),
		},
		{
			Name: "xclaim", Arity: -6, Flags: FlagFast, Keys: oneKey(KeyRW | KeyUpdate), Tips: nondeterministic(), Since: "5.0.0",
			Complexity: "O(log N) for each ID", Summary: "Transfers the given pending entries to a consumer if they have been idle long enough.",
			Syntax: "key group consumer min-idle-time id [id ...] [IDLE ms] [TIME unix-time-milliseconds] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID lastid]",
			Do:     Writes(parseXClaim, xclaim),
		},
		{
			Name: "xautoclaim", Arity: -6, Flags: FlagFast, Keys: oneKey(KeyRW | KeyDelete), Tips: nondeterministic(), Since: "6.2.0", LexBounds: true,
			Complexity: "O(log N) for each pending entry examined", Summary: "Scans the pending entries of a consumer group and transfers the idle ones to a consumer.",
			Syntax: "key group consumer min-idle-time start [COUNT count] [JUSTID]",
			Do:     Writes(parseXAutoClaim, xautoclaim),
		},
	}
}

func parseXAck(args [][]byte) (idsOp, error) {
	ids, err := parseStreamIDs(args[3:])
	if err == nil {
		err = checkStreamNames(args[2])
	}
	return idsOp{key: args[1], group: args[2], ids: ids}, err
}

func xack(tx *store.Tx, op idsOp) resp.Value {
	s, err := editStream(tx, op.key)
	if err != nil || s.e == nil {
		return resp.ErrOr(err, resp.Zero)
	}
	var acknowledged int64
	for _, id := range op.ids {
		if s.acknowledge(op.group, id) {
			acknowledged++
		}
	}
	if acknowledged > 0 {
		s.storeMetadata("")
	}
	return resp.Int(acknowledged)
}

// acknowledge removes a pending entry and reports whether it existed. It does nothing at the work
// limit.
func (s *streamEdit) acknowledge(group []byte, id collection.StreamID) bool {
	s.spendPending(group, nil)
	return s.tx.Left() >= 0 && s.DeletePending(group, id)
}

// isIdle reports whether p was released, or delivered at least minIdle milliseconds before now.
func isIdle(p *collection.PendingEntry, minIdle, now int64) bool {
	return p.IsReleased() || idleFor(p.DeliveryTime, now) >= minIdle
}

// idleFor returns the number of milliseconds from since to now. A time that was imported from Redis
// may be ahead of cluster time.
func idleFor(since, now int64) int64 { return max(now-max(since, 0), 0) }

type xpendingOp struct {
	key, group []byte
	summary    bool
	minIdle    int64
	ids        idRange
	count      int64
	byConsumer bool
	consumer   []byte
}

func parseXPending(args [][]byte) (op xpendingOp, err error) {
	const maxArgs = 9
	op = xpendingOp{key: args[1], group: args[2], summary: len(args) == 3}
	rest := args[3:]
	switch {
	case op.summary:
		return op, checkStreamNames(op.group)
	case len(rest) < 3 || len(args) > maxArgs:
		return op, resp.ErrSyntax
	case is(rest[0], "idle"):
		if op.minIdle, err = resp.ParseInt(rest[1]); err != nil {
			return op, err
		}
		if rest = rest[2:]; len(rest) < 3 {
			return op, resp.ErrSyntax
		}
	}
	if op.byConsumer = len(rest) > 3; op.byConsumer {
		op.consumer = rest[3]
	}
	if op.count, err = resp.ParseInt(rest[2]); err == nil {
		op.ids, err = parseIDRange(rest[0], rest[1])
	}
	if err == nil {
		err = checkStreamNames(op.group, op.consumer)
	}
	return op, err
}

func xpending(r *store.Reader, op xpendingOp) resp.Value {
	_, s, err := borrowStream(r, op.key)
	if _, found := s.Group(op.group); err != nil || !found {
		return resp.ErrOr(err, resp.Err(resp.NoKeyOrGroup(op.key, op.group)))
	}
	if r.Spend(4 * searchWork); op.summary {
		return pendingSummary(r, &s, op.group)
	}
	pending := pendingFrom(r, &s, op.group, op.ids.start)
	if op.byConsumer {
		pending = ownedFrom(r, &s, op.group, op.consumer, op.ids.start)
	}
	var list []resp.Value
	for p := range pending {
		if int64(len(list)) >= op.count || op.ids.end.Less(p.ID) {
			break
		}
		idle := idleFor(p.DeliveryTime, r.Now())
		if p.IsReleased() {
			idle = -1
		}
		if isIdle(&p, op.minIdle, r.Now()) {
			list = append(list, row(r, idReply(p.ID), nameReply(r, p.Consumer), resp.Int(idle), resp.Int(p.DeliveryCount)))
		}
	}
	return resp.Array(list...)
}

// pendingFrom is like Stream.PendingFrom, but charges for the entries and stops at the work limit.
func pendingFrom(r *store.Reader, s *collection.Stream, group []byte, from collection.StreamID) iter.Seq[collection.PendingEntry] {
	return func(yield func(collection.PendingEntry) bool) {
		for p := range s.PendingFrom(group, from) {
			if r.Spend(readWork); r.Left() < 0 || !yield(p) {
				return
			}
		}
	}
}

// ownedFrom is like pendingFrom, but for the pending entries of one consumer.
func ownedFrom(r *store.Reader, s *collection.Stream, group, consumer []byte, from collection.StreamID) iter.Seq[collection.PendingEntry] {
	return func(yield func(collection.PendingEntry) bool) {
		for id := range s.OwnedFrom(group, consumer, from) {
			p, _ := s.Pending(group, id)
			if r.Spend(seekWork + readWork); r.Left() < 0 || !yield(p) {
				return
			}
		}
	}
}

// row returns an array reply and charges for building it.
func row(r *store.Reader, values ...resp.Value) resp.Value {
	r.Spend(valueWork * int64(len(values)))
	return resp.Array(values...)
}

// nameReply returns a copy of the name of a group or consumer.
func nameReply(r *store.Reader, name []byte) resp.Value { return bulkBytes(retain(r, name)) }

func pendingSummary(r *store.Reader, s *collection.Stream, group []byte) resp.Value {
	total := s.PendingCount(group)
	if total == 0 {
		return resp.Array(resp.Zero, resp.Null, resp.Null, resp.NullArray)
	}
	var consumers []resp.Value
	for name, n := range s.Owners(group) {
		if r.Spend(searchWork); r.Left() < 0 {
			return resp.Err(resp.ErrWork)
		}
		consumers = append(consumers, row(r, nameReply(r, name), resp.BulkInt(int64(n))))
	}
	slices.SortFunc(consumers, func(a, b resp.Value) int { return bytes.Compare(a.Elems()[0].Bytes(), b.Elems()[0].Bytes()) })
	least, greatest := s.PendingRange(group)
	return resp.Array(resp.Int(int64(total)), idReply(least), idReply(greatest), resp.Array(consumers...))
}

// claimOp is a call of XCLAIM or XAUTOCLAIM.
type claimOp struct {
	key, group, consumer []byte
	minIdle              int64
	justID               bool

	// The options of XCLAIM.
	ids        []collection.StreamID
	force      bool
	time       int64 // the new delivery time, or the new idle time if relative is set
	relative   bool
	retryCount int64 // negative if not given
	lastID     collection.StreamID
	imported   bool // the command comes from an import source or a primary cluster

	// The options of XAUTOCLAIM.
	start collection.StreamID
	count int64
}

// parseClaim parses the arguments that XCLAIM and XAUTOCLAIM have in common.
func parseClaim(args [][]byte, name string) (claimOp, error) {
	op := claimOp{key: args[1], group: args[2], consumer: args[3], relative: true, retryCount: -1}
	var ok bool
	if op.minIdle, ok = decimal.Parse(args[4]); !ok {
		return op, resp.InvalidArgument("min-idle-time", name)
	}
	return op, checkStreamNames(op.group, op.consumer)
}

func parseXClaim(args [][]byte) (claimOp, error) {
	op, err := parseClaim(args, "xclaim")
	rest := args[5:]
	for op.ids = make([]collection.StreamID, 0, len(rest)); len(rest) > 0; rest = rest[1:] {
		id, err := parseStreamID(rest[0], 0)
		if err != nil {
			break
		}
		op.ids = append(op.ids, id)
	}
	for ; err == nil && len(rest) > 0; rest = rest[1:] {
		switch {
		case is(rest[0], "force"):
			op.force = true
		case is(rest[0], "justid"):
			op.justID = true
		case len(rest) > 1:
			err, rest = op.parseOption(rest[0], rest[1]), rest[1:]
		default:
			err = resp.UnknownStreamOption("XCLAIM", rest[0])
		}
	}
	return op, err
}

// parseOption parses an option of XCLAIM that has a value.
func (op *claimOp) parseOption(option, value []byte) (err error) {
	number := func(name string) (int64, error) {
		if n, ok := decimal.Parse(value); ok {
			return n, nil
		}
		return 0, resp.InvalidArgument(name+" option", "xclaim")
	}
	switch {
	case is(option, "idle"):
		op.relative = true
		op.time, err = number("IDLE")
	case is(option, "time"):
		op.relative = false
		op.time, err = number("TIME")
	case is(option, "retrycount"):
		op.retryCount, err = number("RETRYCOUNT")
	case is(option, "lastid"):
		op.lastID, err = parseStreamID(value, 0)
	default:
		err = resp.UnknownStreamOption("XCLAIM", option)
	}
	return err
}

// deliveryTime returns the delivery time of the claimed entries. As in Redis, a time that is
// negative or in the future is replaced with now, unless the command is imported: the source's
// clock may be ahead of cluster time.
func (op *claimOp) deliveryTime(now int64) int64 {
	switch {
	case op.time < 0 || op.time > now && (op.relative || !op.imported):
		return now
	case op.relative:
		return now - op.time
	}
	return op.time
}

// claim transfers a pending entry, which is at index i of the stream, to the consumer and returns
// the reply for it.
func (c *consumerEdit) claim(op *claimOp, p collection.PendingEntry, i int) resp.Value {
	p.DeliveryTime = op.deliveryTime(c.tx.Now())
	switch {
	case op.retryCount >= 0:
		p.DeliveryCount = op.retryCount
	case !op.justID:
		p.DeliveryCount = incremented(p.DeliveryCount)
	}
	c.tx.SpendChanges(1) // for removing the entry from its former owner
	if c.assign(p); op.justID {
		return idReply(p.ID)
	}
	return copyEntry(&c.tx.Reader, c.At(i))
}

// dropPending removes the pending entry for a stream entry that no longer exists.
func (c *consumerEdit) dropPending(p collection.PendingEntry) {
	c.spendPending(c.group.Name, p.Consumer)
	c.DeletePending(c.group.Name, p.ID)
}

// isDelivery reports whether op is the form in which Redis replicates the delivery of the group's
// next entry by XREADGROUP. Redis 7 does not replicate entries-read along with it, so the group's
// lag would be permanently wrong if the delivery were not counted.
func (c *consumerEdit) isDelivery(op *claimOp) bool {
	c.tx.Spend(3 * searchWork)
	next := c.SearchAfter(c.group.LastID)
	return len(op.ids) == 1 && op.ids[0] == op.lastID && op.retryCount == 1 && next < c.Len() && c.IDAt(next) == op.lastID
}

func xclaim(tx *store.Tx, op claimOp) resp.Value {
	c, err := editConsumer(tx, op.key, op.group, op.consumer)
	if err != nil {
		return resp.Err(err)
	}
	op.imported = tx.Replicating()
	if c.group.LastID.Less(op.lastID) {
		if op.imported && c.isDelivery(&op) {
			c.group.EntriesRead = countersOf(&c.Stream, c.FirstID()).readThrough(&c.group, op.lastID)
		}
		c.group.LastID = op.lastID
	}
	var claimed []resp.Value
	for _, id := range op.ids {
		if tx.Spend(2 * searchWork); tx.Left() < 0 {
			break
		}
		p, pending := c.Pending(op.group, id)
		switch i, exists := c.Search(id); {
		case pending && !exists:
			c.dropPending(p)
		case pending && isIdle(&p, op.minIdle, tx.Now()):
			claimed = append(claimed, c.claim(&op, p, i))
		case !pending && exists && op.force:
			claimed = append(claimed, c.claim(&op, collection.PendingEntry{ID: id, DeliveryCount: 1}, i))
		}
	}
	c.store()
	return resp.Array(claimed...)
}

// XAUTOCLAIM examines at most claimAttempts pending entries for each one that it may claim.
const (
	claimAttempts     = 10
	defaultClaimCount = 100
	maxClaimCount     = math.MaxInt64 / 16 // as in Redis
)

func parseXAutoClaim(args [][]byte) (claimOp, error) {
	op, err := parseClaim(args, "xautoclaim")
	if op.count = defaultClaimCount; err == nil {
		op.start, err = parseIDBound(args[5], firstEnd)
	}
	for rest := args[6:]; err == nil && len(rest) > 0; rest = rest[1:] {
		switch {
		case is(rest[0], "justid"):
			op.justID = true
		case is(rest[0], "count") && len(rest) > 1:
			rest = rest[1:]
			if op.count, _ = decimal.Parse(rest[0]); op.count < 1 || op.count > maxClaimCount {
				err = resp.ErrClaimCount
			}
		default:
			err = resp.ErrSyntax
		}
	}
	return op, err
}

func xautoclaim(tx *store.Tx, op claimOp) resp.Value {
	budget := newDeliveryBudget(tx)
	c, err := editConsumer(tx, op.key, op.group, op.consumer)
	if err != nil {
		return resp.Err(err)
	}
	var claimed, deleted []resp.Value
	p, more := c.firstPending(op.start)
	for attempts := op.count * claimAttempts; more && attempts > 0 && !budget.spent(); attempts-- {
		if int64(len(claimed)+len(deleted)) == op.count {
			break
		}
		tx.Spend(2 * searchWork)
		switch i, exists := c.Search(p.ID); {
		case !exists:
			c.dropPending(p)
			deleted = append(deleted, idReply(p.ID))
		case isIdle(&p, op.minIdle, tx.Now()):
			claimed = append(claimed, c.claim(&op, p, i))
		}
		next, ok := p.ID.Next()
		if p, more = (collection.PendingEntry{}), false; ok {
			p, more = c.firstPending(next)
		}
	}
	c.store()
	return resp.Array(idReply(p.ID), resp.Array(claimed...), resp.Array(deleted...))
}

// firstPending returns the group's first pending entry whose ID is at least from.
func (c *consumerEdit) firstPending(from collection.StreamID) (p collection.PendingEntry, found bool) {
	for p := range c.PendingFrom(c.group.Name, from) {
		return p, true
	}
	return p, false
}
