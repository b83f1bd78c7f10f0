package respserver_test

import (
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// dataSpecs returns a few minimal data commands, so that these tests depend only on the server.
func dataSpecs() []*command.Spec {
	raw := func(args [][]byte) ([][]byte, error) { return args, nil }
	key := func(flags command.KeyFlags, last int) []command.Keys {
		return []command.Keys{{Flags: flags, First: 1, Last: last, Step: 1}}
	}
	value := func(r *store.Reader, key []byte) resp.Value {
		if e := r.Find(key); e != nil {
			return resp.Bulk(e.Value().Bytes())
		}
		return resp.Null
	}
	get := &command.Spec{
		Name: "get", Arity: 2, Flags: command.FlagFast, Keys: key(command.KeyRO|command.KeyAccess, 0), Group: "string",
		Do: command.Reads(raw, func(r *store.Reader, args [][]byte) resp.Value { return value(r, args[1]) }),
	}
	mget := &command.Spec{
		Name: "mget", Arity: -2, Flags: command.FlagFast, Keys: key(command.KeyRO|command.KeyAccess, -1), Group: "string",
		Do: command.Reads(raw, func(r *store.Reader, args [][]byte) resp.Value {
			var list []resp.Value
			for _, k := range args[1:] {
				list = append(list, value(r, k))
			}
			return resp.Array(list...)
		}),
	}
	set := &command.Spec{
		Name: "set", Arity: -3, Flags: command.FlagDenyOOM, Keys: key(command.KeyOW|command.KeyUpdate, 0), Group: "string",
		Do: command.Writes(parseSet, func(tx *store.Tx, op setOp) resp.Value {
			deadline := int64(0)
			if op.px > 0 {
				deadline = tx.Now() + op.px
			}
			tx.Set(op.key, store.StringValue(op.value), deadline)
			return resp.OK
		}),
	}
	incr := &command.Spec{
		Name: "incr", Arity: 2, Flags: command.FlagDenyOOM | command.FlagFast, Keys: key(command.KeyRW|command.KeyUpdate, 0), Group: "string",
		Do: command.Writes(raw, func(tx *store.Tx, args [][]byte) resp.Value {
			n := int64(0)
			if e := tx.Find(args[1]); e != nil {
				var err error
				if n, err = strconv.ParseInt(string(e.Value().Bytes()), 10, 64); err != nil {
					return resp.Err(resp.ErrNotInteger)
				}
			}
			tx.Set(args[1], store.StringValue(strconv.AppendInt(nil, n+1, 10)), store.KeepTTL)
			return resp.Int(n + 1)
		}),
	}
	keys := &command.Spec{
		Name: "keys", Arity: 2, Group: "generic",
		Do: command.Reads(raw, func(r *store.Reader, _ [][]byte) resp.Value { return resp.Int(int64(r.Len())) }),
	}
	keys.Do.FrozenMinKeys = 1001
	keys.Do.Frozen = func(f *store.Frozen, db int, _ [][]byte) resp.Value {
		return resp.Simple("frozen " + strconv.Itoa(f.Len(db)))
	}
	return []*command.Spec{get, mget, set, incr, keys}
}

type setOp struct {
	key, value []byte
	px         int64
}

func parseSet(args [][]byte) (setOp, error) {
	op := setOp{key: args[1], value: append([]byte{}, args[2]...)}
	if len(args) == 3 {
		return op, nil
	}
	if len(args) != 5 || !strings.EqualFold(string(args[3]), "PX") {
		return op, resp.ErrSyntax
	}
	px, err := strconv.ParseInt(string(args[4]), 10, 64)
	if err != nil {
		return op, resp.ErrNotInteger
	}
	op.px = px
	return op, nil
}
