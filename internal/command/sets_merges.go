package command

import (
	"cmp"
	"iter"
	"math/bits"
	"slices"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

func setMerges() []*Spec {
	const perMember, perKey = "O(N) in the total number of members", "O(N*M), where N is the size of the smallest set and M is the number of keys"
	read := func(m setMerge, s Spec) *Spec {
		s.Arity, s.Keys, s.Since, s.Syntax = -2, everyKey(KeyRO|KeyAccess), "1.0.0", "key [key ...]"
		s.Tips = []string{"nondeterministic_output_order"}
		s.Do = Reads(parseKeys, m.read)
		return &s
	}
	write := func(m setMerge, s Spec, target KeyFlags) *Spec {
		s.Arity, s.Flags, s.Since, s.Syntax = -3, FlagDenyOOM, "1.0.0", "destination key [key ...]"
		s.Keys = []Keys{{Flags: target, First: 1, Step: 1}, {Flags: KeyRO | KeyAccess, First: 2, Last: -1, Step: 1}}
		s.Do = Writes(parseKeys, m.write(s.Name))
		return &s
	}
	return []*Spec{
		read(union, Spec{Name: "sunion", Complexity: perMember, Summary: "Computes the union of sets."}),
		read(intersection, Spec{Name: "sinter", Complexity: perKey, Summary: "Computes the intersection of sets."}),
		read(difference, Spec{Name: "sdiff", Complexity: perMember, Summary: "Returns the members of the first set that are in none of the others."}),
		write(union, Spec{Name: "sunionstore", Complexity: perMember, Summary: "Computes the union of sets and stores it in a key."}, KeyOW|KeyUpdate),
		write(intersection, Spec{Name: "sinterstore", Complexity: perKey, Summary: "Computes the intersection of sets and stores it in a key."}, KeyRW|KeyUpdate),
		write(difference, Spec{Name: "sdiffstore", Complexity: perMember, Summary: "Subtracts sets from the first set and stores the result in a key."}, KeyOW|KeyUpdate),
		{
			Name: "sintercard", Arity: -3, Flags: FlagMovableKeys, Since: "7.0.0", Complexity: perKey,
			Keys:    []Keys{{Flags: KeyRO | KeyAccess, First: 1, KeyNum: 1, Step: 1}},
			Summary: "Counts the members in the intersection of sets.", Syntax: "numkeys key [key ...] [LIMIT limit]",
			Do: Reads(parseInterCard, sintercard),
		},
	}
}

// setMerge is a set operation: union, intersection or difference.
type setMerge struct {
	merge func(sets []collection.Set) iter.Seq[[]byte]
	// superset selects input sets whose union contains every member of the result.
	superset func(sets []collection.Set) []collection.Set
}

var (
	union        = setMerge{collection.Union, func(sets []collection.Set) []collection.Set { return sets }}
	intersection = setMerge{collection.Intersection, func(sets []collection.Set) []collection.Set {
		smallest := slices.MinFunc(sets, func(a, b collection.Set) int { return cmp.Compare(a.Len(), b.Len()) })
		return []collection.Set{smallest}
	}}
	difference = setMerge{collection.Difference, func(sets []collection.Set) []collection.Set { return sets[:1] }}
)

const (
	mergeWork     = 100 // per member
	mergedPerWork = 4   // bytes that can be hashed and compared for one unit of work
)

func setsAt(r *store.Reader, keys [][]byte) ([]collection.Set, error) {
	sets := make([]collection.Set, len(keys))
	for i, key := range keys {
		e, err := find(r, key, store.TypeSet)
		if err != nil {
			return nil, err
		}
		sets[i] = r.Set(e)
	}
	return sets, nil
}

// members iterates over the result of merging the sets at the given keys. The work of reading the
// sets is charged up front.
func (m setMerge) members(r *store.Reader, keys [][]byte) (iter.Seq[[]byte], error) {
	sets, err := setsAt(r, keys)
	if err != nil {
		return nil, err
	}
	limit, size := int64(0), int64(0) // upper bounds on the result's member count and size in bytes
	for _, s := range m.superset(sets) {
		b := s.Body()
		limit += int64(b.Len)
		size += b.Size()
	}

	for i := range sets {
		// A set is either read in full or searched for each possible member, whichever is cheaper.
		b := sets[i].Body()
		work, bytes := mergeWork*int64(b.Len), b.Size()
		if searchWork*limit+size < work+bytes {
			work, bytes = searchWork*limit, size
		}

		if r.Level() >= 2 { // a merge of n sets compares each member about log n times
			passes := int64(max(bits.Len(uint(len(sets)-1)), 1))
			bytes = min(bytes, bytes*passes/mergedPerWork)
		}
		r.Spend(work + bytes)
	}

	if r.Level() >= 2 {
		r.Spend(valueWork) // for the iterators
	} else {
		r.Spend(size) // for the largest possible result
	}
	if r.Left() < 0 {
		return nil, resp.ErrWork
	}
	return m.merge(sets), nil
}

// result merges the sets at the given keys into a new set, and charges for the members it copies.
func (m setMerge) result(r *store.Reader, keys [][]byte) (collection.Set, error) {
	members, err := m.members(r, keys)
	if err != nil {
		return collection.Set{}, err
	}

	s := r.Set(nil)
	s.Fill(func(yield func([]byte) bool) {
		for member := range members {
			if r.Level() >= 2 {
				r.Spend(int64(len(member)))
			}
			if r.Left() < 0 || !yield(member) {
				return
			}
		}
	})
	if r.Left() < 0 {
		return collection.Set{}, resp.ErrWork
	}
	return s, nil
}

func (m setMerge) read(r *store.Reader, keys [][]byte) resp.Value {
	s, err := m.result(r, keys)
	if err != nil {
		return resp.Err(err)
	}
	return wholeSet(s)
}

func (m setMerge) write(event string) func(tx *store.Tx, keys [][]byte) resp.Value {
	return func(tx *store.Tx, keys [][]byte) resp.Value {
		s, err := m.result(&tx.Reader, keys[1:])
		if err != nil {
			return resp.Err(err)
		}
		return storeResult(tx, keys[0], store.TypeSet, s.Body(), event)
	}
}

// interCardOp is an SINTERCARD call. A limit of 0 means no limit.
type interCardOp struct {
	keys  [][]byte
	limit int64
}

func parseInterCard(args [][]byte) (interCardOp, error) {
	n, err := parseAtLeast(1, args[1], resp.ErrNumKeys)
	switch {
	case err != nil:
		return interCardOp{}, err
	case n > int64(len(args)-2):
		return interCardOp{}, resp.ErrTooManyKeys
	}
	op := interCardOp{keys: args[2 : n+2]}
	for options := args[n+2:]; len(options) > 0; options = options[2:] {
		if len(options) == 1 || !is(options[0], "limit") {
			return interCardOp{}, resp.ErrSyntax
		}
		if op.limit, err = parseAtLeast(0, options[1], resp.ErrLimit); err != nil {
			return interCardOp{}, err
		}
	}
	return op, nil
}

func sintercard(r *store.Reader, op interCardOp) resp.Value {
	if op.limit > 0 { // unlike a merge, lookups are charged only until the limit is reached
		if _, err := setsAt(r, op.keys); err != nil {
			return resp.Err(err)
		}
		return zinterCard(r, combineOp{keys: op.keys, limit: op.limit})
	}
	members, err := intersection.members(r, op.keys)
	if err != nil {
		return resp.Err(err)
	}
	n := int64(0)
	for range members {
		n++
	}
	return resp.Int(n)
}
