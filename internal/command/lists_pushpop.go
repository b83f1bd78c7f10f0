package command

import (
	"iter"
	"slices"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

func pushPopSpecs() []*Spec {
	push := func(name, since, summary string, at end, create bool) *Spec {
		return &Spec{
			Name: name, Arity: -3, Flags: FlagDenyOOM | FlagFast, Keys: oneKey(KeyRW | KeyInsert), Since: since,
			Complexity: "O(N) in the number of elements", Summary: summary, Syntax: "key element [element ...]",
			Do: writesKey(store.TypeList, parseNames, push(at, create)),
		}
	}
	pop := func(name, summary string, from end) *Spec {
		return &Spec{
			Name: name, Arity: -2, Flags: FlagFast, Keys: oneKey(KeyRW | KeyAccess | KeyDelete), Since: "1.0.0",
			Complexity: "O(N) in the number of elements returned", Summary: summary, Syntax: "key [count]",
			Do: writesKey(store.TypeList, parsePop(resp.Arity(name)), pop(from)),
		}
	}
	moves := twoKeys(KeyRW|KeyAccess|KeyDelete, KeyRW|KeyInsert)
	return []*Spec{
		push("lpush", "1.0.0", "Pushes elements onto the head of a list, creating the key if needed.", firstEnd, true),
		push("rpush", "1.0.0", "Pushes elements onto the tail of a list, creating the key if needed.", lastEnd, true),
		push("lpushx", "2.2.0", "Pushes elements onto the head of an existing list.", firstEnd, false),
		push("rpushx", "2.2.0", "Pushes elements onto the tail of an existing list.", lastEnd, false),
		pop("lpop", "Pops elements from the head of a list. The key is deleted when the list becomes empty.", firstEnd),
		pop("rpop", "Pops elements from the tail of a list. The key is deleted when the list becomes empty.", lastEnd),
		{
			Name: "lmpop", Arity: -4, Flags: FlagMovableKeys, Since: "7.0.0", Complexity: "O(N+M) for N keys and M elements returned",
			Keys:    []Keys{{Flags: KeyRW | KeyAccess | KeyDelete, First: 1, KeyNum: 1, Step: 1}},
			Summary: "Pops elements from either end of the first non-empty list.",
			Syntax:  "numkeys key [key ...] <LEFT | RIGHT> [COUNT count]",
			Do:      Writes(func(args [][]byte) (mpopOp, error) { return parseMPop(args[1:], "left", "right") }, lmpop),
		},
		{
			Name: "lmove", Arity: 5, Flags: FlagDenyOOM, Keys: moves, Since: "6.2.0", Complexity: "O(1)",
			Summary: "Pops an element from either end of a list, pushes it onto the same or another list, and returns it.",
			Syntax:  "source destination <LEFT | RIGHT> <LEFT | RIGHT>",
			Do:      Writes(parseLMove, lmove),
		},
		{
			Name: "rpoplpush", Arity: 3, Flags: FlagDenyOOM, Keys: moves, Since: "1.2.0", Complexity: "O(1)",
			Deprecated: "6.2.0", ReplacedBy: "`LMOVE` with the `RIGHT` and `LEFT` arguments",
			Summary: "Moves the tail element of a list to the head of another and returns it.", Syntax: "source destination",
			Do: Writes(parseRPopLPush, lmove),
		},
	}
}

// end identifies one of the two ends of a list or sorted set.
type end uint8

const (
	firstEnd end = iota // the head of a list, or the lowest score
	lastEnd             // the tail of a list, or the highest score
)

func parseEnd(arg []byte, first, last string) (end, error) {
	switch {
	case is(arg, first):
		return firstEnd, nil
	case is(arg, last):
		return lastEnd, nil
	}
	return 0, resp.ErrSyntax
}

func (at end) pushEvent() string { return [...]string{"lpush", "rpush"}[at] }

func (at end) popEvent() string { return [...]string{"lpop", "rpop"}[at] }

func (at end) item(l *collection.List) []byte {
	if at == firstEnd {
		return l.At(0)
	}
	return l.At(l.Len() - 1)
}

func (at end) items(l *collection.List) iter.Seq[[]byte] {
	if at == firstEnd {
		return l.From(0)
	}
	return l.Back(l.Len() - 1)
}

// pushedInOrder iterates over the items in the order they would have after being pushed one by one
// onto this end of an empty list.
func (at end) pushedInOrder(items [][]byte) iter.Seq[[]byte] {
	if at == lastEnd {
		return slices.Values(items)
	}
	return func(yield func([]byte) bool) {
		for _, item := range slices.Backward(items) {
			if !yield(item) {
				return
			}
		}
	}
}

func (at end) push(l *collection.List, item []byte) {
	if at == firstEnd {
		l.Insert(0, item)
	} else {
		l.Insert(l.Len(), item)
	}
}

func (at end) drop(l *collection.List, n int) {
	if at == firstEnd {
		l.Delete(0, n)
	} else {
		l.Delete(l.Len()-n, l.Len())
	}
}

const pushWork = 400

// push returns a handler that pushes items onto one end of a list. If create is true, the handler
// creates the list if it does not exist.
func push(at end, create bool) func(tx *store.Tx, e *store.Entry, op namesOp) resp.Value {
	return func(tx *store.Tx, e *store.Entry, op namesOp) resp.Value {
		if e == nil && !create {
			return resp.Zero
		}
		if tx.Spend(pushWork * int64(len(op.names))); tx.Left() < 0 {
			return resp.Err(resp.ErrWork)
		}
		l := tx.Edit(e).List()
		if e == nil {
			l.Fill(at.pushedInOrder(op.names))
		} else {
			for _, item := range op.names {
				at.push(&l, item)
			}
		}
		storeCollection(tx, e, op.key, store.TypeList, l.Body(), at.pushEvent())
		return resp.Int(int64(l.Len()))
	}
}

// popOp is a call that pops a single element from a collection. If many is true, it pops up to
// count elements instead and replies with an array.
type popOp struct {
	key   []byte
	many  bool
	count int64
}

// parsePop parses "key [count]". errExtra is the error to return for surplus arguments.
func parsePop(errExtra error) func(args [][]byte) (popOp, error) {
	return func(args [][]byte) (op popOp, err error) {
		op = popOp{key: args[1], many: len(args) > 2, count: 1}
		if len(args) > 3 {
			return op, errExtra
		}
		if op.many {
			op.count, err = parseAtLeast(0, args[2], resp.ErrNotPositive)
		}
		return op, err
	}
}

func pop(from end) func(tx *store.Tx, e *store.Entry, op popOp) resp.Value {
	return func(tx *store.Tx, e *store.Entry, op popOp) resp.Value {
		switch {
		case e == nil && op.many:
			return resp.NullArray
		case e == nil:
			return resp.Null
		case !op.many:
			return popItem(tx, e, op.key, from)
		case op.count == 0:
			return resp.Empty
		}
		return popItems(tx, e, op.key, from, op.count)
	}
}

func popItem(tx *store.Tx, e *store.Entry, key []byte, from end) resp.Value {
	l := tx.Borrow(e).List()
	item := retain(&tx.Reader, from.item(&l))
	from.pop(tx, e, key, 1)
	return bulkBytes(item)
}

// popItems pops up to n items from the list in e and returns them as an array, in pop order.
func popItems(tx *store.Tx, e *store.Entry, key []byte, from end, n int64) resp.Value {
	count := int(min(n, int64(e.Len())))
	reply := itemArray(&tx.Reader, e, count, from.items)
	from.pop(tx, e, key, count)
	return reply
}

// pop removes n items from this end of the list in e.
func (at end) pop(tx *store.Tx, e *store.Entry, key []byte, n int) {
	l := tx.Edit(e).List()
	tx.SpendChanges(1)
	at.drop(&l, n)
	storeCollection(tx, e, key, store.TypeList, l.Body(), at.popEvent())
}

// itemArray returns an array reply of the first n items that selected yields for the list in e.
// Later changes to the list do not affect the reply.
func itemArray(r *store.Reader, e *store.Entry, n int, selected func(l *collection.List) iter.Seq[[]byte]) resp.Value {
	l := r.Borrow(e).List()
	items, ok := copyRange(r, selected(&l), n, func(item *[]byte) *[]byte { return item })
	if !ok {
		l = r.List(e)
		items = selected(&l)
	}
	return resp.Lazy(resp.KindArray, n, func(yield func(resp.Value) bool) {
		left := n
		for item := range items {
			if left == 0 || !yield(bulkBytes(item)) {
				return
			}
			left--
		}
	})
}

// mpopOp is a call that pops elements from the first key that holds a non-empty collection.
type mpopOp struct {
	keys  [][]byte
	from  end
	count int64
}

// parseMPop parses "numkeys key [key ...] end [COUNT count]", where "end" must be the keyword given
// by first or last.
func parseMPop(args [][]byte, first, last string) (mpopOp, error) {
	n, err := parseAtLeast(1, args[0], resp.ErrNumKeys)
	if err != nil {
		return mpopOp{}, err
	}
	if n >= int64(len(args)-1) {
		return mpopOp{}, resp.ErrSyntax
	}
	op := mpopOp{keys: args[1 : n+1], count: 1}
	if op.from, err = parseEnd(args[n+1], first, last); err != nil {
		return mpopOp{}, err
	}
	switch options := args[n+2:]; {
	case len(options) == 0:
		return op, nil
	case len(options) == 1 || !is(options[0], "count"):
		return mpopOp{}, resp.ErrSyntax
	default:
		if op.count, err = parseAtLeast(1, options[1], resp.ErrCount); err != nil {
			return mpopOp{}, err
		}
		if len(options) > 2 {
			return mpopOp{}, resp.ErrSyntax
		}
		return op, nil
	}
}

func lmpop(tx *store.Tx, op mpopOp) resp.Value {
	key, e, err := findFirst(&tx.Reader, op.keys, store.TypeList)
	if err != nil || e == nil {
		return resp.ErrOr(err, resp.NullArray)
	}
	return resp.Array(resp.Bulk(clone(key)), popItems(tx, e, key, op.from, op.count))
}

type lmoveOp struct {
	from, to  []byte
	take, put end
}

func parseLMove(args [][]byte) (lmoveOp, error) {
	take, err := parseEnd(args[3], "left", "right")
	if err != nil {
		return lmoveOp{}, err
	}
	put, err := parseEnd(args[4], "left", "right")
	return lmoveOp{from: args[1], to: args[2], take: take, put: put}, err
}

func parseRPopLPush(args [][]byte) (lmoveOp, error) {
	return lmoveOp{from: args[1], to: args[2], take: lastEnd, put: firstEnd}, nil
}

// lmove replies with the moved item, or with null if the source list is empty.
func lmove(tx *store.Tx, op lmoveOp) resp.Value {
	source, err := find(&tx.Reader, op.from, store.TypeList)
	if err != nil || source == nil {
		return resp.ErrOr(err, resp.Null)
	}
	target, err := find(&tx.Reader, op.to, store.TypeList)
	if err != nil {
		return resp.Err(err)
	}
	left := tx.Edit(source).List()
	item := retain(&tx.Reader, op.take.item(&left))
	tx.SpendChanges(2)
	tx.Spend(copyWork(len(item)))
	op.take.drop(&left, 1)
	if string(op.from) == string(op.to) {
		op.put.push(&left, item)
		storeCollection(tx, source, op.to, store.TypeList, left.Body(), op.put.pushEvent())
		tx.Notify(store.ClassList, op.take.popEvent(), op.from)
		return bulkBytes(item)
	}
	l := tx.Edit(target).List()
	op.put.push(&l, item)
	storeCollection(tx, target, op.to, store.TypeList, l.Body(), op.put.pushEvent())
	storeCollection(tx, source, op.from, store.TypeList, left.Body(), op.take.popEvent())
	return bulkBytes(item)
}
