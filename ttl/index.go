// Package ttl implements a priority queue that finds expired items. It has no clock and no notion
// of keys: callers pass in the time, and items are opaque.
//
// The queue is a 4-ary min-heap ordered by deadline. Unlike a timing wheel, it defers no work, so
// the time to find an expired item does not depend on how the other deadlines are distributed.
package ttl

import (
	"container/heap"
	"iter"
)

const (
	arity = 4
	// pageLen is the number of items per page. The heap is paged so that growing it copies nothing
	// and shrinking it frees memory.
	pageLen = 1024
)

// Timer records an item's place in an Index. The zero Timer is not armed. The item's owner stores
// the Timer, and only the Index modifies it.
type Timer uint32

// Index is a set of items with deadlines. Arm and Disarm take O(log n) time at worst and O(1) for a
// randomly chosen item. Len, Deadline and Due may be called concurrently; the other methods need
// exclusive access.
type Index[T any] struct {
	timerOf func(item T) *Timer
	pages   []*page[T]
	len     int
}

type page[T any] struct {
	deadlines [pageLen]int64
	items     [pageLen]T
}

// New returns an empty index. timerOf returns the location of an item's Timer.
func New[T any](timerOf func(item T) *Timer) *Index[T] { return &Index[T]{timerOf: timerOf} }

// Len returns the number of armed items.
func (x *Index[T]) Len() int { return x.len }

// Deadline returns the deadline of an item, or 0 if the item is not armed.
func (x *Index[T]) Deadline(item T) int64 {
	if t := *x.timerOf(item); t != 0 {
		return x.deadline(t.position())
	}
	return 0
}

// Arm sets the deadline of an item, which may already be armed.
func (x *Index[T]) Arm(item T, deadline int64) {
	if t := *x.timerOf(item); t != 0 {
		x.settle(t.position(), item, deadline)
		return
	}
	if x.len == len(x.pages)*pageLen {
		x.pages = append(x.pages, new(page[T]))
	}
	x.len++
	x.settle(x.len-1, item, deadline)
}

// Disarm removes an item from the index. It does nothing if the item is not armed.
func (x *Index[T]) Disarm(item T) {
	t := x.timerOf(item)
	if *t == 0 {
		return
	}
	hole := t.position()
	*t = 0
	x.len--
	if hole != x.len {
		x.settle(hole, x.item(x.len), x.deadline(x.len))
	}
	// Keep one spare page, so that a length near a page boundary does not cause repeated
	// allocation.
	if last := len(x.pages) - 1; x.len <= (last-1)*pageLen {
		x.pages[last] = nil
		x.pages = x.pages[:last]
	}
}

// Moved tells the index that an item has a new identity. The Timer must have been copied from the
// old item.
func (x *Index[T]) Moved(item T) {
	if t := *x.timerOf(item); t != 0 {
		x.put(t.position(), item, x.deadline(t.position()))
	}
}

// Due iterates over the items whose deadline is at or before now, earliest first, and yields each
// with its deadline. The items stay armed. Visiting k items takes O(k log k) time. The index must
// not be modified during the iteration.
func (x *Index[T]) Due(now int64) iter.Seq2[T, int64] {
	return func(yield func(T, int64) bool) {
		if x.len == 0 || x.deadline(0) > now {
			return
		}
		next := &frontier{{deadline: x.deadline(0)}}
		for next.Len() > 0 {
			first := heap.Pop(next).(node)
			if !yield(x.item(first.position), first.deadline) {
				return
			}
			for i, end := x.children(first.position); i < end; i++ {
				if deadline := x.deadline(i); deadline <= now {
					heap.Push(next, node{i, deadline})
				}
			}
		}
	}
}

// settle stores an item in the heap, starting at the vacant position hole and moving other items
// as needed to restore the heap order.
func (x *Index[T]) settle(hole int, item T, deadline int64) {
	fill := func(from int) {
		x.put(hole, x.item(from), x.deadline(from))
		hole = from
	}
	for hole > 0 && x.deadline((hole-1)/arity) > deadline {
		fill((hole - 1) / arity)
	}
	for {
		earliest, limit := hole, deadline
		for i, end := x.children(hole); i < end; i++ {
			if d := x.deadline(i); d < limit {
				earliest, limit = i, d
			}
		}
		if earliest == hole {
			break
		}
		fill(earliest)
	}
	x.put(hole, item, deadline)
}

// children returns the range of positions that hold the children of position i.
func (x *Index[T]) children(i int) (first, end int) {
	first = i*arity + 1
	return first, min(first+arity, x.len)
}

func (x *Index[T]) deadline(i int) int64 { return x.pages[i/pageLen].deadlines[i%pageLen] }

func (x *Index[T]) item(i int) T { return x.pages[i/pageLen].items[i%pageLen] }

func (x *Index[T]) put(i int, item T, deadline int64) {
	p := x.pages[i/pageLen]
	p.deadlines[i%pageLen], p.items[i%pageLen] = deadline, item
	*x.timerOf(item) = Timer(i + 1)
}

func (t Timer) position() int { return int(t) - 1 }

// frontier holds the expired items whose parents Due has visited. It implements heap.Interface.
type frontier []node

type node struct {
	position int
	deadline int64
}

func (f *frontier) Len() int           { return len(*f) }
func (f *frontier) Less(i, j int) bool { return (*f)[i].deadline < (*f)[j].deadline }
func (f *frontier) Swap(i, j int)      { (*f)[i], (*f)[j] = (*f)[j], (*f)[i] }
func (f *frontier) Push(n any)         { *f = append(*f, n.(node)) }

func (f *frontier) Pop() any {
	last := (*f)[len(*f)-1]
	*f = (*f)[:len(*f)-1]
	return last
}
