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
