package command

import (
	"iter"
	"math"
	"slices"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

const randomWork = 200

// randomOp is an HRANDFIELD, SRANDMEMBER or ZRANDMEMBER call.
type randomOp struct {
	single bool  // no count was given: reply with one element or null
	count  int64 // if negative, elements may repeat
	pairs  bool  // include each element's value or score
}

// pick returns the picker for the call's reply.
func (op *randomOp) pick(r *store.Reader, e *store.Entry) picker {
	return pick(r, e, max(op.count, -op.count))
}

// reply returns the reply for a collection of n elements. The at callback returns the name of
// element i from the picker's handle, and the reply for its value or score.
func (op *randomOp) reply(from picker, n int, at func(i int) (name []byte, with resp.Value)) resp.Value {
	r := from.r
	if op.single {
		if n == 0 {
			return resp.Null
		}
		name, _ := at(int(r.Random64() % uint64(n)))
		return from.bulk(name)
	}
	positions, picked, err := randomIndexes(r, n, op.count)
	if err != nil {
		return resp.Err(err)
	}
	kind := resp.KindArray
	if op.pairs {
		kind, picked = resp.KindPairs, 2*picked
	}
	return from.array(kind, picked, func(yield func(resp.Value) bool) {
		for i := range positions {
			name, with := at(i)
			if !yield(from.bulk(name)) || op.pairs && !yield(with) {
				return
			}
		}
	})
}

// parseRandom returns a parser for a randomOp. pairs is the name of the option that requests values
// or scores, or "" if the command has no such option.
func parseRandom(pairs string) func(args [][]byte) (randomOp, error) {
	return func(args [][]byte) (randomOp, error) {
		op := randomOp{single: len(args) == 2}
		if op.single {
			return op, nil
		}
		n, err := resp.ParseInt(args[2])
		switch {
		case err != nil:
			return randomOp{}, err
		case n == math.MinInt64:
			return randomOp{}, resp.ErrCountRange
		}
		op.count = n
		if len(args) == 3 {
			return op, nil
		}
		if len(args) > 4 || pairs == "" || !is(args[3], pairs) {
			return randomOp{}, resp.ErrSyntax
		}
		op.pairs = true
		if n < -maxPairs || n > maxPairs {
			return randomOp{}, resp.ErrOutOfRange
		}
		return op, nil
	}
}

// maxPairs is the largest count that Redis accepts with WITHVALUES or WITHSCORES.
const maxPairs = 1<<62 - 1

// randomIndexes picks indexes in [0, n). A positive count selects that many distinct indexes, and a
// negative count selects -count indexes that may repeat. If count >= n, all indexes are returned in
// order, at no cost.
func randomIndexes(r *store.Reader, n int, count int64) (positions iter.Seq[int], picked int, err error) {
	if n == 0 || count >= int64(n) {
		return func(yield func(int) bool) {
			for i := range n {
				if !yield(i) {
					return
				}
			}
		}, n, nil
	}
	times := max(count, -count)
	if r.Spend(min(times, r.Left()+1) * randomWork); r.Left() < 0 {
		return nil, 0, resp.ErrWork
	}
	list := make([]int, 0, times)
	if count < 0 {
		for range times {
			list = append(list, int(r.Random64()%uint64(n)))
		}
		return slices.Values(list), len(list), nil
	}
	// Floyd's algorithm: every subset is equally likely.
	seen := make(map[int]struct{}, times)
	for last := n - int(times); last < n; last++ {
		i := int(r.Random64() % uint64(last+1))
		if _, again := seen[i]; again {
			i = last
		}
		seen[i] = struct{}{}
		list = append(list, i)
	}
	return slices.Values(list), len(list), nil
}
