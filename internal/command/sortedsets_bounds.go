package command

import (
	"bytes"
	"iter"
	"math"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// rangeBound resolves one end of a range in a sorted set. It returns the index of the first member
// after the bound, or Len() if there is none.
type rangeBound func(z *collection.SortedSet) int

// lowest and highest are the bounds for the start and the end of a sorted set.
func lowest(*collection.SortedSet) int { return 0 }

func highest(z *collection.SortedSet) int { return z.Len() }

// boundParser parses one end of a range. An upper bound lies after the members in the range, and a
// lower bound lies before them.
type boundParser func(text []byte, upper bool) (rangeBound, error)

// parseRankBound parses a rank, which counts from the end if negative.
func parseRankBound(text []byte, upper bool) (rangeBound, error) {
	rank, err := resp.ParseInt(text)
	return func(z *collection.SortedSet) int {
		n, at := int64(z.Len()), rank
		if at < 0 {
			at += n
		}
		if upper && at < n {
			at++
		}
		return int(min(max(at, 0), n))
	}, err
}

// parseScoreBound parses a score, which is exclusive if prefixed with "(". As with strtod in Redis,
// leading spaces are allowed and an empty string is 0.
func parseScoreBound(text []byte, upper bool) (rangeBound, error) {
	text, exclusive := bytes.CutPrefix(text, []byte("("))
	score := 0.0
	if len(text) > 0 {
		var ok bool
		if score, _, ok = readDouble(bytes.TrimLeft(text, " \t\n\v\f\r")); !ok {
			return nil, resp.ErrScoreRange
		}
	}
	if exclusive != upper { // the bound lies after the members with this score
		if math.IsInf(score, 1) {
			return highest, nil
		}
		score = math.Nextafter(score, math.Inf(1))
	}
	return func(z *collection.SortedSet) int { return z.Search(score, nil) }, nil
}

// parseLexBound parses a name prefixed with "[" (inclusive) or "(" (exclusive). "-" and "+" denote
// the ends of the set. The names are assumed to be in ascending order, as they are if all members
// have the same score. Otherwise the result is unspecified, as in Redis, but the same on all nodes.
func parseLexBound(text []byte, upper bool) (rangeBound, error) {
	switch {
	case string(text) == "-":
		return lowest, nil
	case string(text) == "+":
		return highest, nil
	case len(text) == 0 || text[0] != '[' && text[0] != '(':
		return nil, resp.ErrLexRange
	}
	name, exclusive := text[1:], text[0] == '('
	if exclusive != upper { // the bound lies after the member with this name
		name = append(bytes.Clone(name), 0)
	}
	return func(z *collection.SortedSet) int { return z.SearchName(name) }, nil
}

// mirrored returns a bound that counts from the opposite end.
func mirrored(c rangeBound) rangeBound {
	return func(z *collection.SortedSet) int { return z.Len() - c(z) }
}

// selection is a range within a sorted set, in ascending or descending order.
type selection struct {
	from, to rangeBound // low and high end, even for a reverse range
	reverse  bool
	offset   int64 // number of members to skip; a negative offset skips all
	count    int64 // maximum number of members; negative for no limit
}

// members returns the selected members of z. The result is valid as long as z is unchanged.
func (s *selection) members(z collection.SortedSet) memberSpan {
	from, to := s.from(&z), s.to(&z)
	n := int64(to - from)
	if s.offset < 0 || s.offset >= n {
		return memberSpan{}
	}
	n -= s.offset
	if s.count >= 0 {
		n = min(n, s.count)
	}
	r := memberSpan{set: z, first: from + int(s.offset), n: int(n), reverse: s.reverse}
	if s.reverse {
		r.first = to - 1 - int(s.offset)
	}
	return r
}

// memberSpan is a contiguous range of a sorted set, in ascending or descending order.
type memberSpan struct {
	set      collection.SortedSet
	first, n int
	reverse  bool
}

func (r memberSpan) all() iter.Seq[collection.Member] {
	return func(yield func(collection.Member) bool) {
		if r.n == 0 {
			return
		}
		from := r.set.From
		if r.reverse {
			from = r.set.Back
		}
		left := r.n
		for m := range from(r.first) {
			left--
			if !yield(m) || left == 0 {
				return
			}
		}
	}
}

// retain returns the members of a span of the borrowed sorted set in e. Later changes to the set do
// not affect the result.
func (r memberSpan) retain(reader *store.Reader, e *store.Entry) memberList {
	reader.Spend(valueWork) // for the iterators
	all, ok := copyRange(reader, r.all(), r.n, func(m *collection.Member) *[]byte { return &m.Name })
	if !ok {
		r.set = reader.SortedSet(e)
		all = r.all()
	}
	return memberList{n: r.n, all: all}
}

// memberList is a sequence of n immutable members.
type memberList struct {
	n   int
	all iter.Seq[collection.Member]
}

// names returns the names of the members as a reply.
func (l memberList) names() resp.Value {
	return resp.Lazy(resp.KindArray, l.n, func(yield func(resp.Value) bool) {
		for m := range l.all {
			if !yield(bulkBytes(m.Name)) {
				return
			}
		}
	})
}

// pairs returns the members and their scores as a reply. They are grouped in pairs if kind is
// KindPairs and form a flat list if it is KindArray.
func (l memberList) pairs(kind resp.Kind) resp.Value {
	return resp.Lazy(kind, 2*l.n, func(yield func(resp.Value) bool) {
		for m := range l.all {
			if !yield(bulkBytes(m.Name)) || !yield(resp.Double(m.Score)) {
				return
			}
		}
	})
}

// arrays returns the members as [member, score] arrays in both RESP2 and RESP3.
func (l memberList) arrays() resp.Value {
	return resp.Lazy(resp.KindArray, l.n, mapped(l.all, func(m collection.Member) resp.Value {
		return resp.Array(bulkBytes(m.Name), resp.Double(m.Score))
	}))
}
