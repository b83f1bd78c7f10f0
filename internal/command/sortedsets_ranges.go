package command

import (
	"iter"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

func rangeReads() []*Spec {
	const (
		perMember = "O(log(N)+M) with M members returned"
		limit     = " [LIMIT offset count]"
	)
	read := func(name string, form rangeForm, s Spec) *Spec {
		s.Name, s.Arity, s.Keys, s.Complexity, s.Do = name, -4, oneKey(KeyRO|KeyAccess), perMember, readsKey(store.TypeSortedSet, form.parse, zrange)
		return &s
	}
	count := func(name string, kind rangeKind, s Spec) *Spec {
		s.Name, s.Arity, s.Flags, s.Keys, s.Complexity = name, 4, FlagFast, oneKey(KeyRO|KeyAccess), "O(log(N))"
		s.Syntax, s.Do = "key min max", readsKey(store.TypeSortedSet, rangeForm{kind: kind}.parse, zcount)
		return &s
	}
	return []*Spec{
		read("zrange", rangeForm{}, Spec{
			Since: "1.2.0", LexBounds: true, Summary: "Returns the members of a sorted set within a range, by rank, score or lexicographic order.",
			Syntax: "key start stop [BYSCORE | BYLEX] [REV]" + limit + " [WITHSCORES]",
		}),
		read("zrevrange", rangeForm{kind: rankRange, reverse: true}, Spec{
			Since: "1.2.0", Deprecated: "6.2.0", ReplacedBy: "`ZRANGE` with the `REV` argument",
			Summary: "Returns the members of a sorted set in a rank range, highest score first.", Syntax: "key start stop [WITHSCORES]",
		}),
		read("zrangebyscore", rangeForm{kind: scoreRange}, Spec{
			Since: "1.0.5", Deprecated: "6.2.0", ReplacedBy: "`ZRANGE` with the `BYSCORE` argument",
			Summary: "Returns the members of a sorted set in a score range, lowest score first.", Syntax: "key min max [WITHSCORES]" + limit,
		}),
		read("zrevrangebyscore", rangeForm{kind: scoreRange, reverse: true}, Spec{
			Since: "2.2.0", Deprecated: "6.2.0", ReplacedBy: "`ZRANGE` with the `REV` and `BYSCORE` arguments",
			Summary: "Returns the members of a sorted set in a score range, highest score first.", Syntax: "key max min [WITHSCORES]" + limit,
		}),
		read("zrangebylex", rangeForm{kind: lexRange}, Spec{
			Since: "2.8.9", Deprecated: "6.2.0", ReplacedBy: "`ZRANGE` with the `BYLEX` argument", LexBounds: true,
			Summary: "Returns the members of a sorted set in a lexicographic range. Assumes that all members have the same score.", Syntax: "key min max" + limit,
		}),
		read("zrevrangebylex", rangeForm{kind: lexRange, reverse: true}, Spec{
			Since: "2.8.9", Deprecated: "6.2.0", ReplacedBy: "`ZRANGE` with the `REV` and `BYLEX` arguments", LexBounds: true,
			Summary: "Returns the members of a sorted set in a lexicographic range, in descending order. Assumes that all members have the same score.", Syntax: "key max min" + limit,
		}),
		count("zcount", scoreRange, Spec{Since: "2.0.0", Summary: "Counts the members of a sorted set in a score range."}),
		count("zlexcount", lexRange, Spec{
			Since: "2.8.9", LexBounds: true, Summary: "Counts the members of a sorted set in a lexicographic range. Assumes that all members have the same score.",
		}),
	}
}

func rangeWrites() []*Spec {
	remove := func(name string, kind rangeKind, s Spec) *Spec {
		s.Name, s.Arity, s.Keys, s.Complexity = name, 4, oneKey(KeyRW|KeyDelete), "O(log(N)+M) with M members removed"
		s.Do = writesKey(store.TypeSortedSet, rangeForm{kind: kind}.parse, removeRange(name))
		return &s
	}
	return []*Spec{
		remove("zremrangebyrank", rankRange, Spec{
			Since: "2.0.0", Summary: "Removes the members in a rank range. The key is deleted when the sorted set becomes empty.", Syntax: "key start stop",
		}),
		remove("zremrangebyscore", scoreRange, Spec{
			Since: "1.2.0", Summary: "Removes the members in a score range. The key is deleted when the sorted set becomes empty.", Syntax: "key min max",
		}),
		remove("zremrangebylex", lexRange, Spec{
			Since: "2.8.9", LexBounds: true,
			Summary: "Removes the members in a lexicographic range. Assumes that all members have the same score. The key is deleted when the sorted set becomes empty.", Syntax: "key min max",
		}),
		{
			Name: "zrangestore", Arity: -5, Flags: FlagDenyOOM, Keys: twoKeys(KeyOW|KeyUpdate, KeyRO|KeyAccess), Since: "6.2.0",
			Complexity: "O(log(N)+M) with M members stored", LexBounds: true,
			Summary: "Copies a range of sorted set members, selected by rank, score or lexicographic order, to another key.",
			Syntax:  "dst src min max [BYSCORE | BYLEX] [REV] [LIMIT offset count]",
			Do:      Writes(parseZRangeStore, zrangeStore),
		},
	}
}

type rangeKind uint8

const (
	anyRange rangeKind = iota // ZRANGE: by rank, unless BYSCORE or BYLEX is given
	rankRange
	scoreRange
	lexRange // by name, among members with equal scores
)

func (k rangeKind) boundParser() boundParser {
	switch k {
	case scoreRange:
		return parseScoreBound
	case lexRange:
		return parseLexBound
	case anyRange, rankRange:
	}
	return parseRankBound
}

// rangeForm describes the argument syntax of one range command.
type rangeForm struct {
	kind    rangeKind
	reverse bool // descending order
	store   bool // the result is stored instead of returned
}

type zrangeOp struct {
	key []byte
	selection
	withScores bool
}

func (f rangeForm) parse(args [][]byte) (zrangeOp, error) {
	op := zrangeOp{key: args[1], selection: selection{count: -1}}
	free := f.kind == anyRange
	for i := 4; i < len(args); i++ {
		switch arg := args[i]; {
		case !f.store && is(arg, "withscores"):
			op.withScores = true
		case is(arg, "limit") && i+2 < len(args):
			var err error
			if op.offset, err = resp.ParseInt(args[i+1]); err != nil {
				return op, err
			}
			if op.count, err = resp.ParseInt(args[i+2]); err != nil {
				return op, err
			}
			i += 2
		case free && !f.reverse && is(arg, "rev"):
			f.reverse = true
		case f.kind == anyRange && is(arg, "byscore"):
			f.kind = scoreRange
		case f.kind == anyRange && is(arg, "bylex"):
			f.kind = lexRange
		default:
			return op, resp.ErrSyntax
		}
	}
	switch {
	case f.kind <= rankRange && op.count != -1:
		return op, resp.ErrRankLimit
	case f.kind <= rankRange:
		op.offset = 0 // as in Redis, LIMIT 5 -1 is accepted and ignored
	case f.kind == lexRange && op.withScores:
		return op, resp.ErrLexWithScores
	}
	return op, op.parseBounds(args[2], args[3], f)
}

// parseBounds parses the two bounds. In a reversed score or lexicographic range, the upper bound
// comes first. In a reversed rank range, the bounds are not swapped, but ranks count from the
// highest score.
func (s *selection) parseBounds(first, last []byte, f rangeForm) (err error) {
	at := f.kind.boundParser()
	s.reverse = f.reverse
	mirror := f.reverse && f.kind <= rankRange
	if f.reverse && !mirror {
		first, last = last, first
	}
	if s.from, err = at(first, false); err != nil {
		return err
	}
	if s.to, err = at(last, true); err != nil {
		return err
	}
	if mirror {
		s.from, s.to = mirrored(s.to), mirrored(s.from)
	}
	return nil
}

func zrange(r *store.Reader, e *store.Entry, op zrangeOp) resp.Value {
	found := op.members(r.Borrow(e).SortedSet()).retain(r, e)
	if op.withScores {
		return found.pairs(resp.KindPairs)
	}
	return found.names()
}

func zcount(r *store.Reader, e *store.Entry, op zrangeOp) resp.Value {
	return resp.Int(int64(op.members(r.Borrow(e).SortedSet()).n))
}

func removeRange(event string) func(tx *store.Tx, e *store.Entry, op zrangeOp) resp.Value {
	return func(tx *store.Tx, e *store.Entry, op zrangeOp) resp.Value {
		found := op.members(tx.Borrow(e).SortedSet())
		found.remove(tx, e, op.key, event)
		return resp.Int(int64(found.n))
	}
}

// Costs per member of removing a large range from a sorted set.
const (
	pruneWork   = 45   // scanning the whole set
	reindexWork = 2000 // indexing the remaining members
)

// remove deletes the span's members from the sorted set in e, which must be the set that the span
// refers to.
func (r memberSpan) remove(tx *store.Tx, e *store.Entry, key []byte, event string) {
	if r.n == 0 {
		return
	}
	from := r.first
	if r.reverse {
		from -= r.n - 1
	}
	// Charge for the cheapest of DeleteRange's strategies: deleting each member in the range,
	// reindexing the remaining members, or scanning the whole set.
	all, removed := int64(r.set.Len()), int64(r.n)
	if work := min(reindexWork*(all-removed+1), pruneWork*all); work < batchWork(e, r.n) {
		tx.Spend(work)
	} else {
		spendChanges(tx, e, r.n)
	}
	if tx.Left() < 0 {
		return // work limit exceeded; the command will be rolled back
	}
	z := tx.Edit(e).SortedSet()
	whole := r.set.Size()
	z.DeleteRange(from, from+r.n)
	rest := z.Body()
	if 2*removed > all { // the index of the remaining members may have been rebuilt
		tx.Spend(copyWork(int(rest.Size())))
	} else { // the removed members were compared with the names in the index
		tx.Spend(copyWork(int(whole - rest.Size())))
	}
	storeCollection(tx, e, key, store.TypeSortedSet, rest, event)
}

type zrangeStoreOp struct {
	destination []byte
	zrangeOp
}

func parseZRangeStore(args [][]byte) (zrangeStoreOp, error) {
	source, err := rangeForm{store: true}.parse(args[1:])
	return zrangeStoreOp{destination: args[1], zrangeOp: source}, err
}

func zrangeStore(tx *store.Tx, op zrangeStoreOp) resp.Value {
	e, err := find(&tx.Reader, op.key, store.TypeSortedSet)
	if err != nil {
		return resp.Err(err)
	}
	return storeMembers(tx, op.destination, op.members(tx.Borrow(e).SortedSet()).all(), "zrangestore")
}

// storeMembers is like storeResult, but builds a sorted set. The member names must be distinct.
func storeMembers(tx *store.Tx, key []byte, members iter.Seq[collection.Member], event string) resp.Value {
	z := tx.SortedSet(nil)
	z.Load(func(yield func(collection.Member) bool) {
		for m := range members {
			if tx.Spend(loadWork[rdb.SortedSet] + 3*int64(len(m.Name))); tx.Left() < 0 || !yield(m) {
				return // if the work limit is exceeded, the command will be rolled back
			}
		}
	})
	return storeResult(tx, key, store.TypeSortedSet, z.Body(), event)
}
