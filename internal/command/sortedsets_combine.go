package command

import (
	"bytes"
	"cmp"
	"iter"
	"math"
	"slices"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

func combineSpecs() []*Spec {
	const (
		weights   = " [WEIGHTS weight [weight ...]] [AGGREGATE <SUM | MIN | MAX>]"
		union     = "O(N)+O(M*log(M)) with N members in all sets and M in the result"
		inter     = "O(N*K)+O(M*log(M)) with N members in the smallest of K sets and M in the result"
		diff      = "O(N*K)+O(M*log(M)) with N members in the first of K sets and M in the result"
		plainSets = "Members of unsorted input sets are given a score of 1."
	)
	from := func(first int) Keys { return Keys{Flags: KeyRO | KeyAccess, First: first, KeyNum: 1, Step: 1} }
	read := func(name string, f combineForm, s Spec) *Spec {
		s.Name, s.Arity, s.Flags, s.Keys = name, -3, FlagMovableKeys, []Keys{from(1)}
		s.Syntax = "numkeys key [key ...]" + s.Syntax
		f.command = name
		s.Do = Reads(f.parse, combineRead)
		return &s
	}
	write := func(name string, f combineForm, s Spec) *Spec {
		f.command, f.store = name, true
		s.Name, s.Arity, s.Flags = name, -4, FlagDenyOOM|FlagMovableKeys
		s.Keys = []Keys{{Flags: KeyOW | KeyUpdate, First: 1, Step: 1}, from(2)}
		s.Syntax = "destination numkeys key [key ...]" + s.Syntax
		s.Do = Writes(f.parse, combineStore(name))
		return &s
	}
	unions, inters := combineForm{combination: unite, weighted: true}, combineForm{combination: intersect, weighted: true}
	diffs := combineForm{combination: subtract}
	return []*Spec{
		read("zunion", unions, Spec{
			Since: "6.2.0", Complexity: union, Syntax: weights + " [WITHSCORES]",
			Summary: "Computes the union of sorted sets. " + plainSets,
		}),
		read("zinter", inters, Spec{
			Since: "6.2.0", Complexity: inter, Syntax: weights + " [WITHSCORES]",
			Summary: "Computes the intersection of sorted sets. " + plainSets,
		}),
		read("zdiff", diffs, Spec{
			Since: "6.2.0", Complexity: diff, Syntax: " [WITHSCORES]",
			Summary: "Returns the members of the first sorted set that are in none of the others.",
		}),
		write("zunionstore", unions, Spec{
			Since: "2.0.0", Complexity: union, Syntax: weights,
			Summary: "Computes the union of sorted sets and stores it in a key. " + plainSets,
		}),
		write("zinterstore", inters, Spec{
			Since: "2.0.0", Complexity: inter, Syntax: weights,
			Summary: "Computes the intersection of sorted sets and stores it in a key. " + plainSets,
		}),
		write("zdiffstore", diffs, Spec{
			Since: "6.2.0", Complexity: diff, Summary: "Subtracts sorted sets from the first one and stores the result in a key.",
		}),
		{
			Name: "zintercard", Arity: -3, Flags: FlagMovableKeys, Keys: []Keys{from(1)}, Since: "7.0.0",
			Complexity: "O(N*K) with N members in the smallest of K sets", Summary: "Counts the members in the intersection of sorted sets.",
			Syntax: "numkeys key [key ...] [LIMIT limit]",
			Do:     Reads(combineForm{command: "zintercard", count: true}.parse, zinterCard),
		},
	}
}

// combineOp is a union, intersection or difference of sorted sets.
type combineOp struct {
	combination
	destination []byte // nil if the result is returned instead of stored
	keys        [][]byte
	weights     []float64 // one per key; nil if all are 1
	aggregate   aggregate // combines a member's scores from several sets
	counted     bool      // AGGREGATE COUNT: every score is treated as 1
	withScores  bool
	limit       int64 // the LIMIT option of ZINTERCARD; 0 for none
}

// combination computes the members of the result. It may reorder its inputs.
type combination func(r *store.Reader, in []source, a aggregate) []collection.Member

// combineForm describes the argument syntax of one command.
type combineForm struct {
	command string
	combination
	weighted bool // accepts WEIGHTS and AGGREGATE
	store    bool // the first key is the destination
	count    bool // the reply is only the number of members
}

func (f combineForm) parse(args [][]byte) (combineOp, error) {
	op := combineOp{combination: f.combination, aggregate: addScores}
	args = args[1:]
	if f.store {
		op.destination, args = args[0], args[1:]
	}
	n, err := resp.ParseInt(args[0])
	switch {
	case err != nil:
		return op, err
	case n < 1:
		return op, resp.NoInputKey(f.command)
	case n >= int64(len(args)):
		return op, resp.ErrSyntax
	}
	op.keys = args[1 : n+1]
	for options := args[n+1:]; len(options) > 0; {
		consumed, err := f.parseOption(&op, options)
		if err != nil {
			return op, err
		}
		options = options[consumed:]
	}
	return op, nil
}

func (f combineForm) parseOption(op *combineOp, options [][]byte) (consumed int, err error) {
	switch arg := options[0]; {
	case f.weighted && is(arg, "weights") && len(options) > len(op.keys):
		op.weights = make([]float64, len(op.keys))
		for i := range op.weights {
			var ok bool
			if op.weights[i], ok = parseDouble(options[i+1]); !ok {
				return 0, resp.ErrWeight
			}
		}
		return 1 + len(op.keys), nil
	case f.weighted && is(arg, "aggregate") && len(options) > 1:
		if op.counted = is(options[1], "count"); op.counted {
			op.aggregate = addScores
			return 2, nil
		}
		op.aggregate, err = parseAggregate(options[1])
		return 2, err
	case !f.store && !f.count && is(arg, "withscores"):
		op.withScores = true
		return 1, nil
	case f.count && is(arg, "limit") && len(options) > 1:
		op.limit, err = parseAtLeast(0, options[1], resp.ErrLimit)
		return 2, err
	}
	return 0, resp.ErrSyntax
}

type aggregate func(a, b float64) float64

func parseAggregate(arg []byte) (aggregate, error) {
	switch {
	case is(arg, "sum"):
		return addScores, nil
	case is(arg, "min"):
		return func(a, b float64) float64 {
			if b < a {
				return b
			}
			return a
		}, nil
	case is(arg, "max"):
		return func(a, b float64) float64 {
			if b > a {
				return b
			}
			return a
		}, nil
	}
	return nil, resp.ErrSyntax
}

// addScores adds two scores. As in Redis, opposite infinities sum to 0.
func addScores(a, b float64) float64 { return orZero(a + b) }

func orZero(score float64) float64 {
	if math.IsNaN(score) {
		return 0
	}
	return score
}

// source is one input to a combination: either a sorted set, or a plain set whose members all have
// a score of 1. Each weighted score is converted to float64 before it is summed, which prevents a
// fused multiply-add from making the result CPU-dependent.
type source struct {
	n       int
	sorted  collection.SortedSet // used if plain is nil
	plain   *collection.Set
	weight  float64
	counted bool // AGGREGATE COUNT: every score is treated as 1
}

// sources looks up the input sets. A missing key counts as an empty set.
func (op *combineOp) sources(r *store.Reader) ([]source, error) {
	in := make([]source, len(op.keys))
	for i, key := range op.keys {
		in[i].weight, in[i].counted = 1, op.counted
		if op.weights != nil {
			in[i].weight = op.weights[i]
		}
		if r.Left() < 0 {
			return nil, resp.ErrWork
		}
		e := r.Find(key)
		if e != nil && e.Type() == store.TypeSet {
			plain := r.Set(e)
			in[i].plain, in[i].n = &plain, plain.Len()
			continue
		}
		if e != nil && e.Type() != store.TypeSortedSet {
			return nil, resp.ErrWrongType
		}
		in[i].sorted = r.SortedSet(e)
		in[i].n = in[i].sorted.Len()
	}
	return in, nil
}

// smallestFirst sorts the inputs by size. Redis adds scores in this order, which affects rounding.
func smallestFirst(in []source) {
	slices.SortStableFunc(in, func(a, b source) int { return cmp.Compare(a.n, b.n) })
}

func (s *source) all() iter.Seq[collection.Member] {
	if s.plain == nil {
		return s.sorted.From(0)
	}
	return mapped(s.plain.All(), func(name []byte) collection.Member { return collection.Member{Name: name, Score: 1} })
}

// score returns a member's weighted score. The result may be NaN.
func (s *source) score(name []byte) (score float64, found bool) {
	score = 1
	if s.plain == nil {
		score, found = s.sorted.Score(name)
	} else {
		found = s.plain.Has(name)
	}
	return s.weighted(score), found
}

// weighted applies the weight to a score. The result may be NaN.
func (s *source) weighted(score float64) float64 {
	if s.counted {
		score = 1
	}
	return float64(s.weight * score)
}

const uniteWork = 400

func unite(r *store.Reader, in []source, a aggregate) []collection.Member {
	smallestFirst(in)
	var all []collection.Member
	indexes := map[string]int{} // maps a member's name to its index in all
	for i := range in {
		for m := range in[i].all() {
			if r.Spend(uniteWork + int64(len(m.Name))); r.Left() < 0 {
				return nil
			}
			score := orZero(in[i].weighted(m.Score))
			if at, known := indexes[string(m.Name)]; known {
				all[at].Score = a(all[at].Score, score)
				continue
			}
			if len(in) > 1 {
				indexes[string(m.Name)] = len(all)
			}
			all = append(all, collection.Member{Name: m.Name, Score: score})
		}
	}
	return all
}

func intersect(r *store.Reader, in []source, a aggregate) []collection.Member {
	var common []collection.Member
	eachCommon(r, in, func(m collection.Member) bool {
		score := orZero(in[0].weighted(m.Score))
		for i := range in[1:] {
			other, _ := in[i+1].score(m.Name)
			score = a(score, other)
		}
		common = append(common, collection.Member{Name: m.Name, Score: score})
		return true
	})
	return common
}

// spendOnProbe charges for looking up a member of the first input in the others, and for keeping
// it.
func spendOnProbe(r *store.Reader, m collection.Member, in []source) {
	work := int64(readWork + len(m.Name)*len(in))
	for i := range in[1:] {
		if in[0].plain != nil && in[i+1].plain != nil { // all sets have the same order
			work += seekWork
		} else {
			work += searchWork
		}
	}
	allocating := int64(valueWork + len(m.Name)*len(in))
	r.Spend(allocating)
	r.SpendTime(max(work-allocating, 0))
}

// eachCommon calls fn for each member that is in all inputs, until fn returns false. It sorts the
// inputs by size, and the members passed to fn come from the smallest input.
func eachCommon(r *store.Reader, in []source, fn func(m collection.Member) bool) {
	smallestFirst(in)
	for m := range in[0].all() {
		if spendOnProbe(r, m, in); r.Left() < 0 {
			return
		}
		missing := func(s source) bool {
			_, found := s.score(m.Name)
			return !found
		}
		if !slices.ContainsFunc(in[1:], missing) && !fn(m) {
			return
		}
	}
}

func subtract(r *store.Reader, in []source, _ aggregate) []collection.Member {
	var left []collection.Member
	for m := range in[0].all() {
		if spendOnProbe(r, m, in); r.Left() < 0 {
			return nil
		}
		has := func(s source) bool {
			_, found := s.score(m.Name)
			return found
		}
		if !slices.ContainsFunc(in[1:], has) {
			left = append(left, m)
		}
	}
	return left
}

// result returns the combined members in unspecified order. Their names alias immutable memory.
func (op *combineOp) result(r *store.Reader) ([]collection.Member, error) {
	in, err := op.sources(r)
	if err != nil {
		return nil, err
	}
	members := op.combination(r, in, op.aggregate)
	if r.Left() < 0 {
		return nil, resp.ErrWork
	}
	return members, nil
}

func combineRead(r *store.Reader, op combineOp) resp.Value {
	members, err := op.result(r)
	if err != nil {
		return resp.Err(err)
	}
	slices.SortFunc(members, func(a, b collection.Member) int {
		return cmp.Or(cmp.Compare(a.Score, b.Score), bytes.Compare(a.Name, b.Name))
	})
	if op.withScores {
		return memberList{len(members), slices.Values(members)}.pairs(resp.KindPairs)
	}
	return memberList{len(members), slices.Values(members)}.names()
}

func combineStore(event string) func(tx *store.Tx, op combineOp) resp.Value {
	return func(tx *store.Tx, op combineOp) resp.Value {
		members, err := op.result(&tx.Reader)
		if err != nil {
			return resp.Err(err)
		}
		return storeMembers(tx, op.destination, slices.Values(members), event)
	}
}

func zinterCard(r *store.Reader, op combineOp) resp.Value {
	in, err := op.sources(r)
	if err != nil {
		return resp.Err(err)
	}
	n := int64(0)
	eachCommon(r, in, func(collection.Member) bool {
		n++
		return n != op.limit
	})
	if r.Left() < 0 {
		return resp.Err(resp.ErrWork)
	}
	return resp.Int(n)
}
