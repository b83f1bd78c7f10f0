package command

import (
	"cmp"
	"slices"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// StringSpecs returns the string commands.
func StringSpecs() []*Spec {
	return grouped("string", slices.Concat(
		stringReads(), setSpecs(), compareSpecs(), getExSpecs(), counterSpecs(), growSpecs(), lcsSpecs(),
	)...)
}

func stringReads() []*Spec {
	const perByte = "O(N) in the number of bytes returned"
	part := readsKey(store.TypeString, parseRange, getRange)
	return []*Spec{
		{
			Name: "get", Arity: 2, Flags: FlagFast, Keys: oneKey(KeyRO | KeyAccess), Since: "1.0.0", Complexity: "O(1)",
			Summary: "Returns the string stored at a key.", Syntax: "key",
			Do: readsKey(store.TypeString, parseNone, get),
		},
		{
			Name: "mget", Arity: -2, Flags: FlagFast, Keys: everyKey(KeyRO | KeyAccess), Since: "1.0.0",
			Tips: []string{"request_policy:multi_shard"}, Complexity: "O(N) in the number of keys",
			Summary: "Returns the strings stored at multiple keys.", Syntax: "key [key ...]",
			Do: Reads(parseKeys, mget),
		},
		{
			Name: "strlen", Arity: 2, Flags: FlagFast, Keys: oneKey(KeyRO), Since: "2.2.0", Complexity: "O(1)",
			Summary: "Returns the length of a string in bytes.", Syntax: "key",
			Do: readsKey(store.TypeString, parseNone, strlen),
		},
		{
			Name: "getrange", Arity: 4, Keys: oneKey(KeyRO | KeyAccess), Since: "2.4.0", Complexity: perByte,
			Summary: "Returns the substring between two byte offsets, inclusive.", Syntax: "key start end",
			Do: part,
		},
		{
			Name: "substr", Arity: 4, Keys: oneKey(KeyRO | KeyAccess), Since: "1.0.0", Complexity: perByte,
			Deprecated: "2.0.0", ReplacedBy: "`GETRANGE`",
			Summary: "Returns the substring between two byte offsets, inclusive.", Syntax: "key start end",
			Do: part,
		},
	}
}

func get(_ *store.Reader, e *store.Entry, _ none) resp.Value { return bulk(e) }

func mget(r *store.Reader, keys [][]byte) resp.Value {
	list := make([]resp.Value, len(keys))
	for i, key := range keys {
		e, _ := findString(r, key) // a key of another type counts as missing
		list[i] = bulk(e)
	}
	return resp.Array(list...)
}

func strlen(_ *store.Reader, e *store.Entry, _ none) resp.Value {
	if e == nil {
		return resp.Zero
	}
	return resp.Int(int64(e.StringLen()))
}

// rangeOp is an inclusive range within a string or list. Negative indexes count from the end.
type rangeOp struct {
	key        []byte
	start, end int64
}

func parseRange(args [][]byte) (rangeOp, error) {
	start, err := resp.ParseInt(args[2])
	end, err2 := resp.ParseInt(args[3])
	return rangeOp{key: args[1], start: start, end: end}, cmp.Or(err, err2)
}

// resolve converts the range to a half-open range within n bytes or bits. An end index that lies
// before the start of the string is clamped to 0.
func (op *rangeOp) resolve(n int64) (from, to int64) {
	start, end := op.start, op.end
	if start < 0 {
		start = max(start+n, 0)
	}
	if end < 0 {
		end = max(end+n, 0)
	}
	end = min(end, n-1)
	if start > end {
		return 0, 0
	}
	return start, end + 1
}

// reversed reports whether both indexes are negative and in the wrong order. GETRANGE and BITCOUNT
// treat such a range as empty, even if the resolve method would clamp it to the first byte.
func (op *rangeOp) reversed() bool { return op.start < 0 && op.end < 0 && op.start > op.end }

func getRange(r *store.Reader, e *store.Entry, op rangeOp) resp.Value {
	b := r.Borrow(e).Bytes()
	if op.reversed() {
		return emptyBulk
	}
	from, to := op.resolve(int64(len(b)))
	// Sharing makes the next edit copy the whole string, so only large ranges are shared.
	if to-from > max(store.MaxCopied, int64(len(b))/8) {
		return bulkBytes(stringIn(e)[from:to])
	}
	r.Spend(to - from)
	return bulkBytes(clone(b[from:to]))
}

func getExSpecs() []*Spec {
	return []*Spec{
		{
			Name: "getdel", Arity: 2, Flags: FlagFast | FlagRemoves, Keys: oneKey(KeyRW | KeyAccess | KeyDelete), Since: "6.2.0", Complexity: "O(1)",
			Summary: "Deletes a key and returns the string that it held.", Syntax: "key",
			Do: writesKey(store.TypeString, parseKey, getDel),
		},
		{
			Name: "getex", Arity: -2, Flags: FlagFast, Keys: oneKey(KeyRW | KeyAccess | KeyUpdate), Since: "6.2.0", Complexity: "O(1)",
			Summary: "Returns the string stored at a key and optionally sets or removes its TTL.",
			Syntax:  "key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST]",
			Do:      renews(parseGetEx, writesKey(store.TypeString, parseGetEx, getEx)),
		},
	}
}

func getDel(tx *store.Tx, e *store.Entry, key []byte) resp.Value {
	reply := bulk(e)
	if e != nil {
		remove(tx, key)
	}
	return reply
}

// getExOp is a GETEX call. Without a TTL option or PERSIST, the call is a plain read.
type getExOp struct {
	key     []byte
	expiry  expiry
	persist bool
}

// parseGetEx rejects an invalid expire time even if the key does not exist, whereas Redis looks up
// the key first and replies with null.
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

func getEx(tx *store.Tx, e *store.Entry, op getExOp) resp.Value {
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
