package command

import (
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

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

// zpop returns a handler that pops members from one end of a sorted set. With a count, the RESP3
// reply consists of [member, score] pairs.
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
		return memberPairs(kind, popped.n, popped.all())
	}
}

func zmpop(tx *store.Tx, op mpopOp) resp.Value {
	key, popped, err := popMembers(tx, op)
	if err != nil || key == nil {
		return errOr(err, resp.NullArray)
	}
	return resp.Array(resp.Bulk(clone(key)), memberArrays(popped.n, popped.all()))
}

// popMembers pops members from the first non-empty sorted set in op.keys. It returns that key and
// the popped members. key is nil if none of the keys exists.
func popMembers(tx *store.Tx, op mpopOp) (key []byte, popped memberSpan, err error) {
	key, e, err := findFirst(&tx.Reader, op.keys, store.TypeSortedSet)
	if err != nil || e == nil {
		return nil, memberSpan{}, err
	}
	whole := selection{from: lowest, to: highest, reverse: op.from == lastEnd, count: op.count}
	popped = whole.members(tx.SortedSet(e))
	popped.remove(tx, e, key, [...]string{"zpopmin", "zpopmax"}[op.from])
	return key, popped, nil
}
