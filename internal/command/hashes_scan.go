package command

import (
	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

func hashScanSpecs() []*Spec {
	return []*Spec{
		{
			Name: "hscan", Arity: -3, Keys: oneKey(KeyRO | KeyAccess), Since: "2.8.0", Tips: nondeterministic(), Complexity: "O(COUNT) per call",
			Summary: "Iterates over the fields of a hash with a cursor.",
			Syntax:  "key cursor [MATCH pattern] [COUNT count] [NOVALUES]",
			Do:      Reads(parseElementScan("novalues"), hscan),
		},
		{
			Name: "hrandfield", Arity: -2, Keys: oneKey(KeyRO | KeyAccess), Since: "6.2.0", Tips: nondeterministic(),
			Complexity: "O(N) in the number of fields returned",
			Summary:    "Returns random fields of a hash, optionally with their values.", Syntax: "key [count [WITHVALUES]]",
			Do: Reads(parseRandom("withvalues"), hrandfield),
		},
	}
}

func hscan(r *store.Reader, op scanOp) resp.Value {
	e, err := find(r, op.key, store.TypeHash)
	if err != nil {
		return resp.Err(err)
	}
	h := r.Hash(e)
	p := op.page(r)
	next := h.Scan(op.cursor, op.count, func(f collection.Field) {
		if !p.includes(f.Name) {
			return
		}
		p.list = append(p.list, bulkBytes(f.Name))
		if !op.noValues {
			p.list = append(p.list, bulkBytes(f.Value))
		}
	})
	return p.reply(next)
}

func hrandfield(r *store.Reader, op randomOp) resp.Value {
	e, err := find(r, op.key, store.TypeHash)
	if err != nil {
		return resp.Err(err)
	}
	h := r.Hash(e)
	return op.reply(r, h.Len(), func(i int) ([]byte, resp.Value) {
		f := h.At(i)
		return f.Name, bulkBytes(f.Value)
	})
}
