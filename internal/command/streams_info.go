package command

import (
	"iter"
	"math"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

func xinfoSpec() *Spec {
	keys := subKey(KeyRO | KeyAccess)
	return ContainerSpec("xinfo", "5.0.0", "5.0.0", "Inspects a stream and its consumer groups.",
		&Spec{
			Name: "stream", Arity: -3, Keys: keys, Since: "5.0.0", Complexity: "O(log N), or O(N) in the size of the reply with FULL",
			Summary: "Describes a stream. With FULL, includes its entries, consumer groups and pending entries.", Syntax: "key [FULL [COUNT count]]",
			Do: Reads(parseXInfoStream, inspectStream((*streamInfo).stream)),
		},
		&Spec{
			Name: "groups", Arity: 3, Keys: keys, Since: "5.0.0", Complexity: "O(log N) for each group",
			Summary: "Lists the consumer groups of a stream.", Syntax: "key",
			Do: Reads(parseXInfo, inspectStream((*streamInfo).groups)),
		},
		&Spec{
			Name: "consumers", Arity: 4, Keys: keys, Tips: nondeterministic(), Since: "5.0.0", Complexity: "O(log N) for each consumer",
			Summary: "Lists the consumers in a consumer group.", Syntax: "key group",
			Do: Reads(parseXInfo, inspectStream((*streamInfo).consumers)),
		},
	)
}

type xinfoOp struct {
	key, group []byte
	full       bool
	count      int64 // with FULL, the maximum length of each list
}

func parseXInfo(args [][]byte) (xinfoOp, error) {
	op := xinfoOp{key: args[2]}
	if len(args) > 3 {
		op.group = args[3]
	}
	return op, checkStreamNames(op.group)
}

func parseXInfoStream(args [][]byte) (op xinfoOp, err error) {
	const defaultCount = 10
	op = xinfoOp{key: args[2], full: len(args) > 3, count: -1}
	switch rest := args[3:]; {
	case len(rest) == 0, len(rest) == 1 && is(rest[0], "full"):
	case len(rest) == 3 && is(rest[0], "full") && is(rest[1], "count"):
		op.count, err = resp.ParseInt(rest[2])
	default:
		err = resp.SubcommandArity("xinfo", args[1])
	}
	switch {
	case op.count < 0:
		op.count = defaultCount
	case op.count == 0:
		op.count = math.MaxInt64
	}
	return op, err
}

// streamInfo builds the replies of XINFO.
type streamInfo struct {
	xinfoOp
	r        *store.Reader
	e        *store.Entry
	s        collection.Stream
	counters streamCounters
}

func inspectStream(describe func(x *streamInfo) resp.Value) func(r *store.Reader, op xinfoOp) resp.Value {
	return func(r *store.Reader, op xinfoOp) resp.Value {
		e, s, err := borrowStream(r, op.key)
		if err != nil || e == nil {
			return resp.ErrOr(err, resp.Err(resp.ErrNoSuchKey))
		}
		r.Spend(4 * searchWork)
		return describe(&streamInfo{xinfoOp: op, r: r, e: e, s: s, counters: countersOf(&s, s.FirstID())})
	}
}

// describeEach returns an array with the description of each of the first limit items. It stops at
// the work limit.
func describeEach[T any](r *store.Reader, items iter.Seq[T], limit int64, describe func(item T) resp.Value) resp.Value {
	var list []resp.Value
	for item := range items {
		if int64(len(list)) == limit || r.Left() < 0 {
			break
		}
		list = append(list, describe(item))
	}
	return resp.Array(list...)
}

// record returns a map reply, and charges for building it and for the lookups behind it.
func (x *streamInfo) record(list ...field) resp.Value {
	x.r.Spend(4*seekWork + valueWork*int64(len(list)))
	return fields(list...)
}

func (x *streamInfo) stream() resp.Value {
	c := &x.counters
	nodes := (c.length + nodeEntries - 1) / nodeEntries // as if the entries were stored as in Redis
	list := []field{
		{"length", c.length},
		{"radix-tree-keys", nodes},
		{"radix-tree-nodes", nodes + 1},
		{"last-generated-id", idReply(c.LastID)},
		{"max-deleted-entry-id", idReply(c.MaxDeletedID)},
		{"entries-added", c.EntriesAdded},
		{"recorded-first-entry-id", idReply(c.firstID)},
	}
	if x.full {
		groups := describeEach(x.r, x.s.Groups(), math.MaxInt64, x.fullGroup)
		return x.record(append(list, field{"entries", entriesFrom(x.r, x.e, 0, int(min(c.length, x.count)))}, field{"groups", groups})...)
	}
	first, last := resp.Null, resp.Null
	if c.length > 0 {
		first, last = copyEntry(x.r, x.s.At(0)), copyEntry(x.r, x.s.At(x.s.Len()-1))
	}
	return x.record(append(list, field{"groups", int64(x.s.GroupCount())}, field{"first-entry", first}, field{"last-entry", last})...)
}

func entriesRead(g *collection.Group) resp.Value {
	if g.EntriesRead == unknownCount {
		return resp.Null
	}
	return resp.Int(g.EntriesRead)
}

func (x *streamInfo) groups() resp.Value {
	return describeEach(x.r, x.s.Groups(), math.MaxInt64, func(g collection.Group) resp.Value {
		return x.record(
			field{"name", nameReply(x.r, g.Name)},
			field{"consumers", int64(x.s.ConsumerCount(g.Name))},
			field{"pending", int64(x.s.PendingCount(g.Name))},
			field{"last-delivered-id", idReply(g.LastID)},
			field{"entries-read", entriesRead(&g)},
			field{"lag", x.counters.lag(&g)},
		)
	})
}

func (x *streamInfo) fullGroup(g collection.Group) resp.Value {
	pending := describeEach(x.r, pendingFrom(x.r, &x.s, g.Name, collection.StreamID{}), x.count, func(p collection.PendingEntry) resp.Value {
		return row(x.r, idReply(p.ID), nameReply(x.r, p.Consumer), resp.Int(max(p.DeliveryTime, 0)), resp.Int(p.DeliveryCount))
	})
	consumers := describeEach(x.r, x.s.Consumers(g.Name), math.MaxInt64, func(c collection.Consumer) resp.Value {
		return x.fullConsumer(g.Name, &c)
	})
	return x.record(
		field{"name", nameReply(x.r, g.Name)},
		field{"last-delivered-id", idReply(g.LastID)},
		field{"entries-read", entriesRead(&g)},
		field{"lag", x.counters.lag(&g)},
		field{"pel-count", int64(x.s.PendingCount(g.Name))},
		field{"pending", pending},
		field{"consumers", consumers},
	)
}

func (x *streamInfo) fullConsumer(group []byte, c *collection.Consumer) resp.Value {
	pending := describeEach(x.r, ownedFrom(x.r, &x.s, group, c.Name, collection.StreamID{}), x.count, func(p collection.PendingEntry) resp.Value {
		return row(x.r, idReply(p.ID), resp.Int(p.DeliveryTime), resp.Int(p.DeliveryCount))
	})
	return x.record(
		field{"name", nameReply(x.r, c.Name)},
		field{"seen-time", c.SeenTime},
		field{"active-time", c.ActiveTime},
		field{"pel-count", int64(x.s.OwnedCount(group, c.Name))},
		field{"pending", pending},
	)
}

func (x *streamInfo) consumers() resp.Value {
	if _, found := x.s.Group(x.group); !found {
		return resp.Err(resp.NoGroup(x.key, x.group))
	}
	return describeEach(x.r, x.s.Consumers(x.group), math.MaxInt64, func(c collection.Consumer) resp.Value {
		inactive := int64(neverActive)
		if c.ActiveTime != neverActive {
			inactive = idleFor(c.ActiveTime, x.r.Now())
		}
		return x.record(
			field{"name", nameReply(x.r, c.Name)},
			field{"pending", int64(x.s.OwnedCount(x.group, c.Name))},
			field{"idle", idleFor(c.SeenTime, x.r.Now())},
			field{"inactive", inactive},
		)
	})
}
