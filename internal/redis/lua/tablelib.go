package lua

// TableLibrary returns the table library of Lua 5.1.
func (s *State) TableLibrary() *Table {
	return s.Library(
		Member{"concat", tableConcat}, Member{"foreach", tableForeach}, Member{"foreachi", tableForeachi},
		Member{"getn", tableGetn}, Member{"maxn", tableMaxn}, Member{"insert", tableInsert},
		Member{"remove", tableRemove}, Member{"setn", tableSetn}, Member{"sort", tableSort},
	)
}

// elementWork is the cost of reading or writing a table element.
const elementWork = 20

func tableConcat(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	separator := a.StringOr(2, "")
	t := a.Table(1)
	from := cInt(a.IntegerOr(3, 1))
	if a.Err != nil {
		return nil, a.Err
	}
	to := cInt(a.IntegerOr(4, t.Len()))
	if a.Err != nil {
		return nil, a.Err
	}
	b := s.Buffer()
	for i := from; i <= to; i++ {
		s.Spend(elementWork)
		element := t.Index(i)
		text, ok := s.toString(element)
		if !ok {
			return nil, s.Errorf("invalid value (%s) at index %d in table for 'concat'", element.Kind(), i)
		}
		b.Add(text)
		if i < to {
			b.Add(separator)
		}
	}
	return s.Return(b.Value()), nil
}

// tableForeach calls a function for each entry until the function returns a non-nil value.
func tableForeach(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	t, f := a.Table(1), a.Function(2)
	if a.Err != nil {
		return nil, a.Err
	}
	for key, value, err := t.Next(Value{}); ; key, value, err = t.Next(key) {
		if err != nil || key.IsNil() {
			return nil, err
		}
		if result, err := s.callFirst(f, key, value); err != nil || !result.IsNil() {
			return s.Return(result), err
		}
	}
}

func tableForeachi(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	t, f := a.Table(1), a.Function(2)
	if a.Err != nil {
		return nil, a.Err
	}
	for i, n := 1, t.Len(); i <= n; i++ {
		if result, err := s.callFirst(f, Number(float64(i)), t.Index(i)); err != nil || !result.IsNil() {
			return s.Return(result), err
		}
	}
	return nil, nil
}

func tableGetn(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	t := a.Table(1)
	if a.Err != nil {
		return nil, a.Err
	}
	return s.Return(Number(float64(t.Len()))), nil
}

func tableMaxn(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	t := a.Table(1)
	if a.Err != nil {
		return nil, a.Err
	}
	largest := 0.
	for key := range t.All() {
		s.Spend(elementWork)
		if key.IsNumber() {
			largest = max(largest, key.Number())
		}
	}
	return s.Return(Number(largest)), nil
}

func tableInsert(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	t := a.Table(1)
	if a.Err != nil {
		return nil, a.Err
	}
	end := t.Len() + 1
	at := end
	switch len(args) {
	case 2:
	case 3:
		at = cInt(a.Integer(2))
		end = max(end, at)
	default:
		return nil, s.Errorf("wrong number of arguments to 'insert'")
	}
	if a.Writable(1); a.Err != nil {
		return nil, a.Err
	}
	for i := end; i > at; i-- {
		s.Spend(elementWork)
		t.SetIndex(i, t.Index(i-1))
	}
	t.SetIndex(at, args[len(args)-1])
	return nil, nil
}

func tableRemove(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	t := a.Table(1)
	if a.Err != nil {
		return nil, a.Err
	}
	end := t.Len()
	at := cInt(a.IntegerOr(2, end))
	if a.Err != nil || at < 1 || at > end {
		return nil, a.Err
	}
	if a.Writable(1); a.Err != nil {
		return nil, a.Err
	}
	removed := t.Index(at)
	for i := at; i < end; i++ {
		s.Spend(elementWork)
		t.SetIndex(i, t.Index(i+1))
	}
	t.SetIndex(end, Value{})
	return s.Return(removed), nil
}

func tableSetn(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	if a.Table(1); a.Err != nil {
		return nil, a.Err
	}
	return nil, s.Errorf("'setn' is obsolete")
}

func tableSort(s *State, args []Value) ([]Value, error) {
	a := s.Arguments(args)
	list := sorter{state: s, table: a.Table(1)}
	if !a.Get(2).IsNil() {
		list.less = a.Function(2)
	}
	if a.Err != nil {
		return nil, a.Err
	}
	n := list.table.Len()
	if a.Writable(1); a.Err != nil && n > 1 {
		return nil, a.Err
	}
	list.sort(1, n)
	return nil, list.err
}

// sorter implements Lua 5.1's median-of-three quicksort exactly, because scripts can observe both
// the sequence of comparisons and the final order of equal elements.
type sorter struct {
	state *State
	table *Table
	less  Value // comparison function, or nil to use the < operator
	err   error // first comparison error; stops the sort
}

func (l *sorter) sort(low, high int) {
	for low < high {
		middle := (low + high) / 2
		l.orderPair(low, high)
		if high-low > 1 && !l.orderPair(low, middle) {
			l.orderPair(middle, high)
		}
		if l.err != nil || high-low <= 2 {
			return
		}
		pivot := l.table.Index(middle)
		l.swap(middle, high-1)
		i := l.partition(low, high, pivot)
		if l.err != nil {
			return
		}
		l.swap(high-1, i)
		if i-low < high-i { // recurse into the smaller half to bound the depth
			l.sort(low, i-1)
			low = i + 1
		} else {
			l.sort(i+1, high)
			high = i - 1
		}
	}
}

// orderPair swaps elements i and j if they are out of order, and reports whether it did.
func (l *sorter) orderPair(i, j int) bool {
	swap := l.sortsBefore(l.table.Index(j), l.table.Index(i))
	if swap {
		l.swap(i, j)
	}
	return swap
}

// partition moves the elements less than the pivot to the front and returns the index just after
// them. The first and last elements of the range must already be in place, with the pivot at index
// high-1.
func (l *sorter) partition(low, high int, pivot Value) int {
	i, j := low, high-1
	for l.err == nil {
		for i++; l.sortsBefore(l.table.Index(i), pivot); i++ {
			if i > high {
				l.failInvalidOrder()
				return i
			}
		}
		for j--; l.sortsBefore(pivot, l.table.Index(j)); j-- {
			if j < low {
				l.failInvalidOrder()
				return i
			}
		}
		if j < i {
			break
		}
		l.swap(i, j)
	}
	return i
}

func (l *sorter) failInvalidOrder() {
	if l.err == nil {
		l.err = l.state.Errorf("invalid order function for sorting")
	}
}

func (l *sorter) swap(i, j int) {
	l.state.Spend(2 * elementWork)
	first, second := l.table.Index(i), l.table.Index(j)
	l.table.SetIndex(i, second)
	l.table.SetIndex(j, first)
}

func (l *sorter) sortsBefore(a, b Value) bool {
	if l.err != nil {
		return false
	}
	l.state.Spend(elementWork)
	var less bool
	if l.less.IsNil() {
		less, l.err = l.state.less(a, b)
	} else {
		var result Value
		result, l.err = l.state.callFirst(l.less, a, b)
		less = result.Truthy()
	}
	return less && l.err == nil
}
