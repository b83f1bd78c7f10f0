package command

import (
	"slices"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// HashSpecs returns the hash commands.
func HashSpecs() []*Spec {
	return grouped("hash", slices.Concat(
		hashWrites(), hashCounters(), hashReads(), hashScanSpecs(), fieldTTLSpecs(), fieldExpireSpecs(), fieldGetExSpecs(),
	)...)
}

const perField = "O(N) in the number of fields"

func hashWrites() []*Spec {
	return []*Spec{
		{
			Name: "hset", Arity: -4, Flags: FlagDenyOOM | FlagFast, Keys: oneKey(KeyRW | KeyUpdate), Since: "2.0.0", Complexity: perField,
			Summary: "Sets one or more fields of a hash, creating the key if needed.", Syntax: "key field value [field value ...]",
			Do: Writes(parseFields("hset"), hset),
		},
		{
			Name: "hmset", Arity: -4, Flags: FlagDenyOOM | FlagFast, Keys: oneKey(KeyRW | KeyUpdate), Since: "2.0.0", Complexity: perField,
			Deprecated: "4.0.0", ReplacedBy: "`HSET` with multiple field-value pairs",
			Summary: "Sets one or more fields of a hash, creating the key if needed.", Syntax: "key field value [field value ...]",
			Do: Writes(parseFields("hmset"), func(tx *store.Tx, op fieldsOp) resp.Value {
				if reply := hset(tx, op); reply.IsError() {
					return reply
				}
				return resp.OK
			}),
		},
		{
			Name: "hsetnx", Arity: 4, Flags: FlagDenyOOM | FlagFast, Keys: oneKey(KeyRW | KeyInsert), Since: "2.0.0", Complexity: "O(1)",
			Summary: "Sets a hash field unless it already exists.", Syntax: "key field value",
			Do: writesKey(store.TypeHash, parseFields("hsetnx"), hsetnx),
		},
		{
			Name: "hdel", Arity: -3, Flags: FlagFast, Keys: oneKey(KeyRW | KeyDelete), Since: "2.0.0", Complexity: perField,
			Summary: "Deletes fields from a hash. The key is deleted when the hash becomes empty.", Syntax: "key field [field ...]",
			Do: writesKey(store.TypeHash, parseNames, hdel),
		},
	}
}

func hashReads() []*Spec {
	whole := func(s Spec, kind resp.Kind, names, values bool) *Spec {
		s.Arity, s.Keys, s.Since, s.Syntax = 2, oneKey(KeyRO|KeyAccess), "2.0.0", "key"
		s.Tips, s.Complexity = []string{"nondeterministic_output_order"}, "O(N) in the size of the hash"
		s.Flags, s.Do = FlagLazy, readsKey(store.TypeHash, parseNone, wholeHash(kind, names, values))
		return &s
	}
	return []*Spec{
		{
			Name: "hget", Arity: 3, Flags: FlagFast, Keys: oneKey(KeyRO | KeyAccess), Since: "2.0.0", Complexity: "O(1)",
			Summary: "Returns the value of a hash field.", Syntax: "key field",
			Do: readsKey(store.TypeHash, parseNames, hget),
		},
		{
			Name: "hmget", Arity: -3, Flags: FlagFast, Keys: oneKey(KeyRO | KeyAccess), Since: "2.0.0", Complexity: perField,
			Summary: "Returns the values of the specified hash fields.", Syntax: "key field [field ...]",
			Do: Reads(parseNames, hmget),
		},
		{
			Name: "hexists", Arity: 3, Flags: FlagFast, Keys: oneKey(KeyRO), Since: "2.0.0", Complexity: "O(1)",
			Summary: "Checks whether a hash contains a field.", Syntax: "key field",
			Do: readsKey(store.TypeHash, parseNames, ofField(func(_ collection.Field, found bool) resp.Value { return resp.Flag(found) })),
		},
		{
			Name: "hstrlen", Arity: 3, Flags: FlagFast, Keys: oneKey(KeyRO), Since: "3.2.0", Complexity: "O(1)",
			Summary: "Returns the length in bytes of a hash field's value.", Syntax: "key field",
			Do: readsKey(store.TypeHash, parseNames, ofField(func(f collection.Field, _ bool) resp.Value { return resp.Int(int64(len(f.Value))) })),
		},
		{
			Name: "hlen", Arity: 2, Flags: FlagFast, Keys: oneKey(KeyRO), Since: "2.0.0", Complexity: "O(1)",
			Summary: "Counts the fields in a hash.", Syntax: "key",
			Do: readsKey(store.TypeHash, parseNone, lengthOf),
		},
		whole(Spec{Name: "hgetall", Summary: "Returns all fields and values of a hash."}, resp.KindMap, true, true),
		whole(Spec{Name: "hkeys", Summary: "Returns the field names of a hash."}, resp.KindArray, true, false),
		whole(Spec{Name: "hvals", Summary: "Returns the field values of a hash."}, resp.KindArray, false, true),
	}
}

type fieldsOp struct {
	key   []byte
	pairs [][]byte // alternating fields and values
}

func parseFields(command string) func(args [][]byte) (fieldsOp, error) {
	return func(args [][]byte) (fieldsOp, error) {
		if len(args)%2 != 0 {
			return fieldsOp{}, resp.Arity(command)
		}
		return fieldsOp{key: args[1], pairs: args[2:]}, nil
	}
}

// stepWork is the cost of examining one field in the linear search of a small hash.
const stepWork = 4

// spendSearches charges for n linear searches if a hash of the given length can be small.
func spendSearches(r *store.Reader, length, n int) {
	if length <= collection.MaxSmallFields {
		r.Spend(stepWork * int64(length) * int64(n))
	}
}

// findHash is like find for a hash in which the caller will look up n fields.
func findHash(r *store.Reader, key []byte, n int) (*store.Entry, error) {
	e, err := find(r, key, store.TypeHash)
	spendLookups(r, e, n)
	return e, err
}

// spendLookups charges for looking up n fields in the hash in e, which may be nil.
func spendLookups(r *store.Reader, e *store.Entry, n int) {
	if e != nil {
		spendSearches(r, e.Len(), n)
	}
}

// storeHash is like storeCollection. It also charges for sorting a hash that is no longer small.
func storeHash(tx *store.Tx, e *store.Entry, key []byte, h *collection.Hash, event string) {
	if h.Sorted() && e != nil {
		tx.Spend(manyWork*int64(e.Len()) + e.Size())
	}
	storeCollection(tx, e, key, store.TypeHash, h.Body(), event)
}

func hset(tx *store.Tx, op fieldsOp) resp.Value {
	searches := len(op.pairs) / 2
	if searches > collection.MaxSmallFields {
		searches = 0 // SetAll sorts the hash first
	}
	spendSearches(&tx.Reader, searches/2, searches) // among the new fields
	e, err := findHash(&tx.Reader, op.key, searches)
	if err != nil {
		return resp.Err(err)
	}
	if spendChanges(tx, e, len(op.pairs)/2); tx.Left() < 0 {
		return resp.Err(resp.ErrWork)
	}
	h := tx.Edit(e).Hash()
	added := h.SetAll(op.pairs)
	storeHash(tx, e, op.key, &h, "hset")
	return resp.Int(int64(added))
}

func hdel(tx *store.Tx, e *store.Entry, op namesOp) resp.Value {
	spendLookups(&tx.Reader, e, len(op.names))
	if spendChanges(tx, e, len(op.names)); tx.Left() < 0 {
		return resp.Err(resp.ErrWork)
	}
	h := tx.Edit(e).Hash()
	removed := h.DeleteAll(op.names)
	if removed > 0 {
		storeHash(tx, e, op.key, &h, "hdel")
	}
	return resp.Int(int64(removed))
}

func hsetnx(tx *store.Tx, e *store.Entry, op fieldsOp) resp.Value {
	spendLookups(&tx.Reader, e, 1)
	h := tx.Borrow(e).Hash()
	if _, found := h.Get(op.pairs[0]); found {
		return resp.Zero
	}
	return hset(tx, op)
}

// ofField returns a handler that computes its reply from one hash field, which may not exist.
// The reply must not alias the field.
func ofField(reply func(f collection.Field, found bool) resp.Value) func(r *store.Reader, e *store.Entry, op namesOp) resp.Value {
	return func(r *store.Reader, e *store.Entry, op namesOp) resp.Value {
		spendLookups(r, e, 1)
		h := r.Borrow(e).Hash()
		return reply(h.Get(op.names[0]))
	}
}

func hget(r *store.Reader, e *store.Entry, op namesOp) resp.Value {
	spendLookups(r, e, 1)
	from := pick(r, e, 1)
	h := from.hash()
	return valueOf(from, &h, op.names[0])
}

// valueOf returns a field's value as a reply, or null. h must have been opened by from.
func valueOf(from picker, h *collection.Hash, name []byte) resp.Value {
	f, found := h.Get(name)
	if !found {
		return resp.Null
	}
	return from.bulk(f.Value)
}

func hmget(r *store.Reader, op namesOp) resp.Value {
	e, err := findHash(r, op.key, len(op.names))
	if err != nil {
		return resp.Err(err)
	}
	from := pick(r, e, int64(len(op.names)))
	h := from.hash()
	return eachName(r, op.names, func(name []byte) resp.Value { return valueOf(from, &h, name) })
}

func wholeHash(kind resp.Kind, names, values bool) func(r *store.Reader, e *store.Entry, _ none) resp.Value {
	return func(r *store.Reader, e *store.Entry, _ none) resp.Value {
		h := r.Hash(e)
		n := h.Len()
		if names && values {
			n *= 2
		}
		return resp.Lazy(kind, n, func(yield func(resp.Value) bool) {
			for f := range h.All() {
				if names && !yield(bulkBytes(f.Name)) || values && !yield(bulkBytes(f.Value)) {
					return
				}
			}
		})
	}
}

func hashScanSpecs() []*Spec {
	return []*Spec{
		{
			Name: "hscan", Arity: -3, Keys: oneKey(KeyRO | KeyAccess), Since: "2.8.0", Tips: nondeterministic(), Complexity: "O(COUNT) per call",
			Summary: "Iterates over the fields of a hash using a cursor.",
			Syntax:  "key cursor [MATCH pattern] [COUNT count] [NOVALUES]",
			Do:      readsKey(store.TypeHash, parseElementScan("novalues"), hscan),
		},
		{
			Name: "hrandfield", Arity: -2, Keys: oneKey(KeyRO | KeyAccess), Since: "6.2.0", Tips: nondeterministic(),
			Complexity: "O(N) in the number of fields returned",
			Summary:    "Returns random fields of a hash, optionally with their values.", Syntax: "key [count [WITHVALUES]]",
			Do: readsKey(store.TypeHash, parseRandom("withvalues"), hrandfield),
		},
	}
}

func hscan(r *store.Reader, e *store.Entry, op scanOp) resp.Value {
	from := pick(r, e, int64(op.count))
	h, p := from.hash(), op.page(r)
	if op.cursor != 0 && h.Small() { // Scan hashes every name, including those that it skips
		r.Spend(readWork * int64(h.Len()))
	}
	next := h.Scan(op.cursor, p.count, func(f collection.Field) {
		if !p.includes(f.Name) {
			return
		}
		p.list = append(p.list, from.bulk(f.Name))
		if !op.noValues {
			p.list = append(p.list, from.bulk(f.Value))
		}
	})
	return p.reply(next)
}

func hrandfield(r *store.Reader, e *store.Entry, op randomOp) resp.Value {
	from := op.pick(r, e)
	h := from.hash()
	return op.reply(from, h.Len(), func(i int) ([]byte, resp.Value) {
		f := h.At(i)
		if !op.pairs {
			return f.Name, resp.Null
		}
		return f.Name, from.bulk(f.Value)
	})
}
