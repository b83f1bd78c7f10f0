package slotmap

import (
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
)

// Count is the number of hash slots in Redis Cluster.
const Count = 16384

// SlotOf returns the hash slot of a key or shard channel. If the name has a hash tag, only the tag
// is hashed (redis.io/docs/reference/cluster-spec).
func SlotOf[T string | []byte](name T) int {
	name = hashed(name)
	var sum uint16
	for i := range len(name) {
		sum = sum<<8 ^ crc16Table[byte(sum>>8)^name[i]]
	}
	return int(sum) % Count
}

// HasTag reports whether a name has a hash tag, which is the non-empty text between the first "{"
// and the next "}". All names that start with such a name are in the same slot.
func HasTag(name string) bool { return len(hashed(name)) < len(name) }

// hashed returns the hash tag of a name, or the whole name if it has none.
func hashed[T string | []byte](name T) T {
	if open := index(name, '{'); open >= 0 {
		if size := index(name[open+1:], '}'); size > 0 {
			return name[open+1:][:size]
		}
	}
	return name
}

func index[T string | []byte](text T, c byte) int {
	for i := range len(text) {
		if text[i] == c {
			return i
		}
	}
	return -1
}

// crc16Table is for CRC-16/XMODEM: polynomial 0x1021, initial value 0.
var crc16Table = func() (table [256]uint16) {
	const polynomial = 0x1021
	for i := range table {
		sum := uint16(i) << 8
		for range 8 {
			carry := sum >> 15
			sum = sum<<1 ^ carry*polynomial
		}
		table[i] = sum
	}
	return table
}()

// Set is an immutable set of slots. The zero Set is empty.
type Set struct {
	// edges holds, in ascending order, the first slot of each range and the slot after its last.
	edges []int
}

// Range returns the slots from first to last, where 0 <= first <= last < Count.
func Range(first, last int) Set { return Set{[]int{first, last + 1}} }

// All returns the set of all slots.
func All() Set { return Range(0, Count-1) }

// setOf returns the slots that satisfy in, whose result may change only at the given slots. It
// reorders edges.
func setOf(edges []int, in func(slot int) bool) (s Set) {
	slices.Sort(edges)
	for _, slot := range append(edges, Count) {
		if inside := len(s.edges)%2 == 1; inside != (slot < Count && in(slot)) {
			s.edges = append(s.edges, slot)
		}
	}
	return s
}

// Contains reports whether slot is in s. It does not allocate.
func (s Set) Contains(slot int) bool {
	i, _ := slices.BinarySearch(s.edges, slot+1)
	return i%2 == 1
}

// IsZero reports whether s is empty.
func (s Set) IsZero() bool { return len(s.edges) == 0 }

// Equal reports whether s and o have the same slots.
func (s Set) Equal(o Set) bool { return slices.Equal(s.edges, o.edges) }

// Union returns the slots that are in s or o.
func (s Set) Union(o Set) Set {
	return setOf(slices.Concat(s.edges, o.edges), func(slot int) bool { return s.Contains(slot) || o.Contains(slot) })
}

// Minus returns the slots that are in s but not in o.
func (s Set) Minus(o Set) Set {
	return setOf(slices.Concat(s.edges, o.edges), func(slot int) bool { return s.Contains(slot) && !o.Contains(slot) })
}

// Intersect returns the slots that are in both s and o.
func (s Set) Intersect(o Set) Set { return s.Minus(s.Minus(o)) }

// Overlaps reports whether s and o have a slot in common.
func (s Set) Overlaps(o Set) bool { return !s.Minus(o).Equal(s) }

// Ranges yields the first and last slot of each range, in ascending order.
func (s Set) Ranges() iter.Seq2[int, int] {
	return func(yield func(first, last int) bool) {
		for pair := range slices.Chunk(s.edges, 2) {
			if !yield(pair[0], pair[1]-1) {
				return
			}
		}
	}
}

// Len returns the number of slots.
func (s Set) Len() (n int) {
	for first, last := range s.Ranges() {
		n += last - first + 1
	}
	return n
}

// First returns the lowest slot, or 0 if s is empty.
func (s Set) First() int {
	if s.IsZero() {
		return 0
	}
	return s.edges[0]
}

// Highest returns the n highest slots, or s if it has fewer.
func (s Set) Highest(n int) Set {
	skip := max(s.Len()-n, 0)
	for first, last := range s.Ranges() {
		if first+skip <= last {
			return s.Intersect(Range(first+skip, Count-1))
		}
		skip -= last - first + 1
	}
	return Set{}
}

// String returns the ranges in the form "0-99,200".
func (s Set) String() string {
	var ranges []string
	for first, last := range s.Ranges() {
		text := strconv.Itoa(first)
		if last > first {
			text += "-" + strconv.Itoa(last)
		}
		ranges = append(ranges, text)
	}
	return strings.Join(ranges, ",")
}

// MarshalText returns the result of String.
func (s Set) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

var errRanges = fmt.Errorf("slots must be ascending ranges between 0 and %d, such as 0-99,200", Count-1)

// UnmarshalText parses the result of String.
func (s *Set) UnmarshalText(text []byte) error {
	var edges []int
	for part := range strings.FieldsFuncSeq(string(text), func(r rune) bool { return r == ',' }) {
		from, to, isRange := strings.Cut(part, "-")
		if !isRange {
			to = from
		}
		first, badFirst := strconv.Atoi(from)
		last, badLast := strconv.Atoi(to)
		if badFirst != nil || badLast != nil || first > last || last >= Count || len(edges) > 0 && first < edges[len(edges)-1] {
			return errRanges
		}
		edges = append(edges, first, last+1)
	}
	*s = Set{edges}.Union(Set{}) // joins adjacent ranges
	return nil
}
