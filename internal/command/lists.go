package command

import (
	"bytes"
	"iter"
	"math"
	"slices"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// ListSpecs returns the list commands.
func ListSpecs() []*Spec {
	return grouped("list", slices.Concat(pushPopSpecs(), listReads(), listWrites(), blockingListSpecs())...)
}

func listReads() []*Spec {
	return []*Spec{
		{
			Name: "llen", Arity: 2, Flags: FlagFast, Keys: oneKey(KeyRO), Since: "1.0.0", Complexity: "O(1)",
			Summary: "Counts the elements in a list.", Syntax: "key",
			Do: readsKey(store.TypeList, parseNone, lengthOf),
		},
		{
			Name: "lrange", Arity: 4, Keys: oneKey(KeyRO | KeyAccess), Since: "1.0.0", Complexity: "O(N) in the number of elements returned",
			Summary: "Returns the elements of a list between two indexes, inclusive.", Syntax: "key start stop",
			Do: readsKey(store.TypeList, parseRange, lrange),
		},
		{
			Name: "lindex", Arity: 3, Keys: oneKey(KeyRO | KeyAccess), Since: "1.0.0", Complexity: "O(log N)",
			Summary: "Returns the element at an index in a list.", Syntax: "key index",
			Do: readsKey(store.TypeList, parseIndex, lindex),
		},
		{
			Name: "lpos", Arity: -3, Keys: oneKey(KeyRO | KeyAccess), Since: "6.0.6", Complexity: "O(N) in the number of elements examined",
			Summary: "Returns the indexes of matching elements in a list.",
			Syntax:  "key element [RANK rank] [COUNT num-matches] [MAXLEN len]",
			Do:      Reads(parseLPos, lpos),
		},
	}
}

func listWrites() []*Spec {
	return []*Spec{
		{
			Name: "lset", Arity: 4, Flags: FlagDenyOOM, Keys: oneKey(KeyRW | KeyUpdate), Since: "1.0.0", Complexity: "O(log N)",
			Summary: "Replaces the element at an index in a list.", Syntax: "key index element",
			Do: writesKey(store.TypeList, parseIndex, lset),
		},
		{
			Name: "linsert", Arity: 5, Flags: FlagDenyOOM, Keys: oneKey(KeyRW | KeyInsert), Since: "2.2.0",
			Complexity: "O(N) in the number of elements before the pivot",
			Summary:    "Inserts an element into a list before or after the first occurrence of a pivot.", Syntax: "key <BEFORE | AFTER> pivot element",
			Do: writesKey(store.TypeList, parseLInsert, linsert),
		},
		{
			Name: "lrem", Arity: 4, Keys: oneKey(KeyRW | KeyDelete), Since: "1.0.0", Complexity: "O(N) in the number of elements examined",
			Summary: "Removes occurrences of an element from a list. The key is deleted when the list becomes empty.", Syntax: "key count element",
			Do: writesKey(store.TypeList, parseIndex, lrem),
		},
		{
			Name: "ltrim", Arity: 4, Keys: oneKey(KeyRW | KeyDelete), Since: "1.0.0", Complexity: "O(log N)",
			Summary: "Trims a list to a range of indexes. The key is deleted when the list becomes empty.", Syntax: "key start stop",
			Do: writesKey(store.TypeList, parseRange, ltrim),
		},
	}
}

// listRange converts inclusive start and stop indexes to a half-open range within n elements.
// Negative indexes count from the end.
func listRange(start, stop int64, n int) (from, to int) {
	last := int64(n) - 1
	if start < 0 {
		start = max(start+last+1, 0)
	}
	if stop < 0 {
		stop += last + 1
	}
	stop = min(stop, last)
	if start > stop {
		return 0, 0
	}
	return int(start), int(stop + 1)
}

func lrange(r *store.Reader, e *store.Entry, op rangeOp) resp.Value {
	if e == nil {
		return resp.Empty
	}
	from, to := listRange(op.start, op.end, e.Len())
	return itemArray(r, e, to-from, func(l *collection.List) iter.Seq[[]byte] { return l.From(from) })
}

// indexOp is a call that refers to one index in a list. For LREM, the index field holds the count.
type indexOp struct {
	key   []byte
	index int64
	item  []byte // the element argument, if the command takes one
}

// parseIndex rejects an invalid index even if the key does not exist, whereas Redis looks up the
// key first.
func parseIndex(args [][]byte) (indexOp, error) {
	index, err := resp.ParseInt(args[2])
	op := indexOp{key: args[1], index: index}
	if len(args) > 3 {
		op.item = args[3]
	}
	return op, err
}

// resolve returns the absolute index in a list of n elements and reports whether it is in range. A
// negative index counts from the end.
func (op *indexOp) resolve(n int) (i int, found bool) {
	at := op.index
	if at < 0 {
		at += int64(n)
	}
	return int(at), at >= 0 && at < int64(n)
}

func lindex(r *store.Reader, e *store.Entry, op indexOp) resp.Value {
	l := r.Borrow(e).List()
	i, found := op.resolve(l.Len())
	if !found {
		return resp.Null
	}
	return bulkBytes(retain(r, l.At(i)))
}

func lset(tx *store.Tx, e *store.Entry, op indexOp) resp.Value {
	if e == nil {
		return resp.Err(resp.ErrNoSuchKey)
	}
	l := tx.Edit(e).List()
	i, found := op.resolve(l.Len())
	if !found {
		return resp.Err(resp.ErrIndex)
	}
	tx.SpendChanges(1)
	l.Set(i, op.item)
	storeCollection(tx, e, op.key, store.TypeList, l.Body(), "lset")
	return resp.OK
}

type linsertOp struct {
	key, pivot, item []byte
	after            bool
}

func parseLInsert(args [][]byte) (linsertOp, error) {
	op := linsertOp{key: args[1], pivot: args[3], item: args[4], after: is(args[2], "after")}
	if !op.after && !is(args[2], "before") {
		return linsertOp{}, resp.ErrSyntax
	}
	return op, nil
}

func linsert(tx *store.Tx, e *store.Entry, op linsertOp) resp.Value {
	if e == nil {
		return resp.Zero
	}
	l, at := tx.Edit(e).List(), -1
	for at = range occurrences(&tx.Reader, &l, op.pivot, firstEnd, l.Len()) {
		break
	}
	if at < 0 {
		return resp.Int(-1)
	}
	tx.SpendChanges(1)
	l.InsertBeside(at, op.after, op.item)
	storeCollection(tx, e, op.key, store.TypeList, l.Body(), "linsert")
	return resp.Int(int64(l.Len()))
}

// lrem removes occurrences of op.item. It removes the first op.index occurrences if op.index is
// positive, the last -op.index if it is negative, and all of them if it is 0.
func lrem(tx *store.Tx, e *store.Entry, op indexOp) resp.Value {
	if e == nil {
		return resp.Zero
	}
	l, from, limit := tx.Edit(e).List(), 0, op.index
	if limit <= 0 {
		limit = math.MaxInt64
	}
	if left := op.index; left < 0 {
		for from = range occurrences(&tx.Reader, &l, op.item, lastEnd, l.Len()) {
			if left++; left == 0 {
				break
			}
		}
	}

	passed := 0 // bytes examined since the last removal
	removed := l.Remove(op.item, from, func(item []byte) (equal, more bool) {
		if tx.Level() >= 2 {
			equal = compareItem(&tx.Reader, item, op.item)
		} else {
			equal = bytes.Equal(item, op.item)
			tx.SpendTime(compareWork)
			tx.Spend(int64(len(item)))
		}

		passed += len(item)
		if equal {
			spendOnRemoval(tx, passed)
			passed = 0
			limit--
		}
		return equal, limit > 0 && tx.Left() >= 0
	})
	if removed > 0 {
		storeCollection(tx, e, op.key, store.TypeList, l.Body(), "lrem")
	}
	return resp.Int(int64(removed))
}

// spendOnRemoval charges for removing a list item, given the bytes since the previous removal. Only
// the blocks that lose an item are copied. Their boundaries differ between nodes, but at most two
// of them overlap those bytes. Level 1 has already charged for every byte.
func spendOnRemoval(tx *store.Tx, passed int) {
	if tx.Level() >= 2 {
		tx.Spend(int64(min(passed, 2*blockBytes)))
	}
}

func ltrim(tx *store.Tx, e *store.Entry, op rangeOp) resp.Value {
	if e == nil {
		return resp.OK
	}
	l := tx.Edit(e).List()
	from, to := listRange(op.start, op.end, l.Len())
	tx.SpendChanges(2)
	l.Delete(to, l.Len())
	l.Delete(0, from)
	storeCollection(tx, e, op.key, store.TypeList, l.Body(), "ltrim")
	return resp.OK
}

// compareWork is the cost of comparing the next item of a list with a value, excluding its bytes.
const compareWork = 15

const (
	// skippedPerWork is the number of bytes that a search can step over for one unit of work.
	skippedPerWork = 32
	// compareChunk is the number of bytes that are compared at a time. The cost of stepping over an
	// item includes its first chunk.
	compareChunk = 256
)

// compareItem reports whether the next item of a list equals want, and charges for the comparison.
// Most items differ in their length or their first bytes, so the rest is never compared.
func compareItem(r *store.Reader, item, want []byte) bool {
	if r.Level() < 2 {
		r.SpendTime(compareWork)
		if len(item) == len(want) {
			r.SpendTime(copyWork(len(item)))
		}
		return bytes.Equal(item, want)
	}

	r.SpendTime(compareWork + int64(min(len(item), blockBytes)/skippedPerWork))
	if len(item) != len(want) {
		return false
	}

	for len(item) > compareChunk {
		if !bytes.Equal(item[:compareChunk], want[:compareChunk]) {
			return false
		}
		item, want = item[compareChunk:], want[compareChunk:]
		r.SpendTime(compareChunk / store.HashedPerWork)
	}
	return bytes.Equal(item, want)
}

// occurrences iterates over the indexes at which want occurs in l. It starts at the given end of
// the list and examines at most limit items.
func occurrences(r *store.Reader, l *collection.List, want []byte, from end, limit int) iter.Seq[int] {
	return func(yield func(int) bool) {
		examined := 0
		for item := range from.items(l) {
			if examined == limit || r.Left() < 0 {
				return
			}
			at := examined
			if from == lastEnd {
				at = l.Len() - 1 - examined
			}
			if compareItem(r, item, want) && !yield(at) {
				return
			}
			examined++
		}
	}
}

type lposOp struct {
	key, item []byte
	from      end
	rank      int64 // RANK: the first match to return, counting from 1
	many      bool  // COUNT was given, so the reply is an array
	count     int64 // maximum number of matches to return; 0 for all
	maxLen    int64 // maximum number of items to examine
}

func parseLPos(args [][]byte) (lposOp, error) {
	op := lposOp{key: args[1], item: args[2], rank: 1, count: 1, maxLen: math.MaxInt64}
	for i := 3; i < len(args); i += 2 {
		if i+1 == len(args) {
			return lposOp{}, resp.ErrSyntax
		}
		if err := op.parseOption(args[i], args[i+1]); err != nil {
			return lposOp{}, err
		}
	}
	return op, nil
}

func (op *lposOp) parseOption(name, number []byte) (err error) {
	switch {
	case is(name, "rank"):
		op.from = firstEnd
		if op.rank, err = resp.ParseInt(number); op.rank < 0 {
			op.from, op.rank = lastEnd, -op.rank
		}
		if err == nil && op.rank == 0 {
			return resp.ErrRank
		}
	case is(name, "count"):
		op.many = true
		op.count, err = parseAtLeast(0, number, resp.ErrNegativeCount)
	case is(name, "maxlen"):
		if op.maxLen, err = parseAtLeast(0, number, resp.ErrNegativeMaxLen); op.maxLen == 0 {
			op.maxLen = math.MaxInt64
		}
	default:
		return resp.ErrSyntax
	}
	return err
}

func lpos(r *store.Reader, op lposOp) resp.Value {
	if op.rank == math.MinInt64 { // negating this rank overflows
		return resp.Err(resp.ErrCountRange)
	}
	e, err := find(r, op.key, store.TypeList)
	if err != nil {
		return resp.Err(err)
	}
	l, found, rank := r.Borrow(e).List(), []resp.Value{}, int64(0)
	for i := range occurrences(r, &l, op.item, op.from, int(min(op.maxLen, int64(l.Len())))) {
		if rank++; rank < op.rank {
			continue
		}
		r.Spend(valueWork)
		found = append(found, resp.Int(int64(i)))
		if int64(len(found)) == op.count {
			break
		}
	}
	switch {
	case r.Left() < 0:
		return resp.Err(resp.ErrWork)
	case op.many:
		return resp.Array(found...)
	case len(found) == 0:
		return resp.Null
	}
	return found[0]
}
