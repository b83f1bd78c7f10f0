package command

import (
	"math/big"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

func hashCounters() []*Spec {
	counter := func(s Spec, do Handler) *Spec {
		s.Arity, s.Flags, s.Keys, s.Complexity = 4, FlagDenyOOM|FlagFast, oneKey(KeyRW|KeyAccess|KeyUpdate), "O(1)"
		s.Do = do
		return &s
	}
	return []*Spec{
		counter(Spec{
			Name: "hincrby", Since: "2.0.0", Syntax: "key field increment",
			Summary: "Increments the integer stored in a hash field by the given amount. A missing field is treated as 0.",
		}, writesKey(store.TypeHash, parseAddField, hincrby)),
		counter(Spec{
			Name: "hincrbyfloat", Since: "2.6.0", Syntax: "key field number",
			Summary: "Increments the number stored in a hash field by a floating-point value. A missing field is treated as 0.",
		}, writesKey(store.TypeHash, parseAddFieldFloat, hincrbyfloat)),
	}
}

type addFieldOp struct {
	key, field []byte
	by         int64
}

func parseAddField(args [][]byte) (addFieldOp, error) {
	by, err := resp.ParseInt(args[3])
	return addFieldOp{key: args[1], field: args[2], by: by}, err
}

func hincrby(tx *store.Tx, e *store.Entry, op addFieldOp) resp.Value {
	spendLookups(&tx.Reader, e, 2)
	h := tx.Edit(e).Hash()
	f, found := h.Get(op.field)
	var n int64
	var err error
	if found {
		if n, err = resp.ParseInt(f.Value); err != nil {
			return resp.Err(resp.ErrHashInteger)
		}
	}
	if n, err = checkedAdd(n, op.by); err != nil {
		return resp.Err(err)
	}
	h.Set(collection.Field{Name: op.field, Value: formatInt(n), ExpireTime: f.ExpireTime})
	storeHash(tx, e, op.key, &h, "hincrby")
	return resp.Int(n)
}

type addFieldFloatOp struct {
	key, field []byte
	by         *big.Float
}

func parseAddFieldFloat(args [][]byte) (addFieldFloatOp, error) {
	by, ok := parseFloat(args[3])
	switch {
	case !ok:
		return addFieldFloatOp{}, resp.ErrNotFloat
	case by.IsInf():
		return addFieldFloatOp{}, resp.ErrInfinite
	}
	return addFieldFloatOp{key: args[1], field: args[2], by: by}, nil
}

func hincrbyfloat(tx *store.Tx, e *store.Entry, op addFieldFloatOp) resp.Value {
	spendLookups(&tx.Reader, e, 2)
	h := tx.Edit(e).Hash()
	f, found := h.Get(op.field)
	n := new(big.Float)
	if found {
		var ok bool
		if n, ok = parseStoredFloat(tx, f.Value); !ok {
			return resp.Err(resp.ErrHashFloat)
		}
	}
	text, err := floatSum(tx, n, op.by)
	if err != nil {
		return resp.Err(err)
	}
	h.Set(collection.Field{Name: op.field, Value: text, ExpireTime: f.ExpireTime})
	storeHash(tx, e, op.key, &h, "hincrbyfloat")
	return resp.Bulk(text)
}
