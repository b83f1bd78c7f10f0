package command

import (
	"math"
	"math/big"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

func counterSpecs() []*Spec {
	counter := func(s Spec, do Handler) *Spec {
		s.Flags, s.Keys = FlagDenyOOM|FlagFast, oneKey(KeyRW|KeyAccess|KeyUpdate)
		s.Complexity, s.Do = "O(1)", do
		return &s
	}
	return []*Spec{
		counter(Spec{
			Name: "incr", Arity: 2, Since: "1.0.0", Syntax: "key",
			Summary: "Increments the integer stored at a key by 1. A missing key is treated as 0.",
		}, writesKey(store.TypeString, parseStep(1), add)),
		counter(Spec{
			Name: "decr", Arity: 2, Since: "1.0.0", Syntax: "key",
			Summary: "Decrements the integer stored at a key by 1. A missing key is treated as 0.",
		}, writesKey(store.TypeString, parseStep(-1), add)),
		counter(Spec{
			Name: "incrby", Arity: 3, Since: "1.0.0", Syntax: "key increment",
			Summary: "Increments the integer stored at a key by the given amount. A missing key is treated as 0.",
		}, writesKey(store.TypeString, parseIncrBy, add)),
		counter(Spec{
			Name: "decrby", Arity: 3, Since: "1.0.0", Syntax: "key decrement",
			Summary: "Decrements the integer stored at a key by the given amount. A missing key is treated as 0.",
		}, writesKey(store.TypeString, parseDecrBy, add)),
		counter(Spec{
			Name: "incrbyfloat", Arity: 3, Since: "2.6.0", Syntax: "key number",
			Summary: "Increments the number stored at a key by a floating-point value. A missing key is treated as 0.",
		}, writesKey(store.TypeString, parseAddFloat, addFloat)),
	}
}

type addOp struct {
	key []byte
	by  int64
}

func parseStep(by int64) func(args [][]byte) (addOp, error) {
	return func(args [][]byte) (addOp, error) { return addOp{key: args[1], by: by}, nil }
}

func parseIncrBy(args [][]byte) (addOp, error) {
	by, err := resp.ParseInt(args[2])
	return addOp{key: args[1], by: by}, err
}

func parseDecrBy(args [][]byte) (addOp, error) {
	op, err := parseIncrBy(args)
	if err == nil && op.by == math.MinInt64 {
		err = resp.ErrDecrOverflow
	}
	op.by = -op.by
	return op, err
}

func add(tx *store.Tx, e *store.Entry, op addOp) resp.Value {
	var n int64
	var err error
	if e != nil {
		if n, err = resp.ParseInt(e.Value().Bytes()); err != nil {
			return resp.Err(err)
		}
	}
	if n, err = checkedAdd(n, op.by); err != nil {
		return resp.Err(err)
	}
	setString(tx, op.key, formatInt(n), store.KeepTTL, "incrby")
	return resp.Int(n)
}

func checkedAdd(a, b int64) (int64, error) {
	if (b > 0 && a > math.MaxInt64-b) || (b < 0 && a < math.MinInt64-b) {
		return 0, resp.ErrOverflow
	}
	return a + b, nil
}

type addFloatOp struct {
	key []byte
	by  *big.Float
}

func parseAddFloat(args [][]byte) (addFloatOp, error) {
	by, ok := parseFloat(args[2])
	if !ok {
		return addFloatOp{}, resp.ErrNotFloat
	}
	return addFloatOp{key: args[1], by: by}, nil
}

func addFloat(tx *store.Tx, e *store.Entry, op addFloatOp) resp.Value {
	sum := new(big.Float)
	if e != nil {
		var ok bool
		if sum, ok = parseStoredFloat(tx, e.Value().Bytes()); !ok {
			return resp.Err(resp.ErrNotFloat)
		}
	}
	text, err := floatSum(tx, sum, op.by)
	if err != nil {
		return resp.Err(err)
	}
	setString(tx, op.key, text, store.KeepTTL, "incrbyfloat")
	return resp.Bulk(text)
}
