package command

import (
	"bytes"
	"iter"
	"math"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// cut is a place in a sorted set: before the member at the position that it returns, or behind all.
type cut func(z *collection.SortedSet) int

// lowest and highest are the ends of a sorted set.
func lowest(*collection.SortedSet) int { return 0 }

func highest(z *collection.SortedSet) int { return z.Len() }

// parseCut reads one end of a range. The cut is behind the members at that end if behind is set,
// otherwise before them.
type parseCut func(text []byte, behind bool) (cut, error)

// cutAtRank reads the position of a member, counted from the end if it is negative.
func cutAtRank(text []byte, behind bool) (cut, error) {
	rank, err := resp.ParseInt(text)
	return func(z *collection.SortedSet) int {
		n, at := int64(z.Len()), rank
		if at < 0 {
			at += n
		}
		if behind && at < n {
			at++
		}
		return int(min(max(at, 0), n))
	}, err
}

// cutAtScore reads a score, which is outside the range if it begins with a parenthesis. As in Redis
// with C's strtod, spaces may stand before it, and no digits at all are 0.
func cutAtScore(text []byte, behind bool) (cut, error) {
	text, outside := bytes.CutPrefix(text, []byte("("))
	score := 0.0
	if len(text) > 0 {
		var ok bool
		if score, _, ok = readDouble(bytes.TrimLeft(text, " \t\n\v\f\r")); !ok {
			return nil, resp.ErrScoreRange
		}
	}
	if outside != behind { // before the next higher score
		if math.IsInf(score, 1) {
			return highest, nil
		}
		score = math.Nextafter(score, math.Inf(1))
	}
	return func(z *collection.SortedSet) int { return z.Search(score, nil) }, nil
}

// cutAtName reads a name after a bracket, or after a parenthesis if it is outside the range; "-"
// and "+" are before and behind all names. The members are taken to have one score. If they do not,
// the range is among those with the lowest, where Redis promises nothing.
func cutAtName(text []byte, behind bool) (cut, error) {
	switch {
	case string(text) == "-":
		return lowest, nil
	case string(text) == "+":
		return highest, nil
	case len(text) == 0 || text[0] != '[' && text[0] != '(':
		return nil, resp.ErrNameRange
	}
	name, outside := text[1:], text[0] == '('
	if outside != behind { // before the next name
		name = append(bytes.Clone(name), 0)
	}
	return func(z *collection.SortedSet) int {
		if z.Len() == 0 {
			return 0
		}
		return z.Search(z.At(0).Score, name)
	}, nil
}

// mirrored counts a cut from the other end.
func mirrored(c cut) cut { return func(z *collection.SortedSet) int { return z.Len() - c(z) } }

// selection is a part of a sorted set, in order or reversed.
type selection struct {
	from, to cut // whatever the order, from is the end with the lower scores
	reverse  bool
	offset   int64 // so many members are left out; if negative, all
	count    int64 // at most so many follow; if negative, all
}

// members are the selected ones of z, which must not change any more.
func (s *selection) members(z collection.SortedSet) run {
	from, to := s.from(&z), s.to(&z)
	n := int64(to - from)
	if s.offset < 0 || s.offset >= n {
		return run{}
	}
	n -= s.offset
	if s.count >= 0 {
		n = min(n, s.count)
	}
	r := run{set: z, first: from + int(s.offset), n: int(n), reverse: s.reverse}
	if s.reverse {
		r.first = to - 1 - int(s.offset)
	}
	return r
}

// run is a run of members of a sorted set that does not change, the higher ones first if reverse is
// set.
type run struct {
	set      collection.SortedSet
	first, n int
	reverse  bool
}

func (r run) all() iter.Seq[collection.Member] {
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

// memberNames are n members as a reply. They must never change.
func memberNames(n int, all iter.Seq[collection.Member]) resp.Value {
	return resp.Made(resp.KindArray, n, func(yield func(resp.Value) bool) {
		for m := range all {
			if !yield(bulkBytes(m.Name)) {
				return
			}
		}
	})
}

// memberPairs are n members with their scores as a reply: each with its score if kind is KindPairs,
// all in one array if it is KindArray. They must never change.
func memberPairs(kind resp.Kind, n int, all iter.Seq[collection.Member]) resp.Value {
	return resp.Made(kind, 2*n, func(yield func(resp.Value) bool) {
		for m := range all {
			if !yield(bulkBytes(m.Name)) || !yield(resp.Double(m.Score)) {
				return
			}
		}
	})
}

// memberArrays are n members as a reply, each with its score in an array of its own in both
// versions of the protocol. They must never change.
func memberArrays(n int, all iter.Seq[collection.Member]) resp.Value {
	return resp.Made(resp.KindArray, n, func(yield func(resp.Value) bool) {
		for m := range all {
			if !yield(resp.Array(bulkBytes(m.Name), resp.Double(m.Score))) {
				return
			}
		}
	})
}
