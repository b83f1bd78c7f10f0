package verify

import (
	"strings"
	"testing"
)

func TestQueueChecker(t *testing.T) {
	const a, ab = "0 1 2 RPUSH q a -> :1; ", "0 1 2 RPUSH q a -> :1; 0 3 4 RPUSH q b -> :2; "
	for _, test := range []struct{ name, history, moved, queued, want string }{
		{"in order", ab + "1 5 6 BLPOP q -> *$q $a", "", "b", ""},
		{"concurrent pops", ab + "1 5 6 BLPOP q -> *$q $b; 2 5 7 BLPOP q -> *$q $a", "", "", ""},
		{"BLPOP in doubt", a + "1 5 6 BLPOP q -> ?", "", "", ""},
		{"BLMOVE in doubt", a + "1 5 6 BLMOVE q -> ?", "a", "", ""},
		{"push in doubt", "0 1 2 RPUSH q a -> ?; 1 3 4 BLPOP q -> *null", "", "a", ""},
		{"two lost by one BLPOP", ab + "1 5 6 BLPOP q -> ?", "", "", "are lost"},
		{"lost by a timeout", a + "1 1 6 BLPOP q -> *null", "", "", "are lost"},
		{"lost by BLMOVE", a + "1 5 6 BLMOVE q -> ?", "", "", "are lost"},
		{"moved by a rejected call", a + "1 5 6 BLMOVE q -> -READONLY", "a", "", "moved but not delivered"},
		{"delivered twice", a + "1 5 6 BLPOP q -> *$q $a; 2 5 6 BLPOP q -> *$q $a", "", "", "delivered twice"},
		{"delivered and queued", a + "1 5 6 BLPOP q -> *$q $a", "", "a", "do not reflect"},
		{"delivered but not moved", a + "1 5 6 BLMOVE q -> $a", "", "", "do not reflect"},
		{"moved and queued", a + "1 5 6 BLMOVE q -> ?", "a", "a", "stored twice"},
		{"delivered early", a + "1 0 0 BLPOP q -> *$q $a", "", "", "before it was pushed"},
		{"rejected push", "0 1 2 RPUSH q a -> -OOM; 1 5 6 BLPOP q -> *$q $a", "", "", "was rejected"},
		{"delivered out of order", ab + "1 5 6 BLPOP q -> *$q $b; 1 7 8 BLPOP q -> *$q $a", "", "", "b overtook"},
		{"skipped", ab + "1 5 6 BLPOP q -> *$q $b", "", "a", "b overtook"},
		{"moved out of order", ab + "1 5 6 BLMOVE q -> $a; 2 5 6 BLMOVE q -> $b", "b a", "", "b overtook"},
		{"needless timeout", a + "1 5 6 BLPOP q -> *null", "", "a", "available throughout"},
	} {
		t.Run(test.name, func(t *testing.T) {
			var ops []queueOp
			for line := range strings.SplitSeq(test.history, "; ") {
				args, r := parseCall(t, line)
				ops = append(ops, queueOp{r, args})
			}
			expectAnomaly(t, checkQueue(ops, strings.Fields(test.moved), strings.Fields(test.queued)), test.want)
		})
	}
}
