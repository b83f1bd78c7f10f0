package command

import (
	"slices"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// Commands that wait for elements differ from those that do not by their timeout, and by nothing
// else.

const perKeyAndElement = "O(N+M) in the numbers of keys and of elements returned"

// popsAnyKey is where the keys of a command are that ends in a timeout.
func popsAnyKey() []Keys {
	return []Keys{{Flags: KeyRW | KeyAccess | KeyDelete, First: 1, Last: -2, Step: 1}}
}

// popsCountedKeys is where the keys of a command are that begins with a timeout and a number of
// keys.
func popsCountedKeys() []Keys {
	return []Keys{{Flags: KeyRW | KeyAccess | KeyDelete, First: 2, KeyNum: 1, Step: 1}}
}

// waitingListSpecs are the commands that wait for elements of lists.
func waitingListSpecs() []*Spec {
	moves := twoKeys(KeyRW|KeyAccess|KeyDelete, KeyRW|KeyInsert)
	return []*Spec{
		{
			Name: "blpop", Arity: -3, Flags: FlagNoScript | FlagBlocking, Keys: popsAnyKey(), Since: "2.0.0", Complexity: "O(N) in the number of keys",
			Summary: "Takes the leftmost element of the first list that exists, and waits until there is one.", Syntax: "key [key ...] timeout",
			Do: Waits(-1, parseAnyPop(firstEnd), popNamed, waitForAny(store.TypeList)),
		},
		{
			Name: "brpop", Arity: -3, Flags: FlagNoScript | FlagBlocking, Keys: popsAnyKey(), Since: "2.0.0", Complexity: "O(N) in the number of keys",
			Summary: "Takes the rightmost element of the first list that exists, and waits until there is one.", Syntax: "key [key ...] timeout",
			Do: Waits(-1, parseAnyPop(lastEnd), popNamed, waitForAny(store.TypeList)),
		},
		{
			Name: "blmpop", Arity: -5, Flags: FlagBlocking | FlagMovableKeys, Keys: popsCountedKeys(), Since: "7.0.0", Complexity: perKeyAndElement,
			Summary: "Takes elements from an end of the first list that exists, and waits until there is one.",
			Syntax:  "timeout numkeys key [key ...] <LEFT | RIGHT> [COUNT count]",
			Do:      Waits(1, parseCountedPop("left", "right"), lmpop, waitForCounted(store.TypeList)),
		},
		{
			Name: "blmove", Arity: 6, Flags: FlagDenyOOM | FlagNoScript | FlagBlocking, Keys: moves, Since: "6.2.0", Complexity: "O(1)",
			Summary: "Takes an element from an end of a list and adds it to an end of another, and waits until there is one.",
			Syntax:  "source destination <LEFT | RIGHT> <LEFT | RIGHT> timeout",
			Do:      Waits(-1, parseLMove, lmove, waitForSource),
		},
		{
			Name: "brpoplpush", Arity: 4, Flags: FlagDenyOOM | FlagNoScript | FlagBlocking, Keys: moves, Since: "2.2.0", Complexity: "O(1)",
			Deprecated: "6.2.0", ReplacedBy: "`BLMOVE` with the `RIGHT` and `LEFT` arguments",
			Summary: "Takes the rightmost element of a list and adds it to the left end of another, and waits until there is one.",
			Syntax:  "source destination timeout",
			Do:      Waits(-1, parseRPopLPush, lmove, waitForSource),
		},
	}
}

// waitingMemberSpecs are the commands that wait for members of sorted sets.
func waitingMemberSpecs() []*Spec {
	pop := func(name, which string, from end) *Spec {
		return &Spec{
			Name: name, Arity: -3, Flags: FlagNoScript | FlagBlocking | FlagFast, Keys: popsAnyKey(), Since: "5.0.0",
			Complexity: "O(log(N)) in the size of the sorted set",
			Summary:    "Removes and returns the member with the " + which + " score of the first sorted set that exists, and waits until there is one.",
			Syntax:     "key [key ...] timeout",
			Do:         Waits(-1, parseAnyPop(from), popNamedMember, waitForAny(store.TypeSortedSet)),
		}
	}
	return []*Spec{
		pop("bzpopmin", "lowest", firstEnd),
		pop("bzpopmax", "highest", lastEnd),
		{
			Name: "bzmpop", Arity: -5, Flags: FlagBlocking | FlagMovableKeys, Keys: popsCountedKeys(), Since: "7.0.0", Complexity: perKeyAndElement,
			Summary: "Removes and returns members at an end of the first sorted set that exists, and waits until there is one.",
			Syntax:  "timeout numkeys key [key ...] <MIN | MAX> [COUNT count]",
			Do:      Waits(1, parseCountedPop("min", "max"), zmpop, waitForCounted(store.TypeSortedSet)),
		},
	}
}

// parseAnyPop reads key [key ...] timeout.
func parseAnyPop(from end) func(args [][]byte) (mpopOp, error) {
	return func(args [][]byte) (mpopOp, error) {
		return mpopOp{keys: args[1 : len(args)-1], from: from, count: 1}, nil
	}
}

// parseCountedPop reads timeout numkeys key [key ...] end [COUNT count].
func parseCountedPop(first, last string) func(args [][]byte) (mpopOp, error) {
	return func(args [][]byte) (mpopOp, error) { return parseMPop(args[2:], first, last) }
}

func waitForAny(t store.Type) func(args [][]byte, op mpopOp) Wait {
	return func(args [][]byte, op mpopOp) Wait {
		return Wait{Type: t, Keys: op.keys, Alone: func(key []byte) [][]byte {
			return [][]byte{args[0], key, args[len(args)-1]}
		}}
	}
}

func waitForCounted(t store.Type) func(args [][]byte, op mpopOp) Wait {
	return func(args [][]byte, op mpopOp) Wait {
		return Wait{Type: t, Keys: op.keys, Alone: func(key []byte) [][]byte {
			return slices.Concat([][]byte{args[0], args[1], []byte("1"), key}, args[3+len(op.keys):])
		}}
	}
}

func waitForSource(args [][]byte, op lmoveOp) Wait {
	return Wait{Type: store.TypeList, Keys: [][]byte{op.from}, Alone: func([]byte) [][]byte { return args }}
}

// popNamed takes one item and returns it behind the key.
func popNamed(tx *store.Tx, op mpopOp) resp.Value {
	key, e, err := findFirst(&tx.Reader, op.keys, store.TypeList)
	if err != nil || e == nil {
		return errOr(err, resp.NullArray)
	}
	return resp.Array(resp.Bulk(own(key)), popItem(tx, e, key, op.from))
}

// popNamedMember removes one member and returns it with its score behind the key.
func popNamedMember(tx *store.Tx, op mpopOp) resp.Value {
	key, popped, err := popMembers(tx, op)
	if err != nil || key == nil {
		return errOr(err, resp.NullArray)
	}
	return resp.Array(append([]resp.Value{resp.Bulk(own(key))}, memberPairs(resp.KindArray, popped.n, popped.all()).Elems()...)...)
}
