// Package ttl implements a hierarchical timing wheel that finds expired items. It has no clock and
// no notion of keys: callers pass in the time, and items are opaque.
//
// The wheel is scheme 7 of G. Varghese and T. Lauck, "Hashed and Hierarchical Timing Wheels" (SOSP
// 1987). A timer's level is the index of the highest byte in which its deadline differs from the
// wheel's time. This package adds two optimizations: a timer whose deadline is extended stays in
// its slot until the wheel reaches that slot, and occupancy bitmaps let the wheel skip empty slots.
package ttl

import "math/bits"

const (
	slotBits  = 8             // a slot of level n spans 2^(8n) ms
	slots     = 1 << slotBits // slots per level
	levels    = 64 / slotBits // enough levels for any int64 deadline
	wordSlots = 64            // slots per word of an occupancy bitmap
)

// Timer represents one item in an Index. The zero Timer is not armed. A Timer belongs to at most
// one Index, is guarded by the same lock as that Index, and must not be copied while armed.
type Timer[T any] struct {
	Item T // set by the owner before the first Arm

	next *Timer[T]
	link **Timer[T] // the list head or next field that points to this timer; nil if not armed
	// The "at" field is the start time (ms) of the timer's slot, or 0 if the timer is in the due
	// list. It never exceeds the deadline, so the wheel never reaches the slot too late.
	at       int64
	deadline int64 // in ms; 0 if not armed
}

// Deadline returns the time (ms) at which the timer fires, or 0 if it is not armed.
func (t *Timer[T]) Deadline() int64 { return t.deadline }

// Index is a set of armed timers, coarsely ordered by deadline. Arming, re-arming and disarming are
// O(1) and allocate only when a level is first used. Extending a deadline writes only one field.
// Create an Index with New. It is not safe for concurrent use.
//
// Invariants:
//   - A timer whose slot starts at or before the wheel's time is in the cascading or the due list.
//   - If a level-n slot has its occupancy bit set, the slot starts after the wheel's time, and the
//     two times agree in all bytes above byte n. The earliest slot is therefore in the lowest level
//     that has a bit set.
//   - An occupancy bit may stay set after its slot has become empty.
type Index[T any] struct {
	now       int64 // the wheel's time in ms; never exceeds target
	target    int64 // latest time passed by a caller, in ms
	armed     int
	wheel     [levels]*level[T]
	cascading *Timer[T]  // timers of the most recently reached slot, not yet redistributed
	due       *Timer[T]  // expired timers, oldest first; some may have been re-armed since
	dueTail   **Timer[T] // points to the due list's last "next" field, or to the list head if empty
}

// level is one level of the wheel. It has a timer list for each slot and a bitmap of the slots that
// may be occupied.
type level[T any] struct {
	occupied [slots / wordSlots]uint64
	slot     [slots]*Timer[T]
}

// New returns an empty index at time 0.
func New[T any]() *Index[T] {
	x := &Index[T]{}
	x.dueTail = &x.due
	return x
}

// Len returns the number of armed timers.
func (x *Index[T]) Len() int { return x.armed }

// Arm sets t's deadline, which is in ms and must be positive. t may already be armed.
func (x *Index[T]) Arm(t *Timer[T], deadline int64) {
	switch {
	case t.link == nil:
		x.armed++
	case deadline >= t.at:
		t.deadline = deadline
		return
	default:
		x.unlink(t)
	}
	t.deadline = deadline
	x.insert(t)
}

// Disarm removes t from the index. It does nothing if t is not armed.
func (x *Index[T]) Disarm(t *Timer[T]) {
	if t.link == nil {
		return
	}
	x.unlink(t)
	t.at, t.deadline = 0, 0
	x.armed--
}

// Advance moves the wheel toward now (ms), taking at most budget steps. Each step visits an
// occupied slot or moves one timer. Advance returns the number of unused steps, which is positive
// if the wheel has reached now. The wheel never moves backward.
func (x *Index[T]) Advance(now int64, budget int) (left int) {
	x.target = max(x.target, now)
	if x.armed == 0 {
		x.clear()
		x.now = x.target
	}
	for ; budget > 0; budget-- {
		if t := x.cascading; t != nil {
			x.unlink(t)
			x.insert(t)
			continue
		}
		n, slot, start := x.nextSlot()
		if n == levels || start > x.target {
			x.now = x.target
			break
		}
		x.enter(n, slot, start)
	}
	return budget
}

// Due advances the wheel like Advance, then appends up to limit expired timers to dst, oldest
// first. Each returned timer uses one step of the budget. The timers stay armed, so later calls
// return them again until they are disarmed. The second result reports whether the wheel has
// reached the given time and all expired timers were returned.
func (x *Index[T]) Due(dst []*Timer[T], now int64, limit, budget int) ([]*Timer[T], bool) {
	reserved := min(limit, budget/2) // steps set aside for returning timers
	left := x.Advance(now, budget-reserved)
	reached := left > 0
	left += reserved
	for t := x.due; t != nil; left-- {
		if limit == 0 || left == 0 {
			return dst, false
		}
		next := t.next
		if t.deadline > x.now {
			x.unlink(t)
			x.insert(t)
		} else {
			dst = append(dst, t)
			limit--
		}
		t = next
	}
	return dst, reached
}

// insert puts an unlinked timer into the slot for its deadline.
func (x *Index[T]) insert(t *Timer[T]) {
	if t.deadline <= x.now {
		t.at = 0
		t.next, t.link = nil, x.dueTail
		*x.dueTail = t
		x.dueTail = &t.next
		return
	}
	n := (bits.Len64(uint64(x.now^t.deadline)) - 1) / slotBits
	if x.wheel[n] == nil {
		x.wheel[n] = new(level[T])
	}
	l, slot := x.wheel[n], int(t.deadline>>(n*slotBits))%slots
	t.at = t.deadline >> (n * slotBits) << (n * slotBits)
	l.occupied[slot/wordSlots] |= 1 << (slot % wordSlots)
	push(&l.slot[slot], t)
}

func (x *Index[T]) unlink(t *Timer[T]) {
	*t.link = t.next
	if t.next != nil {
		t.next.link = t.link
	} else if x.dueTail == &t.next {
		x.dueTail = t.link
	}
	t.next, t.link = nil, nil
}

// nextSlot finds the earliest slot whose occupancy bit is set. If there is none, n == levels.
func (x *Index[T]) nextSlot() (n, slot int, start int64) {
	for n, l := range x.wheel {
		if l == nil {
			continue
		}
		for i, word := range l.occupied {
			if word == 0 {
				continue
			}
			slot = i*wordSlots + bits.TrailingZeros64(word)
			above := x.now >> (n * slotBits) &^ (slots - 1)
			return n, slot, (above | int64(slot)) << (n * slotBits)
		}
	}
	return levels, 0, 0
}

// enter moves the wheel to the start of a slot and moves that slot's timers to the cascading list.
func (x *Index[T]) enter(n, slot int, start int64) {
	l := x.wheel[n]
	x.now = start
	l.occupied[slot/wordSlots] &^= 1 << (slot % wordSlots)
	x.cascading, l.slot[slot] = l.slot[slot], nil
	if x.cascading != nil {
		x.cascading.link = &x.cascading
	}
}

// clear resets the occupancy bitmaps. The index must be empty.
func (x *Index[T]) clear() {
	for _, l := range x.wheel {
		if l != nil {
			clear(l.occupied[:])
		}
	}
}

func push[T any](head **Timer[T], t *Timer[T]) {
	t.next, t.link = *head, head
	if t.next != nil {
		t.next.link = &t.next
	}
	*head = t
}
