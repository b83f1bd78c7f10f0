package command

import (
	"bytes"
	"cmp"
	"iter"
	"slices"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// SortSpecs returns SORT and SORT_RO.
func SortSpecs() []*Spec {
	const complexity = "O(N*log(N)) in the number of elements, or O(N) if sorting is disabled"
	const syntax = "key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC] [ALPHA]"
	source := Keys{Flags: KeyRO | KeyAccess, First: 1, Step: 1}
	derived := Keys{Flags: KeyRO | KeyAccess, Search: sortOption("by", "get"), Derived: true}
	target := Keys{Flags: KeyOW | KeyUpdate, Search: sortOption("store")}
	return grouped("generic",
		&Spec{
			Name: "sort", Arity: -2, Flags: FlagDenyOOM | FlagMovableKeys, Keys: []Keys{source, derived, target}, Since: "1.0.0", Audit: Audit{Never: true},
			Complexity: complexity, Summary: "Sorts the elements of a list, set or sorted set and returns or stores them.",
			Syntax: syntax + " [STORE destination]",
			Do:     Writes(parseSort, sortInto), ClusterCheck: checkSortCluster,
		},
		&Spec{
			Name: "sort_ro", Arity: -2, Flags: FlagMovableKeys, Keys: []Keys{source, derived}, Since: "7.0.0", Audit: Audit{Never: true},
			Complexity: complexity, Summary: "Sorts the elements of a list, set or sorted set without storing them.",
			Syntax: syntax,
			Do:     Reads(parseSortRead, sortRead), ClusterCheck: checkSortCluster,
		},
	)
}

func sortOptionArgs(option []byte) int {
	switch {
	case is(option, "limit"):
		return 2
	case is(option, "by"), is(option, "get"), is(option, "store"):
		return 1
	}
	return 0
}

// sortOption returns a function that finds the argument index of an option's value, or returns 0 if
// there is none. For BY and GET it finds the first pattern that can refer to other keys. For STORE
// it finds the last destination.
func sortOption(options ...string) func(args [][]byte) int {
	return func(args [][]byte) (found int) {
		for i := 2; i < len(args); i += 1 + sortOptionArgs(args[i]) {
			if i+1 == len(args) || !slices.ContainsFunc(options, func(option string) bool { return is(args[i], option) }) {
				continue
			}
			switch {
			case is(args[i], "store"):
				found = i + 1
			case is(args[i], "get") || bytes.IndexByte(args[i+1], '*') >= 0:
				return i + 1
			}
		}
		return found
	}
}

// checkSortCluster rejects patterns in cluster mode, because they may refer to keys in any slot.
func checkSortCluster(args [][]byte) error {
	switch pos := sortOption("by", "get")(args); {
	case pos == 0:
		return nil
	case is(args[pos-1], "get"):
		return resp.ErrClusterSortGet
	}
	return resp.ErrClusterSortBy
}

type sortOp struct {
	key           []byte
	by            []byte   // BY pattern; nil sorts by the elements themselves
	unsorted      bool     // set by a BY pattern without "*", which disables sorting
	gets          [][]byte // GET patterns; if empty, the elements are returned
	offset, count int64    // LIMIT; a negative count means all
	desc, alpha   bool
	store         []byte // destination key; nil without STORE
}

func parseSort(args [][]byte) (sortOp, error) {
	op := sortOp{key: args[1], count: -1}
	for i := 2; i < len(args); {
		option := args[i]
		n := sortOptionArgs(option)
		if i+n >= len(args) {
			return sortOp{}, resp.ErrSyntax
		}
		if err := op.set(option, args[i+1:i+1+n]); err != nil {
			return sortOp{}, err
		}
		i += 1 + n
	}
	return op, nil
}

func (op *sortOp) set(option []byte, values [][]byte) error {
	switch {
	case is(option, "asc"):
		op.desc = false
	case is(option, "desc"):
		op.desc = true
	case is(option, "alpha"):
		op.alpha = true
	case is(option, "limit"):
		var err, err2 error
		op.offset, err = resp.ParseInt(values[0])
		op.count, err2 = resp.ParseInt(values[1])
		return cmp.Or(err, err2)
	case is(option, "store"):
		op.store = values[0]
	case is(option, "get"):
		op.gets = append(op.gets, values[0])
	case is(option, "by"):
		op.by = values[0]
		op.unsorted = op.unsorted || bytes.IndexByte(op.by, '*') < 0
	default:
		return resp.ErrSyntax
	}
	return nil
}

func parseSortRead(args [][]byte) (sortOp, error) {
	op, err := parseSort(args)
	if err == nil && op.store != nil {
		return sortOp{}, resp.ErrSyntax
	}
	return op, err
}

func sortRead(r *store.Reader, op sortOp) resp.Value {
	list, err := op.result(r)
	if err != nil {
		return resp.Err(err)
	}
	return resp.Lazy(resp.KindArray, len(list), mapped(slices.Values(list), resp.Bulk))
}

func sortInto(tx *store.Tx, op sortOp) resp.Value {
	if op.store == nil {
		return sortRead(&tx.Reader, op)
	}
	list, err := op.result(&tx.Reader)
	if err != nil {
		return resp.Err(err)
	}
	l := tx.List(nil)
	l.Fill(slices.Values(list))
	return storeResult(tx, op.store, store.TypeList, l.Body(), "sortstore")
}

// Work charged by SORT. See store.Meter.
const (
	sortWork   = 300 // per element sorted
	digitWork  = 15  // per byte parsed as a number
	deriveWork = 600 // per key name derived from an element
)

// result returns the values to reply with or store. Missing values are nil.
func (op *sortOp) result(r *store.Reader) ([][]byte, error) {
	e := r.Find(op.key)
	if e == nil {
		return nil, nil
	}
	switch e.Type() {
	case store.TypeString, store.TypeHash, store.TypeStream, store.TypeNone:
		return nil, resp.ErrWrongType
	case store.TypeSet:
		// Sort anyway, as Redis does, so that stored data does not depend on the hash seed.
		if op.unsorted && (op.store != nil || r.InScript()) {
			op.unsorted, op.alpha, op.by = false, true, nil
		}
	case store.TypeList, store.TypeSortedSet:
	}
	chosen, err := op.choose(r, e)
	if err != nil || len(op.gets) == 0 {
		return chosen, err
	}
	var values [][]byte
	for _, element := range chosen {
		for _, pattern := range op.gets {
			r.Spend(valueWork)
			if values = append(values, lookupPattern(r, pattern, element)); r.Left() < 0 {
				return nil, resp.ErrWork
			}
		}
	}
	return values, nil
}

// choose returns the elements selected by LIMIT, in the requested order.
func (op *sortOp) choose(r *store.Reader, e *store.Entry) ([][]byte, error) {
	size := int64(e.Len())
	from := min(max(op.offset, 0), size)
	to := size
	if op.count >= 0 {
		to = from + min(op.count, size-from)
	}
	if !op.unsorted {
		all, err := op.sorted(r, e)
		if err != nil {
			return nil, err
		}
		return all[from:to], nil
	}
	if r.Spend(readWork * (to - from)); r.Left() < 0 {
		return nil, resp.ErrWork
	}
	list := make([][]byte, 0, to-from)
	if to > from {
		for element := range op.elements(r, e, int(from)) {
			if list = append(list, element); len(list) == cap(list) {
				break
			}
		}
	}
	return list, nil
}

// elements iterates over the elements of the collection in e, starting at index from. If sorting is
// disabled, DESC reverses the order of lists and sorted sets.
func (op *sortOp) elements(r *store.Reader, e *store.Entry, from int) iter.Seq[[]byte] {
	reversed := op.unsorted && op.desc
	switch e.Type() {
	case store.TypeList:
		l := r.List(e)
		if reversed {
			return l.Back(l.Len() - 1 - from)
		}
		return l.From(from)
	case store.TypeSet:
		s := r.Set(e)
		return s.From(from)
	default:
	}
	z := r.SortedSet(e)
	members := z.From(from)
	if reversed {
		members = z.Back(z.Len() - 1 - from)
	}
	return mapped(members, func(m collection.Member) []byte { return m.Name })
}

// sortItem is an element with its sort key.
type sortItem struct {
	element []byte
	number  float64
	text    []byte // nil if the BY key does not exist
	index   int    // position before sorting; breaks ties
}

func (op *sortOp) sorted(r *store.Reader, e *store.Entry) ([][]byte, error) {
	if r.Spend(sortWork*int64(e.Len()) + e.Size()); r.Left() < 0 {
		return nil, resp.ErrWork
	}
	list := make([]sortItem, 0, e.Len())
	numbers := true
	for element := range op.elements(r, e, 0) {
		w := sortItem{element: element, text: element, index: len(list)}
		if op.by != nil {
			if w.text = lookupPattern(r, op.by, element); r.Left() < 0 {
				return nil, resp.ErrWork
			}
		}
		if !op.alpha && w.text != nil {
			if r.Spend(digitWork * int64(len(w.text))); r.Left() < 0 {
				return nil, resp.ErrWork
			}
			var ok bool
			w.number, ok = sortNumber(w.text)
			numbers = numbers && ok
		}
		list = append(list, w)
	}
	if !numbers {
		return nil, resp.ErrWeights
	}
	return op.sortItems(list), nil
}

func (op *sortOp) sortItems(list []sortItem) [][]byte {
	order, sign := compareNumbers, 1
	if op.alpha {
		order = compareAlpha
	}
	if op.desc {
		sign = -1
	}
	items := make([]*sortItem, len(list)) // pointers are cheaper to swap
	for i := range list {
		items[i] = &list[i]
	}
	slices.SortFunc(items, func(a, b *sortItem) int {
		if c := order(a, b); c != 0 {
			return sign * c
		}
		return a.index - b.index
	})
	elements := make([][]byte, len(list))
	for i, w := range items {
		elements[i] = w.element
	}
	return elements
}

func compareNumbers(a, b *sortItem) int {
	if a.number != b.number {
		return cmp.Compare(a.number, b.number)
	}
	return bytes.Compare(a.element, b.element)
}

// compareAlpha compares sort keys bytewise. Elements whose sort key is missing come first.
func compareAlpha(a, b *sortItem) int {
	switch {
	case a.text == nil && b.text != nil:
		return -1
	case a.text != nil && b.text == nil:
		return 1
	}
	return bytes.Compare(a.text, b.text)
}

// sortNumber parses a number as leniently as Redis's SORT does: leading spaces are skipped, a NUL
// byte ends the number, and an empty string is 0.
func sortNumber(text []byte) (float64, bool) {
	text, _, _ = bytes.Cut(text, []byte{0})
	if len(text) == 0 {
		return 0, true
	}
	return parseDouble(bytes.TrimLeft(text, " \t\n\v\f\r"))
}

// lookupPattern substitutes the element for the first "*" in the pattern and returns the string at
// the resulting key. For a pattern like "user_*->name", it returns a hash field instead. The result
// is nil if the string or field does not exist. The pattern "#" yields the element itself.
func lookupPattern(r *store.Reader, pattern, element []byte) []byte {
	if string(pattern) == "#" {
		r.Spend(int64(len(element)))
		return element
	}
	r.Spend(copyWork(len(pattern)))
	before, after, ok := bytes.Cut(pattern, []byte("*"))
	if !ok {
		return nil
	}
	var field []byte
	if at := bytes.Index(after, []byte("->")); at >= 0 && at+2 < len(after) {
		after, field = after[:at], after[at+2:]
	}
	key := slices.Concat(before, element, after)
	r.Spend(deriveWork + int64(len(key)))
	e := r.Find(key)
	var text []byte
	switch {
	case e != nil && field == nil && e.Type() == store.TypeString:
		text = e.Value().Bytes()
	case e != nil && field != nil && e.Type() == store.TypeHash:
		spendSearches(r, e.Len(), 1)
		h := r.Borrow(e).Hash()
		f, found := h.Get(field)
		if !found {
			return nil
		}
		text = collection.Retain(f.Value)
	default:
		return nil
	}
	if len(text) == 0 {
		return []byte{}
	}
	r.Spend(int64(len(text)))
	return text
}
