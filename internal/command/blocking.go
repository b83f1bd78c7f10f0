package command

import (
	"slices"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// Blocking commands reuse the implementations of their non-blocking counterparts, adding a timeout.

const perKeyAndElement = "O(N+M) for N keys and M elements returned"

// blockingPopKeys returns the key specification for "key [key ...] timeout".
func blockingPopKeys() []Keys {
	return []Keys{{Flags: KeyRW | KeyAccess | KeyDelete, First: 1, Last: -2, Step: 1}}
}

// blockingMPopKeys returns the key specification for "timeout numkeys key [key ...]".
func blockingMPopKeys() []Keys {
	return []Keys{{Flags: KeyRW | KeyAccess | KeyDelete, First: 2, KeyNum: 1, Step: 1}}
}

func blockingListSpecs() []*Spec {
	moves := twoKeys(KeyRW|KeyAccess|KeyDelete, KeyRW|KeyInsert)
	return []*Spec{
		{
			Name: "blpop", Arity: -3, Flags: FlagBlocking, Keys: blockingPopKeys(), Since: "2.0.0", Complexity: "O(N) in the number of keys",
			Summary: "Pops the head element of the first non-empty list, blocking until an element is available.", Syntax: "key [key ...] timeout",
			Do: Waits(-1, parseAnyPop(firstEnd), popWithKey, waitForAny(store.TypeList)),
		},
		{
			Name: "brpop", Arity: -3, Flags: FlagBlocking, Keys: blockingPopKeys(), Since: "2.0.0", Complexity: "O(N) in the number of keys",
			Summary: "Pops the tail element of the first non-empty list, blocking until an element is available.", Syntax: "key [key ...] timeout",
			Do: Waits(-1, parseAnyPop(lastEnd), popWithKey, waitForAny(store.TypeList)),
		},
		{
			Name: "blmpop", Arity: -5, Flags: FlagBlocking | FlagMovableKeys, Keys: blockingMPopKeys(), Since: "7.0.0", Complexity: perKeyAndElement,
			Summary: "Pops elements from either end of the first non-empty list, blocking until an element is available.",
			Syntax:  "timeout numkeys key [key ...] <LEFT | RIGHT> [COUNT count]",
			Do:      Waits(1, parseCountedPop("left", "right"), lmpop, waitForCounted(store.TypeList)),
		},
		{
			Name: "blmove", Arity: 6, Flags: FlagDenyOOM | FlagBlocking, Keys: moves, Since: "6.2.0", Complexity: "O(1)",
			Summary: "Moves an element from one list to another and returns it, blocking until an element is available.",
			Syntax:  "source destination <LEFT | RIGHT> <LEFT | RIGHT> timeout",
			Do:      Waits(-1, parseLMove, lmove, waitForSource),
		},
		{
			Name: "brpoplpush", Arity: 4, Flags: FlagDenyOOM | FlagBlocking, Keys: moves, Since: "2.2.0", Complexity: "O(1)",
			Deprecated: "6.2.0", ReplacedBy: "`BLMOVE` with the `RIGHT` and `LEFT` arguments",
			Summary: "Moves the tail element of a list to the head of another, blocking until an element is available.",
			Syntax:  "source destination timeout",
			Do:      Waits(-1, parseRPopLPush, lmove, waitForSource),
		},
	}
}

func blockingSortedSetSpecs() []*Spec {
	pop := func(name, which string, from end) *Spec {
		return &Spec{
			Name: name, Arity: -3, Flags: FlagBlocking | FlagFast, Keys: blockingPopKeys(), Since: "5.0.0",
			Complexity: "O(log(N)) in the size of the sorted set",
			Summary:    "Pops the " + which + "-scoring member of the first non-empty sorted set, blocking until a member is available.",
			Syntax:     "key [key ...] timeout",
			Do:         Waits(-1, parseAnyPop(from), popMemberWithKey, waitForAny(store.TypeSortedSet)),
		}
	}
	return []*Spec{
		pop("bzpopmin", "lowest", firstEnd),
		pop("bzpopmax", "highest", lastEnd),
		{
			Name: "bzmpop", Arity: -5, Flags: FlagBlocking | FlagMovableKeys, Keys: blockingMPopKeys(), Since: "7.0.0", Complexity: perKeyAndElement,
			Summary: "Pops the lowest- or highest-scoring members of the first non-empty sorted set, blocking until a member is available.",
			Syntax:  "timeout numkeys key [key ...] <MIN | MAX> [COUNT count]",
			Do:      Waits(1, parseCountedPop("min", "max"), zmpop, waitForCounted(store.TypeSortedSet)),
		},
	}
}

// parseAnyPop parses "key [key ...] timeout".
func parseAnyPop(from end) func(args [][]byte) (mpopOp, error) {
	return func(args [][]byte) (mpopOp, error) {
		return mpopOp{keys: args[1 : len(args)-1], from: from, count: 1}, nil
	}
}

// parseCountedPop parses "timeout numkeys key [key ...] end [COUNT count]".
func parseCountedPop(first, last string) func(args [][]byte) (mpopOp, error) {
	return func(args [][]byte) (mpopOp, error) { return parseMPop(args[2:], first, last) }
}

func waitForAny(t store.Type) func(args [][]byte, op mpopOp) Wait {
	return func(args [][]byte, op mpopOp) Wait {
		return Wait{Type: t, Keys: op.keys, ForKey: func(key []byte) [][]byte {
			return [][]byte{args[0], key, args[len(args)-1]}
		}}
	}
}

func waitForCounted(t store.Type) func(args [][]byte, op mpopOp) Wait {
	return func(args [][]byte, op mpopOp) Wait {
		return Wait{Type: t, Keys: op.keys, ForKey: func(key []byte) [][]byte {
			return slices.Concat([][]byte{args[0], args[1], []byte("1"), key}, args[3+len(op.keys):])
		}}
	}
}

func waitForSource(args [][]byte, op lmoveOp) Wait {
	return Wait{Type: store.TypeList, Keys: [][]byte{op.from}, ForKey: func([]byte) [][]byte { return args }}
}

func popWithKey(tx *store.Tx, op mpopOp) resp.Value {
	key, e, err := findFirst(&tx.Reader, op.keys, store.TypeList)
	if err != nil || e == nil {
		return resp.ErrOr(err, resp.NullArray)
	}
	return resp.Array(resp.Bulk(clone(key)), popItem(tx, e, key, op.from))
}

func popMemberWithKey(tx *store.Tx, op mpopOp) resp.Value {
	key, popped, err := popMembers(tx, op)
	if err != nil || key == nil {
		return resp.ErrOr(err, resp.NullArray)
	}
	return resp.Array(append([]resp.Value{resp.Bulk(clone(key))}, popped.pairs(resp.KindArray).Elems()...)...)
}
