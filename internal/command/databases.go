package command

import (
	"cmp"
	"errors"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

func databaseSpecs() []*Spec {
	const flushing = "O(1); memory is freed in the background"
	return []*Spec{
		{
			Name: "dbsize", Arity: 1, Flags: FlagFast, Since: "1.0.0", Tips: allShards("agg_sum"), Complexity: "O(1)",
			Summary: "Counts the keys in the selected database.",
			Do:      Reads(parseNone, dbSize),
		},
		{
			Name: "flushdb", Arity: -1, Flags: FlagFlushes, Since: "1.0.0", Tips: allShards("all_succeeded"), Complexity: flushing,
			Summary: "Deletes every key in the selected database.", Syntax: "[ASYNC | SYNC]", Audit: Audit{Describe: describeFlushDB},
			Do: Writes(parseFlushMode(1, resp.ErrSyntax), func(tx *store.Tx, _ none) resp.Value {
				tx.Flush(tx.DB())
				return resp.OK
			}),
		},
		{
			Name: "flushall", Arity: -1, Flags: FlagFlushes, Since: "1.0.0", Tips: allShards("all_succeeded"), Complexity: flushing,
			Summary: "Deletes every key in every database.", Syntax: "[ASYNC | SYNC]", Audit: Audit{Describe: describeFlushAll},
			Do: Writes(parseFlushMode(1, resp.ErrSyntax), func(tx *store.Tx, _ none) resp.Value {
				tx.FlushAll()
				return resp.OK
			}),
		},
		{
			Name: "swapdb", Arity: 3, Flags: FlagFast, Since: "4.0.0", Complexity: "O(1)",
			Summary: "Swaps the contents of two databases.", Syntax: "index1 index2", Audit: Audit{Describe: describeSwap},
			Do:           Writes(parseSwap, swap),
			ClusterCheck: func([][]byte) error { return resp.ErrClusterSwap },
		},
	}
}

func dbSize(r *store.Reader, _ none) resp.Value { return resp.Int(int64(r.Len())) }

type swapOp struct{ a, b int64 }

func parseSwap(args [][]byte) (swapOp, error) {
	a, err := parseDB(args[1])
	if err != nil && !errors.Is(err, resp.ErrDBIndex) {
		return swapOp{}, resp.ErrFirstDB
	}
	b, err2 := parseDB(args[2])
	if err2 != nil && !errors.Is(err2, resp.ErrDBIndex) {
		return swapOp{}, resp.ErrSecondDB
	}
	return swapOp{a: a, b: b}, cmp.Or(err, err2)
}

func swap(tx *store.Tx, op swapOp) resp.Value {
	if max(op.a, op.b) >= int64(tx.Databases()) {
		return resp.Err(resp.ErrDBIndex)
	}
	if op.a != op.b {
		tx.Swap(int(op.a), int(op.b))
	}
	return resp.OK
}
