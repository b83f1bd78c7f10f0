package command

import (
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

func getExSpecs() []*Spec {
	return []*Spec{
		{
			Name: "getdel", Arity: 2, Flags: FlagFast, Keys: oneKey(KeyRW | KeyAccess | KeyDelete), Since: "6.2.0", Complexity: "O(1)",
			Summary: "Deletes a key and returns the string that it held.", Syntax: "key",
			Do: Writes(parseKey, getDel),
		},
		{
			Name: "getex", Arity: -2, Flags: FlagFast, Keys: oneKey(KeyRW | KeyAccess | KeyUpdate), Since: "6.2.0", Complexity: "O(1)",
			Summary: "Returns the string stored at a key and optionally sets or removes its TTL.",
			Syntax:  "key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST]",
			Do:      Writes(parseGetEx, getEx),
		},
	}
}

func getDel(tx *store.Tx, key []byte) resp.Value {
	e, err := findString(&tx.Reader, key)
	if err != nil {
		return resp.Err(err)
	}
	reply := bulk(e)
	if e != nil {
		remove(tx, key)
	}
	return reply
}

// getExOp is a call of GETEX. If neither expiry nor persist is set, the call is a plain read.
type getExOp struct {
	key     []byte
	expiry  expiry
	persist bool
}

// parseGetEx rejects an invalid expire time even if the key does not exist, whereas Redis looks up
// the key first and replies null.
func parseGetEx(args [][]byte) (getExOp, error) {
	op := getExOp{key: args[1]}
	var number []byte
	var kind timeUnit
	for i := 2; i < len(args); i++ {
		u := expiryUnit(args[i])
		switch {
		case u != 0 && (kind == 0 || kind == u) && !op.persist && i+1 < len(args):
			i++
			kind, number = u, args[i]
		case u == 0 && kind == 0 && is(args[i], "persist"):
			op.persist = true
		default:
			return getExOp{}, resp.ErrSyntax
		}
	}
	if kind == 0 {
		return op, nil
	}
	var err error
	op.expiry, err = parseExpiry("getex", number, kind, false)
	return op, err
}

func getEx(tx *store.Tx, op getExOp) resp.Value {
	e, err := findString(&tx.Reader, op.key)
	if err != nil {
		return resp.Err(err)
	}
	if e == nil {
		return resp.Null
	}
	reply := bulk(e)
	switch {
	case op.persist:
		persistEntry(tx, e, op.key)
	case op.expiry.given:
		expireTime, err := op.expiry.resolve(tx.Now())
		if err != nil {
			return resp.Err(err)
		}
		expireEntry(tx, e, op.key, expireTime)
	}
	return reply
}
