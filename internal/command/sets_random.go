package command

import (
	"slices"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

func setRandomSpecs() []*Spec {
	const perReturned = "O(N) in the number of members returned"
	return []*Spec{
		{
			Name: "spop", Arity: -2, Flags: FlagFast, Keys: oneKey(KeyRW | KeyAccess | KeyDelete), Since: "1.0.0", Tips: nondeterministic(),
			Complexity: perReturned,
			Summary:    "Pops random members from a set. The key is deleted when the set becomes empty.", Syntax: "key [count]",
			Do: writesKey(store.TypeSet, parsePop(resp.ErrSyntax), spop),
		},
		{
			Name: "srandmember", Arity: -2, Keys: oneKey(KeyRO | KeyAccess), Since: "1.0.0", Tips: nondeterministic(), Complexity: perReturned,
			Summary: "Returns random members of a set without removing them.", Syntax: "key [count]",
			Do: readsKey(store.TypeSet, parseRandom(""), srandmember),
		},
		{
			Name: "sscan", Arity: -3, Keys: oneKey(KeyRO | KeyAccess), Since: "2.8.0", Tips: nondeterministic(), Complexity: "O(COUNT) per call",
			Summary: "Iterates over the members of a set using a cursor.", Syntax: "key cursor [MATCH pattern] [COUNT count]",
			Do: readsKey(store.TypeSet, parseElementScan(""), sscan),
		},
	}
}

func spop(tx *store.Tx, e *store.Entry, op popOp) resp.Value {
	switch {
	case e == nil && !op.many:
		return resp.Null
	case e == nil || op.count == 0:
		return resp.Set()
	}
	if op.count >= int64(e.Len()) && op.many {
		all := tx.Reader.Set(e)
		storeCollection(tx, e, op.key, store.TypeSet, collection.Body{}, "spop")
		return wholeSet(all)
	}
	picked, n, err := randomIndexes(&tx.Reader, e.Len(), op.count)
	if err != nil {
		return resp.Err(err)
	}
	positions, p := slices.Collect(picked), pick(&tx.Reader, e, op.count)
	before := p.set()
	member := func(i int) resp.Value { return p.bulk(before.At(i)) }
	var reply resp.Value
	if op.many {
		reply = p.array(resp.KindSet, n, mapped(slices.Values(positions), member))
	} else {
		reply = member(positions[0])
	}
	rest := withoutAt(tx, e, positions)
	storeCollection(tx, e, op.key, store.TypeSet, rest.Body(), "spop")
	return reply
}

// withoutAt returns the set in e, minus the members at the given indexes.
func withoutAt(tx *store.Tx, e *store.Entry, positions []int) collection.Set {
	s, removed := tx.Edit(e).Set(), slices.Sorted(slices.Values(positions))
	rebuildWork := mergeWork*int64(s.Len()) + copyWork(int(e.Size()))
	if store.ChangeWork*int64(len(removed)) < rebuildWork {
		tx.SpendChanges(len(removed))
		for _, i := range slices.Backward(removed) {
			s.DeleteAt(i)
		}
		return s
	}
	spendOnBatch(tx, e, len(removed), rebuildWork)
	s.DeleteAllAt(removed)
	return s
}

func srandmember(r *store.Reader, e *store.Entry, op randomOp) resp.Value {
	from := op.pick(r, e)
	s := from.set()
	return op.reply(from, s.Len(), func(i int) ([]byte, resp.Value) { return s.At(i), resp.Null })
}

func sscan(r *store.Reader, e *store.Entry, op scanOp) resp.Value {
	from := pick(r, e, int64(op.count))
	s, p := from.set(), op.page(r)
	next := s.Scan(op.cursor, p.count, func(member []byte) {
		if p.includes(member) {
			p.list = append(p.list, from.bulk(member))
		}
	})
	return p.reply(next)
}
