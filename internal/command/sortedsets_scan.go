package command

import (
	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

func memberScanSpecs() []*Spec {
	return []*Spec{
		{
			Name: "zscan", Arity: -3, Keys: oneKey(KeyRO | KeyAccess), Since: "2.8.0", Tips: nondeterministic(), Complexity: "O(COUNT) per call",
			Summary: "Iterates over the members and scores of a sorted set with a cursor.",
			Syntax:  "key cursor [MATCH pattern] [COUNT count]",
			Do:      Reads(parseElementScan(""), zscan),
		},
		{
			Name: "zrandmember", Arity: -2, Keys: oneKey(KeyRO | KeyAccess), Since: "6.2.0", Tips: nondeterministic(),
			Complexity: "O(M*log(N)) with M members returned",
			Summary:    "Returns random members of a sorted set, optionally with their scores.", Syntax: "key [count [WITHSCORES]]",
			Do: Reads(parseRandom("withscores"), zrandMember),
		},
	}
}

func zscan(r *store.Reader, op scanOp) resp.Value {
	e, err := find(r, op.key, store.TypeSortedSet)
	if err != nil {
		return resp.Err(err)
	}
	z := r.SortedSet(e)
	p := op.page(r)
	next := z.Scan(op.cursor, op.count, func(m collection.Member) {
		if p.includes(m.Name) {
			p.list = append(p.list, bulkBytes(m.Name), resp.Bulk(resp.AppendDouble(nil, m.Score)))
		}
	})
	return p.reply(next)
}

func zrandMember(r *store.Reader, op randomOp) resp.Value {
	e, err := find(r, op.key, store.TypeSortedSet)
	if err != nil {
		return resp.Err(err)
	}
	z := r.SortedSet(e)
	return op.reply(r, z.Len(), func(i int) ([]byte, resp.Value) {
		m := z.At(i)
		return m.Name, resp.Double(m.Score)
	})
}
