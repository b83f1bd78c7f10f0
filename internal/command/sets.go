package command

import (
	"slices"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// SetSpecs returns the set commands.
func SetSpecs() []*Spec {
	return grouped("set", slices.Concat(setWrites(), setReads(), setMerges(), setRandomSpecs())...)
}

func setWrites() []*Spec {
	const perMember = "O(N) in the number of members specified"
	return []*Spec{
		{
			Name: "sadd", Arity: -3, Flags: FlagDenyOOM | FlagFast, Keys: oneKey(KeyRW | KeyInsert), Since: "1.0.0", Complexity: perMember,
			Summary: "Adds members to a set, creating the key if needed.", Syntax: "key member [member ...]",
			Do: writesKey(store.TypeSet, parseNames, changeMembers((*collection.Set).AddAll, "sadd")),
		},
		{
			Name: "srem", Arity: -3, Flags: FlagFast, Keys: oneKey(KeyRW | KeyDelete), Since: "1.0.0", Complexity: perMember,
			Summary: "Removes members from a set. The key is deleted when the set becomes empty.", Syntax: "key member [member ...]",
			Do: writesKey(store.TypeSet, parseNames, changeMembers((*collection.Set).DeleteAll, "srem")),
		},
		{
			Name: "smove", Arity: 4, Flags: FlagFast, Keys: twoKeys(KeyRW|KeyAccess|KeyDelete, KeyRW|KeyInsert), Since: "1.0.0", Complexity: "O(1)",
			Summary: "Atomically moves a member between two sets.", Syntax: "source destination member",
			Do: Writes(parseSMove, smove),
		},
	}
}

func setReads() []*Spec {
	return []*Spec{
		{
			Name: "smembers", Arity: 2, Flags: FlagLazy, Keys: oneKey(KeyRO | KeyAccess), Since: "1.0.0", Complexity: "O(N) in the size of the set",
			Tips:    []string{"nondeterministic_output_order"},
			Summary: "Lists the members of a set.", Syntax: "key",
			Do: readsKey(store.TypeSet, parseNone, smembers),
		},
		{
			Name: "sismember", Arity: 3, Flags: FlagFast, Keys: oneKey(KeyRO), Since: "1.0.0", Complexity: "O(1)",
			Summary: "Checks whether a set contains a member.", Syntax: "key member",
			Do: readsKey(store.TypeSet, parseNames, sismember),
		},
		{
			Name: "smismember", Arity: -3, Flags: FlagFast, Keys: oneKey(KeyRO | KeyAccess), Since: "6.2.0", Complexity: "O(N) in the number of members specified",
			Summary: "Checks whether a set contains each of the specified members.", Syntax: "key member [member ...]",
			Do: readsKey(store.TypeSet, parseNames, smismember),
		},
		{
			Name: "scard", Arity: 2, Flags: FlagFast, Keys: oneKey(KeyRO), Since: "1.0.0", Complexity: "O(1)",
			Summary: "Counts the members of a set.", Syntax: "key",
			Do: readsKey(store.TypeSet, parseNone, lengthOf),
		},
	}
}

// changeMembers returns a handler that adds or removes members and replies with the number of
// members added or removed.
func changeMembers(change func(s *collection.Set, names [][]byte) int, event string) func(tx *store.Tx, e *store.Entry, op namesOp) resp.Value {
	return func(tx *store.Tx, e *store.Entry, op namesOp) resp.Value {
		if spendChanges(tx, e, len(op.names)); tx.Left() < 0 {
			return resp.Err(resp.ErrWork)
		}
		s := tx.Edit(e).Set()
		changed := change(&s, op.names)
		if changed > 0 {
			storeCollection(tx, e, op.key, store.TypeSet, s.Body(), event)
		}
		return resp.Int(int64(changed))
	}
}

type smoveOp struct{ from, to, member []byte }

func parseSMove(args [][]byte) (smoveOp, error) {
	return smoveOp{from: args[1], to: args[2], member: args[3]}, nil
}

func smove(tx *store.Tx, op smoveOp) resp.Value {
	from, err := find(&tx.Reader, op.from, store.TypeSet)
	if from == nil {
		return resp.ErrOr(err, resp.Zero)
	}
	to, err := find(&tx.Reader, op.to, store.TypeSet)
	if err != nil {
		return resp.Err(err)
	}
	source, target := tx.Edit(from).Set(), tx.Edit(to).Set()
	if string(op.from) == string(op.to) || !source.Has(op.member) {
		return resp.Flag(source.Has(op.member))
	}
	tx.SpendChanges(2)
	source.Delete(op.member)
	storeCollection(tx, from, op.from, store.TypeSet, source.Body(), "srem")
	if target.Add(op.member) {
		storeCollection(tx, to, op.to, store.TypeSet, target.Body(), "sadd")
	}
	return resp.One
}

func smembers(r *store.Reader, e *store.Entry, _ none) resp.Value {
	return wholeSet(r.Set(e))
}

// wholeSet returns all members of a set as a reply. The set must not be modified afterward.
func wholeSet(s collection.Set) resp.Value {
	return resp.Lazy(resp.KindSet, s.Len(), func(yield func(resp.Value) bool) {
		for member := range s.All() {
			if !yield(bulkBytes(member)) {
				return
			}
		}
	})
}

func sismember(r *store.Reader, e *store.Entry, op namesOp) resp.Value {
	s := r.Borrow(e).Set()
	return resp.Flag(s.Has(op.names[0]))
}

func smismember(r *store.Reader, e *store.Entry, op namesOp) resp.Value {
	s := r.Borrow(e).Set()
	return eachName(r, op.names, func(name []byte) resp.Value { return resp.Flag(s.Has(name)) })
}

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
	tx.Spend(rebuildWork)
	rest, i := tx.Reader.Set(nil), 0
	rest.Fill(func(yield func([]byte) bool) {
		for member := range s.All() {
			if len(removed) > 0 && removed[0] == i {
				removed = removed[1:]
			} else if !yield(member) {
				return
			}
			i++
		}
	})
	return rest
}

func srandmember(r *store.Reader, e *store.Entry, op randomOp) resp.Value {
	from := op.pick(r, e)
	s := from.set()
	return op.reply(from, s.Len(), func(i int) ([]byte, resp.Value) { return s.At(i), resp.Null })
}

func sscan(r *store.Reader, e *store.Entry, op scanOp) resp.Value {
	from := pick(r, e, int64(op.count))
	s, p := from.set(), op.page(r)
	next := s.Scan(op.cursor, op.count, func(member []byte) {
		if p.includes(member) {
			p.list = append(p.list, from.bulk(member))
		}
	})
	return p.reply(next)
}
