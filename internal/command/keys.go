package command

import (
	"slices"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// DataSpecs returns all commands that read or modify keys. memorySubs are extra MEMORY subcommands.
func DataSpecs(memorySubs ...*Spec) []*Spec {
	return slices.Concat(
		StringSpecs(), KeySpecs(memorySubs...), HashSpecs(), ListSpecs(), SetSpecs(), SortedSetSpecs(), StreamSpecs(), GeoSpecs(),
		BitmapSpecs(), HyperLogLogSpecs(), SortSpecs(), ScriptSpecs(),
	)
}

// KeySpecs returns the generic commands, as well as the server commands that operate on databases
// or inspect values. memorySubs are additional subcommands of MEMORY.
func KeySpecs(memorySubs ...*Spec) []*Spec {
	return slices.Concat(
		grouped("generic", slices.Concat(existenceSpecs(), ttlSpecs(), expireSpecs(), moveSpecs(), dumpSpecs(), scanSpecs())...),
		grouped("server", databaseSpecs()...),
		introspectionSpecs(memorySubs),
	)
}

func existenceSpecs() []*Spec {
	const perKey = "O(N) in the number of keys"
	return []*Spec{
		{
			Name: "del", Arity: -2, Flags: FlagRemoves, Keys: everyKey(KeyRM | KeyDelete), Since: "1.0.0", Tips: perShard("agg_sum"), Complexity: perKey,
			Summary: "Deletes the specified keys.", Syntax: "key [key ...]",
			Do: Writes(parseKeys, del),
		},
		{
			Name: "unlink", Arity: -2, Flags: FlagFast | FlagRemoves, Keys: everyKey(KeyRM | KeyDelete), Since: "4.0.0",
			Tips: perShard("agg_sum"), Complexity: perKey,
			Summary: "Deletes the specified keys. Equivalent to DEL.", Syntax: "key [key ...]",
			Do: Writes(parseKeys, del),
		},
		{
			Name: "exists", Arity: -2, Flags: FlagFast, Keys: everyKey(KeyRO), Since: "1.0.0", Tips: perShard("agg_sum"), Complexity: perKey,
			Summary: "Counts how many of the specified keys exist. A repeated key is counted each time.", Syntax: "key [key ...]",
			Do: Reads(parseKeys, countKeys((*store.Reader).Peek)),
		},
		{
			Name: "touch", Arity: -2, Flags: FlagFast, Keys: everyKey(KeyRO), Since: "3.2.1", Tips: perShard("agg_sum"), Complexity: perKey,
			Summary: "Updates the last access time of keys and counts those that exist.", Syntax: "key [key ...]",
			Do: Reads(parseKeys, countKeys((*store.Reader).Find)),
		},
		{
			Name: "type", Arity: 2, Flags: FlagFast, Keys: oneKey(KeyRO), Since: "1.0.0", Complexity: "O(1)",
			Summary: "Returns the data type of a key.", Syntax: "key",
			Do: Reads(parseKey, typeOf),
		},
	}
}

func del(tx *store.Tx, keys [][]byte) resp.Value {
	removed := int64(0)
	for _, key := range keys {
		if tx.Left() < 0 {
			break // work limit exceeded; the command will be rolled back
		}
		if remove(tx, key) {
			removed++
		}
	}
	return resp.Int(removed)
}

func countKeys(lookup func(r *store.Reader, key []byte) *store.Entry) func(r *store.Reader, keys [][]byte) resp.Value {
	return func(r *store.Reader, keys [][]byte) resp.Value {
		found := int64(0)
		for _, key := range keys {
			if lookup(r, key) != nil {
				found++
			}
		}
		return resp.Int(found)
	}
}

func typeOf(r *store.Reader, key []byte) resp.Value {
	e := r.Peek(key)
	if e == nil {
		return resp.Simple(store.TypeNone.String())
	}
	return resp.Simple(e.Type().String())
}
