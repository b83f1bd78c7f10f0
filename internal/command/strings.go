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
		stringReads(), setSpecs(), getExSpecs(), counterSpecs(), growSpecs(), lcsSpecs(),
	)...)
}

func stringReads() []*Spec {
	const perByte = "O(N) in the number of bytes returned"
	part := Reads(parseRange, getRange)
	return []*Spec{
		{
			Name: "get", Arity: 2, Flags: FlagFast, Keys: oneKey(KeyRO | KeyAccess), Since: "1.0.0", Complexity: "O(1)",
			Summary: "Returns the string stored at a key.", Syntax: "key",
			Do: Reads(parseKey, get),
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
			Do: Reads(parseKey, strlen),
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

func get(r *store.Reader, key []byte) resp.Value {
	e, err := findString(r, key)
	if err != nil {
		return resp.Err(err)
	}
	return bulk(e)
}

func mget(r *store.Reader, keys [][]byte) resp.Value {
	list := make([]resp.Value, len(keys))
	for i, key := range keys {
		e, _ := findString(r, key) // a key of another type counts as missing
		list[i] = bulk(e)
	}
	return resp.Array(list...)
}

func strlen(r *store.Reader, key []byte) resp.Value {
	e, err := findString(r, key)
	switch {
	case err != nil:
		return resp.Err(err)
	case e == nil:
		return resp.Zero
	}
	return resp.Int(int64(len(e.Value().Bytes())))
}

// rangeOp is an inclusive range of a string or list. Negative indexes count from the end.
type rangeOp struct {
	key        []byte
	start, end int64
}

func parseRange(args [][]byte) (rangeOp, error) {
	start, err := resp.ParseInt(args[2])
	end, err2 := resp.ParseInt(args[3])
	return rangeOp{key: args[1], start: start, end: end}, cmp.Or(err, err2)
}

// resolve converts the range to [from, to) within n bytes or bits. An end that lies before the
// start of the string is clamped to the first byte.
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
// treat such a range as empty, even if resolve would clamp it to the first byte.
func (op *rangeOp) reversed() bool { return op.start < 0 && op.end < 0 && op.start > op.end }

func getRange(r *store.Reader, op rangeOp) resp.Value {
	b, err := stringAt(r, op.key)
	if err != nil {
		return resp.Err(err)
	}
	if op.reversed() {
		return emptyBulk
	}
	from, to := op.resolve(int64(len(b)))
	return bulkBytes(b[from:to])
}
