package command

import (
	"math"
	"slices"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// SortedSetSpecs returns the sorted set commands.
func SortedSetSpecs() []*Spec {
	return grouped("sorted-set", slices.Concat(memberWrites(), memberReads(), rangeReads(), rangeWrites(), memberPops(), memberScanSpecs(), combineSpecs(), blockingSortedSetSpecs())...)
}

func memberWrites() []*Spec {
	return []*Spec{
		{
			Name: "zadd", Arity: -4, Flags: FlagDenyOOM | FlagFast, Keys: oneKey(KeyRW | KeyUpdate), Since: "1.2.0",
			Complexity: "O(log(N)) for each member", Summary: "Adds members to a sorted set or updates their scores, creating the key if needed.",
			Syntax: "key [NX | XX] [GT | LT] [CH] [INCR] score member [score member ...]",
			Do:     writesKey(store.TypeSortedSet, parseZAdd, zadd),
		},
		{
			Name: "zincrby", Arity: 4, Flags: FlagDenyOOM | FlagFast, Keys: oneKey(KeyRW | KeyAccess | KeyUpdate), Since: "1.2.0",
			Complexity: "O(log(N))", Summary: "Increments the score of a sorted set member by the given amount. A missing member starts with a score of 0.", Syntax: "key increment member",
			Do: writesKey(store.TypeSortedSet, parseZIncrBy, zadd),
		},
		{
			Name: "zrem", Arity: -3, Flags: FlagFast, Keys: oneKey(KeyRW | KeyDelete), Since: "1.2.0", Complexity: "O(log(N)) for each member",
			Summary: "Removes members from a sorted set. The key is deleted when the set becomes empty.", Syntax: "key member [member ...]",
			Do: writesKey(store.TypeSortedSet, parseNames, zrem),
		},
	}
}

func memberReads() []*Spec {
	rank := func(name, summary string, reverse bool) *Spec {
		return &Spec{
			Name: name, Arity: -3, Flags: FlagFast, Keys: oneKey(KeyRO | KeyAccess), Since: "2.0.0", Complexity: "O(log(N))",
			Summary: summary, Syntax: "key member [WITHSCORE]",
			Do: readsKey(store.TypeSortedSet, parseZRank(name), zrank(reverse)),
		}
	}
	return []*Spec{
		{
			Name: "zscore", Arity: 3, Flags: FlagFast, Keys: oneKey(KeyRO | KeyAccess), Since: "1.2.0", Complexity: "O(log(N))",
			Summary: "Returns the score of a sorted set member.", Syntax: "key member",
			Do: readsKey(store.TypeSortedSet, parseNames, zscore),
		},
		{
			Name: "zmscore", Arity: -3, Flags: FlagFast, Keys: oneKey(KeyRO | KeyAccess), Since: "6.2.0",
			Complexity: "O(log(N)) for each member", Summary: "Returns the scores of the specified sorted set members.", Syntax: "key member [member ...]",
			Do: readsKey(store.TypeSortedSet, parseNames, zmscore),
		},
		{
			Name: "zcard", Arity: 2, Flags: FlagFast, Keys: oneKey(KeyRO), Since: "1.2.0", Complexity: "O(1)",
			Summary: "Counts the members of a sorted set.", Syntax: "key",
			Do: readsKey(store.TypeSortedSet, parseNone, lengthOf),
		},
		rank("zrank", "Returns the rank of a sorted set member, counting from the lowest score.", false),
		rank("zrevrank", "Returns the rank of a sorted set member, counting from the highest score.", true),
	}
}

// zaddOp is a call that sets or increments the scores of sorted set members.
type zaddOp struct {
	key []byte
	// nx only adds new members, and xx only updates existing ones. gt only raises a score, and lt
	// only lowers it.
	nx, xx, gt, lt bool
	changed        bool // CH: the reply also counts updated members
	increment      bool // INCR: add to the score of the single member
	members        []collection.Member
}

func parseZAdd(args [][]byte) (zaddOp, error) {
	op := zaddOp{key: args[1]}
	i := 2
options:
	for ; i < len(args); i++ {
		switch arg := args[i]; {
		case is(arg, "nx"):
			op.nx = true
		case is(arg, "xx"):
			op.xx = true
		case is(arg, "gt"):
			op.gt = true
		case is(arg, "lt"):
			op.lt = true
		case is(arg, "ch"):
			op.changed = true
		case is(arg, "incr"):
			op.increment = true
		default:
			break options
		}
	}
	pairs := args[i:]
	switch {
	case len(pairs) == 0 || len(pairs)%2 != 0:
		return zaddOp{}, resp.ErrSyntax
	case op.nx && op.xx:
		return zaddOp{}, resp.ErrZAddExists
	case op.gt && op.nx || op.lt && op.nx || op.gt && op.lt:
		return zaddOp{}, resp.ErrZAddOrder
	case op.increment && len(pairs) > 2:
		return zaddOp{}, resp.ErrZAddPairs
	}
	op.members = make([]collection.Member, 0, len(pairs)/2)
	for pair := range slices.Chunk(pairs, 2) {
		score, ok := parseDouble(pair[0])
		if !ok {
			return zaddOp{}, resp.ErrNotFloat
		}
		op.members = append(op.members, collection.Member{Name: pair[1], Score: score})
	}
	return op, nil
}

func parseZIncrBy(args [][]byte) (zaddOp, error) {
	by, ok := parseDouble(args[2])
	if !ok {
		return zaddOp{}, resp.ErrNotFloat
	}
	return zaddOp{key: args[1], increment: true, members: []collection.Member{{Name: args[3], Score: by}}}, nil
}

// permits reports whether the options allow setting a member's score. found indicates whether the
// member exists, and old is its current score.
func (op *zaddOp) permits(score, old float64, found bool) bool {
	if !found {
		return !op.xx
	}
	return !op.nx && (!op.gt || score > old) && (!op.lt || score < old)
}

func zadd(tx *store.Tx, e *store.Entry, op zaddOp) resp.Value {
	if spendChanges(tx, e, copiesPerMember*len(op.members)); tx.Left() < 0 {
		return resp.Err(resp.ErrWork)
	}
	if op.increment {
		return zincr(tx, e, &op)
	}
	z := tx.Edit(e).SortedSet()
	added, changed := z.SetAll(op.members, op.permits)
	if added+changed > 0 {
		storeCollection(tx, e, op.key, store.TypeSortedSet, z.Body(), "zadd")
	}
	if op.changed {
		added += changed
	}
	return resp.Int(int64(added))
}

// copiesPerMember is 2 because a sorted set stores each member once by score and once by name.
const copiesPerMember = 2

// zincr increments the score of op's single member. It replies with the new score, or null if the
// options prevent the update.
func zincr(tx *store.Tx, e *store.Entry, op *zaddOp) resp.Value {
	z, m := tx.Edit(e).SortedSet(), op.members[0]
	old, found := z.Score(m.Name)
	m.Score += old
	switch {
	case found && op.nx: // NX skips an existing member even if the sum is NaN
		return resp.Null
	case math.IsNaN(m.Score):
		return resp.Err(resp.ErrScoreNaN)
	case !op.permits(m.Score, old, found):
		return resp.Null
	case !found || m.Score != old:
		z.Set(m)
		storeCollection(tx, e, op.key, store.TypeSortedSet, z.Body(), "zincr")
	}
	return resp.Double(m.Score + 0) // adding 0 turns -0 into 0
}

func zrem(tx *store.Tx, e *store.Entry, op namesOp) resp.Value {
	if spendChanges(tx, e, copiesPerMember*len(op.names)); tx.Left() < 0 {
		return resp.Err(resp.ErrWork)
	}
	z := tx.Edit(e).SortedSet()
	removed := z.DeleteAll(op.names)
	if removed > 0 {
		storeCollection(tx, e, op.key, store.TypeSortedSet, z.Body(), "zrem")
	}
	return resp.Int(int64(removed))
}

func zscore(r *store.Reader, e *store.Entry, op namesOp) resp.Value {
	z := r.Borrow(e).SortedSet()
	return scoreOf(&z, op.names[0])
}

func zmscore(r *store.Reader, e *store.Entry, op namesOp) resp.Value {
	z := r.Borrow(e).SortedSet()
	return eachName(r, op.names, func(name []byte) resp.Value { return scoreOf(&z, name) })
}

func scoreOf(z *collection.SortedSet, name []byte) resp.Value {
	score, found := z.Score(name)
	if !found {
		return resp.Null
	}
	return resp.Double(score)
}

type zrankOp struct {
	name      []byte
	withScore bool
}

func parseZRank(command string) func(args [][]byte) (zrankOp, error) {
	return func(args [][]byte) (zrankOp, error) {
		op := zrankOp{name: args[2], withScore: len(args) > 3}
		switch {
		case len(args) > 4:
			return op, resp.Arity(command)
		case op.withScore && !is(args[3], "withscore"):
			return op, resp.ErrSyntax
		}
		return op, nil
	}
}

func zrank(reverse bool) func(r *store.Reader, e *store.Entry, op zrankOp) resp.Value {
	return func(r *store.Reader, e *store.Entry, op zrankOp) resp.Value {
		z := r.Borrow(e).SortedSet()
		rank, found := z.Rank(op.name)
		switch {
		case !found && op.withScore:
			return resp.NullArray
		case !found:
			return resp.Null
		case reverse:
			rank = z.Len() - 1 - rank
		}
		if op.withScore {
			return resp.Array(resp.Int(int64(rank)), scoreOf(&z, op.name))
		}
		return resp.Int(int64(rank))
	}
}

func memberScanSpecs() []*Spec {
	return []*Spec{
		{
			Name: "zscan", Arity: -3, Keys: oneKey(KeyRO | KeyAccess), Since: "2.8.0", Tips: nondeterministic(), Complexity: "O(COUNT) per call",
			Summary: "Iterates over the members and scores of a sorted set using a cursor.",
			Syntax:  "key cursor [MATCH pattern] [COUNT count]",
			Do:      readsKey(store.TypeSortedSet, parseElementScan(""), zscan),
		},
		{
			Name: "zrandmember", Arity: -2, Keys: oneKey(KeyRO | KeyAccess), Since: "6.2.0", Tips: nondeterministic(),
			Complexity: "O(M*log(N)) with M members returned",
			Summary:    "Returns random members of a sorted set, optionally with their scores.", Syntax: "key [count [WITHSCORES]]",
			Do: readsKey(store.TypeSortedSet, parseRandom("withscores"), zrandMember),
		},
	}
}

func zscan(r *store.Reader, e *store.Entry, op scanOp) resp.Value {
	from := pick(r, e, int64(op.count))
	z, p := from.sortedSet(), op.page(r)
	next := z.Scan(op.cursor, p.count, func(m collection.Member) {
		if p.includes(m.Name) {
			p.list = append(p.list, from.bulk(m.Name), resp.Bulk(resp.AppendDouble(nil, m.Score)))
		}
	})
	return p.reply(next)
}

func zrandMember(r *store.Reader, e *store.Entry, op randomOp) resp.Value {
	from := op.pick(r, e)
	z := from.sortedSet()
	return op.reply(from, z.Len(), func(i int) ([]byte, resp.Value) {
		m := z.At(i)
		return m.Name, resp.Double(m.Score)
	})
}

func memberPops() []*Spec {
	pop := func(name, summary string, from end) *Spec {
		return &Spec{
			Name: name, Arity: -2, Flags: FlagFast, Keys: oneKey(KeyRW | KeyAccess | KeyDelete), Since: "5.0.0",
			Complexity: "O(log(N)+M) with M members removed", Summary: summary, Syntax: "key [count]",
			Do: Writes(parsePop(resp.ErrSyntax), zpop(from)),
		}
	}
	return []*Spec{
		pop("zpopmin", "Pops the members with the lowest scores from a sorted set.", firstEnd),
		pop("zpopmax", "Pops the members with the highest scores from a sorted set.", lastEnd),
		{
			Name: "zmpop", Arity: -4, Flags: FlagMovableKeys, Keys: []Keys{{Flags: KeyRW | KeyAccess | KeyDelete, First: 1, KeyNum: 1, Step: 1}},
			Since: "7.0.0", Complexity: "O(K)+O(log(N)+M) with K keys and M members removed",
			Summary: "Pops the lowest- or highest-scoring members of the first non-empty sorted set.",
			Syntax:  "numkeys key [key ...] <MIN | MAX> [COUNT count]",
			Do:      Writes(func(args [][]byte) (mpopOp, error) { return parseMPop(args[1:], "min", "max") }, zmpop),
		},
	}
}

// zpop returns a handler that pops members from one end of a sorted set. If a count is given, the
// RESP3 reply consists of [member, score] pairs.
func zpop(from end) func(tx *store.Tx, op popOp) resp.Value {
	return func(tx *store.Tx, op popOp) resp.Value {
		_, popped, err := popMembers(tx, mpopOp{keys: [][]byte{op.key}, from: from, count: op.count})
		if err != nil {
			return resp.Err(err)
		}
		kind := resp.KindArray
		if op.many {
			kind = resp.KindPairs
		}
		return popped.pairs(kind)
	}
}

func zmpop(tx *store.Tx, op mpopOp) resp.Value {
	key, popped, err := popMembers(tx, op)
	if err != nil || key == nil {
		return resp.ErrOr(err, resp.NullArray)
	}
	return resp.Array(resp.Bulk(clone(key)), popped.arrays())
}

// popMembers pops members from the first non-empty sorted set in op.keys. It returns that set's key
// and the popped members. The key is nil if none of the sets exists.
func popMembers(tx *store.Tx, op mpopOp) (key []byte, popped memberList, err error) {
	key, e, err := findFirst(&tx.Reader, op.keys, store.TypeSortedSet)
	if err != nil || e == nil {
		return nil, memberList{all: memberSpan{}.all()}, err
	}
	whole := selection{from: lowest, to: highest, reverse: op.from == lastEnd, count: op.count}
	span := whole.members(tx.Borrow(e).SortedSet())
	popped = span.retain(&tx.Reader, e)
	span.remove(tx, e, key, [...]string{"zpopmin", "zpopmax"}[op.from])
	return key, popped, nil
}
