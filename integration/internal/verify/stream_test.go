package verify

import (
	"strconv"
	"strings"
	"testing"
)

// In these histories, entries are letters that serve as both ID and value, and a read's reply is
// the list of its entries. A pending entry is written as its letter and its delivery count.
func TestStreamChecker(t *testing.T) {
	const (
		a     = "0 1 2 XADD a -> $a; "
		ab    = a + "0 3 4 XADD b -> $b; "
		gotA  = a + "1 5 6 XREADGROUP > -> *$a; "
		acked = gotA + "1 7 8 XACK a -> :1; "
	)
	for _, test := range []struct{ name, history, entries, pending, last, want string }{
		{"acknowledged", acked + "2 9 10 XREAD 0 -> *$a", "a", "", "a", ""},
		{"claimed", gotA + "2 7 8 XAUTOCLAIM -> *$a", "a", "a2", "a", ""},
		{"add in doubt", "0 1 2 XADD a -> ?; 1 3 4 XREADGROUP > -> *null", "a", "", "", ""},
		{"delivery in doubt", ab + "1 5 6 XREADGROUP COUNT 2 > -> ?", "a b", "a1 b1", "b", ""},
		{"claim in doubt", gotA + "2 7 8 XAUTOCLAIM -> ?", "a", "a2", "a", ""},
		{"XACK in doubt", gotA + "1 7 8 XACK a -> ?; 2 9 10 XACK a -> :0", "a", "", "a", ""},
		{"XREAD on a deposed master", a + "1 0 9 XREAD BLOCK 8 0 -> *null", "a", "", "", ""},
		{"lost", ab + "1 5 6 XREAD a -> *$b", "b", "", "", "a is lost"},
		{"read and lost", "0 1 2 XADD a -> ?; 1 5 6 XREAD 0 -> *$a", "", "", "", "a is lost"},
		{"rejected add", "0 1 2 XADD a -> -OOM", "a", "", "", "was rejected"},
		{"added twice", "0 1 2 XADD a -> ?", "a a", "", "", "stored twice"},
		{"added out of order", a + "0 3 4 XADD b -> $b", "b a", "", "", "a overtook"},
		{"XREAD skips", ab + "1 5 6 XREAD 0 -> *$b", "a b", "", "", "XREAD skipped"},
		{"XREAD misses", ab + "1 5 6 XREAD a -> *null", "a b", "", "", "b was available"},
		{"new twice", gotA + "2 7 8 XREADGROUP > -> *$a", "a", "a1", "a", "as new twice"},
		{"group rewound", a + "1 5 6 XREADGROUP > -> *$a", "a", "", "", "does not reflect"},
		{"pending and new", a + "1 5 6 XREADGROUP > -> ?", "a", "a1", "", "would be delivered"},
		{"batch out of order", ab + "1 5 6 XREADGROUP > -> *$b $a", "a b", "a1 b1", "b", "XREADGROUP skipped"},
		{"delivered out of order", ab + "1 5 6 XREADGROUP > -> *$b; 1 7 8 XREADGROUP > -> *$a", "a b", "a1 b1", "b", "b overtook"},
		{"too many in doubt", ab + "1 5 6 XREADGROUP COUNT 1 > -> ?", "a b", "a1 b1", "b", "reached no consumer"},
		{"delivered to a timeout", a + "1 0 6 XREADGROUP > -> *null", "a", "a1", "a", "reached no consumer"},
		{"not woken", a + "1 0 9 XREADGROUP BLOCK 8 > -> *null", "a", "", "", "a was available"},
		{"delivered late", gotA + "2 3 4 XREADGROUP > -> *null", "a", "a1", "a", "a was available"},
		{"dropped from the group", gotA + "1 7 8 XACK a -> -READONLY", "a", "", "a", "neither pending nor"},
		{"XACK finds nothing", gotA + "1 7 8 XACK a -> :0", "a", "", "a", "was not pending"},
		{"XACK lost", gotA + "1 7 8 XACK a -> :1", "a", "a1", "a", "still pending"},
		{"acknowledged twice", acked + "2 7 8 XACK a -> :1", "a", "", "a", "still pending"},
		{"claimed after XACK", acked + "2 9 10 XAUTOCLAIM -> *$a", "a", "", "a", "still pending"},
		{"claim lost", gotA + "2 7 8 XAUTOCLAIM -> *$a", "a", "a1", "a", "delivery count"},
		{"rejected claim", gotA + "2 7 8 XAUTOCLAIM -> -READONLY", "a", "a2", "a", "delivery count"},
	} {
		t.Run(test.name, func(t *testing.T) {
			entries := func(letters []string) (list []streamEntry) {
				for _, letter := range letters {
					list = append(list, streamEntry{letter, letter})
				}
				return list
			}
			var ops []streamOp
			for line := range strings.SplitSeq(test.history, "; ") {
				args, r := parseCall(t, line)
				ops = append(ops, streamOp{r, args, entries(r.Strings())})
			}
			final := streamState{entries(strings.Fields(test.entries)), map[string]int{}, test.last}
			for p := range strings.FieldsSeq(test.pending) {
				final.pending[p[:1]], _ = strconv.Atoi(p[1:])
			}
			expectAnomaly(t, checkStream(ops, final, false), test.want)
		})
	}
}
